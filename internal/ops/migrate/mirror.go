package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dunlin/internal/engine/archive"
	"dunlin/internal/proto/jsapi"
)

const (
	// stallMax is how long a mirror may receive nothing while it is still missing messages.
	stallMax = 30 * time.Second
	// deletedMax limits the list of deleted messages that is requested from a server. If there are more, the stream is
	// not mirrored.
	deletedMax = 4_000_000
)

// canMirror reports whether a stream can be mirrored. The mirror of a work queue would take jobs away from its workers,
// and some streams have state besides their messages.
func canMirror(c *jsapi.StreamConfig, state *jsapi.StreamState) bool {
	return state.NumDeleted < deletedMax && c.Retention == jsapi.RetainLimits && len(c.Subjects) > 0 && !hasSources(c) && !c.Sealed &&
		!c.AllowMsgCounter && !c.AllowMsgSchedules && c.PersistMode == jsapi.PersistDefault
}

// mirrorConfig returns the configuration of a mirror on the new side. It has no limits, so it keeps every message that
// the old stream still has. Messages that the old stream has lost are deleted once it is held.
func mirrorConfig(c *jsapi.StreamConfig) *jsapi.StreamConfig {
	return &jsapi.StreamConfig{
		Name: c.Name, Mirror: &jsapi.StreamSource{Name: c.Name, External: &jsapi.ExternalStream{APIPrefix: relayAPI, DeliverPrefix: jsapi.RelayMsgs}},
		Storage: c.Storage, Replicas: c.Replicas, Compression: c.Compression, MaxMsgs: -1, MaxBytes: -1, MaxMsgsPer: -1, MaxMsgSize: c.MaxMsgSize,
		MaxConsumers: -1, AllowMsgTTL: c.AllowMsgTTL, AllowRollup: c.AllowRollup, Metadata: copyConfig(c).Metadata,
	}
}

// hasMirror reports whether the new side has a mirror, of this run or an earlier one.
func (s *Stream) hasMirror() bool {
	if s.target == nil || s.target.Config.Mirror == nil {
		return false
	}
	e := s.target.Config.Mirror.External
	return e != nil && e.APIPrefix == relayAPI
}

// mirrorAll creates the mirrors one after the other, so that the old side sends one stream at a time. Each mirror then
// keeps up with new messages.
func (m *migration) mirrorAll(ctx context.Context) error {
	m.startRelay()
	for _, s := range m.streams {
		if !s.Mirrors {
			continue
		}
		if err := m.createMirror(ctx, s); err != nil {
			return fmt.Errorf("stream %q: %w", s.Name, err)
		}
		old, err := m.from.streamDetails(ctx, s.Name)
		if err != nil {
			return err
		}
		if err := m.awaitMirror(ctx, s, old.State.Msgs, lastStoredSeq(&old.State)); err != nil {
			return fmt.Errorf("stream %q: %w", s.Name, err)
		}
	}
	return nil
}

func (m *migration) createMirror(ctx context.Context, s *Stream) error {
	if s.hasMirror() {
		return nil
	}
	if err := m.deleteCopy(ctx, s); err != nil {
		return err
	}
	made, err := callAPI[jsapi.StreamCreateResponse](ctx, m.to, "STREAM.CREATE."+s.Name, mirrorConfig(s.newConfig))
	if err == nil {
		s.target = made.StreamInfo
	}
	return err
}

// lastStoredSeq returns the sequence of the last message that a stream still has; 0 if there is none.
func lastStoredSeq(s *jsapi.StreamState) uint64 {
	if s.Msgs == 0 {
		return 0
	}
	last := s.LastSeq
	for _, gone := range slices.Backward(s.Deleted) {
		if gone != last {
			break
		}
		last--
	}
	return last
}

// awaitMirror waits until the mirror has the messages up to a sequence.
func (m *migration) awaitMirror(ctx context.Context, s *Stream, all, last uint64) error {
	before, since := uint64(0), time.Now()
	return poll(ctx, func() (bool, error) {
		target, err := m.to.streamInfo(ctx, s.Name)
		if err != nil {
			return false, err
		}
		m.options.Progress(s, min(target.State.Msgs, all), all)
		if target.State.LastSeq >= last {
			return true, nil
		}
		if target.State.LastSeq > before {
			before, since = target.State.LastSeq, time.Now()
		} else if time.Since(since) > stallMax {
			err = fmt.Errorf("the new side has received nothing more for %s", stallMax)
			if target.Mirror != nil && target.Mirror.Error != nil {
				err = errors.Join(err, target.Mirror.Error)
			}
		}
		return false, err
	})
}

// completeMirror brings the mirror of a held stream up to date, including its consumers. It reports how the
// two sides differ, nil if they are equal.
func (m *migration) completeMirror(ctx context.Context, s *Stream) (difference, err error) {
	old, err := m.from.streamDetails(ctx, s.Name)
	if err != nil {
		return nil, err
	}
	last := lastStoredSeq(&old.State)
	if last < old.State.LastSeq {
		if s.newConfig.DenyPurge {
			return errors.New("its last messages are deleted"), nil
		}
		if err := m.skipDeletedTail(ctx, s, &old.State); err != nil {
			return nil, err
		}
	} else if err := m.awaitMirror(ctx, s, old.State.Msgs, last); err != nil {
		return nil, err
	}
	if err := m.pruneMirror(ctx, s, &old.State); err != nil {
		return nil, err
	}
	if difference, err = m.compareSides(ctx, s); difference != nil || err != nil {
		return difference, err
	}
	if err := m.moveConsumers(ctx, s); err != nil {
		return nil, err
	}
	return m.compareConsumers(ctx, s)
}

// skipDeletedTail moves the mirror past the last sequence of a stream whose last messages were deleted: new messages
// must not get sequences that consumers have already passed. It publishes one more message, which is then deleted on
// both sides.
func (m *migration) skipDeletedTail(ctx context.Context, s *Stream, old *jsapi.StreamState) error {
	target, err := m.to.streamInfo(ctx, s.Name)
	if err != nil || target.State.LastSeq >= old.LastSeq {
		return err
	}
	subject := heldSubject + s.Name
	ack, err := requestJSON[jsapi.PubAckResponse](ctx, m.from, subject, nil)
	if err != nil {
		return err
	}
	if err := m.awaitMirror(ctx, s, old.Msgs, ack.Seq); err != nil {
		return err
	}
	for _, side := range []*account{m.from, m.to} {
		if _, err := callAPI[jsapi.PurgeResponse](ctx, side, "STREAM.PURGE."+s.Name, &jsapi.PurgeRequest{Filter: subject}); err != nil {
			return err
		}
	}
	return nil
}

// pruneMirror deletes the messages that the old stream has dropped since they were mirrored.
func (m *migration) pruneMirror(ctx context.Context, s *Stream, old *jsapi.StreamState) error {
	if old.FirstSeq > 1 {
		if _, err := callAPI[jsapi.PurgeResponse](ctx, m.to, "STREAM.PURGE."+s.Name, &jsapi.PurgeRequest{Seq: old.FirstSeq}); err != nil {
			return err
		}
	}
	target, err := m.to.streamDetails(ctx, s.Name)
	if err != nil {
		return err
	}
	lost := slices.DeleteFunc(old.Deleted, func(seq uint64) bool {
		_, gone := slices.BinarySearch(target.State.Deleted, seq)
		return gone || seq > target.State.LastSeq
	})
	return m.to.deleteMsgs(ctx, s.Name, lost)
}

// moveConsumers creates the consumers of a mirrored stream, each at the position of the old one.
func (m *migration) moveConsumers(ctx context.Context, s *Stream) error {
	targets, err := m.to.listConsumers(ctx, s.Name)
	if err != nil {
		return err
	}
	for _, c := range targets { // left by an earlier run
		if _, err := callAPI[jsapi.Done](ctx, m.to, "CONSUMER.DELETE."+s.Name+"."+c.Name, nil); err != nil {
			return err
		}
	}
	old, err := m.from.listConsumers(ctx, s.Name)
	if err != nil || len(old) == 0 {
		return err
	}
	at, err := m.from.readPositions(ctx, s.Name)
	if err != nil {
		return err
	}
	for _, consumer := range old {
		name, c := consumer.Name, at[consumer.Name]
		if c == nil { // the consumer was deleted after it was listed
			continue
		}
		if c.Config.Replicas > s.newConfig.Replicas {
			c.Config.Replicas = 0
		}
		where := archive.Save(&c.Positions)
		_, err := callAPI[jsapi.ConsumerResponse](ctx, m.to, "CONSUMER.CREATE."+s.Name+"."+name, &jsapi.CreateConsumerRequest{Stream: s.Name, Config: *c.Config})
		if err == nil {
			_, err = callAPI[jsapi.ResetResponse](ctx, m.to, "CONSUMER.RESET."+s.Name+"."+name, &jsapi.ResetRequest{Positions: &where})
		}
		if err != nil {
			return fmt.Errorf("consumer %q: %w", name, err)
		}
	}
	return nil
}
