package conformance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// migrateBy runs dunlin migrate.
func migrateBy(t *testing.T, from, to *served, flags ...string) string {
	t.Helper()
	program := have(t, binary)
	out, err := exec.CommandContext(t.Context(), program.Path, append([]string{"migrate", "--from", from.url(), "--to", to.url()}, flags...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("dunlin migrate: %v\n%s", err, out)
	}
	return string(out)
}

// TestMigrateMovesStreams: streams of every kind move from nats-server to Dunlin, with everything that clients can see.
func TestMigrateMovesStreams(t *testing.T) {
	t.Parallel()
	theirs, ours := serveBy(t, have(t, reference), withJetStream), serve(t, withJetStream)
	fill(t, theirs)
	before := describe(t, theirs)
	if out := migrateBy(t, theirs, ours, "--dry-run"); !strings.Contains(out, "LIMITS") || len(describe(t, ours)) > 0 {
		t.Errorf("a dry run printed\n%s", out)
	}
	migrateBy(t, theirs, ours) // only copies
	sameStreams(t, "on nats-server", before, describe(t, theirs))
	js := jetStream(t, theirs)
	store(t, js, "limits.new", "published between two runs", nil)
	eventually(t, "the copies", func() bool { return msgsOf(t, js, "SOURCED") == 31 && msgsOf(t, js, "MIRROR") == 31 })
	before = describe(t, theirs)
	migrateBy(t, theirs, ours, "--switch")
	sameStreams(t, "from nats-server to Dunlin", before, describe(t, ours))
	migrateBy(t, theirs, ours, "--switch") // has nothing left to do

	js = jetStream(t, ours)
	store(t, js, "limits.new", "more", nil)
	eventually(t, "the new message in the copies", func() bool { return msgsOf(t, js, "MIRROR") == 32 && msgsOf(t, js, "SOURCED") == 32 })

	// The old side can serve a stream again, as described in docs/migration.md.
	js = jetStream(t, theirs)
	held, err := js.Stream(t.Context(), "LIMITS")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "limits.json"), []byte(held.CachedInfo().Config.Metadata["dunlin.held"]), 0o600); err != nil {
		t.Fatal(err)
	}
	follow(t, theirs, dir, []step{
		{"stream edit LIMITS --config DIR/limits.json -f", 0, nil},
		{"consumer resume LIMITS reader -f", 0, nil},
	})
	store(t, js, "limits.new", "on the old side again", nil)
	work(t, js, "LIMITS", "reader", 1, 1)
}

// traffic is a publisher and a worker of a stream. Both switch to the new server when the old one no longer serves the
// stream.
type traffic struct {
	name       string
	sides      [2]jetstream.JetStream
	finished   chan struct{} // closed when publishing has ended
	sent, done []string
}

// publish publishes until the new side has stored some messages.
func (f *traffic) publish(t *testing.T, least int) {
	defer close(f.finished)
	for n, side, after := 0, 0, 0; after < least; n++ {
		text := fmt.Sprint(f.name, " ", n)
		opts := []jetstream.PublishOpt{jetstream.WithMsgID(text), jetstream.WithRetryAttempts(0)}
		_, err := f.sides[side].Publish(t.Context(), f.name+".x", []byte(text), opts...)
		if side == 0 && errors.Is(err, jetstream.ErrNoStreamResponse) {
			side, opts[1] = 1, jetstream.WithRetryAttempts(100)
			ctx, cancel := context.WithTimeout(t.Context(), formed) // without a deadline, the client stops retrying after 5 seconds
			_, err = f.sides[side].Publish(ctx, f.name+".x", []byte(text), opts...)
			cancel()
		}
		if err != nil {
			t.Errorf("%s: %v", text, err)
			return
		}
		f.sent = append(f.sent, text)
		after += side
	}
}

// work acknowledges messages until there are no more.
func (f *traffic) work(t *testing.T) {
	for side := 0; ; {
		finished := false // read first: the consumer's info is only final if publishing had ended before it
		select {
		case <-f.finished:
			finished = true
		default:
		}
		c, err := f.sides[side].Consumer(t.Context(), f.name, "workers")
		if err != nil {
			t.Errorf("%s: %v", f.name, err)
			return
		}
		batch, err := c.Fetch(10, jetstream.FetchMaxWait(200*time.Millisecond))
		if err != nil {
			t.Errorf("%s: %v", f.name, err)
			return
		}
		got := 0
		for m := range batch.Messages() {
			if err := m.DoubleAck(t.Context()); err != nil {
				t.Errorf("%s: %v", f.name, err)
				return
			}
			f.done = append(f.done, string(m.Data()))
			got++
		}
		if got > 0 {
			continue
		}
		if side == 0 {
			if s, err := f.sides[1].Stream(t.Context(), f.name); err == nil && s.CachedInfo().Config.Metadata["dunlin.copy"] == "" {
				side = 1
			}
			continue
		}
		if finished && c.CachedInfo().NumPending == 0 {
			return
		}
	}
}

// TestMigrateUnderLoad moves twenty streams while clients publish and process messages. Each message is stored once and
// processed once.
func TestMigrateUnderLoad(t *testing.T) {
	t.Parallel()
	theirs, ours := serveBy(t, have(t, reference), withJetStream), serve(t, withJetStream)
	sides := [2]jetstream.JetStream{jetStream(t, theirs), jetStream(t, ours)}
	var all []*traffic
	var busy sync.WaitGroup
	for i := range 20 {
		f := &traffic{name: fmt.Sprint("S", i), sides: sides, finished: make(chan struct{})}
		config := jetstream.StreamConfig{Name: f.name, Subjects: []string{f.name + ".>"}, Retention: jetstream.RetentionPolicy(i % 3), Storage: jetstream.StorageType(i % 2)}
		if _, err := sides[0].CreateStream(t.Context(), config); err != nil {
			t.Fatal(err)
		}
		if _, err := sides[0].CreateConsumer(t.Context(), f.name, jetstream.ConsumerConfig{Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy}); err != nil {
			t.Fatal(err)
		}
		all = append(all, f)
		busy.Go(func() { f.publish(t, 50) })
		busy.Go(func() { f.work(t) })
	}
	migrateBy(t, theirs, ours, "--switch")
	busy.Wait()
	for _, f := range all {
		if !slices.Equal(f.sent, f.done) {
			t.Errorf("%s: %d messages were published, %d processed", f.name, len(f.sent), len(f.done))
		}
		s, err := sides[1].Stream(t.Context(), f.name)
		if err != nil {
			t.Fatal(err)
		}
		state, kept := s.CachedInfo().State, 0
		if s.CachedInfo().Config.Retention == jetstream.LimitsPolicy {
			kept = len(f.sent)
		}
		if state.LastSeq != uint64(len(f.sent)) || state.Msgs != uint64(kept) {
			t.Errorf("%s: %d messages up to %d, and %d were published", f.name, state.Msgs, state.LastSeq, len(f.sent))
		}
	}
}
