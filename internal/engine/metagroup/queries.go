package metagroup

import (
	"context"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
)

// CatchUp returns when the metadata has every command that was committed before the call. It returns false if no leader
// confirms that in time.
func (g *Group) CatchUp(ctx context.Context) bool {
	done := make(chan bool, 1)
	g.log.Read(func(ok bool) { done <- ok })
	select {
	case ok := <-done:
		return ok
	case <-ctx.Done():
		return false
	}
}

// CaughtUp reports whether this server has caught up with the metadata since it started. Until then, it cannot tell
// which replicas it lacks. An answer that arrives after ctx has ended counts for the next call.
func (g *Group) CaughtUp(ctx context.Context) bool {
	if g.caughtUp.Load() {
		return true
	}
	done := make(chan struct{})
	g.log.Read(func(ok bool) {
		if ok {
			g.caughtUp.Store(true)
		}
		close(done)
	})
	select {
	case <-done:
	case <-ctx.Done():
	}
	return g.caughtUp.Load()
}

// Upgraded reports whether all servers of this group support what the last release does not: merging groups, and
// replicas for streams in memory.
func (g *Group) Upgraded() bool {
	return g.version.Load() >= meta.Version
}

// Stream returns the assignment with an ID, which may be that of a deleted stream, or nil.
func (g *Group) Stream(id journal.ID) *meta.Assignment {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Streams[id]
}

// Streams are the streams of all accounts.
func (g *Group) Streams() (list []*meta.Assignment) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, a := range g.state.Streams {
		if !a.Deleted {
			list = append(list, a)
		}
	}
	return list
}

// Query returns what a function finds in the metadata. The function runs under a lock, so it must be quick, and must
// not change or keep the state.
func Query[T any](g *Group, find func(*meta.State) T) T {
	g.mu.Lock()
	defer g.mu.Unlock()
	return find(&g.state)
}

// Lookup returns the stream with a name, or nil.
func (g *Group) Lookup(account, name string) *meta.Assignment {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Lookup(account, name)
}

// List returns the streams of an account.
func (g *Group) List(account string) []*meta.Assignment {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.List(account)
}

// Inspect calls read with the index of an account's streams, under the same conditions as Query.
func (g *Group) Inspect(account string, read func(*meta.Index)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	read(g.state.Account(account))
}

// Server returns a server of the metadata, or nil.
func (g *Group) Server(node consensus.Node) *meta.Server {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Servers[node]
}

// Servers returns the servers of the metadata, in no particular order.
func (g *Group) Servers() (list []*meta.Server) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.state.Servers {
		list = append(list, s)
	}
	return list
}

// FindServer returns a server by its name, or by its peer ID. A server that has lost its disk leaves another one with
// its name in the metadata; up says which of the two to return.
func (g *Group) FindServer(q *jsapi.ServerPeerRequest, up bool) (found *meta.Server) {
	for _, s := range g.Servers() {
		switch {
		case q.Peer != "" && peerrpc.PeerID(s.Node) == q.Peer:
			return s
		case q.Peer == "" && s.Name == q.Server && (found == nil || g.net.IsUp(s.Node) == up):
			found = s
		}
	}
	return found
}

// ClusterOf is the name of the cluster that stores a stream.
func (g *Group) ClusterOf(a *meta.Assignment) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if at := g.state.Servers[a.Replicas[0].Server]; at != nil {
		return at.Cluster
	}
	return g.net.ClusterName() // it may just have been removed
}

// IsRemoved reports whether a server must not come back.
func (g *Group) IsRemoved(node consensus.Node) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Removed[node]
}

// HasRemovals reports whether any server was removed, so that streams may need a rescue.
func (g *Group) HasRemovals() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.state.Removed) > 0 && g.state.Version >= meta.Version
}
