package jetstream

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
)

// Host is the server of a member. It carries out what the meta group decides.
type Host interface {
	// Locker keeps Reconcile from changing anything, for as long as the member changes its group.
	sync.Locker
	// Self describes the server, including its free space.
	Self() Peer
	// Joined is called when the server has become a member of a group. tasks end when it leaves.
	Joined(g *Group, tasks *task.Group)
	// Reconcile makes the server's replica of a stream match the metadata. After an error it is called again.
	Reconcile(ctx context.Context, g *Group, id journal.ID) error
	// Abandon closes streams that have continued without this server, which was removed.
	Abandon(streams []journal.ID)
}

// MemberOptions are what a member needs from its server.
type MemberOptions struct {
	FS      disk.FS
	Dir     string
	Log     *slog.Logger
	Tasks   *task.Group
	Catalog *Catalog
	Quota   *ServerQuota
	Host    Host
}

// Member is a server in the meta group. It finds the group, and moves to another one when groups merge or after a
// rescue.
type Member struct {
	MemberOptions
	net     *Network
	stored  *identity             // as it was read at the start
	current atomic.Pointer[Group] // nil until this server belongs to a group
	removed atomic.Bool           // the meta leader has reported that this server was removed

	joining  sync.Mutex // held while this server is joining a group
	promised promise    // guarded by joining

	mu       sync.Mutex
	warned   map[consensus.Node]bool // the servers that warnOnce has reported
	starting journal.ID              // the group that this server is trying to start
	agreed   chan consensus.Node     // receives the servers that agree to start it
}

// OpenMember reads the identity of this server, or creates one.
func OpenMember(o MemberOptions, members *Members) (m *Member, err error) {
	m = &Member{MemberOptions: o, warned: map[consensus.Node]bool{}}
	id := &identity{Node: members.Node, Meta: fixedGroup, InitialVoters: members.InitialVoters}
	if members.InitialVoters == nil {
		if id, err = m.loadIdentity(members.Node); err != nil {
			return nil, err
		}
	}
	m.stored, err = m.finishRescue(id)
	return m, err
}

// Node is the number of this server.
func (m *Member) Node() consensus.Node { return m.stored.Node }

// Start takes part in the server's group, or begins to look for one.
func (m *Member) Start(n *Network) error {
	m.net, m.promised = n, m.stored.Promised
	n.Handle(frameCommand, m.receiveCommand)
	n.Handle(frameBootstrap, m.receiveBootstrap)
	n.Handle(frameInvite, m.receiveInvitation)
	n.HandleSnapshot(sectionMetadata, m.receiveSnapshot)
	Serve(n, "bring", m.answerImport)
	Serve(n, "rescue", m.answerRescue)
	if m.stored.Meta != 0 {
		return m.joinGroup(m.stored)
	}
	m.Tasks.Go("bootstrap", m.bootstrap)
	return nil
}

// WasRemoved reports whether the meta leader has told this server that it was removed from the cluster.
func (m *Member) WasRemoved() bool { return m.removed.Load() }

// NameOf is the name that the metadata has for a server, or "".
func (m *Member) NameOf(node consensus.Node) string {
	if g := m.group(); g != nil {
		if s := g.Server(node); s != nil {
			return s.Name
		}
	}
	return ""
}

// Upgraded is Group.Upgraded; without a group, it is false.
func (m *Member) Upgraded() bool {
	g := m.group()
	return g != nil && g.Upgraded()
}

// Lookup is Group.Lookup; without a group, it finds nothing.
func (m *Member) Lookup(account, name string) *Assignment {
	if g := m.group(); g != nil {
		return g.Lookup(account, name)
	}
	return nil
}

// LatestRevision is the revision of a stream's settings that the meta group has committed; 0 if it does not answer.
func (m *Member) LatestRevision(ctx context.Context, id journal.ID) uint64 {
	if g := m.group(); g != nil && g.CatchUp(ctx) {
		if latest := g.Stream(id); latest != nil {
			return latest.SettingsRevision()
		}
	}
	return 0
}

func (m *Member) receiveCommand(body []byte) error {
	if g := m.group(); g != nil {
		return g.receiveCommand(body)
	}
	return nil
}

func (m *Member) receiveSnapshot(ctx context.Context, text []byte, _ io.ReadCloser) error {
	if g := m.group(); g != nil {
		return g.receiveSnapshot(ctx, text)
	}
	return errSection
}
