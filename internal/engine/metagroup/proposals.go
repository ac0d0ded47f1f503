package metagroup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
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
	proposeTimeout = 4 * time.Second // how long a command may take; clients wait for five seconds
	// proposeRetry is when a command is repeated, because it may have been lost. It is also how long a command waits for
	// a leader.
	proposeRetry = time.Second
)

// ErrNoQuorum means that a command was not committed in time. It may still be committed later.
var ErrNoQuorum = errors.New("most of the servers that manage streams cannot be reached; check whether it was done")

// Propose makes the servers agree on a command, and returns when this server knows the result.
func (g *Group) Propose(ctx context.Context, cmd *meta.Command) error {
	g.mu.Lock()
	cmd.RequestID, cmd.Group, cmd.After = rand.Uint64(), g.ID, g.at.Index
	g.mu.Unlock()
	body, err := json.Marshal(cmd)
	if err != nil {
		return err
	}
	if len(body) > consensus.CommandMax { // no leader would accept it
		return consensus.ErrTooLarge
	}
	done := make(chan error, 1)
	g.mu.Lock()
	if g.failed != nil {
		g.mu.Unlock()
		return g.failed
	}
	g.waiting[cmd.RequestID] = done
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		delete(g.waiting, cmd.RequestID)
		g.mu.Unlock()
	}()
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for ctx.Err() == nil && len(done) == 0 && g.tryPropose(ctx, cmd, body, done) {
	}
	if len(done) == 0 {
		return ErrNoQuorum
	}
	return <-done
}

// tryPropose sends a command as soon as there is a leader, and again to each new one, until done has the result or it is
// time to repeat the command. It returns false if the group then has no leader.
func (g *Group) tryPropose(ctx context.Context, cmd *meta.Command, body []byte, done chan error) (sent bool) {
	ctx, cancel := context.WithTimeout(ctx, proposeRetry)
	defer cancel()
	sentIn := uint64(0)
	task.Await(ctx, func(w *task.Waiter) bool {
		w.Watch(&g.net.Changed)
		if term := g.log.Term(); len(done) == 0 && ctx.Err() == nil && (!sent || term != sentIn) && g.send(cmd, body) {
			sent, sentIn = true, term
		}
		return len(done) > 0
	})
	return sent && g.log.Leader() != 0
}

// send passes a command to the log, on this server or on the one that leads it. It returns false if there is no leader,
// as far as this server knows.
func (g *Group) send(cmd *meta.Command, body []byte) bool {
	if g.IsLeader() {
		return g.admit(cmd, body) == nil
	}
	to := g.log.Leader()
	return to != 0 && to != g.net.Self && g.net.Send(to, append([]byte{peerrpc.FrameCommand}, body...))
}

// receiveCommand handles a command that another server has proposed.
func (g *Group) receiveCommand(body []byte) error {
	cmd := new(meta.Command)
	if err := json.Unmarshal(body, cmd); err != nil {
		return fmt.Errorf("a command of another server: %w", err)
	}
	if g.IsLeader() && (cmd.Group == g.ID || cmd.Group == 0) {
		_ = g.admit(cmd, body) // the other server will try again
	}
	return nil
}

// appended is a revision of a stream at an index of the log.
type appended struct {
	*meta.Assignment
	index uint64
}

// admit appends a command to the log, on the leader. If its stream does not fit its budget, admit appends the refusal
// instead. Only the leader knows all the commands that come before, so this also holds for concurrent requests.
func (g *Group) admit(cmd *meta.Command, body []byte) error {
	g.admitting.Lock()
	defer g.admitting.Unlock()
	next := cmd.Stream
	if next != nil && next.Config != nil && cmd.Budget != nil {
		if why := g.checkBudget(cmd.Budget, next); why != nil {
			next, body = nil, jsapi.Encode(&meta.Command{RequestID: cmd.RequestID, Group: cmd.Group, Refused: why})
		}
	}
	at, err := g.log.Propose(body, journal.Control)
	if err == nil && next != nil && next.Config != nil && !next.Deleted {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.appended = append(slices.DeleteFunc(g.appended, func(a appended) bool { return a.index <= g.at.Index }), appended{next, at.Index})
	}
	return err
}

// checkBudget returns an error if a stream does not fit together with the applied and the appended ones.
func (g *Group) checkBudget(b *meta.Budget, next *meta.Assignment) *jsapi.Error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.CheckBudget(b, next, g.pendingStreams())
}

// pendingStreams returns, on the leader, the revisions that are about to be applied. The caller holds mu.
func (g *Group) pendingStreams() (list []*meta.Assignment) {
	for _, a := range g.appended {
		if a.index > g.at.Index {
			list = append(list, a.Assignment)
		}
	}
	return list
}

// PutStream makes the servers agree on a new stream, or on the next revision of one, if it fits the limits of its
// account and of its servers.
func (g *Group) PutStream(a *meta.Assignment) error {
	return g.Propose(g.member.Tasks.Context(), &meta.Command{Stream: a, Budget: g.Placer.budget(a)})
}

// PlaceTries is how often a stream is placed if others keep taking the space on the chosen servers first.
const PlaceTries = 10

// Revise makes the servers agree on the next revision of a stream, which how derives from the last one. If another
// change comes first, it calls how again.
func (g *Group) Revise(old *meta.Assignment, how func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error)) (*meta.Assignment, error) {
	for tries := 1; ; {
		next, refused := how(old)
		if refused != nil {
			return nil, refused
		}
		err := g.PutStream(next)
		switch now := g.Stream(old.ID); {
		case errors.Is(err, meta.ErrServerFull) && tries < PlaceTries:
			tries++
		case errors.Is(err, meta.ErrRevision) && now != nil && !now.Deleted && now.Revision != old.Revision:
			old = now
		default:
			return next, err
		}
	}
}

// RaiseRevision raises the revision of an assignment that was just updated above the one in the stream's log, so that
// the update takes effect. The log is only ahead if the metadata has lost revisions: in a rescue, or when the stream was
// renumbered.
func (g *Group) RaiseRevision(a *meta.Assignment, logged uint64) (_ *meta.Assignment, err error) {
	for err == nil && a.SettingsRevision() <= logged {
		a, err = g.Revise(a, func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error) {
			next := *old
			next.Revision++
			return &next, nil
		})
	}
	return a, err
}

// DeleteStream makes the servers agree that a stream is deleted.
func (g *Group) DeleteStream(a *meta.Assignment) error {
	_, err := g.Revise(a, func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error) {
		next := *old
		next.Deleted, next.Revision = true, old.Revision+1
		return &next, nil
	})
	return err
}
