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
	// Equal is called when the new side has all messages, and keeps up with new ones while the function runs. If it
	// returns false, Run ends without moving anything.
	Equal func(context.Context) bool
	// Moved is called for each stream that the new side now serves.
	Moved func(*Stream)
}

// undoWait limits how long it may take to give a stream back to the old side.
const undoWait = 30 * time.Second

// migration is one run.
type migration struct {
	o        *Options
	from, to *account
	streams  []*Stream
	relays   map[string]func() // by stream, functions that end the relay of its messages; for the reader of the new side
}

// Run moves all streams that have not been moved yet.
func Run(ctx context.Context, o *Options) error {
	m := &migration{o: o, relays: map[string]func(){}}
	var err error
	if m.from, err = dialAccount(ctx, o.From); err != nil {
		return fmt.Errorf("connecting to the old side: %w", err)
	}
	defer m.from.Close()
	if m.to, err = dialAccount(ctx, o.To); err != nil {
		return fmt.Errorf("connecting to the new side: %w", err)
	}
	defer m.to.Close()
	if err := m.plan(ctx); err != nil || !o.Planned(m.streams) {
		return err
	}
	if err := m.mirrorAll(ctx); err != nil || !o.Equal(ctx) {
		return err
	}
	for _, s := range m.streams {
		if err := m.move(ctx, s); err != nil {
			return fmt.Errorf("stream %q: %w", s.Name, err)
		}
		o.Moved(s)
	}
	return nil
}

// move switches a stream over to the new side. If that fails, the old side serves it again.
func (m *migration) move(ctx context.Context, s *Stream) error {
	if s.Stage != Moved {
		if err := m.prepare(ctx, s); err != nil {
			return errors.Join(err, m.giveBack(s))
		}
		ctx = context.WithoutCancel(ctx) // from here on, finishing is faster than going back
		if err := m.to.update(ctx, s.config); err != nil {
			if refused := (*jsapi.Error)(nil); errors.As(err, &refused) {
				return errors.Join(err, m.giveBack(s))
			}
			return fmt.Errorf("it is not known which side serves it; run the same command again: %w", err)
		}
		s.Stage = Moved
	}
	if err := m.to.resume(ctx, s.Name); err != nil { // needed after an earlier run that was interrupted here
		return fmt.Errorf("it has moved, but some consumers still pause; run the same command again: %w", err)
	}
	return nil
}

// prepare holds a stream on the old side, and completes its copy.
func (m *migration) prepare(ctx context.Context, s *Stream) error {
	if s.Stage == Waiting {
		if err := m.from.rest(ctx, s.Name); err != nil {
			return err
		}
		if err := m.from.update(ctx, hold(s.before)); err != nil {
			return err
		}
		s.Stage = Held
	}
	if err := m.from.settle(ctx, s.Name); err != nil {
		return err
	}
	if s.mirrored() {
		differ, err := m.completeMirror(ctx, s)
		if err != nil || differ == nil {
			return err
		}
	}
	return m.copyWhole(ctx, s)
}

// giveBack makes the old side serve a stream again.
func (m *migration) giveBack(s *Stream) error {
	ctx, cancel := context.WithTimeout(context.Background(), undoWait)
	defer cancel()
	err := m.from.update(ctx, s.before)
	if err == nil {
		err = m.from.resume(ctx, s.Name)
	}
	if err != nil {
		return fmt.Errorf("the old side accepts no messages for it until the same command has run again: %w", err)
	}
	return nil
}
