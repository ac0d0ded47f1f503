package jetstream

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
)

// clusterCalls are about the servers of a cluster.
var clusterCalls = map[jsapi.Call]func(*request, *Group){
	jsapi.StreamStepDown:          (*request).stepDownStream,
	jsapi.ConsumerStepDown:        (*request).stepDownConsumer,
	jsapi.StreamPeerRemove:        (*request).removePeer,
	jsapi.StreamPeerEvacuate:      (*request).removePeer,
	jsapi.StreamCancelMove:        (*request).cancelMove,
	jsapi.ConsumerPeerRemove:      (*request).refuseConsumerMove,
	jsapi.ConsumerPeerEvacuate:    (*request).refuseConsumerMove,
	jsapi.MetaStepDown:            (*request).stepDownMeta,
	jsapi.MetaRescueCall:          (*request).rescueMeta,
	jsapi.ServerRemove:            (*request).removeServer,
	jsapi.ServerEvacuate:          (*request).evacuateServer,
	jsapi.AccountStreamMove:       (*request).moveStream,
	jsapi.AccountStreamCancelMove: (*request).cancelMove,
}

// forSystem are the calls that only the system account may make.
var forSystem = map[jsapi.Call]bool{
	jsapi.AccountPurge: true, jsapi.MetaStepDown: true, jsapi.MetaRescueCall: true, jsapi.ServerRemove: true, jsapi.ServerEvacuate: true,
	jsapi.AccountStreamMove: true, jsapi.AccountStreamCancelMove: true,
}

// success responds to a call that returns nothing.
func (r *request) success() { r.answer(&jsapi.Done{Response: r.head(nil), Success: true}) }

// decodeOptional parses a request whose body is optional. Anything that is not JSON counts as missing, as with nats-server.
func (r *request) decodeOptional(into any) bool {
	if body := bytes.TrimSpace(r.msg.Payload); len(body) == 0 || body[0] != '{' {
		return true
	}
	return r.decode(into)
}

// noPeers refuses a request because no server is suitable.
func noPeers(format string, args ...any) *jsapi.Error {
	return jsapi.ErrClusterNoPeers.With(fmt.Sprintf(format, args...))
}

// successor returns a function that makes another member lead a group that this server leads: one that the client
// prefers, if it names any.
func (e *Engine) successor(log *consensus.Log, servers map[consensus.Node]consensus.Node, prefer *jsapi.Placement) (handOver func(), refused *jsapi.Error) {
	if prefer == nil || prefer.Preferred == "" && prefer.Cluster == "" && len(prefer.Tags) == 0 {
		return log.HandOver, nil
	}
	next, known := consensus.Node(0), false
	status := log.Status()
	for _, r := range status.Replicas {
		node, ok := servers[r.Replica]
		if !ok {
			node = r.Replica
		}
		if name := e.serverName(node); prefer.Preferred != "" && name != prefer.Preferred {
			continue
		} else if node == e.cluster.self {
			if prefer.Preferred != "" {
				return nil, noPeers("preferred server %q is already leader", name)
			}
			continue
		}
		known = true
		if !r.Learner && current(r) && e.up(node) && e.group().Matches(node, prefer) {
			next = r.Replica
		}
	}
	switch {
	case prefer.Preferred != "" && !known:
		return nil, noPeers("preferred server %q not known", prefer.Preferred)
	case next == 0:
		return nil, noPeers("no replacement peer connected")
	}
	return func() { log.HandOverTo(next) }, nil
}

// Matches reports whether a server is in the required cluster and has the required tags.
func (g *Group) Matches(node consensus.Node, p *jsapi.Placement) bool {
	s := g.Server(node)
	return s != nil && (p.Cluster == "" || p.Cluster == s.Cluster) && !slices.ContainsFunc(p.Tags, func(tag string) bool {
		return !slices.ContainsFunc(s.Tags, func(t string) bool { return strings.EqualFold(t, tag) })
	})
}

func (r *request) stepDownStream(*Group) {
	var q jsapi.StepDownRequest
	if p := r.partition(); p != nil && r.decodeOptional(&q) {
		r.on(p, func() { r.stepDown(p, q.Placement) })
	}
}

// stepDown makes another server lead the stream. Before that, it records what the consumers have delivered. It runs in
// the loop.
func (r *request) stepDown(p *Partition, prefer *jsapi.Placement) {
	if log := p.log.Load(); log != nil {
		handOver, err := p.engine.successor(log, p.assignment.Load().Locations(), prefer)
		if err != nil {
			r.fail(err)
			return
		}
		p.leader.handOver(handOver)
	}
	r.success()
}

// consumerMoves is how long a leader stays, even if clients ask for its consumers to move. Tools that spread the
// leaders of consumers would otherwise move it in circles. The first leader of a stream may leave at once.
const consumerMoves = 10 * time.Second

// stepDownConsumer moves the leader of the consumer's stream, because it also leads the consumer.
func (r *request) stepDownConsumer(*Group) {
	var q jsapi.StepDownRequest
	if !r.decodeOptional(&q) {
		return
	}
	r.withConsumer(func(p *Partition, _ *Consumer) {
		led := time.Unix(0, p.ledSince.Load())
		if time.Since(led) < consumerMoves && led.Sub(p.assignment.Load().Created) > consumerMoves {
			r.fail(noPeers("consumers have the leader of their stream, and that of %q has just changed", p.name))
			return
		}
		r.stepDown(p, q.Placement)
	})
}

func (r *request) stepDownMeta(g *Group) {
	var q jsapi.StepDownRequest
	if !r.decodeOptional(&q) {
		return
	}
	handOver, err := g.engine.successor(g.log, nil, q.Placement)
	if err != nil {
		r.fail(err)
		return
	}
	handOver()
	r.success()
}

// assignment returns the stream that the request is about.
func (r *request) assignment(g *Group) *Assignment {
	account := r.tenant.account.Name
	if r.to.Account != "" {
		account = r.to.Account
		if !g.engine.Serves(account) {
			r.fail(jsapi.ErrNoAccount)
			return nil
		}
	}
	a := g.Lookup(account, r.to.Stream)
	if a == nil {
		r.fail(jsapi.ErrStreamNotFound)
	}
	return a
}

// peer returns the server with a name, if it has a replica of the stream.
func (e *Engine) peer(a *Assignment, name string) (consensus.Node, bool) {
	for _, c := range a.Replicas {
		if e.serverName(c.Server) == name || peerID(c.Server) == name {
			return c.Server, true
		}
	}
	return 0, false
}

// removePeer moves a stream away from a server.
func (r *request) removePeer(g *Group) {
	var q jsapi.PeerRequest
	old := r.assignment(g)
	if old == nil || !r.decodeOptional(&q) {
		return
	}
	if q.Peer == "" {
		r.fail(jsapi.ErrBadRequest)
		return
	}
	r.place(g, old, func(old *Assignment) (*Assignment, *jsapi.Error) {
		leave, ok := g.engine.peer(old, q.Peer)
		if !ok {
			return nil, jsapi.ErrClusterPeerNotMember
		}
		next, err := g.engine.relocate(old, old.Config, leave)
		if err != nil {
			return nil, jsapi.ErrPeerRemap
		}
		return next, nil
	}, func(*Assignment) { r.success() })
}

// place gives a stream new replicas.
func (r *request) place(g *Group, old *Assignment, how func(old *Assignment) (*Assignment, *jsapi.Error), then func(next *Assignment)) {
	next, err := g.Revise(old, how)
	if err != nil {
		r.fail(refusalOf(err, jsapi.ErrStreamUpdate))
		return
	}
	then(next)
}

// Revise makes the servers agree on the next revision of a stream, which how derives from the last one. If another
// change comes first, it calls how again.
func (g *Group) Revise(old *Assignment, how func(old *Assignment) (*Assignment, *jsapi.Error)) (*Assignment, error) {
	for {
		next, refused := how(old)
		if refused != nil {
			return nil, refused
		}
		err := g.Propose(g.engine.tasks.Context(), &Command{Stream: next})
		now := g.Stream(old.ID)
		if !errors.Is(err, ErrRevision) || now == nil || now.Deleted || now.Revision == old.Revision {
			return next, err
		}
		old = now
	}
}

// relocate chooses new replicas for a stream that has to leave servers, or whose requirements have changed.
func (e *Engine) relocate(old *Assignment, config *jsapi.StreamConfig, leave ...consensus.Node) (*Assignment, *jsapi.Error) {
	next := *old
	next.Config, next.Revision = config, old.Revision+1
	if err := e.replace(&next, old, leave...); err != nil {
		return nil, err
	}
	return &next, nil
}

// refuseConsumerMove answers requests that only make sense for consumers with their own replicas.
func (r *request) refuseConsumerMove(*Group) {
	r.withConsumer(func(*Partition, *Consumer) { r.fail(jsapi.ErrPeerRemap) })
}

func (r *request) moveStream(g *Group) {
	var q jsapi.StreamMoveRequest
	old := r.assignment(g)
	if old == nil || !r.decodeOptional(&q) {
		return
	}
	r.place(g, old, func(old *Assignment) (*Assignment, *jsapi.Error) {
		if old.Move != nil {
			return nil, jsapi.ErrStreamMoveInProgress
		}
		var leave []consensus.Node
		if q.Server != "" {
			node, ok := g.engine.peer(old, q.Server)
			if !ok {
				return nil, jsapi.ErrClusterPeerNotMember
			}
			leave = append(leave, node)
		}
		config := *old.Config
		if q.Cluster != "" || len(q.Tags) > 0 {
			config.Placement = &jsapi.Placement{Cluster: q.Cluster, Tags: q.Tags}
		}
		return g.engine.relocate(old, &config, leave...)
	}, r.answerMoved)
}

// cancelMove returns a stream to where it was.
func (r *request) cancelMove(g *Group) {
	old := r.assignment(g)
	if old == nil {
		return
	}
	r.place(g, old, func(old *Assignment) (*Assignment, *jsapi.Error) {
		if old.Move == nil {
			return nil, jsapi.ErrStreamReconfigureNotInProgress
		}
		next, config := *old, *old.Config
		next.Revision, next.Config, next.Replicas, next.Leaving = old.Revision+1, &config, old.Move.From, nil
		config.Placement, config.Replicas = old.Move.Placement, len(old.Move.From)
		for _, c := range slices.Concat(old.Replicas, old.Leaving) {
			if !slices.Contains(next.Replicas, c) {
				next.Leaving = append(next.Leaving, c)
			}
		}
		return &next, nil
	}, r.answerMoved)
}

// answerMoved responds with the info from the stream's leader.
func (r *request) answerMoved(a *Assignment) {
	r.later(func(ctx context.Context) {
		engine := r.tenant.engine
		engine.mu.RLock()
		t := engine.tenants[a.Account]
		engine.mu.RUnlock()
		infos, _ := t.streamInfos(ctx, []string{a.Config.Name})
		if i := infos[a.Config.Name]; i != nil {
			r.answer(&jsapi.StreamResponse{Response: r.head(nil), StreamInfo: i})
			return
		}
		r.fail(jsapi.ErrClusterNotAvail)
	})
}

// FindServer returns a server by its name, or by the number that users see. A server that has lost its disk leaves another
// one with its name in the roster; up says which of the two to return.
func (g *Group) FindServer(q *jsapi.ServerPeerRequest, up bool) (found *Server) {
	for _, s := range g.Servers() {
		switch {
		case q.Peer != "" && peerID(s.Node) == q.Peer:
			return s
		case q.Peer == "" && s.Name == q.Server && (found == nil || g.engine.up(s.Node) == up):
			found = s
		}
	}
	return found
}

// server returns the server that a request is about.
func (r *request) server(g *Group, up bool) *Server {
	var q jsapi.ServerPeerRequest
	if err := json.Unmarshal(r.msg.Payload, &q); err != nil || q.Server == "" && q.Peer == "" {
		r.fail(jsapi.ErrBadRequest)
		return nil
	}
	s := g.FindServer(&q, up)
	if s == nil {
		r.fail(jsapi.ErrClusterServerNotMember)
	}
	return s
}

// removeServer removes a server that will never come back. Its streams get replicas on other servers, if there is room.
func (r *request) removeServer(g *Group) {
	s := r.server(g, false)
	if s == nil {
		return
	}
	if risk := g.RemovalRisk(s.Node); risk != "" && !g.ConfirmRemoval(s.Node) {
		r.fail(noPeers("%s", risk))
		return
	}
	id := g.engine.publicID(s.Node)
	if err := g.Propose(g.engine.tasks.Context(), &Command{Remove: s.Node}); err != nil {
		r.fail(refusalOf(err, jsapi.ErrClusterNotAvail))
		return
	}
	g.engine.evacuate(g, s.Node)
	r.tenant.client.Publish(jsapi.SubjectServerRemoved, "", nil, marshal(&jsapi.ServerEvent{
		Event: newEvent(jsapi.TypeServerRemoved), Server: s.Name, ServerID: id, Cluster: s.Cluster, Domain: g.engine.o.Domain,
	}))
	r.success()
}

// evacuateServer moves all streams away from a server that stays in the cluster.
func (r *request) evacuateServer(g *Group) {
	s := r.server(g, true)
	if s == nil {
		return
	}
	if g.engine.evacuate(g, s.Node) > 0 {
		r.fail(jsapi.ErrPeerRemap)
		return
	}
	r.success()
}

// evacuate moves the replicas on a server to other servers. It returns how many have to stay because no other server is
// available.
func (e *Engine) evacuate(g *Group, node consensus.Node) (left int) {
	for _, old := range g.Streams() {
		if !slices.ContainsFunc(old.Replicas, func(c ReplicaRef) bool { return c.Server == node }) {
			continue
		}
		if !e.up(node) && !slices.ContainsFunc(slices.Concat(old.Replicas, old.Leaving), func(c ReplicaRef) bool { return c.Server != node }) {
			left++ // there is no other replica to copy
			continue
		}
		_, err := g.Revise(old, func(old *Assignment) (*Assignment, *jsapi.Error) { return e.relocate(old, old.Config, node) })
		if err != nil && !errors.Is(err, ErrDeleted) {
			left++
		}
	}
	return left
}

// Streams are the streams of all accounts.
func (g *Group) Streams() (list []*Assignment) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, a := range g.state.Streams {
		if !a.Deleted {
			list = append(list, a)
		}
	}
	return list
}
