package migrate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dunlin/internal/proto/jsapi"
)

const (
	// finishWait limits how long the last answer to a restore may take: the server may have to read everything again.
	finishWait = time.Hour
	// copiesMax is how often a stream is copied if the two sides still differ afterwards.
	copiesMax = 3
)

// copyWhole copies a held stream as a backup, until both sides are equal.
func (m *migration) copyWhole(ctx context.Context, s *Stream) error {
	for try := 1; ; try++ {
		if err := m.remove(ctx, s); err != nil {
			return err
		}
		if err := m.pipe(ctx, s); err != nil {
			if try < copiesMax && m.findLateCopy(ctx, s) {
				continue
			}
			return err
		}
		differ, err := m.compare(ctx, s)
		if err != nil || differ == nil {
			return err
		}
		if try == copiesMax {
			return fmt.Errorf("both sides differ: %w", differ)
		}
	}
}

// findLateCopy reports whether an incomplete copy of a stream has appeared on the new side. A server finishes a restore
// even if its client has gone, so the copy of an interrupted run can appear after the next run has made its plan.
func (m *migration) findLateCopy(ctx context.Context, s *Stream) bool {
	there, err := m.to.stream(ctx, s.Name)
	if err != nil || there.Config.Metadata[metaCopy] == "" {
		return false
	}
	s.there = there
	return true
}

// remove deletes what an earlier run or attempt has left on the new side.
func (m *migration) remove(ctx context.Context, s *Stream) error {
	if s.there == nil {
		return nil
	}
	if _, err := call[jsapi.Done](ctx, m.to, "STREAM.DELETE."+s.Name, nil); err != nil && !errors.Is(err, jsapi.ErrStreamNotFound) {
		return err
	}
	s.there = nil
	return nil
}

// pipe restores a backup while it is being created. Clients see the new stream once it is complete.
func (m *migration) pipe(ctx context.Context, s *Stream) error {
	from, err := m.from.backup(ctx, s.Name, min(chunkMax, int(m.to.Info.MaxPayload)))
	if err != nil {
		return err
	}
	defer from.stop()
	config := incomplete(s.config)
	config.Sealed = false // the last update seals it
	into, err := call[jsapi.RestoreResponse](ctx, m.to, "STREAM.RESTORE."+s.Name, &jsapi.RestoreRequest{Config: *config, State: from.state})
	if err != nil {
		return err
	}
	for done := uint64(0); ; {
		c, err := from.next(ctx)
		if err != nil {
			return err
		}
		if len(c.Data) == 0 {
			ctx, cancel := context.WithTimeout(ctx, finishWait)
			defer cancel()
			made, err := ask[jsapi.StreamCreateResponse](ctx, m.to, into.DeliverSubject, nil)
			if err == nil {
				s.there = made.StreamInfo
			}
			return err
		}
		answer, err := m.to.Request(ctx, into.DeliverSubject, c.Data)
		if err != nil {
			return err
		}
		if len(answer) > 0 {
			_, err = read[jsapi.Response](m.to, into.DeliverSubject, answer)
			return errors.Join(errors.New("the new side stopped the restore"), err)
		}
		if err := from.confirm(c); err != nil {
			return err
		}
		done += uint64(len(c.Data))
		m.o.Progress(s, min(done, s.State.Bytes), s.State.Bytes)
	}
}
