package jetstream

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// Members connects an engine with those of other servers, so that they decide about streams together.
type Members struct {
	// InitialVoters are the servers that begin together. If there are none, servers find each other: see Expect.
	InitialVoters []consensus.Node
	// Node is the number of this server; 0: a random one is used, and kept on the disk.
	Node consensus.Node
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

// fixedGroup is the number of the meta group if the founders are given.
const fixedGroup journal.ID = 3

// group returns the meta group, or nil if the server belongs to none yet. Outside a cluster, m is nil.
func (m *Member) group() *Group {
	if m == nil {
		return nil
	}
	return m.current.Load()
}

// Replicated reports whether the stream's log is kept by a group of servers.
func (p *Partition) Replicated() bool { return p.Assignment().InitialVoters != nil }

// join takes part in the log of a replicated stream. members is empty for as long as they are its founders.
func (p *Partition) join(applied journal.Position, members consensus.Members, owner replica.Owner) (replica.Log, error) {
	a := p.Assignment()
	mine := a.ReplicaOn(p.env.Net.Self)
	if mine == nil {
		return nil, fmt.Errorf("this server no longer has a replica of it")
	}
	saved := consensus.Saved{Self: mine.Number, Members: members, Applied: applied, Servers: a.Locations()}
	applyRescue(a.Rescue, &saved, p.env.Net.Self)
	if len(saved.Members.Voters) == 0 {
		for _, c := range a.InitialVoters {
			saved.Members.Voters = append(saved.Members.Voters, c.Number)
		}
	}
	l, err := p.env.Net.Groups.Open(p.ID, saved, owner)
	if err != nil {
		return nil, err // not an interface that contains nil
	}
	p.log.Store(l)
	return l, nil
}

// Reconcile makes a stream on this server match the roster.
func (rc *reconciler) Reconcile(ctx context.Context, g *Group, id journal.ID) error {
	rc.changing.Lock() // otherwise Enable may open the stream at the same time
	if rc.member.group() != g {
		rc.changing.Unlock()
		return nil // the server belongs to another group now
	}
	removed, err := rc.reconcile(g, id)
	rc.changing.Unlock()
	if removed != nil && err == nil {
		err = g.Propose(ctx, &Command{Gone: &Gone{id, rc.env.Net.Self, removed}})
	}
	return err
}

// reconcile is Reconcile without notifying the others, which have to know which replicas are removed. The caller holds
// changing.
func (rc *reconciler) reconcile(g *Group, id journal.ID) (removed []consensus.Node, err error) {
	want, have, self := g.Stream(id), rc.catalog.Get(id), rc.env.Net.Self
	if have != nil && have.IsUnrelatedTo(want, self, g.Upgraded() && !g.IsRemoved(self)) {
		if err := rc.renumber(have); err != nil {
			return nil, err
		}
		have = nil
	}
	switch {
	case want == nil && have != nil && have.Replicas != nil && g.Wrote(have):
		return nil, rc.removeLocal(have) // it was created, deleted and forgotten while this server caught up
	case want == nil || have != nil && want.Revision < have.Revision:
		return nil, nil // this server has seen something newer, before it was restarted
	}
	mine := want.ReplicaOn(self)
	survives := have != nil && want.ContinuesFrom(have, self)
	if have != nil && !survives && (want.Deleted || mine == nil || have.ReplicaOn(self) != nil && *have.ReplicaOn(self) != *mine) {
		if err := rc.removeLocal(have); err != nil {
			return nil, err
		}
		have = nil
	}
	removed = want.PendingRemovals(self)
	if want.Deleted || mine == nil {
		return removed, nil
	}
	if have != nil && have.SameRevision(want) && rc.unopened[id] == nil {
		return removed, nil
	}
	if err := rc.record(g, have, want, survives); err != nil || want.Aside != "" {
		return removed, err
	}
	return removed, rc.serveEntry(g, have, want, survives)
}

// SameRevision reports whether an entry of the catalog is the same as one of the roster.
func (a *Assignment) SameRevision(want *Assignment) bool {
	return a.Revision == want.Revision && a.Aside == want.Aside && slices.Equal(a.Replicas, want.Replicas) && slices.Equal(a.Leaving, want.Leaving)
}

// record writes a stream's new entry to the catalog. If the stream must be opened in another way, it is closed.
func (rc *reconciler) record(g *Group, have, want *Assignment, survives bool) error {
	if have != nil && !have.Deleted && have.InitialVoters == nil && want.InitialVoters != nil {
		if err := rc.convert(have, g.Stamp(*want)); err != nil || want.Aside == "" {
			return err
		}
	}
	if want.Aside != "" {
		return rc.setAside(want)
	}
	if survives {
		rc.closeStream(want.ID) // its replica gets another number
	}
	return rc.catalog.Put(g.Stamp(*want))
}

// serveEntry opens a stream that the catalog lists, or passes the entry to the stream if that is open.
func (rc *reconciler) serveEntry(g *Group, have, want *Assignment, survives bool) error {
	t := rc.env.Tenant(want.Account)
	if t == nil || t.Limits() == nil {
		return nil
	}
	if p := rc.env.Partition(want.ID); p != nil && p == rc.unopened[want.ID] && p.Fault() != nil {
		rc.closeStream(want.ID)
	}
	delete(rc.unopened, want.ID)
	p := t.Partition([]byte(want.Config.Name))
	if p != nil && p.ID != want.ID { // the name has been reused
		if _, err := rc.reconcile(g, p.ID); err != nil { // reconcile will handle that one, too
			return err
		}
		if p = t.Partition([]byte(want.Config.Name)); p != nil {
			return fmt.Errorf("stream %q of account %q is not served here: this server has another one of that name", p.Name, want.Account)
		}
	}
	if p != nil {
		p.Reassign(want)
		return nil
	}
	p, err := t.Load(want, nil)
	t.add(p) // if it is offline, it reports what is wrong, as after a restart
	if err != nil {
		if !replica.IsDamage(err) { // otherwise a copy repairs it
			rc.unopened[want.ID] = p
		}
		return fmt.Errorf("stream %q of account %q is offline: %w", want.Config.Name, want.Account, err)
	}
	t.restartSources(p.Name)
	if survives {
		rc.tasks.Go("what is left", p.logRescue)
	}
	begins := want.Revision == 0 || have != nil && have.InitialVoters == nil // the group
	if l := p.Log(); l != nil && begins && want.InitialVoters[uint64(want.ID)%uint64(len(want.InitialVoters))] == *want.ReplicaOn(rc.env.Net.Self) {
		rc.tasks.Go("first election", l.Campaign) // clients are waiting for it
	}
	return nil
}

// removeLocal removes everything that this server has of a stream. It is only for a replica that the roster has listed,
// and that a command has deleted or moved away: see IsUnrelatedTo.
func (rc *reconciler) removeLocal(have *Assignment) error {
	delete(rc.unopened, have.ID)
	deleted := *have
	if !have.Deleted {
		deleted.Deleted = true
		if err := rc.catalog.Put(rc.member.group().Stamp(deleted)); err != nil {
			return err
		}
		rc.log.Info(fmt.Sprintf("Removing stream %q of account %q from this server: it was deleted, or has moved to other servers", have.Config.Name, have.Account))
	}
	if p := rc.env.Partition(have.ID); p != nil {
		rc.drop(p)
		return nil
	}
	return rc.discard(&deleted)
}

// handOverMax is how long a leader waits for another server to take over.
const handOverMax = 2 * time.Second

const handOverLook = 5 * time.Millisecond

// answers reports whether this server answers a call: the leader of the stream that it is about does, or the meta
// leader if it is about the list of streams.
func (s *Service) answers(to *jsapi.Address) bool {
	if s.Env.Net == nil || !s.answersAll() { // only clients of this server send requests
		return true
	}
	g := s.group()
	if to.Call == jsapi.MetaRescueCall && g != nil && !s.Env.Net.led(g.Log(), nil) {
		return true
	}
	if ofStream(to) {
		if p := s.Partition([]byte(to.Stream)); p != nil {
			return p.IsLeader()
		}
		return g != nil && g.IsLeader() && g.Lookup(s.Account.Name, to.Stream) == nil && !g.isMerging() // the meta leader answers that the stream does not exist
	}
	return g != nil && g.IsLeader() && !g.isMerging()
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
