package metagroup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
)

// Group is this server's part in the meta group, which replicates the metadata. Each member of the group is a server.
type Group struct {
	Placer     Placer
	Losses     Losses
	merger     merger
	voters     voters
	successors successors

	member        *Member
	net           *peerrpc.Network
	tasks         *task.Group // of this group
	ID            journal.ID
	initialVoters []consensus.Node
	formerGroups  []journal.ID // groups that the server belonged to before
	leaving       atomic.Bool  // the server is about to belong to another group
	log           *consensus.Log
	leads         atomic.Bool
	ledSince      atomic.Int64 // Unix time in ns
	version       atomic.Int64 // state.Version, for goroutines that must not wait for mu
	caughtUp      atomic.Bool  // see CaughtUp

	admitting sync.Mutex // held while the leader checks a command and appends it

	saving   task.LongMutex // held while the file is written
	replaced bool           // guarded by saving: the server belongs to another group

	mu           sync.Mutex
	state        meta.State
	at           journal.Position // of the last applied command
	reconciledTo uint64           // the catalog already reflects the commands up to this index
	members      consensus.Members
	changed      bool // since the file was last written
	waiting      map[uint64]chan error
	appended     []appended          // the leader has appended these streams to the log, but may not have applied them
	dirty        map[journal.ID]bool // streams that reconcile has to check
	recheck      bool                // reconcile has to check what this server may have inherited

	failed    error
	mergeSeen time.Time // the last sign of a merge; see IsMerging

	wake chan struct{} // signals that dirty is not empty
}

// openGroup makes this server take part in the meta group. The commands that it has missed arrive later.
func openGroup(m *Member, id *identity) (*Group, error) {
	g := &Group{
		member: m, net: m.net, tasks: m.Tasks.Child("meta"), ID: id.Meta, initialVoters: id.InitialVoters, formerGroups: id.Left, members: consensus.Members{Voters: id.InitialVoters}, state: meta.NewState(),
		waiting: map[uint64]chan error{}, dirty: map[journal.ID]bool{}, wake: make(chan struct{}, 1),
	}
	g.Placer.g, g.merger.g, g.successors.g = g, g, g
	g.Losses = Losses{g: g, warned: map[consensus.Node]time.Time{}}
	g.voters = voters{g: g, lastSeen: map[consensus.Node]time.Time{}}
	if err := g.load(); err != nil {
		return nil, err
	}
	g.reconciledTo = m.Catalog.LastMetaIndex(g.Wrote)
	return g, g.openLog()
}

// leave stops this server from taking part, because it continues in another group.
func (g *Group) leave() {
	g.saving.Lock()
	g.replaced = true
	g.saving.Unlock()
	g.tasks.Cancel()
	g.log.Drop()
	g.leads.Store(false)
	g.Failed(meta.ErrMerging)
}

// Log is the group's Raft log.
func (g *Group) Log() *consensus.Log { return g.log }

// IsLeader reports whether this server is the meta leader, and has applied all earlier commands.
func (g *Group) IsLeader() bool { return g.leads.Load() }

// LedSince is when this server last became or ceased to be the meta leader, as a Unix time in ns.
func (g *Group) LedSince() int64 { return g.ledSince.Load() }

// openLog joins the Raft log at the applied position.
func (g *Group) openLog() error {
	log, err := g.net.Groups.Open(g.ID, consensus.Saved{Self: g.net.Self, Members: g.members, Applied: g.at}, g)
	if err != nil {
		return fmt.Errorf("the list of servers and streams: %w", err)
	}
	if g.log == nil { // after a snapshot, it already exists
		g.log = log
	}
	return nil
}

// Leads implements consensus.Owner.
func (g *Group) Leads(term uint64) {
	g.mu.Lock()
	g.appended = nil
	g.mu.Unlock()
	g.ledSince.Store(time.Now().UnixNano())
	g.leads.Store(term > 0)
	g.net.Changed.Notify()
}

// LeaderChanged implements consensus.Watcher.
func (g *Group) LeaderChanged() { g.net.Changed.Notify() }

// Members implements consensus.Owner.
func (g *Group) Members(at journal.Position, members consensus.Members) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.advance(at)
	g.members = members
}

// Committed implements consensus.Owner.
func (g *Group) Committed(at journal.Position, body []byte) {
	defer g.net.Changed.Notify()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.advance(at)
	if len(body) == 0 { // an entry of the log itself
		return
	}
	cmd := new(meta.Command)
	if err := json.Unmarshal(body, cmd); err != nil {
		return // no server proposes that
	}
	touched, err := g.state.Apply(at.Index, cmd)
	g.version.Store(int64(g.state.Version))
	if cmd.Import != nil && cmd.Import.Group != 0 {
		g.mergeSeen = time.Now()
	}
	if w := g.waiting[cmd.RequestID]; w != nil {
		w <- err
		delete(g.waiting, cmd.RequestID)
	}
	if cmd.Remove != 0 || cmd.Server != nil && cmd.Server.Name == g.net.Name {
		g.recheck = true
		g.wakeReconciler()
	}
	for _, id := range touched {
		g.dirty[id] = true
		g.wakeReconciler()
	}
}

// advance records the applied position. After a restart, a server replays commands that it has already reconciled.
// Reconciling waits for the last of them; otherwise it would mistake later streams for earlier ones.
func (g *Group) advance(at journal.Position) {
	if g.at.Index < g.reconciledTo && at.Index >= g.reconciledTo {
		g.wakeReconciler()
	}
	g.at, g.changed = at, true
}

// wakeReconciler makes reconcile check the dirty streams.
func (g *Group) wakeReconciler() {
	select {
	case g.wake <- struct{}{}:
	default: // it will do so anyway
	}
}

// Failed implements consensus.Owner.
func (g *Group) Failed(err error) {
	defer g.net.Changed.Notify()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failed = err
	for _, w := range g.waiting {
		w <- err
	}
	clear(g.waiting)
	if errors.Is(err, journal.ErrClosed) || errors.Is(err, meta.ErrMerging) { // the server is shutting down, or continues in another group
		return
	}
	g.member.Log.Error(fmt.Sprintf("This server no longer takes part in decisions about streams: %v", err))
}

// ReconcileRetry is how soon a stream is reconciled again after an error.
const ReconcileRetry = 10 * time.Second

// reconcile makes the streams of this server match the metadata whenever it changes.
func (g *Group) reconcile(ctx context.Context) {
	retry := time.NewTimer(0) // for what has failed, for example because the disk was full
	defer retry.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-retry.C:
		case <-g.wake:
		}
		g.mu.Lock()
		if g.at.Index < g.reconciledTo {
			g.mu.Unlock()
			continue
		}
		dirty, recheck := g.dirty, g.recheck
		g.dirty, g.recheck = map[journal.ID]bool{}, false
		g.mu.Unlock()
		if recheck {
			for _, a := range g.inherited() {
				dirty[a.ID] = true
			}
		}
		for id := range dirty {
			if err := g.member.Host.Reconcile(ctx, g, id); err != nil && ctx.Err() == nil && !errors.Is(err, journal.ErrClosed) {
				if !errors.Is(err, meta.ErrMerging) && !errors.Is(err, ErrNoQuorum) { // otherwise, only the other servers do not know yet
					g.member.Log.Error(err.Error())
				}
				g.mu.Lock()
				g.dirty[id] = true
				g.mu.Unlock()
				retry.Reset(ReconcileRetry)
			}
		}
	}
}

// Wrote reports whether an assignment in the catalog comes from this group. The first version did not record that.
func (g *Group) Wrote(a *meta.Assignment) bool {
	return a.MetaGroup == g.ID || a.MetaGroup == 0 && g.formerGroups == nil
}

// Stamp returns an assignment for the catalog, marked with this group and its applied index.
func (g *Group) Stamp(a meta.Assignment) *meta.Assignment {
	g.mu.Lock()
	defer g.mu.Unlock()
	a.MetaIndex, a.MetaGroup = g.at.Index, g.ID
	return &a
}

// maintain invites other servers and, on the leader, keeps the list of servers and the voters up to date.
func (g *Group) maintain(ctx context.Context) {
	var saved []consensus.Node // the voters in the file
	for {
		for _, p := range g.member.liveServers() {
			switch {
			case g.IsRemoved(p.Node):
				if g.IsLeader() {
					g.net.SendJSON(p.Node, peerrpc.FrameInvite, &invitation{From: g.net.Self, Group: g.ID, InitialVoters: g.initialVoters, Removed: true, Replaced: g.wasReplaced(p), Lost: g.Losses.rescuedFrom(p.Node)})
				} else if p.Meta != 0 && !g.net.HasLeader(g.log, nil) { // removed servers may be a majority of what a stream once had
					g.net.SendJSON(p.Node, peerrpc.FrameInvite, &invitation{From: g.net.Self, Group: g.ID, InitialVoters: g.initialVoters, Lost: g.Losses.rescuedFrom(p.Node)})
				}
			case p.Meta == 0 && (g.IsLeader() || slices.Contains(g.initialVoters, p.Node)):
				g.net.SendJSON(p.Node, peerrpc.FrameInvite, &invitation{From: g.net.Self, Group: g.ID, InitialVoters: g.initialVoters})
			case g.hasAbsorbed(p.Meta), g.continues(p.Meta):
				g.net.SendJSON(p.Node, peerrpc.FrameInvite, &invitation{From: g.net.Self, Group: g.ID, InitialVoters: g.initialVoters, Instead: p.Meta, Leaderless: !g.hasAbsorbed(p.Meta)})
			}
		}
		if g.IsLeader() {
			g.voters.registerServers(ctx)
			g.successors.reconcile(ctx)
			g.voters.raiseVersion(ctx)
			g.voters.reconcile()
		} else {
			g.successors.seen = nil
		}
		// After a restart, streams need not wait until this server has read the log again, and Renewal knows the voters.
		if voters := g.log.Status().Members.Voters; !slices.Equal(voters, saved) && g.Upgraded() && g.Save() == nil {
			saved = voters
		}
		g.successors.nameFormer(ctx)
		if !task.Sleep(ctx, pollEvery) {
			return
		}
	}
}

// Describe returns the meta group for monitoring.
func (g *Group) Describe() *sysapi.MetaCluster {
	status := g.log.Status()
	c := &sysapi.MetaCluster{
		Name: g.net.ClusterName(), Replicas: peerrpc.WithoutServer(g.net.DescribeMembers(status, nil), g.net.Self), ClusterSize: len(status.Members.Voters) + len(status.Members.Learners),
		Quorum: len(status.Members.Voters)/2 + 1, Pending: int(status.Committed - status.Applied), Leads: g.IsLeader(),
	}
	if status.Leader != 0 {
		c.Leader, c.Peer = g.net.ServerName(status.Leader), peerrpc.PeerID(status.Leader)
	}
	for _, s := range g.Servers() {
		if !status.Members.Has(s.Node) && s.Node != g.net.Self { // it has been lost but not removed yet, or it is new
			c.Replicas = append(c.Replicas, &jsapi.PeerInfo{Name: s.Name, Peer: peerrpc.PeerID(s.Node), Offline: !g.net.IsUp(s.Node)})
		}
	}
	return c
}
