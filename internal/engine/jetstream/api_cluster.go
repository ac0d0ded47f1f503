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

	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
)

// clusterRequest is a call about the servers of a cluster.
type clusterRequest struct {
	*request
	g *Group
}

// clusterCalls are about the servers of a cluster.
var clusterCalls = map[jsapi.Call]func(clusterRequest){
	jsapi.StreamStepDown:          clusterRequest.stepDownStream,
	jsapi.ConsumerStepDown:        clusterRequest.stepDownConsumer,
	jsapi.StreamPeerRemove:        clusterRequest.removePeer,
	jsapi.StreamPeerEvacuate:      clusterRequest.removePeer,
	jsapi.StreamCancelMove:        clusterRequest.cancelMove,
	jsapi.ConsumerPeerRemove:      clusterRequest.refuseConsumerMove,
	jsapi.ConsumerPeerEvacuate:    clusterRequest.refuseConsumerMove,
	jsapi.MetaStepDown:            clusterRequest.stepDownMeta,
	jsapi.MetaRescueCall:          clusterRequest.rescueMeta,
	jsapi.ServerRemove:            clusterRequest.removeServer,
	jsapi.ServerEvacuate:          clusterRequest.evacuateServer,
	jsapi.AccountStreamMove:       clusterRequest.moveStream,
	jsapi.AccountStreamCancelMove: clusterRequest.cancelMove,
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
func (r clusterRequest) successor(log *consensus.Log, servers map[consensus.Node]consensus.Node, prefer *jsapi.Placement) (handOver func(), refused *jsapi.Error) {
	if prefer == nil || prefer.Preferred == "" && prefer.Cluster == "" && len(prefer.Tags) == 0 {
		return log.HandOver, nil
	}
	next, known := consensus.Node(0), false
	status := log.Status()
	for _, other := range status.Replicas {
		node, ok := servers[other.Replica]
		if !ok {
			node = other.Replica
		}
		if name := r.svc.Env.Net.serverName(node); prefer.Preferred != "" && name != prefer.Preferred {
			continue
		} else if node == r.svc.Env.Net.Self {
			if prefer.Preferred != "" {
				return nil, noPeers("preferred server %q is already leader", name)
			}
			continue
		}
		known = true
		if !other.Learner && current(other) && r.svc.Env.Net.up(node) && r.g.Placer.Matches(node, prefer) {
			next = other.Replica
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
func (pl *Placer) Matches(node consensus.Node, p *jsapi.Placement) bool {
	s := pl.g.Server(node)
	return s != nil && (p.Cluster == "" || p.Cluster == s.Cluster) && !slices.ContainsFunc(p.Tags, func(tag string) bool {
		return !slices.ContainsFunc(s.Tags, func(t string) bool { return strings.EqualFold(t, tag) })
	})
}

func (r clusterRequest) stepDownStream() {
	var q jsapi.StepDownRequest
	if p := r.partition(); p != nil && r.decodeOptional(&q) {
		r.on(p, func(h Handle) { r.stepDown(h, q.Placement) })
	}
}

// stepDown makes another server lead the stream. Before that, it records what the consumers have delivered. It runs in
// the loop.
func (r clusterRequest) stepDown(h Handle, prefer *jsapi.Placement) {
	if log := r.loop.Log(); log != nil {
		handOver, err := r.successor(log, r.loop.Assignment().Locations(), prefer)
		if err != nil {
			r.fail(err)
			return
		}
		h.StepDown(handOver)
	}
	r.success()
}

// consumerMoves is how long a leader stays, even if clients ask for its consumers to move. Tools that spread the
// leaders of consumers would otherwise move it in circles. The first leader of a stream may leave at once.
const consumerMoves = 10 * time.Second

// stepDownConsumer moves the leader of the consumer's stream, because it also leads the consumer.
func (r clusterRequest) stepDownConsumer() {
	var q jsapi.StepDownRequest
	if !r.decodeOptional(&q) {
		return
	}
	r.withConsumer(func(h Handle, _ *Consumer) {
		p := r.loop
		led := time.Unix(0, p.LedSince())
		if time.Since(led) < consumerMoves && led.Sub(p.Assignment().Created) > consumerMoves {
			r.fail(noPeers("consumers have the leader of their stream, and that of %q has just changed", p.Name))
			return
		}
		r.stepDown(h, q.Placement)
	})
}

func (r clusterRequest) stepDownMeta() {
	var q jsapi.StepDownRequest
	if !r.decodeOptional(&q) {
		return
	}
	handOver, err := r.successor(r.g.Log(), nil, q.Placement)
	if err != nil {
		r.fail(err)
		return
	}
	handOver()
	r.success()
}

// assignment returns the stream that the request is about.
func (r clusterRequest) assignment() *Assignment {
	account := r.svc.Account.Name
	if r.to.Account != "" {
		account = r.to.Account
		if !r.svc.Env.Serves(account) {
			r.fail(jsapi.ErrNoAccount)
			return nil
		}
	}
	a := r.g.Lookup(account, r.to.Stream)
	if a == nil {
		r.fail(jsapi.ErrStreamNotFound)
	}
	return a
}

// peer returns the server with a name, if it has a replica of the stream.
func (r clusterRequest) peer(a *Assignment, name string) (consensus.Node, bool) {
	for _, c := range a.Replicas {
		if r.svc.Env.Net.serverName(c.Server) == name || peerID(c.Server) == name {
			return c.Server, true
		}
	}
	return 0, false
}

// removePeer moves a stream away from a server.
func (r clusterRequest) removePeer() {
	var q jsapi.PeerRequest
	old := r.assignment()
	if old == nil || !r.decodeOptional(&q) {
		return
	}
	if q.Peer == "" {
		r.fail(jsapi.ErrBadRequest)
		return
	}
	r.place(old, func(old *Assignment) (*Assignment, *jsapi.Error) {
		leave, ok := r.peer(old, q.Peer)
		if !ok {
			return nil, jsapi.ErrClusterPeerNotMember
		}
		next, err := r.g.Placer.relocate(old, old.Config, leave)
		if err != nil {
			return nil, jsapi.ErrPeerRemap
		}
		return next, nil
	}, func(*Assignment) { r.success() })
}

// place gives a stream new replicas.
func (r clusterRequest) place(old *Assignment, how func(old *Assignment) (*Assignment, *jsapi.Error), then func(next *Assignment)) {
	next, err := r.g.Revise(old, how)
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
		err := g.Propose(g.member.Tasks.Context(), &Command{Stream: next})
		now := g.Stream(old.ID)
		if !errors.Is(err, ErrRevision) || now == nil || now.Deleted || now.Revision == old.Revision {
			return next, err
		}
		old = now
	}
}

// relocate chooses new replicas for a stream that has to leave servers, or whose requirements have changed.
func (pl *Placer) relocate(old *Assignment, config *jsapi.StreamConfig, leave ...consensus.Node) (*Assignment, *jsapi.Error) {
	next := *old
	next.Config, next.Revision = config, old.Revision+1
	if err := pl.chooseReplicas(&next, old, leave...); err != nil {
		return nil, err
	}
	return &next, nil
}

// refuseConsumerMove answers requests that only make sense for consumers with their own replicas.
func (r clusterRequest) refuseConsumerMove() {
	r.withConsumer(func(Handle, *Consumer) { r.fail(jsapi.ErrPeerRemap) })
}

func (r clusterRequest) moveStream() {
	var q jsapi.StreamMoveRequest
	old := r.assignment()
	if old == nil || !r.decodeOptional(&q) {
		return
	}
	r.place(old, func(old *Assignment) (*Assignment, *jsapi.Error) {
		if old.Move != nil {
			return nil, jsapi.ErrStreamMoveInProgress
		}
		var leave []consensus.Node
		if q.Server != "" {
			node, ok := r.peer(old, q.Server)
			if !ok {
				return nil, jsapi.ErrClusterPeerNotMember
			}
			leave = append(leave, node)
		}
		config := *old.Config
		if q.Cluster != "" || len(q.Tags) > 0 {
			config.Placement = &jsapi.Placement{Cluster: q.Cluster, Tags: q.Tags}
		}
		return r.g.Placer.relocate(old, &config, leave...)
	}, r.answerMoved)
}

// cancelMove returns a stream to where it was.
func (r clusterRequest) cancelMove() {
	old := r.assignment()
	if old == nil {
		return
	}
	r.place(old, func(old *Assignment) (*Assignment, *jsapi.Error) {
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
func (r clusterRequest) answerMoved(a *Assignment) {
	r.later(func(ctx context.Context) {
		infos, _ := r.svc.api.streamInfos(ctx, a.Account, []string{a.Config.Name})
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
		case q.Peer == "" && s.Name == q.Server && (found == nil || g.net.up(s.Node) == up):
			found = s
		}
	}
	return found
}

// server returns the server that a request is about.
func (r clusterRequest) server(up bool) *Server {
	var q jsapi.ServerPeerRequest
	if err := json.Unmarshal(r.msg.Payload, &q); err != nil || q.Server == "" && q.Peer == "" {
		r.fail(jsapi.ErrBadRequest)
		return nil
	}
	s := r.g.FindServer(&q, up)
	if s == nil {
		r.fail(jsapi.ErrClusterServerNotMember)
	}
	return s
}

// removeServer removes a server that will never come back. Its streams get replicas on other servers, if there is room.
func (r clusterRequest) removeServer() {
	s := r.server(false)
	if s == nil {
		return
	}
	if risk := r.g.Losses.RemovalRisk(s.Node); risk != "" && !r.g.Losses.ConfirmRemoval(s.Node) {
		r.fail(noPeers("%s", risk))
		return
	}
	id := r.svc.Env.Net.publicID(s.Node)
	if err := r.g.Propose(r.svc.Env.Tasks.Context(), &Command{Remove: s.Node}); err != nil {
		r.fail(refusalOf(err, jsapi.ErrClusterNotAvail))
		return
	}
	r.g.Placer.evacuate(s.Node)
	r.svc.Client.Publish(jsapi.SubjectServerRemoved, "", nil, jsapi.Encode(&jsapi.ServerEvent{
		Event: newEvent(jsapi.TypeServerRemoved), Server: s.Name, ServerID: id, Cluster: s.Cluster, Domain: r.svc.Env.Domain,
	}))
	r.success()
}

// evacuateServer moves all streams away from a server that stays in the cluster.
func (r clusterRequest) evacuateServer() {
	s := r.server(true)
	if s == nil {
		return
	}
	if r.g.Placer.evacuate(s.Node) > 0 {
		r.fail(jsapi.ErrPeerRemap)
		return
	}
	r.success()
}

// evacuate moves the replicas on a server to other servers. It returns how many have to stay because no other server is
// available.
func (pl *Placer) evacuate(node consensus.Node) (left int) {
	for _, old := range pl.g.Streams() {
		if !slices.ContainsFunc(old.Replicas, func(c ReplicaRef) bool { return c.Server == node }) {
			continue
		}
		if !pl.g.net.up(node) && !slices.ContainsFunc(slices.Concat(old.Replicas, old.Leaving), func(c ReplicaRef) bool { return c.Server != node }) {
			left++ // there is no other replica to copy
			continue
		}
		_, err := pl.g.Revise(old, func(old *Assignment) (*Assignment, *jsapi.Error) { return pl.relocate(old, old.Config, node) })
		if err != nil && !errors.Is(err, ErrDeleted) {
			left++
		}
	}
	return left
}

// maintain restores the number of replicas of all streams, while this server is the meta leader.
func (pl *Placer) maintain(ctx context.Context) {
	for task.Sleep(ctx, restoreEvery) {
		if pl.g.IsLeader() {
			pl.restoreReplicaCounts()
		}
	}
}

// restoreEvery is how often the meta leader looks for streams that lack replicas.
const restoreEvery = time.Second

// PlaceNew chooses the servers for a new stream, preferably in the cluster near.
func (pl *Placer) PlaceNew(a *Assignment, near string) (err *jsapi.Error) {
	if a.Replicas, err = pl.placeNear(near, a.Config, nil, 0); len(a.Replicas) > 1 {
		a.InitialVoters = a.Replicas
	}
	return err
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
