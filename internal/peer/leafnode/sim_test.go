package leafnode_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/local"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/leafnode"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
)

var (
	worlds = flag.Uint64("worlds", 20, "how many worlds of leaf nodes are simulated")
	first  = flag.Uint64("worlds.first", 1, "seed of the first one; a failure names its seed")
)

// site is a server with one account and one client.
type site struct {
	world  *world
	id     int
	acc    *account.Account
	nodes  *leafnode.Nodes
	client *local.Client
	ids    atomic.Uint64
	subs   map[string]*local.Subscription
	hubs   []int
	boots  int
}

func (s *site) name() string                         { return fmt.Sprint("site", s.id) }
func (s *site) Account(string) *account.Account      { return s.acc }
func (s *site) NextID() uint64                       { return s.ids.Add(1) }
func (s *site) HubLost()                             {}
func (s *site) LeafJoined(*leafnode.Conn)            { s.world.joined.Add(1) }
func (s *site) LeafLeft(*leafnode.Conn)              {}
func (s *site) Throttled(*account.Account)           {}
func (s *site) Refused(*leafnode.Conn) time.Duration { return 0 }
func (s *site) Cluster() string                      { return s.name() }

// pipe is a connection between two sites that may lose what one side says, or what both say, without either noticing.
type pipe struct {
	ends [2]net.Conn // of the network, each toward one site
	deaf [2]atomic.Bool
}

func (p *pipe) cut() {
	for _, e := range p.ends {
		_ = e.Close() // it may be closed
	}
}

func (p *pipe) carry(from int) {
	buf := make([]byte, 64<<10)
	for {
		n, err := p.ends[from].Read(buf)
		if err != nil {
			break
		}
		if p.deaf[from].Load() {
			continue
		}
		if _, err := p.ends[1-from].Write(buf[:n]); err != nil {
			break
		}
	}
	p.cut()
}

// world is sites that are leaf nodes of each other, over a network that fails.
type world struct {
	t      *testing.T
	seed   uint64
	rnd    *rand.Rand
	group  *task.Group
	log    *slog.Logger
	logged strings.Builder // read it only while all goroutines are blocked
	sites  []*site
	joined atomic.Int64
	reach  func(ctx context.Context, addr string) (net.Conn, error) // dial, or what replaces it

	mu    sync.Mutex
	down  map[string]bool // addresses that nobody answers at
	pipes map[string]*pipe
	marks map[string]int // how often a site got a message
}

// shapes are the hubs of each site. The last ones are rings: one connection has to stay away.
var shapes = [][][]int{
	{nil, {0}, {0}, {0}},
	{nil, {0}, {1}, {2}},
	{nil, {0}, {0}, {1}, {1}},
	{{1}, {2}, {0}},
	{{1}, {2}, {0}, {1}},
}

const subjects = 12

// newSites returns a world whose sites have not dialed yet.
func newSites(t *testing.T, seed uint64, shape [][]int) *world {
	w := &world{t: t, seed: seed, rnd: rand.New(rand.NewPCG(seed, 0x1eaf)), group: task.NewGroup("world"), down: map[string]bool{}, pipes: map[string]*pipe{}, marks: map[string]int{}}
	w.log, w.reach = slog.New(slog.NewTextHandler(&w.logged, nil)), w.dial
	for i, hubs := range shape {
		w.sites = append(w.sites, &site{world: w, id: i, hubs: hubs, subs: map[string]*local.Subscription{}})
		w.sites[i].boot()
	}
	return w
}

func newWorld(t *testing.T, seed uint64, shape [][]int) *world {
	w := newSites(t, seed, shape)
	for _, s := range w.sites {
		s.nodes.Dial()
	}
	return w
}

// boot makes the server new. It has its clients again, but knows nothing of others.
func (s *site) boot() {
	w := s.world
	s.acc = account.New(authn.DefaultAccount)
	s.nodes = leafnode.New(s, w.group, w.log.With("site", s.id))
	s.acc.Leaves, s.acc.Servers = account.NewLeaves(account.Edges{Accepts: true}), s.nodes
	s.client = local.New(s.acc, w.group, s.name(), uint64(s.id))
	s.client.Subscribe("all", "", func(m *local.Msg) { w.take(s.id, string(m.Payload)) })
	for _, subj := range slices.Sorted(maps.Keys(s.subs)) {
		s.subs[subj] = s.client.Subscribe(subj, "", func(*local.Msg) {})
	}
	s.nodes.Over(w.reach)
	auth, err := authn.New(&authn.Config{})
	if err != nil {
		w.t.Fatal(err)
	}
	s.boots++
	cfg := &leafnode.Config{
		Info:   routewire.LeafInfo{ServerID: fmt.Sprint(s.name(), ".", s.boots), ServerName: s.name(), Version: "2.15.2", Headers: true, InfoOnConnect: true, MaxPayload: 1 << 20},
		Config: link.Config{AuthTimeout: 2 * time.Second, PingInterval: 10 * time.Second, MaxPingsOut: 2, MaxPayload: 1 << 20, MaxLine: 64 << 10},
		Auth:   auth, Reconnect: time.Second, Compression: link.ModeOff,
	}
	for _, h := range s.hubs {
		cfg.Remotes = append(cfg.Remotes, leafnode.Remote{
			URLs: []*url.URL{{Scheme: "nats-leaf", Host: fmt.Sprintf("%d.%d:1", s.id, h)}}, Account: authn.DefaultAccount, Compression: link.ModeOff,
			FirstInfo: 5 * time.Second, DialTimeout: time.Second, TLSTimeout: time.Second,
		})
	}
	s.nodes.Configure(cfg, conn.NewLimits(64<<20, 10*time.Second, conn.PolicyRetry), 1)
}

// restart ends the server and starts it again.
func (s *site) restart() {
	s.nodes.Stop()
	s.client.Close()
	synctest.Wait()
	s.world.mu.Lock()
	s.boot()
	s.world.mu.Unlock()
	s.nodes.Dial()
}

// dial connects a site to another one; addr has the numbers of both.
func (w *world) dial(_ context.Context, addr string) (net.Conn, error) {
	var from, to int
	if _, err := fmt.Sscanf(addr, "%d.%d:1", &from, &to); err != nil {
		return nil, err
	}
	near, a := net.Pipe()
	far, b := net.Pipe()
	p := &pipe{ends: [2]net.Conn{a, b}}
	w.mu.Lock()
	down, hub := w.down[addr], w.sites[to].nodes
	if !down {
		w.pipes[addr] = p
	}
	w.mu.Unlock()
	if down {
		return nil, errors.New("unreachable")
	}
	for side := range 2 {
		w.group.Go("network", func(context.Context) { p.carry(side) })
	}
	hub.Admit(far) // not under the lock: time stands still for who waits for that
	return near, nil
}

func (w *world) take(id int, text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.marks[fmt.Sprint(id, " ", text)]++
}

// fail has something happen to a connection.
func (w *world) fail() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, addr := range slices.Sorted(maps.Keys(w.pipes)) {
		p := w.pipes[addr]
		switch w.rnd.IntN(12) {
		case 0:
			p.cut()
		case 1:
			p.deaf[0].Store(true)
			p.deaf[1].Store(true)
		case 2:
			p.deaf[w.rnd.IntN(2)].Store(true)
		case 3:
			w.down[addr] = !w.down[addr]
		}
	}
}

// change has a client subscribe or unsubscribe.
func (w *world) change() {
	s, subj := w.sites[w.rnd.IntN(len(w.sites))], fmt.Sprint("s.", w.rnd.IntN(subjects))
	if old := s.subs[subj]; old != nil {
		old.Unsubscribe()
		delete(s.subs, subj)
		return
	}
	s.subs[subj] = s.client.Subscribe(subj, []string{"", "g"}[w.rnd.IntN(2)], func(*local.Msg) {})
}

// heal ends all faults. Connections that have lost something stay dead until somebody notices.
func (w *world) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.down)
}

// tables compares what each site knows with what the others want.
func (w *world) tables() (wrong []string) {
	for _, s := range w.sites {
		got := map[string]bool{}
		s.acc.Subs.All(func(sub *sublist.Sub) bool {
			if !sub.Kind.Local() {
				got[sub.Subject()] = true
			}
			return true
		})
		for i := range subjects {
			subj, want := fmt.Sprint("s.", i), false
			for _, other := range w.sites {
				want = want || other != s && other.subs[subj] != nil
			}
			if got[subj] != want {
				wrong = append(wrong, fmt.Sprintf("site %d was told that somebody else wants %s: %v, should be %v", s.id, subj, got[subj], want))
			}
		}
	}
	return wrong
}

// messages has each site send a message to all.
func (w *world) messages() (wrong []string) {
	for _, s := range w.sites {
		s.client.Publish("all", "", nil, fmt.Append(nil, "from ", s.id))
	}
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, to := range w.sites {
		for _, from := range w.sites {
			if n := w.marks[fmt.Sprint(to.id, " from ", from.id)]; n != 1 {
				wrong = append(wrong, fmt.Sprintf("site %d got the message of site %d %d times", to.id, from.id, n))
			}
		}
	}
	return wrong
}

func (w *world) close() {
	for _, s := range w.sites {
		s.nodes.Stop()
	}
	w.mu.Lock()
	for _, p := range w.pipes {
		p.cut()
	}
	w.mu.Unlock()
	w.group.Close()
}

// settles is how long recovery may take after the last fault. A dead connection is noticed within a minute, and one
// that had closed a ring is tried again after a little more than six minutes at most.
const settles = 8 * time.Minute

// check fails the test unless every site knows what the others want, and each message arrives once everywhere.
func (w *world) check() {
	w.t.Helper()
	synctest.Wait()
	if wrong := append(w.tables(), w.messages()...); len(wrong) > 0 {
		lines := strings.Split(w.logged.String(), "\n")
		w.t.Errorf("seed %d:\n%s\nlog:\n%s", w.seed, strings.Join(wrong, "\n"), strings.Join(lines[max(0, len(lines)-60):], "\n"))
	}
}

// TestWorlds: leaf nodes whose connections are cut, silent, one-way or refused while clients come and go and servers restart. Later every
// site knows what the others want, and each message arrives once everywhere.
func TestWorlds(t *testing.T) {
	for seed := *first; seed < *first+*worlds; seed++ {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, seed, shapes[seed%uint64(len(shapes))])
			defer w.close()
			for range 60 {
				w.change()
				switch w.rnd.IntN(12) {
				case 0, 1, 2:
					w.fail()
				case 3:
					w.sites[w.rnd.IntN(len(w.sites))].restart()
				}
				time.Sleep(time.Duration(w.rnd.Int64N(int64(5 * time.Second))))
			}
			w.heal()
			time.Sleep(settles)
			w.check()
			if n := w.joined.Load(); n <= int64(len(w.sites)) {
				t.Errorf("seed %d: there were %d connections; nothing was tested", seed, n)
			}
		})
		if t.Failed() {
			return
		}
	}
}

// TestRingLosesOneLink: two links of a ring return shortly after each other. Only the second one is closed, so all
// sites stay connected.
func TestRingLosesOneLink(t *testing.T) {
	for _, gap := range []time.Duration{20 * time.Millisecond, time.Second, 4 * time.Second} {
		for _, order := range [][2]int{{0, 1}, {1, 0}, {0, 2}} {
			synctest.Test(t, func(t *testing.T) {
				w := newSites(t, 1, [][]int{{1}, {2}, {0}})
				defer w.close()
				w.sites[3-order[0]-order[1]].nodes.Dial()
				time.Sleep(time.Minute)
				w.sites[order[0]].nodes.Dial()
				time.Sleep(gap)
				w.sites[order[1]].nodes.Dial()
				time.Sleep(10 * time.Second) // less than the wait before the next attempt
				w.check()
				if !strings.Contains(w.logged.String(), "Loop detected") {
					t.Error("no site has noticed the loop")
				}
			})
		}
	}
}
