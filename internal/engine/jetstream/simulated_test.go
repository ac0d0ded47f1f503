package jetstream_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/streamtest"
)

var (
	simulate      = flag.Duration("simulate", time.Hour, "how much time TestSimulated lets pass")
	simulateFirst = flag.Uint64("simulate.first", 1, "the seed of the first run of TestSimulated")
)

// TestSimulated simulates hours of a cluster with streams. Servers lose their power and unsynced data, the network is
// interrupted, slow or loses frames, clocks jump, disks are full, and the stream gains and loses replicas. After each
// run:
//   - no acknowledged message is lost or duplicated, and each has the sequence that its publisher was told;
//   - there are no messages that nobody has published;
//   - no message was redelivered to a worker after its acknowledgement was confirmed, and each was delivered at least
//     once;
//   - all replicas are equal.
func TestSimulated(t *testing.T) {
	passed, publishes, snapshots := time.Duration(0), 0, int64(0)
	for seed := *simulateFirst; passed < short.Count(*simulate); seed++ {
		ok := t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				s := newSimulation(t, seed)
				s.run()
				passed += time.Since(began)
				publishes += len(s.acked)
				snapshots += s.Snapshots.Load()
			})
		})
		if !ok {
			t.Fatalf("seed %d failed after %s of simulated time in all", seed, passed)
		}
	}
	t.Logf("%s have passed, with %d acknowledged messages and %d snapshots", passed, publishes, snapshots)
}

// simulation is a cluster with its clients.
type simulation struct {
	*streamtest.Cluster
	faults *rand.Rand
	size   int               // maximum size of messages
	acked  map[uint64]string // by sequence
	worked map[string]bool   // messages that workers received, and whether their acknowledgement was confirmed
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	f := &streamtest.Cluster{T: t, Random: rand.New(rand.NewPCG(seed, 24)), Skew: map[consensus.Node]time.Duration{}}
	s := &simulation{Cluster: f, faults: rand.New(rand.NewPCG(seed, 25)), size: 2000, acked: map[uint64]string{}, worked: map[string]bool{}}
	if seed%2 == 0 { // servers that were away need a snapshot
		f.Journal, s.size = streamtest.SmallJournal, 50_000
	}
	for self := range consensus.Node(3) {
		f.Start(self+1, disk.NewMem())
	}
	// The window is longer than the difference between clocks: if a message is repeated at another leader, that
	// difference adds to its delay.
	f.Until("$JS.API.STREAM.CREATE.S", simulatedStream(3), `"did_create":true`)
	f.Until("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":5000000000}}`, `"name":"c"`)
	return s
}

func simulatedStream(replicas int) string {
	return fmt.Sprintf(`{"name":"S","num_replicas":%d,"subjects":["s"],"duplicate_window":%d}`, replicas, 24*time.Hour)
}

func (s *simulation) run() {
	for range 60 {
		s.disturb()
		for range s.faults.IntN(8) {
			s.publish()
			if s.faults.IntN(2) == 0 {
				s.work()
			}
		}
		time.Sleep(time.Duration(s.faults.ExpFloat64() * float64(time.Minute)))
	}
	s.Heal()
	s.Mu.Lock()
	clear(s.Skew)
	s.Mu.Unlock()
	s.Until("$JS.API.STREAM.UPDATE.S", simulatedStream(3), `"num_replicas":3`)
	time.Sleep(10 * time.Minute)
	for until := time.Now().Add(time.Hour); len(s.worked) < len(s.acked); {
		if s.work(); time.Now().After(until) {
			info, _ := s.Request("$JS.API.CONSUMER.INFO.S.c", "")
			s.T.Fatalf("of %d messages, workers got %d; %s", len(s.acked), len(s.worked), info)
		}
	}
	s.compare()
	s.KillAll()
}

// disturb causes or ends a fault.
func (s *simulation) disturb() {
	one := consensus.Node(1 + s.faults.IntN(3))
	switch n := s.faults.IntN(14); n {
	case 0, 1: // a clock is wrong, for some minutes or for long
		s.Mu.Lock()
		s.Skew[one] = time.Duration(s.faults.NormFloat64() * float64([]time.Duration{time.Second, time.Minute, time.Hour}[s.faults.IntN(3)]))
		s.Mu.Unlock()
	case 2:
		s.Mu.Lock()
		clear(s.Skew)
		s.Mu.Unlock()
	case 3:
		s.callAsync("STREAM.UPDATE.S", simulatedStream(1+2*s.faults.IntN(2)))
	case 4:
		s.callAsync("STREAM.LEADER.STEPDOWN.S", "")
	default:
		s.InjectFault(s.faults)
	}
}

// callAsync calls the API without waiting, because there may be no majority.
func (s *simulation) callAsync(call, body string) {
	for _, w := range s.All() {
		w.Client.Request("$JS.API."+call, "nobody", nil, []byte(body))
	}
}

// publish repeats a message until it is acknowledged.
func (s *simulation) publish() {
	body := fmt.Sprint("message ", len(s.acked), " ", strings.Repeat("x", s.faults.IntN(s.size)))
	header := fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", len(s.acked))
	var ack jsapi.PubAck
	answer, _ := s.RequestWithHeader(header, "s", body)
	if err := json.Unmarshal([]byte(answer), &ack); err != nil || ack.Seq == 0 {
		s.T.Fatalf("message %d: %s %v", len(s.acked), answer, err)
	}
	if was := s.acked[ack.Seq]; was != "" {
		s.T.Fatalf("%.20q and %.20q have the sequence %d", was, body, ack.Seq)
	}
	s.acked[ack.Seq] = body
}

// work receives a message, if there is one, and waits for a confirmation of the acknowledgement.
func (s *simulation) work() {
	type job struct {
		ack, body string
		at        *streamtest.Server
	}
	jobs := make(chan job, 100)
	for _, w := range s.All() {
		reply := fmt.Sprint("worker.", w.LastID.Add(1))
		w.Client.Subscribe(reply, "", func(m *local.Msg) {
			if strings.HasPrefix(m.Reply, "$JS.ACK.") {
				jobs <- job{m.Reply, string(m.Payload), w}
			}
		})
		w.Client.Request("$JS.API.CONSUMER.MSG.NEXT.S.c", reply, nil, []byte(`{"batch":1,"expires":1000000000}`))
	}
	late := time.After(2 * time.Second)
	select {
	case j := <-jobs:
		if s.worked[j.body] {
			s.T.Fatalf("%.20q comes again, and its acknowledgement was confirmed", j.body)
		}
		confirmed := make(chan bool, 1)
		reply := fmt.Sprint("worker.", j.at.LastID.Add(1))
		j.at.Client.Subscribe(reply, "", func(*local.Msg) { confirmed <- true })
		j.at.Client.Request(j.ack, reply, nil, nil)
		select {
		case <-confirmed:
			s.worked[j.body] = true
		case <-time.After(2 * time.Second):
			s.worked[j.body] = false // it may count all the same, and then the message is not redelivered
		}
	case <-late:
	}
}

// compare reads the stream from each server in turn.
func (s *simulation) compare() {
	want := make([]string, 0, len(s.acked))
	for seq := range uint64(len(s.acked)) {
		want = append(want, s.acked[seq+1])
	}
	for range 3 {
		list, leader := s.Messages()
		if !slices.Equal(list, want) {
			s.T.Errorf("server %d has %d messages, and not the %d that were acknowledged, in their order", leader, len(list), len(want))
		}
		s.Start(leader, s.Kill(leader))
	}
}
