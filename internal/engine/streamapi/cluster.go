package streamapi

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
)

// clusterRequest is a call about the servers of a cluster.
type clusterRequest struct {
	*request
	g *metagroup.Group
}

// clusterCalls are the handlers that need a meta group.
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

// systemCalls are the calls that only the system account may make.
var systemCalls = map[jsapi.Call]bool{
	jsapi.AccountPurge: true, jsapi.MetaStepDown: true, jsapi.MetaRescueCall: true, jsapi.ServerRemove: true, jsapi.ServerEvacuate: true,
	jsapi.AccountStreamMove: true, jsapi.AccountStreamCancelMove: true,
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
	n := r.svc.Env.Net
	for _, other := range log.Status().Replicas {
		node, ok := servers[other.Replica]
		if !ok {
			node = other.Replica
		}
		if name := n.ServerName(node); prefer.Preferred != "" && name != prefer.Preferred {
			continue
		} else if node == n.Self {
			if prefer.Preferred != "" {
				return nil, noPeers("preferred server %q is already leader", name)
			}
			continue
		}
		known = true
		if other.Learner && prefer.Preferred != "" {
			return nil, noPeers("preferred server %q has no vote, so it cannot lead; choose another one", prefer.Preferred)
		}
		if !other.Learner && !other.Unfit && peerrpc.IsCurrent(other) && n.IsUp(node) && r.g.Placer.Matches(node, prefer) {
			next = other.Replica
		}
	}
	switch {
	case prefer.Preferred != "" && !known:
		return nil, noPeers("preferred server %q not known", prefer.Preferred)
	case next == 0:
		return nil, noPeers("no replacement peer connected")
	}
	if p := r.loop; p != nil {
		return func() { p.Group.HandOverTo(next) }, nil
	}
	return func() { log.HandOverTo(next) }, nil
}

func (r clusterRequest) stepDownStream() {
	var q jsapi.StepDownRequest
	if p := r.partition(); p != nil && r.decodeOptional(&q) {
		r.on(p, func(h partition.Handle) { r.stepDown(h, q.Placement) })
	}
}

// stepDown makes another server lead the stream. Before that, it records what the consumers have delivered. It runs in
// the loop.
func (r clusterRequest) stepDown(h partition.Handle, prefer *jsapi.Placement) {
	if log := r.loop.Log(); log != nil {
		handOver, err := r.successor(log, r.loop.Assignment().Locations(), prefer)
		if err != nil {
			r.fail(err)
			return
		}
		h.StepDown(handOver, r.success)
		return
	}
	r.success()
}

// consumerMoveWait is how long a leader stays, even if clients ask for its consumers to move. Tools that spread the
// leaders of consumers would otherwise move it in circles. The first leader of a stream may leave at once.
const consumerMoveWait = 10 * time.Second

// stepDownConsumer moves the leader of the consumer's stream, because it also leads the consumer.
func (r clusterRequest) stepDownConsumer() {
	var q jsapi.StepDownRequest
	if !r.decodeOptional(&q) {
		return
	}
	r.withConsumer(func(h partition.Handle, _ *partition.Consumer) {
		p := r.loop
		led := time.Unix(0, p.LedSince())
		if time.Since(led) < consumerMoveWait && led.Sub(p.Assignment().Created) > consumerMoveWait {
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
func (r clusterRequest) assignment() *meta.Assignment {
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
func (r clusterRequest) peer(a *meta.Assignment, name string) (consensus.Node, bool) {
	for _, c := range a.Replicas {
		if r.svc.Env.Net.ServerName(c.Server) == name || peerrpc.PeerID(c.Server) == name {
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
	r.revise(old, func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error) {
		leave, ok := r.peer(old, q.Peer)
		if !ok {
			return nil, jsapi.ErrClusterPeerNotMember
		}
		next, err := r.g.Placer.Relocate(old, old.Config, leave)
		if err != nil {
			return nil, jsapi.ErrPeerRemap
		}
		return next, nil
	}, func(*meta.Assignment) { r.success() })
}

// revise proposes new replicas for a stream, and calls then unless that fails.
func (r clusterRequest) revise(old *meta.Assignment, how func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error), then func(next *meta.Assignment)) {
	next, err := r.g.Revise(old, how)
	if err != nil {
		r.fail(refusalOf(err, jsapi.ErrStreamUpdate))
		return
	}
	then(next)
}

// refuseConsumerMove answers requests that only make sense for consumers with their own replicas.
func (r clusterRequest) refuseConsumerMove() {
	r.withConsumer(func(partition.Handle, *partition.Consumer) { r.fail(jsapi.ErrPeerRemap) })
}

func (r clusterRequest) moveStream() {
	var q jsapi.StreamMoveRequest
	old := r.assignment()
	if old == nil || !r.decodeOptional(&q) {
		return
	}
	r.revise(old, func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error) {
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
		return r.g.Placer.Relocate(old, &config, leave...)
	}, r.answerMoved)
}

// cancelMove returns a stream to where it was.
func (r clusterRequest) cancelMove() {
	old := r.assignment()
	if old == nil {
		return
	}
	r.revise(old, func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error) {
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
func (r clusterRequest) answerMoved(a *meta.Assignment) {
	r.later(func(ctx context.Context) {
		infos, _ := r.svc.api.streamInfos(ctx, a.Account, []string{a.Config.Name})
		if i := infos[a.Config.Name]; i != nil {
			r.answer(&jsapi.StreamResponse{Response: r.head(nil), StreamInfo: i})
			return
		}
		r.fail(jsapi.ErrClusterNotAvail)
	})
}

// server returns the server that a request is about.
func (r clusterRequest) server(up bool) *meta.Server {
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
	id := r.svc.Env.Net.PublicID(s.Node)
	if err := r.g.Propose(r.svc.Env.Tasks.Context(), &meta.Command{Remove: s.Node}); err != nil {
		r.fail(refusalOf(err, jsapi.ErrClusterNotAvail))
		return
	}
	r.g.Placer.Evacuate(s.Node)
	r.svc.Client.Publish(jsapi.SubjectServerRemoved, "", nil, jsapi.Encode(&jsapi.ServerEvent{
		Event: partition.NewEvent(jsapi.TypeServerRemoved), Server: s.Name, ServerID: id, Cluster: s.Cluster, Domain: r.svc.Env.Domain,
	}))
	r.success()
}

// evacuateServer moves all streams away from a server that stays in the cluster.
func (r clusterRequest) evacuateServer() {
	s := r.server(true)
	if s == nil {
		return
	}
	if r.g.Placer.Evacuate(s.Node) > 0 {
		r.fail(jsapi.ErrPeerRemap)
		return
	}
	if err := r.g.Placer.Close(r.svc.Env.Tasks.Context(), s); err != nil {
		r.fail(refusalOf(err, jsapi.ErrClusterNotAvail))
		return
	}
	r.success()
}

// rescueMeta is called on every server, and each of them answers. Those that have a leader refuse.
func (r clusterRequest) rescueMeta() {
	var q jsapi.RescueRequest
	if json.Unmarshal(r.msg.Payload, &q) != nil || q.QuorumNeeded <= 0 {
		r.answerRescue(jsapi.ErrBadRequest, 0, 0)
		return
	}
	if q.QuorumNeeded > len(r.g.Log().Status().Members.Voters)/2+1 {
		r.answerRescue(jsapi.ErrClusterRescue.With(metagroup.ErrRescueQuorum), 0, 0)
		return
	}
	if r.svc.Env.Net.HasLeader(r.g.Log(), nil) {
		r.answerRescue(jsapi.ErrClusterRescue.With("raft: leader is known"), 0, 0)
		return
	}
	r.later(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, leaderWait)
		defer cancel()
		before, err := r.g.Rescue(ctx, q.QuorumNeeded)
		if err != nil {
			r.answerRescue(jsapi.ErrClusterRescue.With(err), 0, 0)
			return
		}
		r.svc.Client.Publish(jsapi.SubjectMetaRescue, "", nil, jsapi.Encode(&jsapi.MetaRescue{
			Event: partition.NewEvent(jsapi.TypeMetaRescue), Server: r.svc.Env.Server, ServerID: peerrpc.PeerID(r.svc.Env.Net.Self), PrevQuorum: before, NewQuorum: q.QuorumNeeded, Cluster: r.svc.Env.Net.ClusterName(), Domain: r.svc.Env.Domain,
		}))
		r.answerRescue(nil, before, q.QuorumNeeded)
	})
}

func (r clusterRequest) answerRescue(why *jsapi.Error, before, now int) {
	if why != nil {
		r.svc.counts.errors.Add(1)
	}
	r.answer(&jsapi.RescueResponse{Response: r.head(why), Server: r.svc.Env.Server, ServerID: peerrpc.PeerID(r.svc.Env.Net.Self), PrevQuorum: before, NewQuorum: now})
}
