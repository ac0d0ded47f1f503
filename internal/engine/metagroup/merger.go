package metagroup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
)

// Two groups that can reach each other merge, for example when two clusters that both have streams are connected. The
// streams of the group that stays win any conflict. That is the one that was never rescued, or rescued earlier, and
// otherwise the one with the smaller number; but a rescued group outlasts those that it continues. The other one
//
//  1. asks whether a majority of the first one is up, and agrees that it stays,
//  2. agrees to join it: from then on, its own metadata does not change,
//  3. adds its servers and streams to the first one, and reports when that is complete.
//
// Each step can be repeated by any leader. Then the remaining group invites the servers of the other one, whenever it
// sees one of them. The streams continue all the time, since their groups have their own members.

const (
	importBytesMax = 256 << 10   // assignments per import, unless a single one is larger
	importWaitMin  = time.Second // for the other group to agree; a frame may get lost
	importWaitMax  = 8 * time.Second
	inviteWait     = 5 * time.Second // for the other group to invite this server, when everything is done
	mergeWarnAfter = time.Minute     // for two groups to merge, before a warning
)

var (
	errOlder       = errors.New("a server has an older version, or one that is down had it")
	errUnreachable = errors.New("none of their servers can be reached")
	errOthers      = errors.New("most of those servers cannot be reached, or have an older version")
	errYields      = errors.New("their servers are to join these instead")
	errSilent      = errors.New("their servers do not answer")
)

// importRequest asks a group to take over streams of the group that is joining it.
type importRequest struct {
	Into journal.ID   `json:"into"`
	What *meta.Import `json:"what"`
	// RescuedAt is that of the joining group: see merger.rescuedAt.
	RescuedAt int64 `json:"rescued_at,omitempty"`
}

// importCall is the message that carries an importRequest.
type importCall struct {
	Import importRequest `json:"bring"`
}

type importResponse struct {
	Imported bool   `json:"brought,omitempty"`
	Refused  string `json:"refused,omitempty"` // why not
}

// merger makes a group join another one.
type merger struct{ g *Group }

// run joins a group that is to stay, if there is one. Only the leader does that.
func (mg *merger) run(ctx context.Context) {
	var merging bool
	var apart, joined time.Time
	for task.Sleep(ctx, pollEvery) {
		if now := mg.g.IsMerging(); now != merging { // IsMerging also changes with time, and with what peers announce
			merging = now
			mg.g.net.Changed.Notify()
		}
		if !mg.g.IsLeader() || time.Since(joined) < inviteWait {
			continue
		}
		err, other := mg.joinOther(ctx), mg.foreignPeer()
		if err == nil && mg.target() != 0 {
			joined = time.Now()
		}
		switch {
		case other == nil:
			apart = time.Time{}
		case apart.IsZero():
			apart = time.Now()
		case time.Since(apart) > mergeWarnAfter:
			apart = time.Now()
			mg.g.member.Log.Warn(fmt.Sprintf("Server %s keeps streams with other servers than this one. Clients may get two answers until both are joined, which has to wait: %v", other.Name, cmp.Or(err, errOthers)))
		}
	}
}

// target is the group that this one is joining, 0 for none.
func (mg *merger) target() journal.ID {
	mg.g.mu.Lock()
	defer mg.g.mu.Unlock()
	return mg.g.state.Joins
}

// joinOther takes all the steps to join another group, if there is one.
func (mg *merger) joinOther(ctx context.Context) error {
	g := mg.g
	into := mg.target()
	if into == 0 {
		if into = mg.candidate(); into == 0 {
			return nil
		}
		if !g.Upgraded() {
			return errOlder
		}
		if err := mg.importInto(ctx, into, &meta.Import{Group: g.ID}); err != nil {
			return err
		}
		g.member.Log.Info("Joined the streams of this server with those of other servers: all of them now know all streams")
		if err := g.Propose(ctx, &meta.Command{Join: into}); err != nil {
			return err
		}
	}
	for _, batch := range mg.export() {
		if err := mg.importInto(ctx, into, batch); err != nil {
			return err
		}
	}
	return nil
}

// candidate is the group to ask whether this one may join it, 0 for none. A rescued group tries all that it sees.
func (mg *merger) candidate() journal.ID {
	g, rescued := mg.g, mg.rescuedAt() != 0
	var groups []journal.ID
	for _, p := range g.net.Peers() {
		if p.Meta != 0 && p.Meta != g.ID && (rescued || p.Meta < g.ID) && !g.hasAbsorbed(p.Meta) && !g.continues(p.Meta) {
			groups = append(groups, p.Meta)
		}
	}
	switch {
	case groups == nil:
		return 0
	case rescued:
		return groups[rand.IntN(len(groups))]
	}
	return slices.Min(groups)
}

// rescuedAt is when this group was rescued: 0 if never, and 1 if an earlier version has not recorded when.
func (mg *merger) rescuedAt() int64 {
	return Query(mg.g, func(st *meta.State) int64 { return max(st.RescuedAt, int64(oneIf(len(st.Rescued) > 0))) })
}

// yieldsTo reports whether a request is the first step of a group that is to stay, rather than join this one.
func (mg *merger) yieldsTo(req *importRequest) bool {
	if im := req.What; im.Servers != nil || im.Streams != nil || im.Complete || mg.g.continues(im.Group) || mg.g.hasAbsorbed(im.Group) {
		return false
	}
	return cmp.Or(cmp.Compare(req.RescuedAt, mg.rescuedAt()), cmp.Compare(req.What.Group, mg.g.ID)) <= 0
}

// mergeWait is how long calls about the list of streams wait for another group that is silent.
const mergeWait = 5 * time.Second

// IsMerging reports whether other servers may have streams that this group does not know yet. Calls about the list of
// streams then wait: both groups would answer, and create the same stream twice. They do not wait for a group without a
// majority.
func (g *Group) IsMerging() bool {
	foreign := g.merger.foreignPeer()
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case foreign == nil:
		g.mergeSeen = time.Time{}
		return false
	case g.mergeSeen.IsZero():
		g.mergeSeen = time.Now()
	}
	return g.state.Joins != 0 || time.Since(g.mergeSeen) < mergeWait
}

// foreignPeer is a server of another group, nil if there is none.
func (mg *merger) foreignPeer() *peerrpc.Peer {
	for _, p := range mg.g.net.Peers() {
		if p.Meta != 0 && p.Meta != mg.g.ID && !mg.g.hasAbsorbed(p.Meta) {
			return &p
		}
	}
	return nil
}

// extendWait records that the other group is about to merge with this one.
func (mg *merger) extendWait() {
	mg.g.mu.Lock()
	defer mg.g.mu.Unlock()
	mg.g.mergeSeen = time.Now()
}

// export returns the metadata in batches. Streams that are being served come first, so that they will also be served
// there.
func (mg *merger) export() (batches []*meta.Import) {
	g := mg.g
	g.mu.Lock()
	defer g.mu.Unlock()
	st := &g.state
	batch, bytes := &meta.Import{Group: g.ID, Servers: slices.Collect(maps.Values(st.Servers)), Removed: slices.Collect(maps.Keys(st.Removed)), Former: st.Former}, 0
	for _, a := range slices.SortedFunc(maps.Values(st.Streams), func(a, b *meta.Assignment) int {
		return cmp.Or(oneIf(a.Aside != "")-oneIf(b.Aside != ""), cmp.Compare(a.ID, b.ID))
	}) {
		size := len(jsapi.Encode(a))
		if bytes += size; bytes > importBytesMax && len(batch.Streams) > 0 {
			batches = append(batches, batch)
			batch, bytes = &meta.Import{Group: g.ID}, size
		}
		batch.Streams = append(batch.Streams, a)
	}
	batch.Complete, batch.Joined = true, append(slices.Collect(maps.Keys(st.Joined)), st.Rescued...)
	return append(batches, batch)
}

// importInto makes another group take over streams, and returns when it has. Since frames may get lost, it repeats its
// request.
func (mg *merger) importInto(ctx context.Context, into journal.ID, what *meta.Import) (err error) {
	for wait := importWaitMin; wait <= importWaitMax && mg.g.IsLeader() && ctx.Err() == nil; wait *= 2 {
		if err = mg.requestImport(ctx, wait, &importRequest{into, what, mg.rescuedAt()}); !errors.Is(err, errSilent) {
			return err
		}
	}
	return errSilent
}

// requestImport makes one attempt with one server of the other group. If that group has joined another one, any server
// may know.
func (mg *merger) requestImport(ctx context.Context, wait time.Duration, req *importRequest) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	others := slices.DeleteFunc(mg.g.member.liveServers(), func(p peerrpc.Peer) bool { return p.Meta == 0 || p.Meta == mg.g.ID })
	if theirs := slices.DeleteFunc(slices.Clone(others), func(p peerrpc.Peer) bool { return p.Meta != req.Into }); len(theirs) > 0 {
		others = theirs
	}
	if len(others) == 0 {
		return errUnreachable
	}
	err := errSilent
	peerrpc.Ask(ctx, mg.g.net, []consensus.Node{others[rand.IntN(len(others))].Node}, importCall{*req}, func(_ consensus.Node, resp *importResponse) bool {
		err = nil
		if !resp.Imported {
			err = errors.New(cmp.Or(resp.Refused, "they have an older version"))
		}
		return true
	})
	if err == nil {
		mg.extendWait()
	}
	return err
}

func (m *Member) answerImport(_ consensus.Node, q *importCall) importResponse {
	refused := m.receiveImport(&q.Import)
	return importResponse{refused == "", refused}
}

// receiveImport makes this server's group take over the streams of another group that wants to join it. It returns "",
// or the reason why that failed.
func (m *Member) receiveImport(req *importRequest) string {
	g := m.Group()
	if g == nil || !req.What.Valid() || g.ID != req.Into && !g.hasAbsorbed(req.Into) {
		return "they belong to another group"
	}
	if !g.Upgraded() {
		return errOlder.Error()
	}
	if g.merger.yieldsTo(req) {
		return errYields.Error()
	}
	if err := g.Propose(m.Tasks.Context(), &meta.Command{Import: req.What}); err != nil {
		return err.Error()
	}
	return ""
}

// hasAbsorbed reports whether a group has become part of this one.
func (g *Group) hasAbsorbed(group journal.ID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Joined[group]
}

// switchGroup makes this server a member of the group that its own group has joined.
func (g *Group) switchGroup(in *invitation) {
	if !g.leaving.CompareAndSwap(false, true) {
		return
	}
	m := g.member
	m.Tasks.Go("follow", func(context.Context) {
		defer g.leaving.Store(false)
		m.joining.Lock()
		defer m.joining.Unlock()
		m.Host.Lock() // stops reconciling with the old group
		defer m.Host.Unlock()
		if m.Group() != g {
			return
		}
		err := m.joinGroup(&identity{Node: g.net.Self, Meta: in.Group, InitialVoters: in.InitialVoters, Left: append(slices.Clone(g.formerGroups), g.ID)})
		if err != nil && !errors.Is(err, journal.ErrClosed) {
			m.Log.Error(fmt.Sprintf("This server cannot join its streams with those of others yet: %v", err))
		}
	})
}
