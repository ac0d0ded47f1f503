package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/catalog"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// A server that has taken a new number still has the files of the streams that it had under its earlier one. Once that
// earlier server has been removed, it claims the streams that had no other replica, and uses the files of the others as
// the beginning of their new replicas.

// isInherited reports whether an assignment of the catalog was written under another number of this server.
func (e *Engine) isInherited(a *meta.Assignment) bool {
	return a != nil && e.env.Net != nil && !a.Deleted && a.Replicas != nil && a.ReplicaOn(e.env.Net.Self) == nil
}

// awaitsReplica reports whether a stream of the catalog cannot be opened until this server has a replica of it again. A
// stream that had no other replica waits for the metadata: the catalog may be too old to know that it has got some.
func (e *Engine) awaitsReplica(a *meta.Assignment) bool {
	return e.isInherited(a) && (a.InitialVoters != nil || e.member.HadNumber(a.Replicas[0].Server)) || a != nil && e.member.HasAbandoned(a.ID)
}

// hasFiles reports whether a stream has a directory here, even if the catalog does not list it.
func (e *Engine) hasFiles(id journal.ID) bool {
	_, err := e.o.FS.List(catalog.MessagesDir(e.o.Dir, id))
	return err == nil
}

// claim makes this server the place of a stream whose only replica its predecessor had, if it still has the files. That
// replica keeps its number: nobody else relies on its votes.
func (rc *reconciler) claim(ctx context.Context, g *metagroup.Group, id journal.ID) error {
	want := g.Stream(id)
	if want != nil && !want.Deleted && want.Move != nil {
		return rc.claimMoving(ctx, g, want)
	}
	if want == nil || want.Deleted || len(want.Replicas) != 1 || !g.IsRemoved(want.Replicas[0].Server) {
		return nil
	}
	only, _ := g.Losses.Predecessor(want)
	if only == nil {
		return nil
	}
	have := rc.catalog.Get(id)
	switch {
	case have != nil && (have.Deleted || !have.SameOrigin(want) || !slices.ContainsFunc(have.Replicas, func(c meta.ReplicaRef) bool { return c.Number == only.Number })):
		return nil
	case have == nil && !rc.hasFiles(id) && (want.InitialVoters != nil || want.Config.Storage == jsapi.FileStorage):
		rc.log.Error(fmt.Sprintf("Stream %q of account %q is offline: its only replica was in the earlier store_dir of this server. Restore that, or delete the stream",
			want.Config.Name, want.Account))
		return nil
	}
	if cmp.Or(have, want).InitialVoters != nil {
		if err := rc.env.Net.Groups.Reinstate(ctx, id, only.Number); err != nil {
			return err
		}
	}
	next := want.MovedTo(only.Server, rc.env.Net.Self)
	next.Revision++
	return g.PutStream(next)
}

// claimMoving is claim for a stream whose only replica was moving or being scaled up. It does not wait for the removal of
// the predecessor, because that waits for the stream to have a leader.
func (rc *reconciler) claimMoving(ctx context.Context, g *metagroup.Group, want *meta.Assignment) error {
	have := rc.catalog.Get(want.ID)
	if len(want.Move.From) != 1 || !rc.isInherited(have) || !have.SameOrigin(want) {
		return nil
	}
	only := want.Move.From[0]
	if had := have.ReplicaOn(only.Server); had == nil || *had != only || !g.Losses.Precedes(only.Server) {
		return nil
	}
	term, stranded := rc.askStranded(ctx, want, only)
	if !stranded {
		return metagroup.ErrNoQuorum // it is tried again, unless the stream continues by itself
	}
	if have.InitialVoters != nil {
		if err := rc.env.Net.Groups.Reinstate(ctx, want.ID, only.Number); err != nil {
			return err
		}
	}
	vote, _ := rc.env.Net.Votes.Of(want.ID, only.Number)
	return g.PutStream(g.Losses.RestartMove(want, max(term, vote.Term)))
}

// strandedCall asks whether a server is down, and a stream has no voter without it as far as the asked server knows.
type strandedCall struct {
	Stream journal.ID     `json:"stranded"`
	Server consensus.Node `json:"without"`
}

type strandedResponse struct {
	Stranded bool   `json:"is_stranded,omitempty"`
	Term     uint64 `json:"term,omitempty"`
}

// askStranded reports whether all other servers of a stream confirm that only one replica votes, and that its server is
// down. This server cannot tell, because namesakes refuse routes to each other. term is the highest one that they know.
func (rc *reconciler) askStranded(ctx context.Context, a *meta.Assignment, only meta.ReplicaRef) (term uint64, stranded bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var others []consensus.Node
	for _, c := range slices.Concat(a.Replicas, a.Leaving) {
		if c != only && c.Server != rc.env.Net.Self {
			others = append(others, c.Server)
		}
	}
	open := len(others)
	peerrpc.Ask(ctx, rc.env.Net, others, strandedCall{a.ID, only.Server}, func(_ consensus.Node, r *strandedResponse) bool {
		if term = max(term, r.Term); r.Stranded {
			open--
		}
		return !r.Stranded
	})
	return term, open == 0
}

func (e *Engine) answerStranded(_ consensus.Node, q *strandedCall) strandedResponse {
	p := e.env.Partition(q.Stream)
	if p == nil || p.Log() == nil || e.env.Net.IsUp(q.Server) {
		return strandedResponse{}
	}
	status, servers := p.Log().Status(), p.Assignment().Locations()
	elsewhere := func(n consensus.Node) bool { return servers[n] != q.Server }
	return strandedResponse{!slices.ContainsFunc(slices.Concat(status.Members.Voters, status.Members.Outgoing), elsewhere), status.Term}
}

// inherit decides about an inherited stream. It returns what reconcile should assume that the catalog has, or done if
// there is nothing more to do for now. The caller holds changing.
func (rc *reconciler) inherit(g *metagroup.Group, have, want *meta.Assignment) (next *meta.Assignment, done bool, err error) {
	self := rc.env.Net.Self
	former, decided := g.Losses.Predecessor(have)
	switch {
	case !decided:
		if want != nil && want.Deleted {
			rc.closeStream(have.ID)
		} else if want != nil && want.InitialVoters == nil && have.InitialVoters == nil && g.Server(self) != nil && rc.env.Partition(have.ID) == nil {
			err = rc.serveStream(g, have, have, false) // metadata that lists the new number is recent
		}
		return nil, true, err
	case former == nil && have.InitialVoters == nil: // the directory was copied from another server
		return have, false, nil
	case want == nil && !g.Wrote(have): // a rescue has lost the stream's creation
		return nil, true, nil
	case former != nil && want != nil && want.ContinuesFrom(have.MovedTo(former.Server, self), self): // see claimMoving
		return have.MovedTo(former.Server, self), false, nil
	case former == nil || want == nil || !have.SameOrigin(want):
		return nil, false, rc.retire(have)
	case want.Deleted:
		return nil, false, rc.removeLocal(have)
	}
	had := want.Replicas
	if want.Move != nil {
		had = want.Move.From
	}
	switch mine := want.ReplicaOn(self); {
	case mine != nil && mine.Number == former.Number: // see claim
		return have.MovedTo(former.Server, mine.Server), false, nil
	case len(had) == 1 && had[0].Number == former.Number: // these files are all there is
		return nil, true, nil
	case mine != nil && have.InitialVoters != nil:
		return nil, false, nil
	case mine == nil && want.ReplicaOn(former.Server) != nil: // nothing has replaced it yet
		return nil, true, nil
	case have.InitialVoters == nil: // this disk is older than a move of the stream
		return nil, false, rc.retire(have)
	}
	return nil, false, rc.removeLocal(have)
}

// retire keeps the files of a stream that has continued without them, or was deleted, while their server was away.
func (rc *reconciler) retire(have *meta.Assignment) error {
	rc.closeStream(have.ID)
	dir := catalog.MessagesDir(rc.o.Dir, have.ID)
	if err := replica.Keep(rc.o.FS, dir, rc.journal, have.ID); err != nil && !errors.As(err, new(*journal.LostError)) {
		return err
	}
	aside, err := disk.SetAside(rc.o.FS, dir, ".replaced")
	if err != nil {
		return err
	}
	if aside != "" {
		rc.log.Error(fmt.Sprintf("Stream %q of account %q was deleted, or has continued without this server. Its files are kept in %s", have.Config.Name, have.Account, aside))
	}
	return rc.discard(have)
}

// Needs implements metagroup.Host. Of two voters, each has all messages.
func (rc *reconciler) Needs(server consensus.Node) bool {
	for _, p := range rc.env.Select(func(p *partition.Partition) bool { return p.Log() != nil && p.Assignment().ReplicaOn(server) != nil }) {
		status, mine := p.Log().Status(), p.Assignment().ReplicaOn(rc.env.Net.Self)
		pair := mine != nil && len(status.Members.Voters) == 2 && len(status.Members.Outgoing) == 0 && slices.Contains(status.Members.Voters, mine.Number)
		if !pair && !rc.env.Net.HasLeader(p.Log(), p.Assignment().Locations()) {
			return true
		}
	}
	return false
}

// isUnclaimed reports whether the commands of a stream that a lost catalog has listed may leave the journal. Those of a
// Raft group may not, because only the journal can give them back to it.
func (e *Engine) isUnclaimed(id journal.ID) bool {
	g := e.member.Group()
	if g == nil || g.Server(e.env.Net.Self) == nil || e.catalog.Get(id) != nil {
		return false
	}
	a := g.Stream(id)
	return a == nil || a.InitialVoters == nil || len(a.Replicas) > 1 && a.ReplicaOn(e.env.Net.Self) == nil && a.Move == nil
}
