package jetstream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
)

// When most of the servers that decide about streams are lost for good, an operator can make the others continue
// without them. The server with the longest log begins a new group with its list of streams. The others join that
// group, and so would the old group if it came back after all, because its number is larger.
//
// The streams do not change. Those that have lost most of their replicas continue when the lost servers are removed:
// see survive.

// rescueMeta is called on servers without a leader. Each of them answers. If there is a leader, it answers that there
// is nothing to rescue.
func (r *request) rescueMeta(g *Group) {
	var q jsapi.RescueRequest
	if json.Unmarshal(r.msg.Payload, &q) != nil || q.QuorumNeeded <= 0 {
		r.answerRescue(g, jsapi.ErrBadRequest, 0, 0)
		return
	}
	if g.engine.led(g.log, nil) {
		r.answerRescue(g, jsapi.ErrClusterRescue.With("raft: leader is known"), 0, 0)
		return
	}
	r.later(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, leaderWait)
		defer cancel()
		before, err := g.Rescue(ctx, q.QuorumNeeded)
		if err != nil {
			r.answerRescue(g, jsapi.ErrClusterRescue.With(err), 0, 0)
			return
		}
		e := g.engine
		r.tenant.client.Publish(jsapi.SubjectMetaRescue, "", nil, marshal(&jsapi.MetaRescue{
			Event: newEvent(jsapi.TypeMetaRescue), Server: e.o.Server, ServerID: peerID(e.cluster.self), PrevQuorum: before, NewQuorum: q.QuorumNeeded, Cluster: e.clusterName(), Domain: e.o.Domain,
		}))
		r.answerRescue(g, nil, before, q.QuorumNeeded)
	})
}

func (r *request) answerRescue(g *Group, why *jsapi.Error, before, now int) {
	if why != nil {
		r.tenant.api.errors.Add(1)
	}
	r.answer(&jsapi.RescueResponse{Response: r.head(why), Server: g.engine.o.Server, ServerID: peerID(g.engine.cluster.self), PrevQuorum: before, NewQuorum: now})
}

var (
	errQuorum  = errors.New("raft: rescue quorum must be between 1 and current quorum")
	errEnough  = errors.New("most of the servers that manage streams are available, and will soon elect a leader")
	errMerging = errors.New("the servers are about to join others; connect these again")
)

// Rescue makes the remaining servers continue, if there are as many as the operator says. It returns how many were
// needed before.
func (g *Group) Rescue(ctx context.Context, quorum int) (needed int, err error) {
	e, voters := g.engine, g.log.Status().Members.Voters
	needed = len(voters)/2 + 1
	here := slices.DeleteFunc(e.present(), func(p Peer) bool { return p.Meta != g.id })
	var others []consensus.Node
	for _, p := range here {
		if p.Version < Version {
			return 0, fmt.Errorf("server %s has an older version; upgrade it first", p.Name)
		}
		if p.Node != e.cluster.self {
			others = append(others, p.Node)
		}
	}
	switch {
	case quorum > needed:
		return 0, errQuorum
	case g.smallerGroup() != 0:
		return needed, nil // another server was faster, and will invite this one
	}
	first, mine := e.cluster.self, g.log.Last()
	seen := map[consensus.Node]bool{e.cluster.self: true}
	answers := 1
	e.ask(ctx, others, question{Rescue: g.id}, func(f *finding) bool {
		if f.Knows == nil {
			return false // it has just joined another group
		}
		answers++
		for _, n := range append(f.Sees, f.From) {
			seen[n] = true
		}
		if c := cmp.Or(cmp.Compare(f.Knows.Term, mine.Term), cmp.Compare(f.Knows.Index, mine.Index), cmp.Compare(first, f.From)); c > 0 {
			first, mine = f.From, *f.Knows
		}
		return false
	})
	there := 0
	for _, n := range voters {
		there += whether(seen[n])
	}
	switch {
	case there >= needed:
		return 0, errEnough
	case answers < quorum:
		return 0, fmt.Errorf("%d servers were to go on, and %d can be reached", quorum, answers)
	case first != e.cluster.self:
		err = fmt.Errorf("server %s, which knows most, does not answer; try again", e.serverName(first))
		e.ask(ctx, []consensus.Node{first}, question{Rescue: g.id, Begin: true}, func(f *finding) bool {
			if err = nil; f.Refused != "" {
				err = errors.New(f.Refused)
			}
			return true
		})
		return needed, err // it will invite this one
	}
	return needed, g.startRescueGroup()
}

// answerRescue answers a server that is about to rescue a group: how far this server's log goes, and which others it can
// reach.
func (e *Engine) answerRescue(q *question, f *finding) {
	g := e.group()
	if g == nil || g.id != q.Rescue {
		return // it has joined another group
	}
	if q.Begin {
		if err := g.startRescueGroup(); err != nil {
			f.Refused = err.Error()
		}
		return
	}
	at := g.log.Last()
	f.Knows = &at
	for _, p := range e.o.Members.Peers() {
		f.Sees = append(f.Sees, p.Node)
	}
}

// startRescueGroup makes this server begin a group that continues where the last one ended. After a crash, either the old or
// the new group exists: see rescued.
func (g *Group) startRescueGroup() error {
	e, s := g.engine, g.engine.cluster
	s.joining.Lock()
	defer s.joining.Unlock()
	e.changing.Lock() // no decision of the old group is carried out any more
	defer e.changing.Unlock()
	if e.group() != g {
		return nil // another server was faster
	}
	saved, err := g.rescueState()
	if err != nil {
		return err
	}
	g.saving.Lock()
	err = writeSealed(e.o.FS, g.path(), metaMagic, saved)
	g.replaced = err == nil
	g.saving.Unlock()
	if err != nil {
		return err
	}
	e.log.Warn("Continuing without the lost servers. Remove each of them with nats server cluster peer-remove")
	if err := e.joinGroup((&identity{Node: s.self, Meta: g.id, Left: g.left}).with(saved)); err != nil {
		return err
	}
	e.tasks.Go("first election", e.group().log.Campaign)
	return nil
}

// rescueState is the roster for a group that continues without a majority. It includes all orders that this server
// has, because some of them may have been committed without this server knowing.
func (g *Group) rescueState() (*savedState, error) {
	g.mu.Lock()
	old, err := g.snapshot()
	g.mu.Unlock()
	if err != nil {
		return nil, err
	}
	st := NewState()
	if err := json.Unmarshal(old.State, &st); err != nil {
		return nil, err
	}
	for _, a := range st.Streams {
		st.index(a)
	}
	at := old.At.Index
	err = g.log.Rest(at, func(p journal.Position, body []byte) {
		cmd := new(Command)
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
	st.Version, st.Rescued = Version, append(st.Rescued, g.id)
	text, err := json.Marshal(&st)
	return &savedState{
		Group: smallerThan(g.id), At: journal.Position{Index: at + 1, Term: 1}, Members: &consensus.Members{Voters: []consensus.Node{g.engine.cluster.self}},
		State: text, Instead: g.id,
	}, err
}

// continues reports whether this group has replaced another one that had lost most of its servers.
func (g *Group) continues(group journal.ID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Contains(g.state.Rescued, group)
}

// smallerThan returns a random number for a group that the group id will join. The lowest numbers are reserved.
func smallerThan(id journal.ID) journal.ID {
	const reserved = 100
	if id <= 2*reserved {
		return journal.ID(RandomNode())
	}
	return reserved + journal.ID(rand.Uint64N(uint64(id)-reserved))
}

// with is the server's identity when it continues with a roster that it has written.
func (id *identity) with(saved *savedState) *identity {
	return &identity{Node: id.Node, Meta: saved.Group, InitialVoters: saved.Members.Voters, Left: append(slices.Clone(id.Left), id.Meta)}
}

// finishRescue completes a rescue that a crash has interrupted after the roster was written, but before the identity was.
func (e *Engine) finishRescue(id *identity) (*identity, error) {
	saved := new(savedState)
	if err := readSealed(e.o.FS, (&Group{engine: e}).path(), metaMagic, saved); err != nil || saved.Instead == 0 || saved.Instead != id.Meta || saved.Members == nil {
		return id, nil // openGroup reports what is wrong
	}
	id = id.with(saved)
	return id, e.saveIdentity(id)
}
