package migrate

import (
	"context"
	"fmt"
	"time"

	"dunlin/internal/proto/jsapi"
)

// compareTimeout allows for expiring messages: the two sides do not delete them at exactly the same time.
const compareTimeout = 3 * time.Second

// compareSides reports how the messages and consumers of the two sides differ, nil if they are equal.
func (m *migration) compareSides(ctx context.Context, s *Stream) (difference, err error) {
	deadline := time.Now().Add(compareTimeout)
	err = poll(ctx, func() (bool, error) {
		difference, err = m.compareOnce(ctx, s)
		return difference == nil || time.Now().After(deadline), err
	})
	return difference, err
}

func (m *migration) compareOnce(ctx context.Context, s *Stream) (difference, err error) {
	old, err := m.from.streamInfo(ctx, s.Name)
	if err != nil {
		return nil, err
	}
	target, err := m.to.streamInfo(ctx, s.Name)
	if err != nil {
		return nil, err
	}
	s.target, s.State = target, target.State
	if a, b := spanOf(&old.State), spanOf(&target.State); a != b && !hasSources(s.newConfig) { // the new side may already have copied more
		return fmt.Errorf("the old side has %s, the new one %s", a, b), nil
	}
	if s.hasMirror() { // the consumers of a mirror are created and compared later
		return nil, nil
	}
	return m.compareConsumers(ctx, s)
}

// span is the part of a stream's state that must be equal on both sides.
type span struct{ messages, first, last uint64 }

func spanOf(s *jsapi.StreamState) span {
	a := span{s.Msgs, s.FirstSeq, s.LastSeq}
	if s.Msgs == 0 {
		a.first = 0 // the two servers report different first sequences for an empty stream
	}
	return a
}

func (a span) String() string {
	return fmt.Sprintf("%d messages from %d to %d", a.messages, a.first, a.last)
}

// compareConsumers compares the positions of durable consumers; others may end at any moment.
func (m *migration) compareConsumers(ctx context.Context, s *Stream) (difference, err error) {
	old, err := m.from.listConsumers(ctx, s.Name)
	if err != nil {
		return nil, err
	}
	targets, err := m.to.listConsumers(ctx, s.Name)
	if err != nil {
		return nil, err
	}
	positions := map[string]uint64{}
	for _, c := range targets {
		positions[c.Name] = c.AckFloor.Stream
	}
	s.Consumers = 0
	for _, c := range old {
		if c.Config.Durable == "" {
			continue
		}
		s.Consumers++
		if at, found := positions[c.Name]; !found || at != c.AckFloor.Stream {
			return fmt.Errorf("consumer %q has acknowledged everything up to %d, on the new side up to %d", c.Name, c.AckFloor.Stream, at), nil
		}
	}
	return nil, nil
}
