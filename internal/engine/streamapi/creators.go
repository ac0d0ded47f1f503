package streamapi

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
)

// A stream whose configuration names no cluster is placed in the cluster to which its client is connected. Every server
// receives the client's request, but only the client's own server knows the client. So the meta leader asks for the
// cluster.

// creators are the reply subjects of recent requests by clients of this server to create a stream.
type creators struct {
	mu      sync.Mutex
	replies []string
	next    int // the next one to be replaced
}

const (
	creatorsMax    = 1024
	creatorTimeout = 500 * time.Millisecond // then the stream is placed in the leader's cluster
)

func (c *creators) note(reply string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.replies) < creatorsMax {
		c.replies = append(c.replies, reply)
		return
	}
	c.replies[c.next] = reply
	c.next = (c.next + 1) % creatorsMax
}

func (c *creators) has(reply string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.replies, reply)
}

// creatorRequest asks whether the client with a reply subject is connected to a server, and so in its cluster.
type creatorRequest struct {
	Reply string `json:"creator"`
}

type creatorResponse struct {
	Cluster string `json:"cluster,omitempty"`
}

func (a *API) answerCreator(_ consensus.Node, q *creatorRequest) (r creatorResponse) {
	if q.Reply != "" && a.creators.has(q.Reply) {
		r.Cluster = a.Env.Net.ClusterName()
	}
	return r
}

// clusterOfClient is the cluster of the server to which the client is connected; "" outside a cluster. The result is
// not used if the stream's configuration names a cluster.
func (r *request) clusterOfClient(config *jsapi.StreamConfig) string {
	n := r.svc.Env.Net
	if n == nil {
		return ""
	}
	near := n.ClusterName()
	_, server := r.who.(sublist.PeerSink)
	if !server || config.Placement != nil && config.Placement.Cluster != "" || !slices.ContainsFunc(n.Peers(), func(p peerrpc.Peer) bool { return p.Cluster != near }) {
		return near
	}
	ctx, cancel := context.WithTimeout(n.Tasks.Context(), creatorTimeout)
	defer cancel()
	peerrpc.Ask(ctx, n, n.Others(), creatorRequest{r.msg.Reply}, func(_ consensus.Node, a *creatorResponse) bool {
		near = cmp.Or(a.Cluster, near)
		return a.Cluster != ""
	})
	return near
}
