package netlab

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// Traffic has a publisher and a subscriber on every server, where every publisher sends to every subscriber, and a
// queue group with a member on every server.
type Traffic struct {
	t        testing.TB
	nodes    []*Node
	clusters func(nodes []*Node) (why string) // whether they know each other's subscriptions
	// peers says which servers in a supercluster are nats-server. If there are any, it is not enough to compare
	// subscriptions: a message must also have arrived from each server on each other one, because messages sent just
	// before that can be lost.
	peers []bool

	pubs, subs []*nats.Conn
	stop       chan struct{}
	publishers sync.WaitGroup

	mu      sync.Mutex
	next    []int         // by publisher, the next number
	sent    [][]int       // by publisher, the numbers that its connection accepted
	settled []int         // by publisher, the next number when all servers last knew all subscriptions
	frozen  []bool        // by server, whether it was frozen for a while
	held    []bool        // by server, whether connections have delayed what it sends or receives
	streams map[pair]*got // ordinary messages
	queued  map[int]*got  // of the queue group, by publisher
}

// pair consists of a publisher's server and a subscriber's server.
type pair struct{ from, to int }

// got records what has arrived of a sequence of numbers.
type got struct {
	last    int   // -1: none
	missing []int // those before last
	doubled []int
	seen    map[int]int // for the queue group: how often each number has arrived
}

// every is the time between two messages of a publisher.
const every = 500 * time.Microsecond

// connect never uses any server except n.
func connect(t testing.TB, n *Node, name string) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(n.ClientURL(), nats.Name(name), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond),
		nats.ReconnectJitter(0, 0), nats.IgnoreDiscoveredServers(), nats.Timeout(5*time.Second), nats.RetryOnFailedConnect(true),
		nats.ReconnectBufSize(-1), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), nats.PingInterval(time.Second), nats.MaxPingsOutstanding(3))
	if err != nil {
		t.Fatal(err)
	}
	return nc
}

// StartTraffic subscribes on all servers, waits until they all know about it, and starts publishing.
func StartTraffic(t testing.TB, nodes []*Node) *Traffic {
	t.Helper()
	return startTraffic(t, nodes, settled)
}

// startTraffic is StartTraffic with a function that returns "" once the servers know everything.
func startTraffic(t testing.TB, nodes []*Node, clusters func([]*Node) string) *Traffic {
	t.Helper()
	f := &Traffic{t: t, nodes: nodes, clusters: clusters, stop: make(chan struct{}), next: make([]int, len(nodes)), sent: make([][]int, len(nodes)),
		settled: make([]int, len(nodes)), frozen: make([]bool, len(nodes)), held: make([]bool, len(nodes)), streams: map[pair]*got{}, queued: map[int]*got{}}
	for from := range nodes {
		f.queued[from] = &got{last: -1, seen: map[int]int{}}
		for to := range nodes {
			f.streams[pair{from, to}] = &got{last: -1}
		}
	}
	for to, n := range nodes {
		nc := connect(t, n, "subscriber")
		f.subs = append(f.subs, nc)
		f.must(nc.Subscribe("all.*", func(m *nats.Msg) { f.plain(to, m) }))
		f.must(nc.QueueSubscribe("one.*", "workers", f.work))
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(f.close)
	f.Settle()
	for from, n := range nodes {
		nc := connect(t, n, "publisher")
		f.pubs = append(f.pubs, nc)
		f.publishers.Go(func() { f.publish(from, nc) })
	}
	return f
}

func (f *Traffic) must(_ *nats.Subscription, err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *Traffic) publish(from int, nc *nats.Conn) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	all, one := fmt.Sprint("all.", from), fmt.Sprint("one.", from)
	for n := 0; ; n++ {
		select {
		case <-f.stop:
			return
		case <-tick.C:
		}
		f.mu.Lock()
		f.next[from] = n
		f.mu.Unlock()
		body := strconv.AppendInt(nil, int64(n), 10)
		// Without a connection this fails, and the number is missing for everybody. Only complete streams are checked
		// for gaps.
		if nc.Publish(all, body) == nil && nc.Publish(one, body) == nil {
			f.mu.Lock()
			f.sent[from] = append(f.sent[from], n)
			f.mu.Unlock()
		}
	}
}

func number(m *nats.Msg) (from, n int) {
	_, token, _ := strings.Cut(m.Subject, ".")
	from, _ = strconv.Atoi(token) // written above
	n, _ = strconv.Atoi(string(m.Data))
	return from, n
}

func (f *Traffic) plain(to int, m *nats.Msg) {
	from, n := number(m)
	f.mu.Lock()
	defer f.mu.Unlock()
	g := f.streams[pair{from, to}]
	switch {
	case n <= g.last:
		// A publisher or another server may have replaced a connection that was delayed. If the old one delivers after
		// all, both are read for a moment.
		if i, late := slices.BinarySearch(g.missing, n); late && (f.held[from] || f.held[to]) {
			g.missing = slices.Delete(g.missing, i, i+1)
			return
		}
		g.doubled = append(g.doubled, n)
		return
	case g.last >= 0:
		for lost := g.last + 1; lost < n; lost++ {
			g.missing = append(g.missing, lost)
		}
	}
	g.last = n
}

func (f *Traffic) work(m *nats.Msg) {
	from, n := number(m)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.queued[from].seen[n]++
}

// Running waits until each publisher has sent count more messages.
func (f *Traffic) Running(count int) {
	f.t.Helper()
	all := make([]int, len(f.nodes))
	for i := range all {
		all[i] = i
	}
	f.RunningAt(all, count)
}

// Settle waits until all servers know all subscriptions, and none remain of closed clients. From then on, no message
// may be lost.
func (f *Traffic) Settle() {
	f.t.Helper()
	f.until("all servers know what is wanted", func() string {
		for _, nc := range slices.Concat(f.pubs, f.subs) {
			if err := nc.FlushTimeout(time.Second); err != nil {
				return fmt.Sprintf("a %s of %s: %v", nc.Opts.Name, nc.Opts.Url, err)
			}
		}
		return f.clusters(f.nodes)
	})
	if slices.Contains(f.peers, true) && len(f.pubs) > 0 {
		f.arrive()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, n := range f.next {
		f.settled[i] = n + 1 // n itself may have been sent too early
	}
}

// arrive waits until new messages from each server have arrived on each other one.
func (f *Traffic) arrive() {
	f.t.Helper()
	f.mu.Lock()
	begin := slices.Clone(f.next)
	f.mu.Unlock()
	f.until("messages arrive everywhere", func() string {
		f.mu.Lock()
		defer f.mu.Unlock()
		for p, g := range f.streams {
			if g.last <= begin[p.from] {
				return fmt.Sprintf("%v has come to %d, want more than %d", p, g.last, begin[p.from])
			}
		}
		return ""
	})
}

// HoldsBack says that connections of a server may deliver some messages late, possibly after newer ones.
func (f *Traffic) HoldsBack(i int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.held[i] = true
}

// Freeze suspends a server, and Thaw resumes it.
func (f *Traffic) Freeze(i int) {
	f.t.Helper()
	f.mu.Lock()
	f.frozen[i] = true
	f.mu.Unlock()
	f.HoldsBack(i)
	f.nodes[i].Signal(syscall.SIGSTOP)
}

func (f *Traffic) Thaw(i int) {
	f.t.Helper()
	f.nodes[i].Signal(syscall.SIGCONT)
}

// patience is how long a cluster may take to recover.
const patience = 40 * time.Second

func (f *Traffic) until(what string, missing func() string) {
	f.t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	end := time.Now().Add(patience)
	for {
		why := missing()
		if why == "" {
			return
		}
		if time.Now().After(end) {
			f.t.Fatalf("never: %s: %s", what, why)
		}
		<-tick.C
	}
}

// Finish stops publishing, waits for messages in flight, and checks the result. whole reports which streams must be
// complete.
func (f *Traffic) Finish(whole func(from, to int) bool) {
	f.t.Helper()
	close(f.stop)
	f.publishers.Wait()
	for _, nc := range f.pubs {
		if err := nc.FlushTimeout(patience); err != nil {
			f.t.Error(err)
		}
	}
	f.until("the last messages arrive", func() string {
		f.mu.Lock()
		defer f.mu.Unlock()
		for p, g := range f.streams {
			if sent := f.sent[p.from]; len(sent) > 0 && g.last < sent[len(sent)-1] {
				return fmt.Sprintf("%v has come to %d, the last is %d", p, g.last, sent[len(sent)-1])
			}
		}
		for from, g := range f.queued {
			for _, n := range f.sent[from] {
				if n >= f.settled[from] && g.seen[n] == 0 {
					return fmt.Sprintf("message %d of publisher %d to the queue group, sent when all was known", n, from)
				}
			}
		}
		return ""
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	for p, g := range f.streams {
		if len(g.doubled) > 0 {
			f.t.Errorf("%v: messages came twice or too late: %v", p, cut(g.doubled))
		}
		lost := slices.DeleteFunc(g.missing, func(n int) bool {
			_, sent := slices.BinarySearch(f.sent[p.from], n)
			return !sent || (n < f.settled[p.from] && !whole(p.from, p.to))
		})
		if len(lost) > 0 {
			f.t.Errorf("%v: %d messages are missing, of them %v; all was known from %d on", p, len(lost), cut(lost), f.settled[p.from])
		}
	}
	for from, g := range f.queued {
		for n, times := range g.seen {
			// nats-server first checks whether other clusters have queue groups, then delivers a message locally, then
			// chooses the clusters to send it to. If a cluster reconnects in between, it also gets messages that have
			// already been delivered locally.
			back := f.peers != nil && f.peers[from] && n < f.settled[from]
			if times > 1 && !back {
				f.t.Errorf("message %d of publisher %d went to %d members of the queue group", n, from, times)
			}
		}
		// Nobody receives what is sent to a frozen server. When it resumes, the client that sent the messages is gone,
		// and so are the queue group members and routes that would receive them.
		if sent := len(f.sent[from]); len(g.seen) < sent/4 && !f.frozen[from] {
			f.t.Errorf("the queue group got %d of %d messages of publisher %d", len(g.seen), sent, from)
		}
	}
}

func cut(list []int) []int { return list[:min(len(list), 10)] }

func (f *Traffic) close() {
	for _, nc := range slices.Concat(f.pubs, f.subs) {
		nc.Close()
	}
}

// RunningAt is Running for some of the publishers. The others may be suspended.
func (f *Traffic) RunningAt(who []int, count int) {
	f.t.Helper()
	f.mu.Lock()
	begin := make([]int, len(f.sent))
	for i, numbers := range f.sent {
		begin[i] = len(numbers)
	}
	f.mu.Unlock()
	f.until("the publishers go on", func() string {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, i := range who {
			if sent := len(f.sent[i]) - begin[i]; sent < count {
				return fmt.Sprintf("publisher %d has sent %d of %d", i, sent, count)
			}
		}
		return ""
	})
}
