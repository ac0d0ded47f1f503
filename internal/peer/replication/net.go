package replication

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/raftid"
	"dunlin/internal/base/task"
	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/sysapi"
)

// Hello is what a server tells the others about itself.
type Hello struct {
	Node    uint64   `json:"node"`  // its number, kept on its disk
	Start   uint64   `json:"start"` // drawn at each start
	ID      string   `json:"id"`    // as in INFO, like the next two
	Name    string   `json:"name"`
	Cluster string   `json:"cluster"`
	Tags    []string `json:"tags,omitempty"`
	Meta    uint64   `json:"meta,omitempty"` // number of its meta group; 0: none yet
	Free    int64    `json:"free"`           // bytes that streams may still take
	Streams int      `json:"streams"`

	FreeMemory int64 `json:"free_memory"`       // the same for streams in memory
	Now        int64 `json:"now"`               // its clock, in ns since 1970
	Leaving    bool  `json:"leaving,omitempty"` // it is in lame duck mode
	// Unfit means that its disk cannot store messages now. WriteTime is how long a synced write takes there.
	Unfit     bool          `json:"unfit,omitempty"`
	WriteTime time.Duration `json:"write_time,omitempty"`
	// Capacity and MemoryCapacity are how many bytes streams may reserve in total.
	Capacity       int64 `json:"capacity,omitempty"`
	MemoryCapacity int64 `json:"memory_capacity,omitempty"`

	Level int `json:"level,omitempty"` // the newest kind of decisions about streams that it understands
	// Owners means that it stores MQTT sessions under the identity of their owners.
	Owners bool `json:"owners,omitempty"`

	// Runs are its latest starts, with how far its disk got. Outdated means that it knows that its disk has lost some of that.
	Runs     []raftid.Run `json:"runs,omitempty"`
	Outdated bool         `json:"outdated,omitempty"`
	// Copy is set by Net.Peers: the server has run beside another one with its number.
	Copy bool `json:"-"`
	// Started is when its Net began, in ns since 1970. The Net sets it.
	Started int64 `json:"started,omitempty"`
}

// precedes reports whether a server keeps its number when another one, with a copy of its directory, claims that too.
// All servers come to the same result, so that the two cannot both vote.
func (h *Hello) precedes(other *Hello) bool {
	switch {
	case h.ID == other.ID:
		return false
	case h.Outdated != other.Outdated:
		return other.Outdated
	}
	return h.Started < other.Started
}

const (
	helloEvery = 200 * time.Millisecond
	// silentMax is how long a server may be silent before it counts as down.
	silentMax = time.Second
	// brokenAfter is how long it takes until the connection of a silent server is given up. After a network failure, a
	// new connection works at once, while the old one may need as long again as the failure lasted.
	brokenAfter = 3 * time.Second
	// farther is how many times longer a server of another cluster may be silent.
	farther = 3
)

// Options define what a Net does with what it receives.
type Options struct {
	Tasks *task.Group
	Log   *slog.Logger
	// Self is called five times a second.
	Self func() Hello
	// Receive is given a frame, which it may only use during the call. The reader of the connection calls it, so
	// nothing else arrives from that server in the meantime. Frames may arrive shortly before Up.
	Receive func(from uint64, frame []byte)
	// Up reports that a server is up. It is called again after a reconnect, since frames may have been lost with the
	// old connection. Down reports that the server has ended or restarted, or has been silent for a second.
	Up, Down func(Hello)
}

// Net is this server's part in replication.
type Net struct {
	o     Options
	tasks *task.Group
	begun time.Time
	self  atomic.Uint64                    // this server's number, once another server has a Hello
	up    atomic.Pointer[map[uint64]*Link] // by number; immutable

	fresh   chan struct{} // signals a connection that needs a Hello; holds one
	changed chan struct{} // signals that a server may be up or down; holds one

	mu    sync.Mutex
	links []*Link // open ones, in the order of opening
}

// New returns a Net without connections.
func New(o Options) *Net {
	n := &Net{o: o, tasks: o.Tasks.Child("replication"), begun: time.Now(), fresh: make(chan struct{}, 1), changed: make(chan struct{}, 1)}
	n.up.Store(&map[uint64]*Link{})
	n.tasks.Go("hello", n.greet)
	n.tasks.Go("watch", n.watch)
	return n
}

// Close ends everything except the connections. Afterwards, no function of the Options is called, except for Receive
// while there are connections.
func (n *Net) Close() { n.tasks.Close() }

// Open takes over a connection to another server; far means that it belongs to another cluster. Its reader passes what
// arrives to the Link, and closes it.
func (n *Net) Open(c *conn.Conn, far bool) *Link {
	l := &Link{net: n, conn: c, patience: 1, lanes: make(map[uint64]*lane), opened: n.now(), work: make(chan struct{}, 1), over: make(chan struct{})}
	if far {
		l.patience = farther
	}
	l.heard.Store(l.opened)
	n.mu.Lock()
	n.links = append(n.links, l)
	n.mu.Unlock()
	n.tasks.Go("sender", l.pump)
	signal(n.fresh)
	return l
}

func (n *Net) forget(l *Link) {
	n.mu.Lock()
	n.links = slices.DeleteFunc(n.links, func(other *Link) bool { return other == l })
	n.mu.Unlock()
	signal(n.changed)
}

func (n *Net) open() []*Link {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.links)
}

// now is a time that changes of the clock do not affect.
func (n *Net) now() int64 { return int64(time.Since(n.begun)) }

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // a check is pending anyway
	}
}

// Send sends a frame to the server with that number, and never waits. If it returns false, the frame is lost because
// the server is not connected, or because too much is waiting for it. Frames of one lane keep their order, but may
// overtake those of other lanes. The frame must not be changed afterwards.
func (n *Net) Send(to, lane uint64, frame []byte) bool {
	l := (*n.up.Load())[to]
	return l != nil && l.send(lane, frame)
}

// Gone reports that there is no connection left to a server, given by its id in INFO. Until then, a server whose
// connection for replication has ended may reconnect within a second, and still counts as up.
func (n *Net) Gone(id string) {
	for _, l := range *n.up.Load() {
		if l.hello.Load().ID == id {
			l.gone.Store(true)
		}
	}
	signal(n.changed)
}

// Peers are the servers that are up, by number.
func (n *Net) Peers() []Hello {
	up := *n.up.Load()
	list := make([]Hello, 0, len(up))
	for _, node := range slices.Sorted(maps.Keys(up)) {
		h := *up[node].hello.Load()
		h.Copy = up[node].copied.Load()
		list = append(list, h)
	}
	return list
}

// greet sends the others a Hello about this server.
func (n *Net) greet(ctx context.Context) {
	t := time.NewTicker(helloEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		case <-n.fresh:
		}
		self := n.o.Self()
		self.Started = n.begun.UnixNano()
		n.self.Store(self.Node)
		body, err := json.Marshal(self)
		if err != nil {
			panic(err) // strings and numbers only
		}
		for _, l := range n.open() {
			l.write(kindHello, nil, body)
			l.conn.Flush()
			if !l.greeted.Swap(true) {
				signal(n.changed)
			}
		}
	}
}

// watch calls Up and Down.
func (n *Net) watch(ctx context.Context) {
	t := time.NewTicker(helloEvery)
	defer t.Stop()
	var w watcher
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		case <-n.changed:
		}
		n.review(&w)
	}
}

// watcher is the state of the goroutine that watches.
type watcher struct {
	last    int64 // the time of the last check
	lenient int64 // until then, silence does not mean that a server is down
	copied  bool  // a copied data folder has been reported
}

// review finds out which servers are up, and reports what has changed.
func (n *Net) review(w *watcher) {
	before := *n.up.Load()
	up := n.present(w, before)
	if maps.Equal(before, up) {
		return
	}
	stayed := maps.Clone(up) // a server that has restarted gets no frames before Down has been called
	maps.DeleteFunc(stayed, func(node uint64, l *Link) bool {
		return before[node] != nil && before[node].hello.Load().Start != l.hello.Load().Start
	})
	n.up.Store(&stayed)
	for _, node := range slices.Sorted(maps.Keys(before)) {
		if stayed[node] == nil {
			n.o.Down(*before[node].hello.Load())
		}
	}
	n.up.Store(&up)
	for _, node := range slices.Sorted(maps.Keys(up)) {
		if up[node] != before[node] {
			n.o.Up(*up[node].hello.Load())
		}
	}
}

// present finds out which servers are up, and closes broken connections.
func (n *Net) present(w *watcher, before map[uint64]*Link) map[uint64]*Link {
	now := n.now()
	if now-w.last > int64(silentMax)/2 { // this server itself was suspended
		w.lenient = now + int64(silentMax)
	}
	w.last = now
	up, self, links := map[uint64]*Link{}, n.self.Load(), n.open()
	for _, l := range links {
		if l.quiet(now) > l.patience*brokenAfter && now > w.lenient {
			l.conn.Close(sysapi.StaleConnection)
		}
		h := l.hello.Load()
		if h == nil || !l.greeted.Load() || l.quiet(now) > l.patience*silentMax && (before[h.Node] != l || now > w.lenient) {
			continue
		}
		if other := up[h.Node]; h.Node == self || other != nil && other.hello.Load().ID != h.ID && now-l.opened > 2*int64(silentMax) {
			n.reportCopy(w, h)
		}
		if other := up[h.Node]; h.Node != self && (other == nil || !other.hello.Load().precedes(h)) {
			up[h.Node] = l // after a reconnect, the old connection may still exist
		}
	}
	for _, l := range links {
		if h := l.hello.Load(); h != nil {
			l.shadowed.Store(h.Node == self || up[h.Node] != nil && up[h.Node].hello.Load().ID != h.ID)
			if !l.shadowed.Load() {
				l.unshadowed = now
			} else if now-max(l.unshadowed, l.opened) > 2*int64(silentMax) {
				l.copied.Store(true)
			}
		}
	}
	for node, l := range before {
		if up[node] == nil && l.ended() && !l.gone.Load() && l.quiet(now) <= silentMax {
			up[node] = l // it is probably reconnecting
		}
	}
	return up
}

// reportCopy logs, once, that two servers have the same number.
func (n *Net) reportCopy(w *watcher, h *Hello) {
	if !w.copied {
		w.copied = true
		n.o.Log.Error(fmt.Sprintf("Server %q has a copy of another server's streams and cannot replicate; give it an empty store_dir", h.Name))
	}
}
