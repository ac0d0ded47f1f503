package metagroup

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/catalog"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/engine/quota"
	"dunlin/internal/proto/jsapi"
)

// fixedGroup is the number of the meta group if the initial voters are given.
const fixedGroup journal.ID = 3

// Host is the server of a member. It reconciles its replicas with the metadata.
type Host interface {
	// Locker keeps Reconcile from changing anything, for as long as the member changes its group.
	sync.Locker
	// Limits returns the limits of an account, or nil.
	Limits(account string) *jsapi.AccountLimits
	// Joined is called when the server has become a member of a group. tasks end when it leaves.
	Joined(g *Group, tasks *task.Group)
	// Reconcile makes the server's replica of a stream match the metadata. After an error it is called again.
	Reconcile(ctx context.Context, g *Group, id journal.ID) error
	// Needs reports whether a stream here has no leader, and may lack messages that only another server has.
	Needs(server consensus.Node) bool
	// Abandon closes streams that have continued without this server, which was removed.
	Abandon(streams []journal.ID)
}

// Options are what a member needs from its server.
type Options struct {
	ID      string // of the server, as in INFO
	FS      disk.FS
	Dir     string
	Log     *slog.Logger
	Tasks   *task.Group
	Catalog *catalog.Catalog
	Quota   *quota.Server
	Host    Host
	// Restart has the server close its streams and open them again. It does not wait.
	Restart func()
}

// Member is a server in the meta group. It finds the group, and moves to another one when groups merge or after a
// rescue.
type Member struct {
	Options
	Witness Witness

	net       *peerrpc.Network
	stored    *identity               // as it was read at the start
	givenNode consensus.Node          // in tests
	current   atomic.Pointer[Group]   // nil until this server belongs to a group
	removal   atomic.Pointer[removal] // nil unless this server has been told that it was removed
	renewing  atomic.Bool             // see Renew
	removedAt atomic.Int64            // when the meta leader first reported the removal in this run, as a Unix time in ns
	farewells farewells

	joining        sync.Mutex // held while this server is joining a group
	promised       promise    // guarded by joining
	removalUnsaved bool       // guarded by joining

	mu       sync.Mutex
	warned   map[consensus.Node]bool // the servers that warnOnce has reported
	starting journal.ID              // the group that this server is trying to start
	agreed   chan consensus.Node     // receives the servers that agree to start it
}

// Open reads the identity of this server, or creates one.
func Open(o Options, members *peerrpc.Members) (m *Member, err error) {
	m = &Member{Options: o, givenNode: members.Node, warned: map[consensus.Node]bool{}}
	m.Witness.m, m.farewells.m = m, m
	id := &identity{Node: members.Node, Meta: fixedGroup, InitialVoters: members.InitialVoters, fixed: true}
	if members.InitialVoters == nil {
		if id, err = m.loadIdentity(members.Node); err != nil {
			return nil, err
		}
	}
	if m.removal.Store(id.Removed); id.Removed != nil {
		m.Log.Error(removedText)
	}
	m.stored, err = m.finishRescue(id)
	return m, err
}

// Node is the number of this server.
func (m *Member) Node() consensus.Node { return m.stored.Node }

// Start takes part in the server's group, or begins to look for one.
func (m *Member) Start(n *peerrpc.Network) error {
	m.net, m.promised = n, m.stored.Promised
	n.Handle(peerrpc.FrameCommand, m.receiveCommand)
	n.Handle(peerrpc.FrameBootstrap, m.receiveBootstrap)
	n.Handle(peerrpc.FrameInvite, m.receiveInvitation)
	n.HandleSnapshot(peerrpc.SectionMetadata, m.receiveSnapshot)
	peerrpc.Serve(n, "bring", m.answerImport)
	peerrpc.Serve(n, "leaderless", m.answerLeaderless)
	peerrpc.Serve(n, "rescue", m.answerRescue)
	peerrpc.Serve(n, "unrelated", m.answerUnrelated)
	peerrpc.Serve(n, "farewell", m.farewells.receive)
	m.Witness.start()
	if m.stored.Meta != 0 {
		return m.joinGroup(m.stored)
	}
	m.Tasks.Go("bootstrap", m.bootstrap)
	return nil
}

// NameOf is the name that the metadata has for a server, or "".
func (m *Member) NameOf(node consensus.Node) string {
	if g := m.Group(); g != nil {
		if s := g.Server(node); s != nil {
			return s.Name
		}
	}
	return ""
}

// Upgraded is Group.Upgraded; without a group, it is false.
func (m *Member) Upgraded() bool {
	g := m.Group()
	return g != nil && g.Upgraded()
}

// Lookup is Group.Lookup; without a group, it finds nothing.
func (m *Member) Lookup(account, name string) *meta.Assignment {
	if g := m.Group(); g != nil {
		return g.Lookup(account, name)
	}
	return nil
}

// InCluster reports whether this server's cluster has a stream.
func (m *Member) InCluster(account, name string) bool {
	g := m.Group()
	if g == nil {
		return false
	}
	a := g.Lookup(account, name)
	return a != nil && g.ClusterOf(a) == m.net.ClusterName()
}

// LatestRevision is the revision of a stream's settings that the meta group has committed; 0 if it does not answer.
func (m *Member) LatestRevision(ctx context.Context, id journal.ID) uint64 {
	if g := m.Group(); g != nil && g.CatchUp(ctx) {
		if latest := g.Stream(id); latest != nil {
			return latest.SettingsRevision()
		}
	}
	return 0
}

func (m *Member) receiveCommand(body []byte) error {
	if g := m.Group(); g != nil {
		return g.receiveCommand(body)
	}
	return nil
}

func (m *Member) receiveSnapshot(ctx context.Context, text []byte, _ io.ReadCloser) error {
	if g := m.Group(); g != nil {
		return g.receiveSnapshot(ctx, text)
	}
	return peerrpc.ErrSection
}

// Group returns the meta group, or nil if the server belongs to none yet. Outside a cluster, m is nil.
func (m *Member) Group() *Group {
	if m == nil {
		return nil
	}
	return m.current.Load()
}

// Describe describes this server, without its streams and its free space.
func (m *Member) Describe() peerrpc.Peer {
	p := peerrpc.Peer{Node: m.net.Self, ID: m.ID, Name: m.net.Name, Cluster: m.net.ClusterName(), Tags: m.net.Tags, Version: meta.Version}
	if g := m.Group(); g != nil {
		p.Meta = g.ID
	}
	return p
}

// liveServers lists the servers that are up, including this one, but without its free space.
func (m *Member) liveServers() []peerrpc.Peer {
	list := append(m.net.Peers(), m.Describe())
	slices.SortFunc(list, func(a, b peerrpc.Peer) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// joinGroup makes this server a member of a meta group from now on, including after a restart.
func (m *Member) joinGroup(id *identity) error {
	if err := m.saveIdentity(id); err != nil {
		return err
	}
	if old := m.current.Load(); old != nil {
		old.leave()
	}
	g, err := openGroup(m, id)
	if err != nil {
		return err
	}
	m.farewells.reset(id.Last)
	m.current.Store(g)
	m.net.Changed.Notify()
	g.tasks.Go("reconcile", g.reconcile)
	g.tasks.Go("membership", g.maintain)
	g.tasks.Go("merging", g.merger.run)
	g.tasks.Go("survivor", survivor{g}.run)
	g.tasks.Go("replica counts", g.Placer.maintain)
	m.Host.Joined(g, g.tasks)
	return nil
}

// warnOnce reports a problem with another server, once.
func (m *Member) warnOnce(node consensus.Node, text string) {
	m.mu.Lock()
	known := m.warned[node]
	m.warned[node] = true
	m.mu.Unlock()
	if !known {
		m.Log.Error(text)
	}
}
