package streamapi

import (
	"context"
	"slices"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
)

const (
	// closedWait is how long the response to a deletion waits for a server that is behind. The stream is deleted anyway.
	closedWait = 500 * time.Millisecond
	closedPoll = 2 * time.Millisecond
)

// deleteStream responds once the servers have closed the stream, so that the client's next call does not find it.
func (r *request) deleteStream() {
	if !r.requireEmpty() {
		return
	}
	api := r.svc.api
	a := api.Directory().Lookup(r.svc.Account.Name, r.to.Stream)
	if a == nil {
		r.fail(jsapi.ErrStreamNotFound)
		return
	}
	if err := api.Directory().Delete(a); err != nil {
		r.fail(refusalOf(err, jsapi.ErrStreamDelete))
		return
	}
	r.svc.adviseStream(jsapi.SubjectStreamDeleted, "delete", a.Config.Name)
	r.later(func(ctx context.Context) {
		api.awaitClosed(ctx, a)
		r.success()
	})
}

// closedRequest asks a server to respond once it has closed a stream.
type closedRequest struct {
	Stream journal.ID `json:"closed_stream"`
}

// awaitClosed waits until the servers that can be reached have closed a deleted stream.
func (a *API) awaitClosed(ctx context.Context, deleted *meta.Assignment) {
	n := a.Env.Net
	if n == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, closedWait)
	defer cancel()
	var servers []consensus.Node
	for _, ref := range slices.Concat(deleted.Replicas, deleted.Leaving) {
		if ref.Server != n.Self && n.IsUp(ref.Server) {
			servers = append(servers, ref.Server)
		}
	}
	peerrpc.Ask(ctx, n, servers, closedRequest{deleted.ID}, func(consensus.Node, *struct{}) bool { return false })
	a.awaitClosedHere(ctx, deleted.ID)
}

func (a *API) answerClosed(_ consensus.Node, q *closedRequest) (r struct{}) {
	ctx, cancel := context.WithTimeout(a.Env.Tasks.Context(), closedWait)
	defer cancel()
	a.awaitClosedHere(ctx, q.Stream)
	return r
}

func (a *API) awaitClosedHere(ctx context.Context, id journal.ID) {
	for a.Env.Partition(id) != nil && task.Sleep(ctx, closedPoll) {
	}
}
