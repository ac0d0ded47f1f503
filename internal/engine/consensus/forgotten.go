package consensus

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"dunlin/internal/engine/journal"
)

// ErrForgotten ends a replica whose leader knows that it has confirmed entries that it no longer has.
var ErrForgotten = errors.New("the store_dir lacks commands that this server has confirmed; it was probably restored from an old snapshot")

// hasForgotten reports whether a message proves that. A heartbeat only commits what its receiver has confirmed.
func (g *Group) hasForgotten(m *pb.Message) bool {
	return m.GetType() == pb.MsgHeartbeat && m.GetCommit() > max(g.log.last.Index, g.appended) && m.GetTerm() >= g.log.saved.Vote.Term
}

// Reinstate lets the only replica of a group continue with its entries, although its vote may have been lost. The group
// is not open.
func (gs *Groups) Reinstate(ctx context.Context, id journal.ID, replica Node) error {
	if _, known := gs.o.Votes.Of(id, replica); known {
		return nil
	}
	// The term only has to be later than all that the replica has used, including those that only its checkpoint knows.
	_, last := gs.o.Journal.Bounds(id)
	term := max(last.Term+1, uint64(time.Now().UnixMilli()))
	done := make(chan struct{})
	if err := gs.o.Votes.put(id, promise{replica, Vote{Term: term}}, func() { close(done) }); err != nil {
		return err
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
