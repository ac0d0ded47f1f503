package migrate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dunlin/internal/proto/jsapi"
)

const (
	// restoreTimeout limits how long the last answer to a restore may take: the server may have to read everything again.
	restoreTimeout = time.Hour
	// copiesMax is how many times a stream is copied if the two sides still differ afterwards.
	copiesMax = 3
)

// copyWhole copies a held stream as a backup, until both sides are equal.
func (m *migration) copyWhole(ctx context.Context, s *Stream) error {
	for try := 1; ; try++ {
		if err := m.deleteCopy(ctx, s); err != nil {
			return err
		}
		if err := m.restoreBackup(ctx, s); err != nil {
			if try < copiesMax && m.findLateCopy(ctx, s) {
				continue
			}
			return err
		}
		difference, err := m.compareSides(ctx, s)
		if err != nil || difference == nil {
			return err
		}
		if try == copiesMax {
			return fmt.Errorf("both sides differ: %w", difference)
		}
	}
}

// findLateCopy reports whether an incomplete copy of a stream has appeared on the new side. A server finishes a restore
// even if its client has gone, so the copy of an interrupted run can appear after the next run has made its plan.
func (m *migration) findLateCopy(ctx context.Context, s *Stream) bool {
	target, err := m.to.streamInfo(ctx, s.Name)
	if err != nil || target.Config.Metadata[metaCopy] == "" {
		return false
	}
	s.target = target
	return true
}

// deleteCopy deletes what an earlier run or attempt has left on the new side.
func (m *migration) deleteCopy(ctx context.Context, s *Stream) error {
	if s.target == nil {
		return nil
	}
	if _, err := callAPI[jsapi.Done](ctx, m.to, "STREAM.DELETE."+s.Name, nil); err != nil && !errors.Is(err, jsapi.ErrStreamNotFound) {
		return err
	}
	s.target = nil
	return nil
}

// restoreBackup restores a backup while it is being created. Clients see the new stream once it is complete.
func (m *migration) restoreBackup(ctx context.Context, s *Stream) error {
	from, err := m.from.startBackup(ctx, s.Name, min(chunkMax, int(m.to.Info.MaxPayload)))
	if err != nil {
		return err
	}
	defer from.stop()
	config := copyConfig(s.newConfig)
	config.Sealed = false // the last update seals it
	into, err := callAPI[jsapi.RestoreResponse](ctx, m.to, "STREAM.RESTORE."+s.Name, &jsapi.RestoreRequest{Config: *config, State: from.state})
	if err != nil {
		return err
	}
	for done := uint64(0); ; {
		c, err := from.next(ctx)
		if err != nil {
			return err
		}
		if len(c.Data) == 0 {
			ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
			defer cancel()
			made, err := requestJSON[jsapi.StreamCreateResponse](ctx, m.to, into.DeliverSubject, nil)
			if err == nil {
				s.target = made.StreamInfo
			}
			return err
		}
		answer, err := m.to.Request(ctx, into.DeliverSubject, c.Data)
		if err != nil {
			return err
		}
		if len(answer) > 0 {
			_, err = parseResponse[jsapi.Response](m.to, into.DeliverSubject, answer)
			return errors.Join(errors.New("the new side stopped the restore"), err)
		}
		if err := from.acknowledge(c); err != nil {
			return err
		}
		done += uint64(len(c.Data))
		m.options.Progress(s, min(done, s.State.Bytes), s.State.Bytes)
	}
}
