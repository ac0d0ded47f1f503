package netlab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	publishersEach = 8 // per connection
	writersEach    = 2 // of registers, per connection
	registers      = 3 // in use at the same time

	publishEvery = 10 * time.Millisecond // for each publisher
	callEvery    = 20 * time.Millisecond // for each writer
	answerWithin = 500 * time.Millisecond

	// unansweredMax is how many writes without a response a key may have. Each of them may take effect at any later
	// time, and the checker has to try all possibilities.
	unansweredMax = 5
)

// Records is a stream with a replica on each server, its publishers, and a bucket whose keys are replaced by revision.
// Each client starts on a given server and moves to another one if the connection is lost, as usual.
type Records struct {
	t       testing.TB
	nodes   []*Node
	stream  string
	bucket  string
	conns   []*nats.Conn
	stop    chan struct{}
	clients sync.WaitGroup // publishers and writers
	stored  chan struct{}  // closed when they have ended
	readers sync.WaitGroup

	mu      sync.Mutex
	ledger  ledger
	longest []time.Duration // by publisher, the longest wait for an acknowledgement since Mark
	failed  int             // failed calls of Publish since Mark
	values  int             // number of values written to registers
	keys    [registers]struct {
		name       string
		unanswered int
	}
	history history
	reader  reader // belongs to its goroutine until the clients have ended
}

// roam connects to n first, and to any of the nodes after that.
func roam(t testing.TB, nodes []*Node, n int) *nats.Conn {
	t.Helper()
	var urls []string
	for i := range nodes {
		urls = append(urls, nodes[(n+i)%len(nodes)].ClientURL())
	}
	nc, err := nats.Connect("", func(o *nats.Options) error { o.Servers = urls; return nil }, nats.DontRandomize(), nats.MaxReconnects(-1),
		nats.ReconnectWait(50*time.Millisecond), nats.ReconnectJitter(0, 0), nats.IgnoreDiscoveredServers(), nats.Timeout(time.Second), nats.RetryOnFailedConnect(true),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), nats.PingInterval(time.Second), nats.MaxPingsOutstanding(2))
	if err != nil {
		t.Fatal(err)
	}
	return nc
}

// StartRecords creates a stream and a bucket, and starts using them.
func StartRecords(t testing.TB, nodes []*Node, name string) *Records {
	t.Helper()
	f := &Records{t: t, nodes: nodes, stream: name, bucket: name + "_registers", stop: make(chan struct{}), stored: make(chan struct{})}
	for i := range nodes {
		f.conns = append(f.conns, roam(t, nodes, i))
	}
	t.Cleanup(f.close)
	t.Cleanup(f.explain)
	f.create(f.stream, fmt.Sprintf(`"subjects":["%s.*"]`, f.stream))
	f.create("KV_"+f.bucket, fmt.Sprintf(`"subjects":["$KV.%s.>"],"max_msgs_per_subject":1,"discard":"new","allow_rollup_hdrs":true,"deny_delete":true,"allow_direct":true`, f.bucket))
	publishers := publishersEach * len(f.conns)
	f.ledger = ledger{tried: make([]int, publishers), acked: map[value]uint64{}}
	f.longest = make([]time.Duration, publishers)
	f.history.start = time.Now()
	for i := range f.keys {
		f.keys[i].name = fmt.Sprint("k", i)
	}
	reading := f.subscribe(f.conns[0])
	f.readers.Go(func() { f.consume(f.conns[0], reading) })
	for i := range publishers {
		js, err := jetstream.New(f.conns[i%len(f.conns)])
		if err != nil {
			t.Fatal(err)
		}
		f.clients.Go(func() { f.publish(i, js) })
	}
	for i := range writersEach * len(f.conns) {
		f.clients.Go(func() { f.replace(i, f.conns[i%len(f.conns)]) })
	}
	return f
}

func (f *Records) create(name, more string) {
	f.t.Helper()
	config := fmt.Sprintf(`{"name":%q,"storage":"file","retention":"limits","num_replicas":%d,%s}`, name, len(f.nodes), more)
	f.until("stream "+name+" is created", func() string { return problem(f.ask("STREAM.CREATE."+name, config, nil)) })
}

// Delete deletes the stream and the bucket.
func (f *Records) Delete() {
	f.t.Helper()
	for _, name := range []string{f.stream, "KV_" + f.bucket} {
		if err := f.ask("STREAM.DELETE."+name, "", nil); err != nil {
			f.t.Error(err)
		}
	}
}

func problem(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func (f *Records) until(what string, missing func() string) {
	f.t.Helper()
	(&Traffic{t: f.t, nodes: f.nodes}).until(what, missing)
}

// explain shows the groups if the test has failed, while the servers are still running.
func (f *Records) explain() {
	select {
	case <-f.stop: // it has finished
		return
	default:
	}
	explainGroups(f.t, f.nodes)
}

// explainGroups shows what each running server knows about the groups.
func explainGroups(t testing.TB, nodes []*Node) {
	for _, n := range nodes {
		for _, account := range []string{"$SYS", "$G"} {
			var groups json.RawMessage
			err := n.ask("/raftz?acc="+account, &groups)
			t.Logf("groups of %s: %v\n%s", n.Name(), err, groups)
		}
	}
}

func (f *Records) close() {
	for _, nc := range f.conns {
		nc.Close()
	}
}

// refusal is an error returned by the API or a stream.
type refusal struct {
	Code        int    `json:"code"`
	ErrCode     int    `json:"err_code"`
	Description string `json:"description"`
}

func (r *refusal) Error() string { return fmt.Sprintf("%s (%d)", r.Description, r.ErrCode) }

// The refusals that matter here.
const (
	noMessage     = 10037
	wrongRevision = 10071
)

// request returns a JSON response. Only a refusal or nats.ErrNoResponders means that nothing was changed.
func request(nc *nats.Conn, m *nats.Msg, into any) error {
	answer, err := nc.RequestMsg(m, answerWithin)
	if err != nil {
		return err
	}
	var refused struct{ Error *refusal }
	if err := json.Unmarshal(answer.Data, &refused); err != nil {
		return fmt.Errorf("answer %q: %w", answer.Data, err)
	}
	if refused.Error != nil {
		return refused.Error
	}
	if into == nil {
		return nil
	}
	return json.Unmarshal(answer.Data, into)
}

// ask calls the API, trying each connection in turn: some may lead to an isolated server.
func (f *Records) ask(call, body string, into any) (err error) {
	for _, nc := range f.conns {
		if err = request(nc, &nats.Msg{Subject: "$JS.API." + call, Data: []byte(body)}, into); err == nil {
			return nil
		}
	}
	return fmt.Errorf("%s: %w", call, err)
}

// publish stores values one by one, and repeats each until it is acknowledged, even after stop: otherwise the last one
// could be stored after the consumer has ended.
func (f *Records) publish(i int, js jetstream.JetStream) {
	tick := time.NewTicker(publishEvery)
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-f.stop:
			return
		default:
		}
		f.mu.Lock()
		f.ledger.tried[i] = n + 1
		f.mu.Unlock()
		m := &nats.Msg{Subject: fmt.Sprintf("%s.%d", f.stream, i), Data: fmt.Appendf(nil, "%d %d", i, n)}
		for begin := time.Now(); ; {
			select {
			case <-f.t.Context().Done():
				return
			case <-tick.C:
			}
			ctx, cancel := context.WithTimeout(context.Background(), answerWithin)
			ack, err := js.PublishMsg(ctx, m, jetstream.WithMsgID(string(m.Data)))
			cancel()
			if err == nil {
				f.mu.Lock()
				f.ledger.acked[value{i, n}] = ack.Sequence
				f.longest[i] = max(f.longest[i], time.Since(begin))
				f.mu.Unlock()
				break
			}
			f.mu.Lock()
			f.failed++
			f.mu.Unlock()
		}
	}
}

// replace reads a register and writes a new value, unless another client has done so in the meantime.
func (f *Records) replace(client int, nc *nats.Conn) {
	tick := time.NewTicker(callEvery)
	defer tick.Stop()
	for {
		select {
		case <-f.stop:
			return
		case <-tick.C:
		}
		f.mu.Lock()
		i := rand.IntN(registers)
		key := f.keys[i].name
		f.values++
		c := call{key: key, write: f.values}
		f.mu.Unlock()
		now, ok := f.read(client, nc, key)
		if !ok {
			continue
		}
		c.replace = now.revision
		if f.write(client, nc, c) {
			continue
		}
		f.mu.Lock()
		if k := &f.keys[i]; k.name == key {
			if k.unanswered++; k.unanswered == unansweredMax {
				k.name, k.unanswered = k.name+"'", 0
			}
		}
		f.mu.Unlock()
	}
}

// read reads from the leader.
func (f *Records) read(client int, nc *nats.Conn, key string) (now register, ok bool) {
	c, began := call{key: key}, time.Now()
	m, err := f.get(nc, "KV_"+f.bucket, fmt.Sprintf(`{"last_by_subj":"$KV.%s.%s"}`, f.bucket, key))
	var refused *refusal
	if err != nil && !(errors.As(err, &refused) && refused.ErrCode == noMessage) {
		return now, false
	}
	if err == nil {
		now.revision = m.Seq
		if now.value, err = strconv.Atoi(string(m.Data)); err != nil {
			f.t.Errorf("key %s: %v", key, err)
		}
	}
	f.history.add(client, c, outcome{register: now}, began, time.Now())
	return now, true
}

// leaderLost is the error for a publish that was on its way to a leader that died. It may have been stored.
const leaderLost = 10008

// write returns false if it is not known whether the value was stored.
func (f *Records) write(client int, nc *nats.Conn, c call) bool {
	m := &nats.Msg{Subject: fmt.Sprintf("$KV.%s.%s", f.bucket, c.key), Data: strconv.AppendInt(nil, int64(c.write), 10),
		Header: nats.Header{jetstream.ExpectedLastSubjSeqHeader: {strconv.FormatUint(c.replace, 10)}}}
	var ack struct{ Seq uint64 }
	began := time.Now()
	err := request(nc, m, &ack)
	o := outcome{register: register{revision: ack.Seq}}
	var refused *refusal
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return true
	case errors.As(err, &refused) && refused.ErrCode != leaderLost:
		if refused.ErrCode != wrongRevision {
			return true
		}
		o.stale = true
	case err != nil:
		o.unknown = true
	}
	f.history.add(client, c, o, began, time.Now())
	return !o.unknown
}

// message is a message stored by a stream's leader.
type message struct {
	Seq  uint64
	Data []byte
}

func (f *Records) get(nc *nats.Conn, stream, which string) (message, error) {
	var answer struct{ Message message }
	err := request(nc, &nats.Msg{Subject: "$JS.API.STREAM.MSG.GET." + stream, Data: []byte(which)}, &answer)
	return answer.Message, err
}

// standing is the state of a stream, as it reports it.
type standing struct {
	State struct {
		First uint64 `json:"first_seq"`
		Last  uint64 `json:"last_seq"`
	}
	Cluster struct {
		Name     string
		Leader   string
		Replicas []struct {
			Name             string
			Current, Offline bool
			Lag              uint64
		}
	}
}

func (f *Records) standing(stream string) (s standing, err error) {
	err = f.ask("STREAM.INFO."+stream, "", &s)
	return s, err
}

// Leader waits until the stream has a leader, and returns the index of its server.
func (f *Records) Leader() (leader int) {
	f.t.Helper()
	f.until("the stream has a leader", func() string {
		s, err := f.standing(f.stream)
		if err != nil {
			return err.Error()
		}
		leader = slices.IndexFunc(f.nodes, func(n *Node) bool { return n.Name() == s.Cluster.Leader })
		if leader < 0 {
			return fmt.Sprintf("%q leads", s.Cluster.Leader)
		}
		return ""
	})
	return leader
}

// Whole waits until all servers are healthy and all replicas are up to date.
func (f *Records) Whole() {
	f.t.Helper()
	f.until("all replicas are whole", func() string {
		for _, n := range f.nodes {
			var health struct{ Status, Error string }
			if err := n.ask("/healthz", &health); err != nil || health.Status != "ok" {
				return fmt.Sprintf("%s: %s %v", n.Name(), health.Error, err)
			}
		}
		for _, stream := range []string{f.stream, "KV_" + f.bucket} {
			s, err := f.standing(stream)
			if err != nil {
				return err.Error()
			}
			if len(s.Cluster.Replicas) != len(f.nodes)-1 {
				return fmt.Sprintf("%s: %+v", stream, s.Cluster)
			}
			for _, r := range s.Cluster.Replicas {
				if !r.Current || r.Offline {
					return fmt.Sprintf("%s: %+v", stream, r)
				}
			}
		}
		return ""
	})
}

// Spread moves the clients back to their original servers. After restarts they may all be connected to the same one,
// and would not be affected by failures between the others.
func (f *Records) Spread() {
	f.t.Helper()
	for i, nc := range f.conns {
		f.until("a client returns", func() string {
			if !nc.IsConnected() {
				return "it is not connected"
			}
			if url := nc.ConnectedUrl(); url != f.nodes[i].ClientURL() {
				return problem(errors.Join(fmt.Errorf("it is at %s", url), nc.ForceReconnect()))
			}
			return ""
		})
	}
}

// Going waits until each publisher that is connected to one of the servers has stored count more values.
func (f *Records) Going(at []int, count int) {
	f.t.Helper()
	begin := f.progress()
	f.until("the publishers go on", func() string {
		now := f.progress()
		for i := range now {
			url := f.conns[i%len(f.conns)].ConnectedUrl()
			if now[i]-begin[i] < count && slices.ContainsFunc(at, func(n int) bool { return f.nodes[n].ClientURL() == url }) {
				return fmt.Sprintf("publisher %d has stored %d of %d", i, now[i]-begin[i], count)
			}
		}
		if slices.Equal(begin, now) {
			return "nobody has stored anything"
		}
		return ""
	})
}

func (f *Records) progress() []int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.ledger.tried)
}

// Mark resets what publishers have recorded about failures.
func (f *Records) Mark() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.longest)
	f.failed = 0
}

// Noticed describes what publishers have recorded since Mark.
func (f *Records) Noticed() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	byServer := make([]time.Duration, len(f.conns))
	for i, wait := range f.longest {
		byServer[i%len(f.conns)] = max(byServer[i%len(f.conns)], wait.Round(10*time.Millisecond))
	}
	return fmt.Sprintf("longest wait of the publishers that started on each server: %v; %d calls failed", byServer, f.failed)
}
