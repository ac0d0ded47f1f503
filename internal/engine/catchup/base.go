package catchup

import (
	"cmp"
	"context"
	"errors"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/engine/replica"
)

// How long a leader waits for another server to report what it has of a stream.
const (
	baseWait    = 5 * time.Second
	baseTries   = 3
	basePoll    = 20 * time.Millisecond // how often the server checks whether its files are ready
	baseWaitMax = time.Minute           // after this, the server gets a full snapshot
)

var errSilentReplica = errors.New("it does not answer")

// baseRequest asks a server what it already has of a stream, before it gets a snapshot.
type baseRequest struct {
	Stream journal.ID `json:"lacks"`
	// Spare means that a majority has the stream without the asked server, which may give up its files if it needs room.
	Spare bool `json:"spare,omitempty"`
}

type baseResponse struct {
	Has       *replica.Base `json:"has,omitempty"`       // nil: the server needs everything, or runs an earlier version
	Preparing bool          `json:"preparing,omitempty"` // the leader has to ask again
	Resumes   bool          `json:"resumes,omitempty"`   // the server knows SectionSince
	Window    int           `json:"window,omitempty"`    // its peerrpc.SnapshotWindow
}

// askBase asks a server what it has of a stream.
func (s *sender) askBase(ctx context.Context, server consensus.Node) (*baseResponse, error) {
	began := time.Now()
	for tries := 0; tries < baseTries && ctx.Err() == nil && s.net.IsUp(server); {
		var answer *baseResponse
		wait, cancel := context.WithTimeout(ctx, baseWait)
		peerrpc.Ask(wait, s.net, []consensus.Node{server}, baseRequest{s.stream, isSpare(s.log.Status(), s.to)}, func(_ consensus.Node, r *baseResponse) bool { answer = r; return true })
		cancel()
		switch {
		case answer == nil:
			tries++
		case !answer.Preparing || time.Since(began) > baseWaitMax:
			return answer, nil
		}
	}
	return nil, cmp.Or(ctx.Err(), errSilentReplica)
}

// isSpare reports whether a majority of the voters is current and healthy without a replica.
func isSpare(status consensus.Status, replica consensus.Node) bool {
	others := 0
	for _, r := range status.Replicas {
		if r.Replica != replica && !r.Learner && !r.Unfit && peerrpc.IsCurrent(r) {
			others++
		}
	}
	return len(status.Members.Outgoing) == 0 && 2*others > len(status.Members.Voters)
}

// serveBase tells a stream's leader what this server has of the stream. That includes what has arrived of an earlier
// snapshot, whose sender has evidently given up or been replaced.
func (c *Copier) serveBase(_ consensus.Node, q *baseRequest) baseResponse {
	c.abort(q.Stream)
	s, response := c.find(q.Stream), baseResponse{Resumes: true, Window: peerrpc.SnapshotWindow}
	for until := time.Now().Add(baseWait / 2); s != nil; time.Sleep(basePoll) {
		ready := false
		err := s.Use(func(r *replica.Replica) error {
			response.Has, ready = r.Base()
			r.Spare = q.Spare
			return nil
		})
		if ready || err != nil {
			break
		}
		if time.Now().After(until) {
			response.Has, response.Preparing = nil, true
			break
		}
	}
	return response
}
