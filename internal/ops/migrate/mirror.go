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
	return state.NumDeleted < deletedMax && c.Retention == jsapi.RetainLimits && len(c.Subjects) > 0 && !copies(c) && !c.Sealed &&
		!c.AllowMsgCounter && !c.AllowMsgSchedules && c.PersistMode == jsapi.PersistDefault
}

// mirror is the configuration of a mirror on the new side. It has no limits, so it keeps every message that the old
// stream still has. Messages that the old stream has lost are deleted once it is held.
func mirror(c *jsapi.StreamConfig) *jsapi.StreamConfig {
	return &jsapi.StreamConfig{
		Name: c.Name, Mirror: &jsapi.StreamSource{Name: c.Name, External: &jsapi.ExternalStream{APIPrefix: relayAPI, DeliverPrefix: jsapi.RelayMsgs}},
		Storage: c.Storage, Replicas: c.Replicas, Compression: c.Compression, MaxMsgs: -1, MaxBytes: -1, MaxMsgsPer: -1, MaxMsgSize: c.MaxMsgSize,
		MaxConsumers: -1, AllowMsgTTL: c.AllowMsgTTL, AllowRollup: c.AllowRollup, Metadata: incomplete(c).Metadata,
	}
}

// mirrored reports whether the new side has a mirror, of this run or an earlier one.
func (s *Stream) mirrored() bool {
	if s.there == nil || s.there.Config.Mirror == nil {
		return false
	}
	e := s.there.Config.Mirror.External
	return e != nil && e.APIPrefix == relayAPI
}

// mirrorAll creates the mirrors one after the other, so that the old side sends one stream at a time. Each mirror then
// keeps up with new messages.
func (m *migration) mirrorAll(ctx context.Context) error {
	m.relay()
	for _, s := range m.streams {
		if !s.Mirrors {
			continue
		}
		if err := m.createMirror(ctx, s); err != nil {
			return fmt.Errorf("stream %q: %w", s.Name, err)
		}
		old, err := m.from.details(ctx, s.Name)
		if err != nil {
			return err
		}
		if err := m.receive(ctx, s, old.State.Msgs, lastOf(&old.State)); err != nil {
			return fmt.Errorf("stream %q: %w", s.Name, err)
		}
	}
	return nil
}

func (m *migration) createMirror(ctx context.Context, s *Stream) error {
	if s.mirrored() {
		return nil
	}
	if err := m.remove(ctx, s); err != nil {
		return err
	}
	made, err := call[jsapi.StreamCreateResponse](ctx, m.to, "STREAM.CREATE."+s.Name, mirror(s.config))
	if err == nil {
		s.there = made.StreamInfo
	}
	return err
}

// lastOf is the last message that a stream still has; 0 if there is none.
func lastOf(s *jsapi.StreamState) uint64 {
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

// receive waits until the mirror has the messages up to a sequence.
func (m *migration) receive(ctx context.Context, s *Stream, all, last uint64) error {
	before, since := uint64(0), time.Now()
	return poll(ctx, func() (bool, error) {
		there, err := m.to.stream(ctx, s.Name)
		if err != nil {
			return false, err
		}
		m.o.Progress(s, min(there.State.Msgs, all), all)
		if there.State.LastSeq >= last {
			return true, nil
		}
		if there.State.LastSeq > before {
			before, since = there.State.LastSeq, time.Now()
		} else if time.Since(since) > stallMax {
			err = fmt.Errorf("the new side has received nothing more for %s", stallMax)
			if there.Mirror != nil && there.Mirror.Error != nil {
				err = errors.Join(err, there.Mirror.Error)
			}
		}
		return false, err
	})
}

// completeMirror gives the mirror of a held stream the same state, including its consumers. It reports how the two
// sides differ, nil if they are equal.
func (m *migration) completeMirror(ctx context.Context, s *Stream) (differ, err error) {
	old, err := m.from.details(ctx, s.Name)
	if err != nil {
		return nil, err
	}
	last := lastOf(&old.State)
	if last < old.State.LastSeq {
		if s.config.DenyPurge {
			return errors.New("its last messages are deleted"), nil
		}
		if err := m.passLast(ctx, s, &old.State); err != nil {
			return nil, err
		}
	} else if err := m.receive(ctx, s, old.State.Msgs, last); err != nil {
		return nil, err
	}
	if err := m.prune(ctx, s, &old.State); err != nil {
		return nil, err
	}
	if differ, err = m.compare(ctx, s); differ != nil || err != nil {
		return differ, err
	}
	if err := m.moveConsumers(ctx, s); err != nil {
		return nil, err
	}
	return m.compareConsumers(ctx, s)
}

// passLast moves the mirror past the last sequence of a stream whose last messages were deleted: new messages must not
// get sequences that consumers have already passed. It publishes one more message, which is then deleted on both sides.
func (m *migration) passLast(ctx context.Context, s *Stream, old *jsapi.StreamState) error {
	there, err := m.to.stream(ctx, s.Name)
	if err != nil || there.State.LastSeq >= old.LastSeq {
		return err
	}
	subject := heldSubject + s.Name
	ack, err := ask[jsapi.PubAckResponse](ctx, m.from, subject, nil)
	if err != nil {
		return err
	}
	if err := m.receive(ctx, s, old.Msgs, ack.Seq); err != nil {
		return err
	}
	for _, side := range []*account{m.from, m.to} {
		if _, err := call[jsapi.PurgeResponse](ctx, side, "STREAM.PURGE."+s.Name, &jsapi.PurgeRequest{Filter: subject}); err != nil {
			return err
		}
	}
	return nil
}

// prune deletes what the old stream has lost since it was copied.
func (m *migration) prune(ctx context.Context, s *Stream, old *jsapi.StreamState) error {
	if old.FirstSeq > 1 {
		if _, err := call[jsapi.PurgeResponse](ctx, m.to, "STREAM.PURGE."+s.Name, &jsapi.PurgeRequest{Seq: old.FirstSeq}); err != nil {
			return err
		}
	}
	there, err := m.to.details(ctx, s.Name)
	if err != nil {
		return err
	}
	lost := slices.DeleteFunc(old.Deleted, func(seq uint64) bool {
		_, gone := slices.BinarySearch(there.State.Deleted, seq)
		return gone || seq > there.State.LastSeq
	})
	return m.to.deleteMsgs(ctx, s.Name, lost)
}

// moveConsumers creates the consumers of a mirrored stream, each at the position of the old one.
func (m *migration) moveConsumers(ctx context.Context, s *Stream) error {
	there, err := m.to.consumers(ctx, s.Name)
	if err != nil {
		return err
	}
	for _, c := range there { // from an earlier run
		if _, err := call[jsapi.Done](ctx, m.to, "CONSUMER.DELETE."+s.Name+"."+c.Name, nil); err != nil {
			return err
		}
	}
	old, err := m.from.consumers(ctx, s.Name)
	if err != nil || len(old) == 0 {
		return err
	}
	at, err := m.from.positions(ctx, s.Name)
	if err != nil {
		return err
	}
	for _, one := range old {
		name, c := one.Name, at[one.Name]
		if c == nil { // it has just ended
			continue
		}
		if c.Config.Replicas > s.config.Replicas {
			c.Config.Replicas = 0
		}
		where := archive.Save(&c.Positions)
		_, err := call[jsapi.ConsumerResponse](ctx, m.to, "CONSUMER.CREATE."+s.Name+"."+name, &jsapi.CreateConsumerRequest{Stream: s.Name, Config: *c.Config})
		if err == nil {
			_, err = call[jsapi.ResetResponse](ctx, m.to, "CONSUMER.RESET."+s.Name+"."+name, &jsapi.ResetRequest{Positions: &where})
		}
		if err != nil {
			return fmt.Errorf("consumer %q: %w", name, err)
		}
	}
	return nil
}
