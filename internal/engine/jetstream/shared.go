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
	// Founders are the servers that begin together. If there are none, servers find each other: see Expect.
	Founders []consensus.Node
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

// shared is the part of an engine that exists only in a cluster.
type shared struct {
	self   consensus.Node
	groups *consensus.Groups
	votes  *consensus.Votes
	meta   atomic.Pointer[meta] // nil until this server belongs to a group

	removed atomic.Bool // from the cluster, according to its leader

	transfers *transfer.Transfers // of whole states
	copies    chan struct{}       // has a place for each copy that this server may send at the same time

	unopened map[journal.ID]*Stream // streams that settle has failed to open, and tries again; guarded by Engine.changing

	joining  sync.Mutex // held while this server is joining a group
	promised promise    // guarded by it

	mu         sync.Mutex
	warned     map[consensus.Node]bool // about each of these servers
	founding   journal.ID              // the group that this server is trying to begin,
	agreed     chan consensus.Node     // with the servers that agree
	arrivals   map[journal.ID]*arrival // copies that are being received, by stream
	departures map[departure]bool

	questions questions
	creators  creators
}

// metaGroup is the number of the meta group if the founders are given.
const metaGroup journal.ID = 3

// share makes the engine decide together with other servers.
func (e *Engine) share(m *Members) (err error) {
	s := &shared{unopened: map[journal.ID]*Stream{}}
	if s.votes, err = consensus.OpenVotes(e.o.FS, e.o.Dir, e.journal); err != nil {
		return err
	}
	id := &identity{Node: m.Self, Meta: metaGroup, Founders: m.Founders}
	if m.Founders == nil {
		if id, err = e.identify(); err != nil {
			return err
		}
	}
	if id, err = e.rescued(id); err != nil {
		return err
	}
	s.self, s.promised = id.Node, id.Promised
	s.groups = consensus.New(consensus.Options{Self: s.self, Journal: e.journal, Votes: s.votes, Tasks: e.tasks, Log: e.log, Send: m.Send})
	s.copies = make(chan struct{}, copiesMax)
	s.transfers = transfer.New(transfer.Options{
		Self: uint64(s.self), Kind: frameCopy, Tasks: e.tasks, Accept: e.receiveCopy,
		Send: func(to uint64, frame []byte) bool { return m.Send(consensus.Node(to), frame) },
	})
	e.shared = s
	e.tasks.Go("balance", e.balance)
	if id.Meta != 0 {
		return e.belong(id)
	}
	e.tasks.Go("founding", e.gather)
	return nil
}

// Up reports that another server is up, by its number.
func (e *Engine) Up(node consensus.Node) { e.shared.groups.Up(node) }

// Down reports that it is down.
func (e *Engine) Down(node consensus.Node) { e.shared.groups.Down(node) }

// meta is this server's part in the meta group, nil if it has none.
func (e *Engine) meta() *meta {
	if e.shared == nil {
		return nil
	}
	return e.shared.meta.Load()
}

// replicated reports whether the stream's log is kept by a group of servers.
func (s *Stream) replicated() bool { return s.entry.Load().Founders != nil }

// join takes part in the log of a replicated stream. members is empty for as long as they are its founders.
func (s *Stream) join(applied journal.Position, members consensus.Members, owner replica.Owner) (replica.Log, error) {
	e := s.entry.Load()
	mine := e.on(s.engine.shared.self)
	if mine == nil {
		return nil, fmt.Errorf("this server no longer has a replica of it")
	}
	saved := consensus.Saved{Self: mine.Number, Members: members, Applied: applied, Servers: e.locate()}
	e.Rescue.applyTo(&saved, s.engine.shared.self)
	if len(saved.Members.Voters) == 0 {
		for _, c := range e.Founders {
			saved.Members.Voters = append(saved.Members.Voters, c.Number)
		}
	}
	l, err := s.engine.shared.groups.Open(s.id, saved, owner)
	if err != nil {
		return nil, err // not an interface that contains nil
	}
	s.log.Store(l)
	return l, nil
}

// settleStream makes a stream on this server match the roster.
func (e *Engine) settleStream(ctx context.Context, m *meta, id journal.ID) error {
	e.changing.Lock() // otherwise Enable may open the stream at the same time
	if e.meta() != m {
		e.changing.Unlock()
		return nil // the server belongs to another group now
	}
	removed, err := e.settle(m, id)
	e.changing.Unlock()
	if removed != nil && err == nil {
		err = m.give(ctx, &order{Gone: &gone{id, e.shared.self, removed}})
	}
	return err
}

// settle is settleStream without notifying the others, which have to know which replicas are removed. The caller holds
// changing.
func (e *Engine) settle(m *meta, id journal.ID) (removed []consensus.Node, err error) {
	want, have, self := m.stream(id), e.catalog.get(id), e.shared.self
	if have != nil && have.mustYield(want, self, m.understands() && !m.removed(self)) {
		if err := e.renumber(have); err != nil {
			return nil, err
		}
		have = nil
	}
	switch {
	case want == nil && have != nil && have.Replicas != nil && m.wrote(have):
		return nil, e.removeLocal(have) // it was created, deleted and forgotten while this server caught up
	case want == nil || have != nil && want.Revision < have.Revision:
		return nil, nil // this server has seen something newer, before it was restarted
	}
	mine := want.on(self)
	survives := have != nil && want.survives(have, self)
	if have != nil && !survives && (want.Deleted || mine == nil || have.on(self) != nil && *have.on(self) != *mine) {
		if err := e.removeLocal(have); err != nil {
			return nil, err
		}
		have = nil
	}
	removed = want.owed(self)
	if want.Deleted || mine == nil {
		return removed, nil
	}
	if have != nil && have.matches(want) && e.shared.unopened[id] == nil {
		return removed, nil
	}
	if err := e.record(m, have, want, survives); err != nil || want.Aside != "" {
		return removed, err
	}
	return removed, e.serveEntry(m, have, want, survives)
}

// matches reports whether an entry of the catalog is the same as one of the roster.
func (e *entry) matches(want *entry) bool {
	return e.Revision == want.Revision && e.Aside == want.Aside && slices.Equal(e.Replicas, want.Replicas) && slices.Equal(e.Leaving, want.Leaving)
}

// record writes a stream's new entry to the catalog. If the stream must be opened in another way, it is closed.
func (e *Engine) record(m *meta, have, want *entry, survives bool) error {
	if have != nil && !have.Deleted && have.Founders == nil && want.Founders != nil {
		if err := e.convert(have, m.noted(*want)); err != nil || want.Aside == "" {
			return err
		}
	}
	if want.Aside != "" {
		return e.setAside(want)
	}
	if survives {
		e.closeStream(want.ID) // its replica gets another number
	}
	return e.catalog.put(m.noted(*want))
}

// serveEntry opens a stream that the catalog lists, or passes the entry to the stream if that is open.
func (e *Engine) serveEntry(m *meta, have, want *entry, survives bool) error {
	e.mu.RLock()
	t := e.tenants[want.Account]
	e.mu.RUnlock()
	if t == nil || t.limits.Load() == nil {
		return nil
	}
	if s := e.byNumber(want.ID); s != nil && s == e.shared.unopened[want.ID] && s.fault.Load() != nil {
		e.closeStream(want.ID)
	}
	delete(e.shared.unopened, want.ID)
	s := t.stream([]byte(want.Config.Name))
	if s != nil && s.id != want.ID { // the name has been reused
		if _, err := e.settle(m, s.id); err != nil { // carryOut will handle that one, too
			return err
		}
		if s = t.stream([]byte(want.Config.Name)); s != nil {
			return fmt.Errorf("stream %q of account %q is not served here: this server has another one of that name", s.name, want.Account)
		}
	}
	if s != nil {
		s.entry.Store(want)
		if l := s.log.Load(); l != nil {
			l.Locate(want.locate())
		}
		s.Do(s.takeSettings)
		return nil
	}
	s, err := t.load(want)
	t.add(s) // if it is offline, it reports what is wrong, as after a restart
	if err != nil {
		if !replica.IsDamage(err) { // otherwise a copy repairs it
			e.shared.unopened[want.ID] = s
		}
		return fmt.Errorf("stream %q of account %q is offline: %w", want.Config.Name, want.Account, err)
	}
	t.restartSources(s.name)
	if survives {
		e.tasks.Go("what is left", s.tellLeft)
	}
	begins := want.Revision == 0 || have != nil && have.Founders == nil // the group
	if l := s.log.Load(); l != nil && begins && want.Founders[uint64(want.ID)%uint64(len(want.Founders))] == *want.on(e.shared.self) {
		e.tasks.Go("first election", l.Campaign) // clients are waiting for it
	}
	return nil
}

// removeLocal removes everything that this server has of a stream. It is only for a replica that the roster has listed,
// and that a command has deleted or moved away: see mustYield.
func (e *Engine) removeLocal(have *entry) error {
	delete(e.shared.unopened, have.ID)
	deleted := *have
	if !have.Deleted {
		deleted.Deleted = true
		if err := e.catalog.put(e.meta().noted(deleted)); err != nil {
			return err
		}
		e.log.Info(fmt.Sprintf("Removing stream %q of account %q from this server: it was deleted, or has moved to other servers", have.Config.Name, have.Account))
	}
	if s := e.byNumber(have.ID); s != nil {
		s.tenant.drop(s)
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
	if e.shared == nil {
		return
	}
	e.mu.RLock()
	tenants := maps.Clone(e.tenants)
	e.mu.RUnlock()
	e.handOver(tenants)
}

// handOver makes other servers lead what this one leads, so that clients do not have to wait for elections.
func (e *Engine) handOver(tenants map[string]*tenant) {
	m := e.meta()
	if m != nil && m.leads.Load() {
		m.log.HandOver()
	}
	var leading []*Stream
	for _, t := range tenants {
		for _, s := range t.list() {
			if l := s.log.Load(); l != nil && s.leads.Load() && s.hasSuccessor() {
				leading = append(leading, s)
				if s.quiet() {
					l.HandOver()
					continue
				}
				s.ask(func() { s.leader.handOver(l.HandOver) }, func(*jsapi.Error) {})
			}
		}
	}
	leads := func() bool {
		return m != nil && m.leads.Load() || slices.ContainsFunc(leading, func(s *Stream) bool { return s.leads.Load() })
	}
	for until := time.Now().Add(handOverMax); leads() && len(e.o.Members.Peers()) > 0 && time.Now().Before(until); {
		time.Sleep(handOverLook)
	}
}

// answers reports whether this server answers a call: the leader of the stream that it is about does, or the meta
// leader if it is about the list of streams.
func (t *tenant) answers(to *jsapi.Address) bool {
	e := t.engine
	if e.shared == nil || !t.answersAll() { // only clients of this server send requests
		return true
	}
	m := e.meta()
	if to.Call == jsapi.MetaRescueCall && m != nil && !e.led(m.log, nil) {
		return true
	}
	if ofStream(to) {
		if s := t.stream([]byte(to.Stream)); s != nil {
			return s.leads.Load()
		}
		return m != nil && m.leads.Load() && m.named(t.account.Name, to.Stream) == nil && !m.meets() // the meta leader answers that the stream does not exist
	}
	return m != nil && m.leads.Load() && !m.meets()
}

// ofStream reports whether the leader of a stream answers a call, and not the meta leader.
func ofStream(to *jsapi.Address) bool {
	return to.Stream != "" && !slices.Contains(aboutRoster, to.Call)
}

// aboutRoster are the calls that change or show the list of streams.
var aboutRoster = []jsapi.Call{
	jsapi.AccountInfo, jsapi.StreamCreate, jsapi.StreamDelete, jsapi.StreamNames, jsapi.StreamList,
	jsapi.StreamPeerRemove, jsapi.StreamPeerEvacuate, jsapi.StreamCancelMove, jsapi.AccountStreamMove, jsapi.AccountStreamCancelMove,
}

// owns reports whether a group of the journal belongs to the servers, not to a stream.
func (s *shared) owns(id journal.ID) bool {
	m := s.meta.Load()
	return id == consensus.VotesGroup || m != nil && id == m.id
}
