package metagroup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
)

var (
	// ErrRescueQuorum refuses a rescue that asks for more servers than a majority.
	ErrRescueQuorum = errors.New("raft: rescue quorum must be between 1 and current quorum")
	errEnough       = errors.New("most of the servers that manage streams are available, and will soon elect a leader")
	errMerging      = errors.New("the servers are about to join others; connect these again")
)

// Rescue lets the remaining servers continue without a majority, if at least quorum of them answer. It returns the
// previous quorum. The server with the longest log starts a new group with its metadata. The others join that group, and
// so would the old group if it came back, because its number is larger. Streams that have lost their majority continue
// once the lost servers are removed: see Losses.WithoutLost. Those that are given as lost are removed at once.
func (g *Group) Rescue(ctx context.Context, quorum int, lost ...consensus.Node) (needed int, err error) {
	if g.member.Witness.outdated.Load() {
		return 0, errOutdated
	}
	voters := g.log.Status().Members.Voters
	needed = len(voters)/2 + 1
	here := slices.DeleteFunc(g.member.liveServers(), func(p peerrpc.Peer) bool { return p.Meta != g.ID })
	var others []consensus.Node
	for _, p := range here {
		if p.Version < meta.Version {
			return 0, fmt.Errorf("server %s has an older version; upgrade it first", p.Name)
		}
		if p.Node != g.net.Self {
			others = append(others, p.Node)
		}
	}
	switch {
	case slices.ContainsFunc(g.net.Peers(), func(p peerrpc.Peer) bool { return p.Meta != 0 && p.Meta < g.ID && g.Server(p.Node) != nil }):
		return needed, nil // another server was faster, and will invite this one
	}
	first, mine := g.net.Self, g.log.Last()
	seen := map[consensus.Node]bool{g.net.Self: true}
	answers := 1
	peerrpc.Ask(ctx, g.net, others, rescueRequest{Group: g.ID}, func(from consensus.Node, resp *rescueResponse) bool {
		if resp.Last == nil {
			return false // it has just joined another group
		}
		answers++
		for _, n := range append(resp.Sees, from) {
			seen[n] = true
		}
		if c := cmp.Or(cmp.Compare(resp.Last.Term, mine.Term), cmp.Compare(resp.Last.Index, mine.Index), cmp.Compare(first, from)); c > 0 {
			first, mine = from, *resp.Last
		}
		return false
	})
	reachable := 0
	for _, n := range voters {
		reachable += oneIf(seen[n])
	}
	switch {
	case reachable >= needed, slices.ContainsFunc(lost, func(n consensus.Node) bool { return seen[n] }):
		return 0, errEnough
	case answers < quorum:
		return 0, fmt.Errorf("%d servers were to go on, and %d can be reached", quorum, answers)
	case first != g.net.Self:
		err = fmt.Errorf("server %s, which knows most, does not answer; try again", g.net.ServerName(first))
		peerrpc.Ask(ctx, g.net, []consensus.Node{first}, rescueRequest{g.ID, true, lost}, func(_ consensus.Node, resp *rescueResponse) bool {
			err = nil
			if resp.Refused != "" {
				err = errors.New(resp.Refused)
			}
			return true
		})
		return needed, err // it will invite this one
	}
	return needed, g.startRescueGroup(lost)
}

// rescueRequest asks a server how far its log of a group goes.
type rescueRequest struct {
	Group journal.ID `json:"rescue"`
	Begin bool       `json:"begin,omitempty"` // start the new group instead, because this server's log is the longest
	// Lost are servers that the new group removes.
	Lost []consensus.Node `json:"lost,omitempty"`
}

type rescueResponse struct {
	Last    *journal.Position `json:"knows,omitempty"`   // the end of the log; nil if the server belongs to another group
	Sees    []consensus.Node  `json:"sees,omitempty"`    // the servers that it can reach
	Refused string            `json:"refused,omitempty"` // why it has not started the new group
}

// answerRescue answers a server that is about to rescue a group.
func (m *Member) answerRescue(_ consensus.Node, q *rescueRequest) (r rescueResponse) {
	switch g := m.Group(); {
	case g == nil || g.ID != q.Group: // this server has joined another group
	case !q.Begin:
		r.Last, r.Sees = new(g.log.Last()), m.net.Others()
	default:
		if err := g.startRescueGroup(q.Lost); err != nil {
			r.Refused = err.Error()
		}
	}
	return r
}

// startRescueGroup makes this server start a group that continues where the last one ended. After a crash, either the
// old or the new group exists: see finishRescue.
func (g *Group) startRescueGroup(lost []consensus.Node) error {
	m := g.member
	m.joining.Lock()
	defer m.joining.Unlock()
	m.Host.Lock() // stops reconciling with the old group
	defer m.Host.Unlock()
	if m.Group() != g {
		return nil // another server was faster
	}
	saved, err := g.rescueState(lost)
	if err != nil {
		return err
	}
	g.saving.Lock()
	err = disk.WriteSealed(m.FS, g.path(), metaMagic, saved)
	g.replaced = err == nil
	g.saving.Unlock()
	if err != nil {
		return err
	}
	if lost == nil {
		m.Log.Warn("Continuing without the lost servers. Remove each of them with nats server cluster peer-remove")
	} else {
		var names []string
		for _, node := range lost {
			names = append(names, g.net.ServerName(node))
		}
		m.Log.Error(fmt.Sprintf("Servers %s have returned without their data and begun a new cluster. The streams continue with what the other servers have: "+
			"messages that only the lost disks had are missing, even if they were acknowledged", abbreviate(names)))
	}
	if err := m.joinGroup((&identity{Node: g.net.Self, Meta: g.ID, Left: g.formerGroups}).afterRescue(saved)); err != nil {
		return err
	}
	m.Tasks.Go("first election", m.Group().log.Campaign)
	return nil
}

// rescueState is the metadata for a group that continues without a majority. It includes all commands that this server
// has, because some of them may have been committed without this server knowing.
func (g *Group) rescueState(lost []consensus.Node) (*savedState, error) {
	g.mu.Lock()
	old, err := g.snapshot()
	g.mu.Unlock()
	if err != nil {
		return nil, err
	}
	st, err := meta.DecodeState(old.State)
	if err != nil {
		return nil, err
	}
	at := old.At.Index
	err = g.log.Rest(at, func(p journal.Position, body []byte) {
		cmd := new(meta.Command)
		if json.Unmarshal(body, cmd) == nil {
			_, _ = st.Apply(p.Index, cmd) // it may be refused, as always
		}
		at = p.Index
	})
	if err != nil {
		return nil, err
	}
	if st.Joins != 0 {
		return nil, errMerging
	}
	st.Version, st.Rescued, st.RescuedAt = meta.Version, append(st.Rescued, g.ID), time.Now().UnixNano()
	for _, node := range lost {
		_, _ = st.Apply(at, &meta.Command{Remove: node}) // only a merge could refuse it
	}
	text, err := json.Marshal(&st)
	return &savedState{
		Group: groupIDBelow(g.ID), At: journal.Position{Index: at + 1, Term: 1}, Members: &consensus.Members{Voters: []consensus.Node{g.net.Self}},
		State: text, Instead: g.ID,
	}, err
}

// continues reports whether this group has replaced another one that had lost its majority.
func (g *Group) continues(group journal.ID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Contains(g.state.Rescued, group)
}

// groupIDBelow returns a random number for a group that the group id will join. The lowest numbers are reserved.
func groupIDBelow(id journal.ID) journal.ID {
	const reserved = 100
	if id <= 2*reserved {
		return journal.ID(RandomNode())
	}
	return reserved + journal.ID(rand.Uint64N(uint64(id)-reserved))
}

// afterRescue is the server's identity when it continues with the metadata that it has saved.
func (id *identity) afterRescue(saved *savedState) *identity {
	return &identity{Node: id.Node, Meta: saved.Group, InitialVoters: saved.Members.Voters, Left: append(slices.Clone(id.Left), id.Meta)}
}

// finishRescue completes a rescue that a crash has interrupted after the metadata was written, but before the identity
// was.
func (m *Member) finishRescue(id *identity) (*identity, error) {
	saved := new(savedState)
	if err := disk.ReadSealed(m.FS, filepath.Join(m.Dir, metaFile), metaMagic, saved); err != nil || saved.Instead == 0 || saved.Instead != id.Meta || saved.Members == nil {
		return id, nil // openGroup reports what is wrong
	}
	id = id.afterRescue(saved)
	return id, m.saveIdentity(id)
}
