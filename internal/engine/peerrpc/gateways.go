package peerrpc

import (
	"context"
	"fmt"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
)

// A message is sent to every cluster that has a subscriber for it. While a gateway stalls, a stream may store a message
// in one cluster and then move to another one, to which a copy is still on its way. Any server there may receive that
// copy, and the new leader cannot tell it from a new message. So the old leader waits for it before it hands over.

const (
	// The old leader accepts nothing while it waits. It waits longer than drainWait only for gateways that are that slow.
	drainWait    = 1500 * time.Millisecond
	drainWaitMax = 10 * time.Second
)

// gatewayDrains is what this server knows about the gateways to other clusters.
type gatewayDrains struct {
	mu       sync.Mutex
	clusters map[string]drainState
}

type drainState struct {
	stalled bool
	took    time.Duration // the last successful drain
}

func (d *gatewayDrains) get(cluster string) drainState {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.clusters[cluster]
}

func (d *gatewayDrains) swap(cluster string, s drainState) drainState {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.clusters == nil {
		d.clusters = map[string]drainState{}
	}
	old := d.clusters[cluster]
	d.clusters[cluster] = s
	return old
}

type drainRequest struct {
	Within time.Duration `json:"drain_gateways"`
}

type drainResponse struct {
	Stalled bool `json:"stalled,omitempty"`
}

func (n *Network) answerDrain(_ consensus.Node, q *drainRequest) drainResponse {
	ctx, cancel := context.WithTimeout(n.Tasks.Context(), min(q.Within, drainWaitMax))
	defer cancel()
	if n.FenceGateways != nil {
		n.FenceGateways().Await(ctx)
	}
	return drainResponse{Stalled: ctx.Err() != nil}
}

// otherCluster returns the cluster of a server that is up, and false if that is the cluster of this one.
func (n *Network) otherCluster(node consensus.Node) (string, bool) {
	for _, p := range n.Peers() {
		if p.Node == node {
			return p.Cluster, p.Cluster != n.ClusterName()
		}
	}
	return "", false
}

// IsElsewhere reports whether a server is up in another cluster.
func (n *Network) IsElsewhere(node consensus.Node) bool {
	_, other := n.otherCluster(node)
	return other
}

// GatewaysStall reports whether DrainGateways is known to fail for a server.
func (n *Network) GatewaysStall(node consensus.Node) bool {
	cluster, other := n.otherCluster(node)
	return other && n.drains.get(cluster).stalled
}

// DrainGateways waits until the cluster of a server has received what other clusters have sent to it so far. It returns
// false if that takes too long, and true at once for a server of this cluster.
func (n *Network) DrainGateways(node consensus.Node) bool {
	cluster, other := n.otherCluster(node)
	if !other {
		return true
	}
	state := n.drains.get(cluster)
	if state.stalled {
		return false
	}
	if n.drain(n.Tasks.Context(), cluster, min(max(drainWait, 2*state.took), drainWaitMax)) {
		return true
	}
	if !n.drains.swap(cluster, drainState{stalled: true}).stalled {
		n.Log.Warn(fmt.Sprintf("A gateway to cluster %q is stalled; streams do not move there until it has caught up or is closed", cluster))
		n.Tasks.Go("await gateways", func(ctx context.Context) {
			for !n.drain(ctx, cluster, drainWaitMax) && task.Sleep(ctx, time.Second) {
			}
		})
	}
	return false
}

// drain is one attempt. It records a success.
func (n *Network) drain(ctx context.Context, cluster string, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	var servers []consensus.Node
	for _, p := range n.Peers() {
		if p.Cluster == cluster {
			servers = append(servers, p.Node)
		}
	}
	began, drained := time.Now(), 0
	Ask(ctx, n, servers, drainRequest{within}, func(_ consensus.Node, r *drainResponse) bool {
		if !r.Stalled {
			drained++
		}
		return r.Stalled
	})
	if drained < len(servers) {
		return false
	}
	n.drains.swap(cluster, drainState{took: time.Since(began)})
	return true
}
