package migrate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dunlin/internal/ops/remote"
	"dunlin/internal/proto/jsapi"
)

// Options say what to move, and where. The functions are never called at the same time.
type Options struct {
	From, To remote.Login
	// Replicas is the number of replicas of the new streams; 0 keeps the old number if the new side is a cluster.
	Replicas int
	// Planned is called before anything changes. If it returns false, Run ends.
	Planned func([]*Stream) bool
	// Progress is called while a stream is copied.
	Progress func(s *Stream, done, all uint64)
	// CaughtUp is called when the new side has all messages, and keeps up with new ones while the function runs. If it
	// returns false, Run ends without moving anything.
	CaughtUp func(context.Context) bool
	// Moved is called for each stream that the new side now serves.
	Moved func(*Stream)
}

// rollbackTimeout limits how long it may take to give a stream back to the old side.
const rollbackTimeout = 30 * time.Second

// migration is one run.
type migration struct {
	options  *Options
	from, to *account
	streams  []*Stream
	relays   map[string]func() // ends the relay of each stream; only the reader of the new side uses it
}

// Run moves all streams that have not been moved yet.
func Run(ctx context.Context, o *Options) error {
	m := &migration{options: o, relays: map[string]func(){}}
	var err error
	if m.from, err = dialAccount(ctx, o.From); err != nil {
		return fmt.Errorf("connecting to the old side: %w", err)
	}
	defer m.from.Close()
	if m.to, err = dialAccount(ctx, o.To); err != nil {
		return fmt.Errorf("connecting to the new side: %w", err)
	}
	defer m.to.Close()
	if err := m.planStreams(ctx); err != nil || !o.Planned(m.streams) {
		return err
	}
	if err := m.mirrorAll(ctx); err != nil || !o.CaughtUp(ctx) {
		return err
	}
	for _, s := range m.streams {
		if err := m.moveStream(ctx, s); err != nil {
			return fmt.Errorf("stream %q: %w", s.Name, err)
		}
		o.Moved(s)
	}
	return nil
}

// moveStream switches a stream over to the new side. If that fails, the old side serves it again.
func (m *migration) moveStream(ctx context.Context, s *Stream) error {
	if s.Stage != Moved {
		if err := m.holdAndCopy(ctx, s); err != nil {
			return errors.Join(err, m.rollBack(s))
		}
		ctx = context.WithoutCancel(ctx) // from here on, finishing is faster than going back
		if err := m.to.updateStream(ctx, s.newConfig); err != nil {
			if refused := (*jsapi.Error)(nil); errors.As(err, &refused) {
				return errors.Join(err, m.rollBack(s))
			}
			return fmt.Errorf("it is not known which side serves it; run the same command again: %w", err)
		}
		s.Stage = Moved
	}
	if err := m.to.resumeConsumers(ctx, s.Name); err != nil { // also for a stream that an interrupted run has moved
		return fmt.Errorf("it has moved, but some consumers still pause; run the same command again: %w", err)
	}
	return nil
}

// holdAndCopy holds a stream on the old side, and completes its copy.
func (m *migration) holdAndCopy(ctx context.Context, s *Stream) error {
	if s.Stage == Waiting {
		if err := m.from.pauseConsumers(ctx, s.Name); err != nil {
			return err
		}
		if err := m.from.updateStream(ctx, heldConfig(s.oldConfig)); err != nil {
			return err
		}
		s.Stage = Held
	}
	if err := m.from.awaitLastMessage(ctx, s.Name); err != nil {
		return err
	}
	if s.hasMirror() {
		difference, err := m.completeMirror(ctx, s)
		if err != nil || difference == nil {
			return err
		}
	}
	return m.copyWhole(ctx, s)
}

// rollBack makes the old side serve a stream again.
func (m *migration) rollBack(s *Stream) error {
	ctx, cancel := context.WithTimeout(context.Background(), rollbackTimeout)
	defer cancel()
	err := m.from.updateStream(ctx, s.oldConfig)
	if err == nil {
		err = m.from.resumeConsumers(ctx, s.Name)
	}
	if err != nil {
		return fmt.Errorf("the old side accepts no messages for it until the same command has run again: %w", err)
	}
	return nil
}
