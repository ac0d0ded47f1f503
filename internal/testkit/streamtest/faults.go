package streamtest

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
)

func (f *Cluster) KillAll() {
	for self := range f.All() {
		f.Kill(self)
	}
}

// Disturb interrupts a server's power, separates the groups, or makes the network worse.
func (f *Cluster) Disturb(r *rand.Rand, home map[consensus.Node]int) {
	switch r.IntN(6) {
	case 0:
		f.Heal()
	case 1:
		f.Mu.Lock()
		f.Loss, f.Delay = r.IntN(20), time.Duration(r.IntN(50))*time.Millisecond
		f.Mu.Unlock()
	case 2:
		f.Mu.Lock()
		f.Island = home
		f.Mu.Unlock()
	case 3:
		f.Meet()
	default:
		one := consensus.Node(1 + r.IntN(len(home)))
		fs := f.Kill(one)
		time.Sleep(time.Duration(r.IntN(2000)) * time.Millisecond)
		f.Start(one, fs)
	}
}

// Lose makes the others notice that a server is gone.
func (f *Cluster) Lose(self consensus.Node) {
	f.Mu.Lock()
	delete(f.Servers, self)
	f.Mu.Unlock()
	for _, o := range f.All() {
		o.Engine.Down(self)
	}
}

// Heal ends all network faults.
func (f *Cluster) Heal() {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	clear(f.Cut)
	f.Loss, f.Delay = 0, 0
}

// Harm causes a random fault. A majority is restarted at once, otherwise nothing would continue.
func (f *Cluster) Harm(r *rand.Rand) {
	one := consensus.Node(1 + r.IntN(3))
	other := 1 + one%3
	f.Mu.Lock()
	cut := func(ends ...consensus.Node) {
		clear(f.Cut)
		for i := 0; i < len(ends); i += 2 {
			f.Cut[[2]consensus.Node{ends[i], ends[i+1]}] = true
		}
	}
	third := 6 - one - other
	switch r.IntN(9) {
	case 0:
		clear(f.Cut)
	case 1: // one way
		cut(one, other)
	case 2: // one server is isolated
		cut(one, other, other, one, one, third, third, one)
	case 3: // one can send but not receive
		cut(other, one, third, one)
	case 4: // two cannot reach each other, but both can reach the third
		cut(one, other, other, one)
	case 5:
		f.Loss, f.Delay = r.IntN(30), time.Duration(r.IntN(50))*time.Millisecond
	case 6:
		f.Loss, f.Delay = 0, 0
	case 7:
		f.Mu.Unlock()
		f.Start(one, f.Kill(one))
		return
	case 8: // all at once
		f.Mu.Unlock()
		disks := map[consensus.Node]*disk.Mem{}
		for self := range f.All() {
			disks[self] = f.Kill(self)
		}
		for self, fs := range disks {
			f.Start(self, fs)
		}
		return
	}
	f.Mu.Unlock()
}

// UnderFaults publishes while one or all servers lose their power, connections are interrupted in one or both
// directions, and frames are lost, delayed and reordered. Each message has an id, so that a publisher may repeat it.
func UnderFaults(t *testing.T, seed uint64, size int, sizes journal.Options) {
	f := &Cluster{T: t, Journal: sizes, Servers: map[consensus.Node]*Server{}, Random: rand.New(rand.NewPCG(seed, 24)), Cut: map[[2]consensus.Node]bool{}}
	for self := range consensus.Node(3) {
		f.Start(self+1, disk.NewMem())
	}
	if answer, _ := f.Request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"subjects":["s"]}`); !strings.Contains(answer, `"did_create":true`) {
		t.Fatal(answer)
	}
	faults := rand.New(rand.NewPCG(seed, 25))
	acked := map[uint64]string{}
	for n := range 300 {
		if n%6 == 0 {
			f.Harm(faults)
		}
		body := fmt.Sprint("message ", n, strings.Repeat("x", size))
		answer, _ := f.RequestWith(fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", n), "s", body)
		var ack jsapi.PubAck
		if err := json.Unmarshal([]byte(answer), &ack); err != nil || ack.Seq == 0 {
			t.Fatalf("message %d: %s %v", n, answer, err)
		}
		if was := acked[ack.Seq]; was != "" {
			t.Fatalf("%q and %q have the sequence %d", was, body, ack.Seq)
		}
		acked[ack.Seq] = body
	}
	f.Heal()
	for range 3 { // each server becomes the leader, or has agreed with one
		list, leader := f.Read()
		if len(list) != len(acked) {
			t.Errorf("server %d has %d messages, and %d were acknowledged", leader, len(list), len(acked))
		}
		for seq, body := range acked {
			if int(seq) > len(list) || list[seq-1] != body {
				t.Fatalf("server %d has %d messages, and not %q at %d", leader, len(list), body, seq)
			}
		}
		f.Start(leader, f.Kill(leader))
	}
	f.KillAll()
}

// User is a client of one group.
type User struct {
	F       *Cluster
	R       *rand.Rand
	Home    []consensus.Node
	Name    string
	made    int
	Streams map[string][]string // existing streams, with their messages
	Done    chan struct{}
}

func (u *User) Work() {
	for {
		select {
		case <-u.Done:
			return
		default:
		}
		switch n := u.R.IntN(10); {
		case len(u.Streams) < 3 || n == 0:
			u.made++
			name := fmt.Sprintf("%s-%d", u.Name, u.made)
			u.Until("$JS.API.STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":[%q],"num_replicas":%d}`, name, name, 1+2*u.R.IntN(2)*whether(len(u.Home) > 1)), `"did_create":true`)
			u.Streams[name] = []string{}
		case n == 1:
			name := u.any()
			u.Until("$JS.API.STREAM.DELETE."+name, "", `"success":true`, `"err_code":10059`)
			delete(u.Streams, name)
		default:
			name := u.any()
			id := fmt.Sprint(name, " ", len(u.Streams[name]))
			u.Until(name, id, `"seq":`)
			u.Streams[name] = append(u.Streams[name], id)
		}
		time.Sleep(time.Duration(u.R.IntN(100)) * time.Millisecond)
	}
}

// any returns one of the user's streams.
func (u *User) any() string {
	names := slices.Sorted(maps.Keys(u.Streams))
	return names[u.R.IntN(len(names))]
}

// Until repeats a request to the servers that are connected to the user's own, until the response contains one of the
// texts.
func (u *User) Until(subject, body string, want ...string) {
	header := []byte("NATS/1.0\r\nNats-Msg-Id: " + body + "\r\n\r\n")
	if strings.HasPrefix(subject, "$") {
		header = nil
	}
	last := ""
	for range 300 {
		answers := make(chan string, 100)
		for self, w := range u.F.All() {
			if !u.F.sees(self, u.Home[0]) {
				continue
			}
			reply := fmt.Sprint("reply.", w.LastID.Add(1))
			sub := w.Client.Subscribe(reply, "", func(m *local.Msg) {
				select {
				case answers <- string(m.Payload):
				default:
				}
			})
			defer sub.Unsubscribe()
			w.Client.Request(subject, reply, header, []byte(body))
		}
		for late := time.After(2 * time.Second); late != nil; {
			select {
			case last = <-answers:
				for _, text := range want {
					if strings.Contains(last, text) {
						return
					}
				}
				if !strings.Contains(last, `"code":503`) {
					u.F.T.Logf("%s: %s", subject, last)
				}
			case <-late:
				late = nil
			}
		}
	}
	u.F.T.Errorf("%s is never answered as it should: %s", subject, last)
}
