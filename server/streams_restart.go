package server

import (
	"context"
	"fmt"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/jetstream"
)

// reopenRetry is the pause after a failed attempt to open the streams again.
const reopenRetry = 5 * time.Second

// restartStreams closes the streams and opens them again, until that works. Clients stay connected.
func (s *streams) restartStreams() {
	if s.restarting.Swap(true) {
		return
	}
	s.group.Go("restart streams", func(ctx context.Context) {
		for !s.reopenStreams() && task.Sleep(ctx, reopenRetry) {
		}
	})
}

// reopenStreams makes one attempt, and reports whether there is nothing left to do.
func (s *streams) reopenStreams() (done bool) {
	s.exclusively(func() {
		s.restarting.Store(false) // the next engine may ask again
		if done = !s.serving() || !s.opts.Load().JetStream; done {
			return
		}
		s.log.Info("Opening the streams again")
		s.off.Store(&jetstream.ErrReopening)
		s.closeStreams()
		err := s.startStreams(s.opts.Load())
		if done = err == nil; done && s.serving() {
			s.off.CompareAndSwap(&jetstream.ErrReopening, nil)
			return
		}
		s.closeStreams()
		if err != nil {
			s.off.Store(new(fmt.Errorf("%w: %w", jetstream.ErrReopening, err)))
			s.log.Error(fmt.Sprintf("Cannot open the streams; trying again in %s: %v", reopenRetry, err))
		}
	})
	return done
}
