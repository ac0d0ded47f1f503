package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var (
	crashes   = flag.Int("crashes", 5, "how often TestKilledStreams kills the server")
	crashSeed = flag.Uint64("crashes.seed", 1, "its seed; 0 is any")
)

// seedOfCrashes returns the seed that decides when servers are killed, and logs it.
func seedOfCrashes(t *testing.T) uint64 {
	seed := *crashSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("-crashes.seed %d", seed)
	return seed
}

// TestKilledStreams kills a server with SIGKILL while clients publish, read, acknowledge, delete and purge. After each
// restart, the stream must contain everything that was confirmed, and nothing twice.
func TestKilledStreams(t *testing.T) {
	r := rand.New(rand.NewPCG(seedOfCrashes(t), 0))
	b := &book{stored: map[uint64]string{}, gone: map[uint64]bool{}, leaving: map[uint64]bool{}, settled: map[uint64]bool{}, read: map[uint64]bool{}}
	store := filepath.Join(t.TempDir(), "store")
	for n := range *crashes {
		s := open(t, store, b)
		s.check()
		s.work(r, int64(100+r.IntN(900)))
		if t.Failed() {
			t.Fatalf("round %d", n+1)
		}
	}
	s := open(t, store, b)
	s.check()
	s.drain()
	t.Logf("%d messages stored, %d removed, %d settled", len(b.stored), len(b.gone), len(b.settled))
}

// book records what the server has confirmed so far.
type book struct {
	mu      sync.Mutex
	stored  map[uint64]string // bodies of acknowledged messages
	gone    map[uint64]bool   // removed, and confirmed
	leaving map[uint64]bool   // removal requested, but not yet confirmed
	settled map[uint64]bool   // acknowledged by the consumer, and confirmed
	read    map[uint64]bool   // delivered to it
	unsure  []string          // ids of messages without a response
	last    uint64            // highest sequence seen
	bodies  int
}

func (b *book) body(kind string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bodies++
	return fmt.Sprint(kind, "-", b.bodies)
}

// digest returns the value that the book stores for a body: the body itself, if it is short.
func digest(body []byte) string {
	if len(body) < 100 {
		return string(body)
	}
	return fmt.Sprintf("%s... %d bytes, checksum %x", body[:20], len(body), crc32.ChecksumIEEE(body))
}

// session is one run of the server, with a client.
type session struct {
	t        *testing.T
	server   *running
	book     *book
	js       jetstream.JetStream
	stream   jetstream.Stream
	consumer jetstream.Consumer
	ctx      context.Context
	before   uint64       // last sequence at the start
	left     atomic.Int64 // operations until the server is killed
	killed   atomic.Bool
	full     chan struct{}
}

func open(t *testing.T, store string, b *book) *session {
	t.Helper()
	s := &session{t: t, book: b, full: make(chan struct{}), server: start(t, t.TempDir(), "-js", "-sd", store)}
	nc, err := nats.Connect(s.server.ports.NATS[0], nats.NoReconnect(), nats.Timeout(patience))
	s.must(err)
	t.Cleanup(nc.Close)
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	t.Cleanup(cancel)
	s.ctx = ctx
	s.js, err = jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(1000))
	s.must(err)
	s.stream, err = s.js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "W", Subjects: []string{"w.>"}})
	s.must(err)
	s.consumer, err = s.stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Second, MaxAckPending: 500,
	})
	s.must(err)
	return s
}

func (s *session) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// check compares the stream with what was confirmed.
func (s *session) check() {
	info, err := s.stream.Info(s.ctx)
	s.must(err)
	b := s.book
	if info.State.LastSeq < b.last {
		s.t.Fatalf("the last sequence is %d, and was %d", info.State.LastSeq, b.last)
	}
	found := s.contents(info.State.Msgs)
	seen := make(map[string]uint64, len(found))
	for seq, body := range found {
		if other := seen[body]; other != 0 {
			s.t.Errorf("%s is stored as %d and as %d", body, other, seq)
		}
		seen[body] = seq
		if b.gone[seq] {
			s.t.Errorf("%d was removed, and is there again: %s", seq, body)
		}
	}
	for seq, body := range b.stored {
		if got, ok := found[seq]; ok && got != body || !ok && !b.gone[seq] && !b.leaving[seq] {
			s.t.Errorf("%d was acknowledged with %s, and holds %q", seq, body, got)
		}
	}
	for seq := range b.leaving { // now it is certain what happened to these
		if _, ok := found[seq]; !ok {
			b.gone[seq] = true
		}
	}
	clear(b.leaving)
	b.last, s.before = info.State.LastSeq, info.State.LastSeq
	if s.t.Failed() {
		s.t.FailNow()
	}
}

// contents reads the whole stream.
func (s *session) contents(n uint64) map[uint64]string {
	found := make(map[uint64]string, n)
	c, err := s.stream.CreateConsumer(s.ctx, jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true})
	s.must(err)
	for uint64(len(found)) < n {
		batch, err := c.Fetch(int(min(n-uint64(len(found)), 5000)), jetstream.FetchMaxWait(patience))
		s.must(err)
		got := len(found)
		for m := range batch.Messages() {
			meta, err := m.Metadata()
			s.must(err)
			found[meta.Sequence.Stream] = digest(m.Data())
		}
		if s.must(batch.Error()); len(found) == got {
			s.t.Fatalf("the stream says that it has %d messages, and delivers %d", n, got)
		}
	}
	s.must(s.stream.DeleteConsumer(s.ctx, c.CachedInfo().Name))
	return found
}

// work lets clients do everything at once, and kills the server after the given number of operations.
func (s *session) work(r *rand.Rand, operations int64) {
	s.left.Store(operations)
	var all sync.WaitGroup
	jobs := []func(*rand.Rand) error{s.publish, s.publish, s.publish, s.publishID, s.publishID, s.pull, s.remove, s.purge}
	for _, job := range jobs {
		mine := rand.New(rand.NewPCG(r.Uint64(), 0))
		all.Go(func() {
			for !s.killed.Load() {
				if err := job(mine); err != nil && !s.killed.Load() {
					s.t.Errorf("before the server was killed: %v", err)
					s.done(operations)
					return
				}
			}
		})
	}
	<-s.full
	s.server.signal(syscall.SIGKILL)
	s.server.exit()
	all.Wait()
}

// done counts operations, and kills the server after the last one.
func (s *session) done(n int64) {
	if left := s.left.Add(-n); left <= 0 && left+n > 0 {
		s.killed.Store(true)
		close(s.full)
	}
}

// keep records an acknowledged message.
func (s *session) keep(ack *jetstream.PubAck, body string) error {
	defer s.done(1)
	b := s.book
	b.mu.Lock()
	defer b.mu.Unlock()
	if old, ok := b.stored[ack.Sequence]; ok && old != body {
		return fmt.Errorf("%s was acknowledged as %d, which is %s", body, ack.Sequence, old)
	}
	if ack.Sequence <= s.before && !ack.Duplicate {
		return fmt.Errorf("%s was acknowledged as %d, and the stream was at %d already", body, ack.Sequence, s.before)
	}
	b.stored[ack.Sequence], b.last = body, max(b.last, ack.Sequence)
	return nil
}

// publish sends a few messages without waiting in between.
func (s *session) publish(r *rand.Rand) error {
	type sent struct {
		body string
		ack  jetstream.PubAckFuture
	}
	var list []sent
	for range 1 + r.IntN(20) {
		body := s.book.body("plain")
		ack, err := s.js.PublishAsync("w.plain", []byte(body))
		if err != nil {
			return err
		}
		list = append(list, sent{body, ack})
	}
	for _, m := range list {
		select {
		case ack := <-m.ack.Ok():
			if err := s.keep(ack, m.body); err != nil {
				return err
			}
		case err := <-m.ack.Err():
			return err
		case <-s.server.ended:
			return errors.New("no answer")
		}
	}
	return nil
}

// publishID repeats messages that had no response before the server was killed.
func (s *session) publishID(*rand.Rand) error {
	b := s.book
	b.mu.Lock()
	id := ""
	if n := len(b.unsure); n > 0 {
		id, b.unsure = b.unsure[n-1], b.unsure[:n-1]
	}
	b.mu.Unlock()
	if id == "" {
		id = b.body("id")
	}
	ack, err := s.js.Publish(s.ctx, "w.id", []byte(id), jetstream.WithMsgID(id))
	if err != nil {
		b.mu.Lock()
		b.unsure = append(b.unsure, id)
		b.mu.Unlock()
		return err
	}
	return s.keep(ack, id)
}

// pull reads messages, and waits for a confirmation of each acknowledgement.
func (s *session) pull(r *rand.Rand) error {
	batch, err := s.consumer.FetchNoWait(1 + r.IntN(50))
	if err != nil {
		return err
	}
	errs := make(chan error, 50)
	n := 0
	for m := range batch.Messages() {
		n++
		go func() { errs <- s.settle(m) }()
	}
	for range n {
		err = errors.Join(err, <-errs)
	}
	return errors.Join(err, batch.Error())
}

func (s *session) settle(m jetstream.Msg) error {
	meta, err := m.Metadata()
	if err != nil {
		return err
	}
	seq := meta.Sequence.Stream
	b := s.book
	b.mu.Lock()
	again := b.settled[seq]
	b.read[seq] = true
	b.mu.Unlock()
	if again {
		return fmt.Errorf("%d was delivered again after its acknowledgement was confirmed", seq)
	}
	if err := m.DoubleAck(s.ctx); err != nil {
		return fmt.Errorf("acknowledging %d: %w", seq, err)
	}
	b.mu.Lock()
	b.settled[seq] = true
	b.mu.Unlock()
	s.done(1)
	return nil
}

// remove deletes one acknowledged message.
func (s *session) remove(*rand.Rand) error {
	b := s.book
	b.mu.Lock()
	seq := uint64(0)
	for at, body := range b.stored { // any
		if !b.gone[at] && !b.leaving[at] && body[0] != 'x' {
			seq = at
			break
		}
	}
	if seq != 0 {
		b.leaving[seq] = true
	}
	b.mu.Unlock()
	if seq == 0 {
		return nil
	}
	if err := s.stream.DeleteMsg(s.ctx, seq); err != nil {
		return fmt.Errorf("deleting %d: %w", seq, err)
	}
	s.removed(seq)
	return nil
}

// purge removes all messages of a subject that only it publishes to.
func (s *session) purge(r *rand.Rand) error {
	b := s.book
	for range 1 + r.IntN(5) {
		body := fmt.Appendf(nil, "%s %*d", b.body("x"), r.IntN(300_000), 0) // large enough to fill files
		ack, err := s.js.Publish(s.ctx, "w.purged", body)
		if err == nil {
			err = s.keep(ack, digest(body))
		}
		if err != nil {
			return err
		}
	}
	b.mu.Lock()
	var list []uint64
	for seq, body := range b.stored {
		if body[0] == 'x' && !b.gone[seq] {
			list = append(list, seq)
			b.leaving[seq] = true
		}
	}
	b.mu.Unlock()
	if err := s.stream.Purge(s.ctx, jetstream.WithPurgeSubject("w.purged")); err != nil {
		return fmt.Errorf("purging: %w", err)
	}
	s.removed(list...)
	return nil
}

// removed records messages whose removal was confirmed.
func (s *session) removed(list ...uint64) {
	b := s.book
	b.mu.Lock()
	for _, seq := range list {
		b.gone[seq] = true
		delete(b.leaving, seq)
	}
	b.mu.Unlock()
	s.done(1)
}

// drain reads what is left. Then the consumer must have received every message that was not removed.
func (s *session) drain() {
	s.server.until("the end of the consumer", func() bool {
		s.must(s.pull(rand.New(rand.NewPCG(0, 0))))
		info, err := s.consumer.Info(s.ctx)
		s.must(err)
		return info.NumPending == 0 && info.NumAckPending == 0
	})
	for _, seq := range slices.Sorted(maps.Keys(s.book.stored)) {
		if !s.book.read[seq] && !s.book.gone[seq] {
			s.t.Errorf("%d was never delivered", seq)
		}
	}
}
