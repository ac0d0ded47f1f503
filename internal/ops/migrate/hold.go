package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/proto/jsapi"
)

// A stream is held while it switches over: nobody can publish to it, and no limit removes messages, so that the two
// sides can be compared. Afterwards, the old stream remains held.
const (
	// heldSubject is the prefix of the only subject of a held stream: if it had none, a server would use the stream's
	// name as its subject.
	heldSubject = "dunlin.held."
	// metaHeld is the metadata of a held stream that contains its previous configuration, as JSON.
	metaHeld = jsapi.MetaHeld
	// metaCopy marks an incomplete stream on the new side. Nothing else is ever deleted there.
	metaCopy = jsapi.MetaCopy
)

// migrationPause is the time until which the consumers of a held stream are paused. It distinguishes them from those
// that a user has paused.
var migrationPause = time.Date(2222, 2, 2, 0, 0, 0, 0, time.UTC)

const (
	// ackWaitMax is how long clients may take to acknowledge the messages that they have received, and ackIdleMax how long
	// there may be no acknowledgement. The new side delivers the remaining messages again.
	ackWaitMax, ackIdleMax = 10 * time.Second, 2 * time.Second

	pollMin, pollMax = 5 * time.Millisecond, 200 * time.Millisecond
)

// originalConfig returns the configuration that a stream had before it was held, and whether it is held.
func originalConfig(c *jsapi.StreamConfig) (*jsapi.StreamConfig, bool, error) {
	text, held := c.Metadata[metaHeld]
	if !held {
		return userConfig(c), false, nil
	}
	before := new(jsapi.StreamConfig)
	if err := json.Unmarshal([]byte(text), before); err != nil || before.Name != c.Name {
		return nil, true, fmt.Errorf("stream %q has no configuration in its metadata %q; somebody has changed it", c.Name, metaHeld)
	}
	return before, true, nil
}

// userConfig returns a configuration without the metadata that a server has added.
func userConfig(c *jsapi.StreamConfig) *jsapi.StreamConfig {
	next := *c
	next.Metadata = maps.Clone(c.Metadata)
	maps.DeleteFunc(next.Metadata, func(name, _ string) bool { return strings.HasPrefix(name, "_nats.") })
	return &next
}

// heldConfig returns the configuration of a stream while it is held. A stream that copies others continues to do so,
// since it has no publishers.
func heldConfig(c *jsapi.StreamConfig) *jsapi.StreamConfig {
	next := userConfig(c)
	if next.Metadata == nil {
		next.Metadata = map[string]string{}
	}
	next.Metadata[metaHeld] = string(jsapi.Encode(userConfig(c)))
	if len(c.Subjects) == 0 || c.Sealed { // it accepts no messages anyway
		return next
	}
	next.Subjects = []string{heldSubject + c.Name}
	next.MaxMsgs, next.MaxBytes, next.MaxAge, next.MaxMsgsPer = -1, -1, 0, -1
	next.Discard, next.DiscardNewPer = jsapi.DiscardOld, false
	return next
}

// hasSources reports whether a stream gets messages from other streams.
func hasSources(c *jsapi.StreamConfig) bool { return c.Mirror != nil || len(c.Sources) > 0 }

// copyConfig returns the configuration that a stream has on the new side until its copy is complete.
func copyConfig(c *jsapi.StreamConfig) *jsapi.StreamConfig {
	next := heldConfig(c)
	delete(next.Metadata, metaHeld)
	next.Metadata[metaCopy] = "incomplete"
	return next
}

// pauseConsumers pauses the consumers of a stream, and gives their clients some time to acknowledge what they have
// received.
func (a *account) pauseConsumers(ctx context.Context, stream string) error {
	consumers, err := a.listConsumers(ctx, stream)
	if err != nil {
		return err
	}
	for _, consumer := range consumers {
		if consumer.Paused {
			continue
		}
		if err := a.pauseConsumer(ctx, stream, consumer.Name, migrationPause); err != nil {
			return err
		}
	}
	deadline, idle, before := time.Now().Add(ackWaitMax), time.Now().Add(ackIdleMax), -1
	return poll(ctx, func() (bool, error) {
		consumers, err := a.listConsumers(ctx, stream)
		open := 0
		for _, consumer := range consumers {
			open += consumer.NumAckPending
		}
		if open != before {
			idle, before = time.Now().Add(ackIdleMax), open
		}
		return open == 0 || time.Now().After(deadline) || time.Now().After(idle), err
	})
}

// resumeConsumers ends the pause of consumers that pauseConsumers has paused.
func (a *account) resumeConsumers(ctx context.Context, stream string) error {
	consumers, err := a.listConsumers(ctx, stream)
	if err != nil {
		return err
	}
	for _, consumer := range consumers {
		if until := consumer.Config.PauseUntil; until != nil && until.Equal(migrationPause) {
			if err := a.pauseConsumer(ctx, stream, consumer.Name, time.Time{}); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitLastMessage waits until a held stream has stored the messages that were in flight.
func (a *account) awaitLastMessage(ctx context.Context, stream string) error {
	last, first := uint64(0), true
	return poll(ctx, func() (bool, error) {
		info, err := a.streamInfo(ctx, stream)
		if err != nil {
			return false, err
		}
		same := !first && info.State.LastSeq == last
		last, first = info.State.LastSeq, false
		return same, nil
	})
}

// poll calls done until it returns true or an error.
func poll(ctx context.Context, done func() (bool, error)) error {
	for delay := pollMin; ; delay = min(2*delay, pollMax) {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if !task.Sleep(ctx, delay) {
			return context.Cause(ctx)
		}
	}
}
