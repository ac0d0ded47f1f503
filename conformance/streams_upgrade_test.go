package conformance

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dunlin/conformance/target"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A server with streams is replaced by today's version, with the same folder, while clients publish, read and
// acknowledge. It is stopped gracefully the first time, and killed the second time. No acknowledged message is lost or
// duplicated, and no message is delivered again after its acknowledgement was confirmed.
func TestStreamsUpgrade(t *testing.T) {
	afterRelease(t, lastStreams)
	t.Parallel()
	for name, end := range map[string]func(*target.Server){
		"stopped": (*target.Server).Stop,
		"killed": func(s *target.Server) {
			must(t, s.Signal(syscall.SIGKILL))
			<-s.Ended()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := serveBy(t, have(t, lastStreams), fmt.Sprintf("jetstream { store_dir: %q }", t.TempDir()))
			j := newJobs(t, s, 1)
			var all sync.WaitGroup
			for n := range 3 {
				all.Go(func() { j.publish(n) })
				all.Go(j.work)
			}
			j.goOn()
			end(s.Server)
			s.binary = have(t, binary)
			s.start()
			j.goOn()
			j.finish(formed)
			j.stop()
			all.Wait()
			j.check()
		})
	}
}

// afterRelease skips a test of upgrades if there is no server of the last release.
func afterRelease(t *testing.T, release func() (target.Binary, error)) {
	t.Helper()
	if *real || *update {
		t.Skip("the last release is Dunlin's")
	}
	if _, err := release(); errors.Is(err, target.ErrNoHistory) {
		t.Skip(err)
	}
}

// jobs records the acknowledged messages of publishers, and what workers did with them.
type jobs struct {
	t         *testing.T
	ctx       context.Context
	stop      func()
	js        jetstream.JetStream
	published atomic.Bool  // enough messages
	active    atomic.Int32 // publishers that have not ended

	mu     sync.Mutex
	stored map[uint64]string
	seen   map[string]bool
	worked map[uint64]int // by sequence, how many acknowledgements had been confirmed when that of the message was
}

func newJobs(t *testing.T, s *served, replicas int) *jobs {
	t.Helper()
	j := &jobs{t: t, stored: map[uint64]string{}, seen: map[string]bool{}, worked: map[uint64]int{}}
	j.ctx, j.stop = context.WithCancel(t.Context())
	t.Cleanup(j.stop)
	nc := dial(t, s, nats.MaxReconnects(-1), nats.ReconnectWait(10*time.Millisecond), nats.ReconnectJitter(0, 0))
	var err error
	j.js, err = jetstream.New(nc)
	must(t, err)
	_, err = j.js.CreateStream(j.ctx, jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs.>"}, Replicas: replicas})
	must(t, err)
	_, err = j.js.CreateConsumer(j.ctx, "JOBS", jetstream.ConsumerConfig{Durable: "w", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 5 * time.Second, MaxAckPending: 100})
	must(t, err)
	return j
}

// publish repeats messages without a response, with the same id.
func (j *jobs) publish(publisher int) {
	j.active.Add(1)
	defer j.active.Add(-1)
	js := j.js
	for n := 0; !j.published.Load() && j.ctx.Err() == nil; n++ {
		body := fmt.Sprintf("p%d %d", publisher, n)
		for j.ctx.Err() == nil {
			ctx, cancel := context.WithTimeout(j.ctx, time.Second)
			ack, err := js.Publish(ctx, fmt.Sprint("jobs.", publisher), []byte(body), jetstream.WithMsgID(body))
			cancel()
			if err != nil {
				continue
			}
			j.mu.Lock()
			if other, ok := j.stored[ack.Sequence]; ok {
				j.t.Errorf("%s is acknowledged as %d, which is %s", body, ack.Sequence, other)
			}
			j.stored[ack.Sequence] = body
			j.mu.Unlock()
			break
		}
	}
}

// work receives messages, and waits for a confirmation of each acknowledgement.
func (j *jobs) work() { j.workUntil(j.ctx, j.js) }

func (j *jobs) workUntil(end context.Context, js jetstream.JetStream) {
	for end.Err() == nil {
		c, err := js.Consumer(j.ctx, "JOBS", "w")
		if err != nil {
			continue
		}
		j.mu.Lock()
		before := len(j.worked)
		j.mu.Unlock()
		batch, err := c.Fetch(10, jetstream.FetchMaxWait(time.Second))
		if err != nil {
			continue
		}
		for m := range batch.Messages() {
			meta, err := m.Metadata()
			if err != nil {
				j.t.Error(err)
				continue
			}
			seq := meta.Sequence.Stream
			j.mu.Lock()
			if at := j.worked[seq]; at > 0 && at <= before { // otherwise, another worker may have processed a message in flight
				j.t.Errorf("%d (%s) comes again after its acknowledgement was confirmed", seq, m.Data())
			}
			j.seen[string(m.Data())] = true
			j.mu.Unlock()
			ctx, cancel := context.WithTimeout(j.ctx, time.Second)
			err = m.DoubleAck(ctx)
			cancel()
			j.mu.Lock()
			if err == nil && j.worked[seq] == 0 {
				j.worked[seq] = len(j.worked) + 1
			}
			j.mu.Unlock()
		}
	}
}

// goOn waits until many more messages have been published and processed.
func (j *jobs) goOn() {
	j.t.Helper()
	count := func() (stored, worked int) {
		j.mu.Lock()
		defer j.mu.Unlock()
		return len(j.stored), len(j.worked)
	}
	stored, worked := count()
	within(j.t, formed, "jobs go on", func() bool {
		s, w := count()
		return s > stored+200 && w > worked+200
	})
}

// finish ends the publishers, and then waits for the workers. While a message is in flight, the consumer may seem done.
func (j *jobs) finish(most time.Duration) {
	j.t.Helper()
	j.published.Store(true)
	within(j.t, most, "the publishers have ended", func() bool { return j.active.Load() == 0 })
	worked := func() int {
		j.mu.Lock()
		defer j.mu.Unlock()
		return len(j.worked)
	}
	for done := false; !done; { // workers are slower than publishers, so the backlog grows with the length of a test
		before := worked()
		within(j.t, most, fmt.Sprintf("more than %d jobs are done, or all of them", before), func() bool {
			done = j.done()
			return done || worked() > before
		})
	}
}

func (j *jobs) done() bool {
	c, err := j.js.Consumer(j.ctx, "JOBS", "w")
	return err == nil && c.CachedInfo().NumPending == 0 && c.CachedInfo().NumAckPending == 0
}

// check compares the stream with what publishers and workers were told.
func (j *jobs) check() {
	s, err := j.js.Stream(j.t.Context(), "JOBS")
	must(j.t, err)
	found := map[string]uint64{}
	for seq := uint64(1); seq <= s.CachedInfo().State.LastSeq; seq++ {
		m, err := s.GetMsg(j.t.Context(), seq)
		must(j.t, err)
		body := string(m.Data)
		if other := found[body]; other != 0 {
			j.t.Errorf("%s is stored as %d and as %d", body, other, seq)
		}
		found[body] = seq
		if want, ok := j.stored[seq]; ok && want != body {
			j.t.Errorf("%d is %s, and was acknowledged for %s", seq, body, want)
		}
	}
	for seq, body := range j.stored {
		if found[body] != seq || !j.seen[body] {
			j.t.Errorf("%s was acknowledged as %d, is stored as %d, and workers got it: %v", body, seq, found[body], j.seen[body])
		}
	}
}
