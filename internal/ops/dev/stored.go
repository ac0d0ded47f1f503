package dev

import (
	"context"
	"fmt"
	"time"

	"dunlin/internal/base/task"
)

const (
	demoStream = "DEMO"
	demoStored = "stored.demo" // the subject that the stream stores
	demoAcks   = "_INBOX.demo.stored"

	// waitingMax is how many messages may be unacknowledged.
	waitingMax = 1000
	// silenceMax is how long there may be no acknowledgement before the pending ones count as lost. Before the first
	// one, the stream does not exist yet.
	silenceMax      = time.Second
	silenceMaxFirst = 100 * time.Millisecond
)

// storer publishes messages to a stream. The messages that it receives are acknowledgements.
type storer struct {
	*client
	replicas int
}

func newStorer(on Target, replicas int) (*storer, error) {
	c, err := dial(on.Address, "demo publisher to a stream on "+on.Name)
	if err != nil {
		return nil, err
	}
	return &storer{c, replicas}, c.countMessages(demoAcks)
}

// create asks the server to create the stream, unless it exists. The answer is ignored, because the first messages show
// whether it worked.
func (s *storer) create() error {
	config := fmt.Sprintf(`{"name":%q,"subjects":[%q],"num_replicas":%d,"max_msgs":100000}`, demoStream, demoStored, s.replicas)
	return s.Send("$JS.API.STREAM.CREATE."+demoStream, "_INBOX.demo.created", []byte(config))
}

// publish sends rate messages a second or, if rate is 0, as many as are acknowledged.
func (s *storer) publish(ctx context.Context, rate int) error {
	var acked, waiting, due int
	var heard time.Time
	for range task.Ticks(ctx, tick) {
		now, silence := int(s.received.Load()), silenceMax
		if now == 0 {
			silence = silenceMaxFirst
		}
		if now > acked {
			waiting, acked, heard = max(0, waiting-(now-acked)), now, time.Now()
		} else if time.Since(heard) > silence { // at the start, or while no server leads the stream
			waiting, heard = 0, time.Now()
			if err := s.create(); err != nil {
				return err
			}
		}
		due = waitingMax - waiting
		if rate > 0 {
			due = min(due, max(1, rate*int(tick)/int(time.Second)))
		}
		if err := s.publishMany(demoStored, demoAcks, due); err != nil {
			return err
		}
		waiting += due
	}
	return ctx.Err()
}
