package metagroup

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
)

// A server that shuts down says farewell to those that are current. One that has heard that from all others is the last
// one standing, and notes it in its identity until it sees one of them again. A lost connection is not enough, because
// the others may continue behind it.

// farewellWait is how long a shutdown waits for the other servers to take note.
const farewellWait = 250 * time.Millisecond

// farewellCall says that a run of a server ends.
type farewellCall struct {
	Group journal.ID `json:"farewell"`
	Run   uint32     `json:"run"`
}

// farewells finds out whether this server is the last one standing.
type farewells struct {
	m    *Member
	last atomic.Bool // as in the identity; changed under Member.joining

	mu    sync.Mutex
	ended map[consensus.Node]uint32 // the run that each server has ended
}

// SayFarewell tells the other servers that this one stops, unless they are behind in a stream. m may be nil.
func (m *Member) SayFarewell(isBehind func(consensus.Node) bool) {
	g := m.Group()
	if g == nil || m.Witness.runs == nil || m.renewing.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), farewellWait)
	defer cancel()
	call := farewellCall{g.ID, m.Witness.runs.current().ID}
	peerrpc.Ask(ctx, m.net, slices.DeleteFunc(m.net.Others(), isBehind), call, func(consensus.Node, *struct{}) bool { return false })
}

func (fw *farewells) receive(from consensus.Node, q *farewellCall) (none struct{}) {
	if g := fw.m.Group(); g == nil || g.ID != q.Group || !g.caughtUp.Load() || fw.m.Witness.outdated.Load() {
		return none
	}
	fw.mu.Lock()
	fw.ended[from] = q.Run
	fw.mu.Unlock()
	fw.review()
	return none
}

// Up reports that another server is up.
func (m *Member) Up(node consensus.Node) {
	m.farewells.review() // first, so that the note is gone before the two work together
	m.Witness.Up(node)
}

// isLast reports whether all other servers have said farewell, now or before a restart, and none has returned.
func (fw *farewells) isLast() bool {
	g := fw.m.Group()
	if g == nil {
		return false
	}
	servers, peers, returned := g.Servers(), fw.m.net.Peers(), false
	fw.mu.Lock()
	defer fw.mu.Unlock()
	for _, p := range peers {
		if run, ok := fw.ended[p.Node]; !ok || run != history(p.Runs).current().ID {
			delete(fw.ended, p.Node)
			returned = returned || p.Meta == g.ID
		}
	}
	remains := func(s *meta.Server) bool { return s.Node != fw.m.net.Self && fw.ended[s.Node] == 0 }
	return !returned && (fw.last.Load() || len(servers) > 1 && !slices.ContainsFunc(servers, remains))
}

// review keeps the note in the identity up to date. After an error, the next call tries again.
func (fw *farewells) review() {
	if fw.isLast() == fw.last.Load() {
		return
	}
	m := fw.m
	m.joining.Lock()
	defer m.joining.Unlock()
	last := fw.isLast()
	if err := m.amendIdentity(func(id *identity) { id.Last = last }); err == nil {
		fw.last.Store(last)
	} else if !m.renewing.Load() {
		m.warnOnce(0, fmt.Sprintf("Cannot note whether this server is the last one running; check the disk: %v", err))
	}
}

// reset forgets the farewells when the server joins a group. The caller holds Member.joining.
func (fw *farewells) reset(last bool) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.ended = map[consensus.Node]uint32{}
	fw.last.Store(last)
}
