package jetstream

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/engine/transfer"
	"dunlin/internal/proto/jsapi"
)

// Members connects an engine with those of other servers, so that they decide about streams together.
type Members struct {
	// InitialVoters are the servers that begin together. If there are none, servers find each other: see Expect.
	InitialVoters []consensus.Node
	// Self is the number of this server; 0: a random one is used, and kept on the disk.
	Self consensus.Node
	// Expect is how many servers the configuration names, including this one. Most of them have to be up before they
	// begin.
	Expect func() int
	// Clusters is how many clusters the configuration names, including this one. If the others already have streams,
	// this one joins them. nil: one.
	Clusters func() int
	// Send sends a frame to another server, for its Engine.Receive. It must not wait; false means that the frame is
	// lost.
	Send func(to consensus.Node, frame []byte) bool
	// Peers are the other servers that are up, as they describe themselves.
	Peers func() []Peer
	// Reaches reports whether another server of the cluster, given by name, receives what clients of an account publish
	// to a subject. nil: it always does.
	Reaches func(server string, acc *account.Account, subj []byte) bool
	// Leaving reports that this server must not lead streams; its peers know that, too. nil: it may always lead.
	Leaving func() bool
	// Tags are the tags of this server, for the placement of streams.
	Tags []string
	// UniqueTag is the prefix of tags that no two replicas of a stream may share; "": they may.
	UniqueTag string
	// Cluster is the name of the cluster.
	Cluster func() string
}

// cluster is the part of an engine that exists only in a cluster.
type cluster struct {
	self   consensus.Node
	groups *consensus.Groups
	votes  *consensus.Votes
	group  atomic.Pointer[Group] // nil until this server belongs to a group

	removed atomic.Bool // from the cluster, according to its leader

	transfers     *transfer.Transfers // of whole states
	snapshotSlots chan struct{}       // has a place for each copy that this server may send at the same time

	unopened map[journal.ID]*Partition // streams that settle has failed to open, and tries again; guarded by Engine.changing

	joining  sync.Mutex // held while this server is joining a group
	promised promise    // guarded by it

	mu       sync.Mutex
	warned   map[consensus.Node]bool  // about each of these servers
	starting journal.ID               // the group that this server is trying to begin,
	agreed   chan consensus.Node      // with the servers that agree
	incoming map[journal.ID]*incoming // copies that are being received, by stream
	outgoing map[outgoing]bool

	questions questions
	creators  creators
}

// fixedGroup is the number of the meta group if the founders are given.
const fixedGroup journal.ID = 3

// joinCluster makes the engine decide together with other servers.
func (e *Engine) joinCluster(m *Members) (err error) {
	s := &cluster{unopened: map[journal.ID]*Partition{}}
	if s.votes, err = consensus.OpenVotes(e.o.FS, e.o.Dir, e.journal); err != nil {
		return err
	}
	id := &identity{Node: m.Self, Meta: fixedGroup, InitialVoters: m.InitialVoters}
	if m.InitialVoters == nil {
		if id, err = e.loadIdentity(); err != nil {
			return err
		}
	}
	if id, err = e.finishRescue(id); err != nil {
		return err
	}
	s.self, s.promised = id.Node, id.Promised
	s.groups = consensus.New(consensus.Options{Self: s.self, Journal: e.journal, Votes: s.votes, Tasks: e.tasks, Log: e.log, Send: m.Send})
	s.snapshotSlots = make(chan struct{}, snapshotsMax)
	s.transfers = transfer.New(transfer.Options{
		Self: uint64(s.self), Kind: frameSnapshot, Tasks: e.tasks, Accept: e.receiveSnapshot,
		Send: func(to uint64, frame []byte) bool { return m.Send(consensus.Node(to), frame) },
	})
	e.cluster = s
	e.tasks.Go("balance", e.balance)
	if id.Meta != 0 {
		return e.joinGroup(id)
	}
	e.tasks.Go("founding", e.bootstrap)
	return nil
}

// Up reports that another server is up, by its number.
func (e *Engine) Up(node consensus.Node) { e.cluster.groups.Up(node) }

// Down reports that it is down.
func (e *Engine) Down(node consensus.Node) { e.cluster.groups.Down(node) }

// group is this server's part in the meta group, nil if it has none.
func (e *Engine) group() *Group {
	if e.cluster == nil {
		return nil
	}
	return e.cluster.group.Load()
}

// Replicated reports whether the stream's log is kept by a group of servers.
func (p *Partition) Replicated() bool { return p.assignment.Load().InitialVoters != nil }

// join takes part in the log of a replicated stream. members is empty for as long as they are its founders.
func (p *Partition) join(applied journal.Position, members consensus.Members, owner replica.Owner) (replica.Log, error) {
	a := p.assignment.Load()
	mine := a.ReplicaOn(p.engine.cluster.self)
	if mine == nil {
		return nil, fmt.Errorf("this server no longer has a replica of it")
	}
	saved := consensus.Saved{Self: mine.Number, Members: members, Applied: applied, Servers: a.Locations()}
	a.Rescue.applyTo(&saved, p.engine.cluster.self)
	if len(saved.Members.Voters) == 0 {
		for _, c := range a.InitialVoters {
			saved.Members.Voters = append(saved.Members.Voters, c.Number)
		}
	}
	l, err := p.engine.cluster.groups.Open(p.id, saved, owner)
	if err != nil {
		return nil, err // not an interface that contains nil
	}
	p.log.Store(l)
	return l, nil
}

// reconcileStream makes a stream on this server match the roster.
func (e *Engine) reconcileStream(ctx context.Context, g *Group, id journal.ID) error {
	e.changing.Lock() // otherwise Enable may open the stream at the same time
	if e.group() != g {
		e.changing.Unlock()
		return nil // the server belongs to another group now
	}
	removed, err := e.reconcile(g, id)
	e.changing.Unlock()
	if removed != nil && err == nil {
		err = g.Propose(ctx, &Command{Gone: &Gone{id, e.cluster.self, removed}})
	}
	return err
}

// reconcile is reconcileStream without notifying the others, which have to know which replicas are removed. The caller holds
// changing.
func (e *Engine) reconcile(g *Group, id journal.ID) (removed []consensus.Node, err error) {
	want, have, self := g.Stream(id), e.catalog.Get(id), e.cluster.self
	if have != nil && have.IsUnrelatedTo(want, self, g.Upgraded() && !g.IsRemoved(self)) {
		if err := e.renumber(have); err != nil {
			return nil, err
		}
		have = nil
	}
	switch {
	case want == nil && have != nil && have.Replicas != nil && g.Wrote(have):
		return nil, e.removeLocal(have) // it was created, deleted and forgotten while this server caught up
	case want == nil || have != nil && want.Revision < have.Revision:
		return nil, nil // this server has seen something newer, before it was restarted
	}
	mine := want.ReplicaOn(self)
	survives := have != nil && want.ContinuesFrom(have, self)
	if have != nil && !survives && (want.Deleted || mine == nil || have.ReplicaOn(self) != nil && *have.ReplicaOn(self) != *mine) {
		if err := e.removeLocal(have); err != nil {
			return nil, err
		}
		have = nil
	}
	removed = want.PendingRemovals(self)
	if want.Deleted || mine == nil {
		return removed, nil
	}
	if have != nil && have.SameRevision(want) && e.cluster.unopened[id] == nil {
		return removed, nil
	}
	if err := e.record(g, have, want, survives); err != nil || want.Aside != "" {
		return removed, err
	}
	return removed, e.serveEntry(g, have, want, survives)
}

// SameRevision reports whether an entry of the catalog is the same as one of the roster.
func (a *Assignment) SameRevision(want *Assignment) bool {
	return a.Revision == want.Revision && a.Aside == want.Aside && slices.Equal(a.Replicas, want.Replicas) && slices.Equal(a.Leaving, want.Leaving)
}

// record writes a stream's new entry to the catalog. If the stream must be opened in another way, it is closed.
func (e *Engine) record(g *Group, have, want *Assignment, survives bool) error {
	if have != nil && !have.Deleted && have.InitialVoters == nil && want.InitialVoters != nil {
		if err := e.convert(have, g.Stamp(*want)); err != nil || want.Aside == "" {
			return err
		}
	}
	if want.Aside != "" {
		return e.setAside(want)
	}
	if survives {
		e.closeStream(want.ID) // its replica gets another number
	}
	return e.catalog.Put(g.Stamp(*want))
}

// serveEntry opens a stream that the catalog lists, or passes the entry to the stream if that is open.
func (e *Engine) serveEntry(g *Group, have, want *Assignment, survives bool) error {
	e.mu.RLock()
	t := e.tenants[want.Account]
	e.mu.RUnlock()
	if t == nil || t.limits.Load() == nil {
		return nil
	}
	if p := e.partition(want.ID); p != nil && p == e.cluster.unopened[want.ID] && p.fault.Load() != nil {
		e.closeStream(want.ID)
	}
	delete(e.cluster.unopened, want.ID)
	p := t.partition([]byte(want.Config.Name))
	if p != nil && p.id != want.ID { // the name has been reused
		if _, err := e.reconcile(g, p.id); err != nil { // reconcile will handle that one, too
			return err
		}
		if p = t.partition([]byte(want.Config.Name)); p != nil {
			return fmt.Errorf("stream %q of account %q is not served here: this server has another one of that name", p.name, want.Account)
		}
	}
	if p != nil {
		p.assignment.Store(want)
		if l := p.log.Load(); l != nil {
			l.Locate(want.Locations())
		}
		p.Do(p.settings.apply)
		return nil
	}
	p, err := t.load(want)
	t.add(p) // if it is offline, it reports what is wrong, as after a restart
	if err != nil {
		if !replica.IsDamage(err) { // otherwise a copy repairs it
			e.cluster.unopened[want.ID] = p
		}
		return fmt.Errorf("stream %q of account %q is offline: %w", want.Config.Name, want.Account, err)
	}
	t.restartSources(p.name)
	if survives {
		e.tasks.Go("what is left", p.logRescue)
	}
	begins := want.Revision == 0 || have != nil && have.InitialVoters == nil // the group
	if l := p.log.Load(); l != nil && begins && want.InitialVoters[uint64(want.ID)%uint64(len(want.InitialVoters))] == *want.ReplicaOn(e.cluster.self) {
		e.tasks.Go("first election", l.Campaign) // clients are waiting for it
	}
	return nil
}

// removeLocal removes everything that this server has of a stream. It is only for a replica that the roster has listed,
// and that a command has deleted or moved away: see IsUnrelatedTo.
func (e *Engine) removeLocal(have *Assignment) error {
	delete(e.cluster.unopened, have.ID)
	deleted := *have
	if !have.Deleted {
		deleted.Deleted = true
		if err := e.catalog.Put(e.group().Stamp(deleted)); err != nil {
			return err
		}
		e.log.Info(fmt.Sprintf("Removing stream %q of account %q from this server: it was deleted, or has moved to other servers", have.Config.Name, have.Account))
	}
	if p := e.partition(have.ID); p != nil {
		p.tenant.drop(p)
		return nil
	}
	return e.discard(&deleted)
}

// How long a server that is shutting down waits until others lead its streams.
const (
	handOverMax  = 2 * time.Second
	handOverLook = 5 * time.Millisecond
)

// HandOver is called when the server will end soon: it continues to run, but others lead its streams.
func (e *Engine) HandOver() {
	if e.cluster == nil {
		return
	}
	e.mu.RLock()
	tenants := maps.Clone(e.tenants)
	e.mu.RUnlock()
	e.handOver(tenants)
}

// handOver makes other servers lead what this one leads, so that clients do not have to wait for elections.
func (e *Engine) handOver(tenants map[string]*tenant) {
	g := e.group()
	if g != nil && g.leads.Load() {
		g.log.HandOver()
	}
	var leading []*Partition
	for _, t := range tenants {
		for _, p := range t.list() {
			if l := p.log.Load(); l != nil && p.leads.Load() && p.hasSuccessor() {
				leading = append(leading, p)
				if p.isIdle() {
					l.HandOver()
					continue
				}
				p.ask(func() { p.leader.handOver(l.HandOver) }, func(*jsapi.Error) {})
			}
		}
	}
	leads := func() bool {
		return g != nil && g.leads.Load() || slices.ContainsFunc(leading, func(p *Partition) bool { return p.leads.Load() })
	}
	for until := time.Now().Add(handOverMax); leads() && len(e.o.Members.Peers()) > 0 && time.Now().Before(until); {
		time.Sleep(handOverLook)
	}
}

// answers reports whether this server answers a call: the leader of the stream that it is about does, or the meta
// leader if it is about the list of streams.
func (t *tenant) answers(to *jsapi.Address) bool {
	e := t.engine
	if e.cluster == nil || !t.answersAll() { // only clients of this server send requests
		return true
	}
	g := e.group()
	if to.Call == jsapi.MetaRescueCall && g != nil && !e.led(g.log, nil) {
		return true
	}
	if ofStream(to) {
		if p := t.partition([]byte(to.Stream)); p != nil {
			return p.leads.Load()
		}
		return g != nil && g.leads.Load() && g.Lookup(t.account.Name, to.Stream) == nil && !g.isMerging() // the meta leader answers that the stream does not exist
	}
	return g != nil && g.leads.Load() && !g.isMerging()
}

// ofStream reports whether the leader of a stream answers a call, and not the meta leader.
func ofStream(to *jsapi.Address) bool {
	return to.Stream != "" && !slices.Contains(metadataCalls, to.Call)
}

// metadataCalls are the calls that change or show the list of streams.
var metadataCalls = []jsapi.Call{
	jsapi.AccountInfo, jsapi.StreamCreate, jsapi.StreamDelete, jsapi.StreamNames, jsapi.StreamList,
	jsapi.StreamPeerRemove, jsapi.StreamPeerEvacuate, jsapi.StreamCancelMove, jsapi.AccountStreamMove, jsapi.AccountStreamCancelMove,
}

// owns reports whether a group of the journal belongs to the servers, not to a stream.
func (s *cluster) owns(id journal.ID) bool {
	g := s.group.Load()
	return id == consensus.VotesGroup || g != nil && id == g.id
}
