package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"

	"dunlin/internal/proto/jsapi"
)

// A stream is held while it switches over: nobody can publish to it, and no limit removes messages, so that the two
// sides can be compared. Afterwards, the old stream remains held.
const (
	// heldSubject is the prefix of the only subject of a held stream: if it had none, a server would use the stream's
	// name as its subject.
	heldSubject = "dunlin.held."
	// metaHeld is the metadata of a held stream that contains its previous configuration, as JSON.
	metaHeld = "dunlin.held"
	// metaCopy marks an incomplete stream on the new side. Nothing else is ever deleted there.
	metaCopy = "dunlin.copy"
)

// pausedHere is the time until which the consumers of a held stream are paused. It distinguishes them from those that a
// user has paused.
var pausedHere = time.Date(2222, 2, 2, 0, 0, 0, 0, time.UTC)

const (
	// restMax is how long clients may take to acknowledge the messages that they have received, and idleMax how long
	// there may be no acknowledgement. The new side delivers the remaining messages again.
	restMax, idleMax = 10 * time.Second, 2 * time.Second

	pollMin, pollMax = 5 * time.Millisecond, 200 * time.Millisecond
)

// original returns the configuration that a stream had before it was held, and whether it is held.
func original(c *jsapi.StreamConfig) (*jsapi.StreamConfig, bool, error) {
	text, held := c.Metadata[metaHeld]
	if !held {
		return own(c), false, nil
	}
	before := new(jsapi.StreamConfig)
	if err := json.Unmarshal([]byte(text), before); err != nil || before.Name != c.Name {
		return nil, true, fmt.Errorf("stream %q has no configuration in its metadata %q; somebody has changed it", c.Name, metaHeld)
	}
	return before, true, nil
}

// own returns a configuration without the metadata that a server has added.
func own(c *jsapi.StreamConfig) *jsapi.StreamConfig {
	next := *c
	next.Metadata = maps.Clone(c.Metadata)
	maps.DeleteFunc(next.Metadata, func(name, _ string) bool { return strings.HasPrefix(name, "_nats.") })
	return &next
}

// hold returns the configuration of a stream while it is held. A stream that copies others continues to do so, since it
// has no publishers.
func hold(c *jsapi.StreamConfig) *jsapi.StreamConfig {
	next := own(c)
	if next.Metadata == nil {
		next.Metadata = map[string]string{}
	}
	next.Metadata[metaHeld] = string(jsapi.Encode(own(c)))
	if len(c.Subjects) == 0 || c.Sealed { // it accepts no messages anyway
		return next
	}
	next.Subjects = []string{heldSubject + c.Name}
	next.MaxMsgs, next.MaxBytes, next.MaxAge, next.MaxMsgsPer = -1, -1, 0, -1
	next.Discard, next.DiscardNewPer = jsapi.DiscardOld, false
	return next
}

// copies reports whether a stream gets messages from other streams.
func copies(c *jsapi.StreamConfig) bool { return c.Mirror != nil || len(c.Sources) > 0 }

// incomplete is the configuration of a copy until it is complete.
func incomplete(c *jsapi.StreamConfig) *jsapi.StreamConfig {
	next := hold(c)
	delete(next.Metadata, metaHeld)
	next.Metadata[metaCopy] = "incomplete"
	return next
}

// rest pauses the consumers of a stream, and gives their clients some time to acknowledge what they have received.
func (c *account) rest(ctx context.Context, stream string) error {
	consumers, err := c.consumers(ctx, stream)
	if err != nil {
		return err
	}
	for _, one := range consumers {
		if one.Paused {
			continue
		}
		if err := c.pause(ctx, stream, one.Name, pausedHere); err != nil {
			return err
		}
	}
	late, idle, before := time.Now().Add(restMax), time.Now().Add(idleMax), -1
	return poll(ctx, func() (bool, error) {
		consumers, err := c.consumers(ctx, stream)
		open := 0
		for _, one := range consumers {
			open += one.NumAckPending
		}
		if open != before {
			idle, before = time.Now().Add(idleMax), open
		}
		return open == 0 || time.Now().After(late) || time.Now().After(idle), err
	})
}

// resume ends the pause of consumers that rest has paused.
func (c *account) resume(ctx context.Context, stream string) error {
	consumers, err := c.consumers(ctx, stream)
	if err != nil {
		return err
	}
	for _, one := range consumers {
		if until := one.Config.PauseUntil; until != nil && until.Equal(pausedHere) {
			if err := c.pause(ctx, stream, one.Name, time.Time{}); err != nil {
				return err
			}
		}
	}
	return nil
}

// settle waits until a held stream has stored the messages that were on their way.
func (c *account) settle(ctx context.Context, stream string) error {
	last, first := uint64(0), true
	return poll(ctx, func() (bool, error) {
		info, err := c.stream(ctx, stream)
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
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
