package migrate_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/ops/migrate"
	"dunlin/internal/ops/remote"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// conformance/ tests migrations from nats-server, also under load.

func storing(t *testing.T) *testkit.Server {
	t.Helper()
	return testkit.Start(t, &server.Options{JetStream: true, StoreDir: t.TempDir()})
}

func jetStreamOf(t testing.TB, s *testkit.Server) jetstream.JetStream {
	t.Helper()
	nc, err := nats.Connect(s.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	return js
}

func migration(from, to *testkit.Server) *migrate.Options {
	return &migrate.Options{
		From: remote.Login{URLs: from.ClientURL()}, To: remote.Login{URLs: to.ClientURL()},
		Planned: func([]*migrate.Stream) bool { return true }, Progress: func(*migrate.Stream, uint64, uint64) {},
		CaughtUp: func(context.Context) bool { return true }, Moved: func(*migrate.Stream) {},
	}
}

func addStream(t *testing.T, js jetstream.JetStream, config jetstream.StreamConfig) jetstream.Stream {
	t.Helper()
	s, err := js.CreateStream(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// publishAll publishes messages whose bodies and ids are consecutive numbers, starting at 1.
func publishAll(t *testing.T, js jetstream.JetStream, subjects ...string) {
	t.Helper()
	for i, subject := range subjects {
		if _, err := js.Publish(t.Context(), subject, fmt.Append(nil, i+1), jetstream.WithMsgID(fmt.Sprint(subject, i))); err != nil {
			t.Fatal(err)
		}
	}
}

// contentOf lists the messages of a stream, and its last sequence.
func contentOf(t *testing.T, js jetstream.JetStream, name string) string {
	t.Helper()
	s, err := js.Stream(t.Context(), name)
	if err != nil {
		return err.Error()
	}
	text, state := new(strings.Builder), s.CachedInfo().State
	for seq := max(1, state.FirstSeq); seq <= state.LastSeq; seq++ {
		if m, err := s.GetMsg(t.Context(), seq); err == nil {
			fmt.Fprintf(text, "%d %s %s, ", seq, m.Subject, m.Data)
		}
	}
	return fmt.Sprint(text, "last ", state.LastSeq)
}

// TestMigrateDeletedMeanwhile: messages that the old side loses after they were copied do not come back, and no
// sequence is used twice.
func TestMigrateDeletedMeanwhile(t *testing.T) {
	t.Parallel()
	from, to := storing(t), storing(t)
	old, next := jetStreamOf(t, from), jetStreamOf(t, to)
	streams := map[string]jetstream.Stream{}
	for name, want := range map[string]string{
		"HISTORY": "1 HISTORY.a 1, 2 HISTORY.k 2, 5 HISTORY.k 1, last 5",
		"TAIL":    "1 TAIL.a 1, 2 TAIL.k 2, last 4",
		"EMPTY":   "last 4",
		"LATE":    "1 LATE.a 1, 2 LATE.k 2, 3 LATE.k 3, 4 LATE.b 4, last 6", // one more sequence: see skipDeletedTail
		"KEPT":    "1 KEPT.a 1, 2 KEPT.k 2, 3 KEPT.k 3, 4 KEPT.b 4, last 4",
	} {
		config := jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}}
		if name == "HISTORY" {
			config.MaxMsgsPerSubject = 2
		}
		streams[want] = addStream(t, old, config)
		publishAll(t, old, name+".a", name+".k", name+".k", name+".b")
	}
	o, moved := migration(from, to), 0
	o.CaughtUp = func(context.Context) bool { return false }
	if err := migrate.Run(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	publishAll(t, old, "LATE.x") // while nobody relays it
	if s, err := old.Stream(t.Context(), "LATE"); err != nil || s.DeleteMsg(t.Context(), 5) != nil {
		t.Fatal(err)
	}
	o.CaughtUp = func(ctx context.Context) bool {
		for _, s := range streams {
			var err error
			switch s.CachedInfo().Config.Name {
			case "HISTORY":
				err = s.DeleteMsg(ctx, 3)
				if err == nil {
					err = s.DeleteMsg(ctx, 4)
				}
				publishAll(t, old, "HISTORY.k")
			case "TAIL":
				err = s.Purge(ctx, jetstream.WithPurgeSubject("TAIL.b"))
				if err == nil {
					err = s.DeleteMsg(ctx, 3)
				}
			case "EMPTY":
				err = s.Purge(ctx)
			}
			if err != nil {
				t.Error(err)
			}
		}
		return true
	}
	o.Moved = func(*migrate.Stream) { moved++ }
	if err := migrate.Run(t.Context(), o); err != nil || moved != len(streams) {
		t.Fatalf("%d streams have moved: %v", moved, err)
	}
	for want, s := range streams {
		if got := contentOf(t, next, s.CachedInfo().Config.Name); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	ack, err := next.Publish(t.Context(), "KEPT.b", nil, jetstream.WithMsgID("KEPT.b3"))
	if err != nil || !ack.Duplicate {
		t.Errorf("a message that the old side has stored already: %+v, %v", ack, err)
	}
}

// TestMigrateInterrupted cancels migrations at every step. The next run completes them, and nothing is lost.
func TestMigrateInterrupted(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"planned", "mirrored", "moving", "moved"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			from, to := storing(t), storing(t)
			old, next := jetStreamOf(t, from), jetStreamOf(t, to)
			for _, name := range []string{"A", "B", "C"} {
				addStream(t, old, jetstream.StreamConfig{Name: name, Subjects: []string{name}, Retention: jetstream.RetentionPolicy(2 * (name[0] % 2))})
				publishAll(t, old, name, name, name)
			}
			ctx, cancel := context.WithCancel(t.Context())
			o := migration(from, to)
			at := func(now string) bool {
				if now == step {
					cancel()
				}
				return true
			}
			o.Planned = func([]*migrate.Stream) bool { return at("planned") }
			o.CaughtUp = func(context.Context) bool { return at("mirrored") }
			o.Progress = func(s *migrate.Stream, _, _ uint64) { _ = s.Stage == migrate.Held && at("moving") }
			o.Moved = func(*migrate.Stream) { at("moved") }
			if err := migrate.Run(ctx, o); err == nil {
				t.Fatal("the first run was not interrupted")
			}
			for _, name := range []string{"A", "B", "C"} { // exactly one side serves each
				served := 0
				for _, js := range []jetstream.JetStream{old, next} {
					if _, err := js.Publish(t.Context(), name, []byte("4"), jetstream.WithRetryAttempts(0)); err == nil {
						served++
					}
				}
				if served != 1 {
					t.Errorf("%s: served by %d sides", name, served)
				}
			}
			if err := migrate.Run(t.Context(), migration(from, to)); err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{"A", "B", "C"} {
				if got, want := contentOf(t, next, name), strings.ReplaceAll("1 X 1, 2 X 2, 3 X 3, 4 X 4, last 4", "X", name); got != want {
					t.Errorf("got  %s\nwant %s", got, want)
				}
			}
		})
	}
}

// TestMigrateLateStream: a stream appears on the new side after the plan was made. If it is the incomplete copy of an
// interrupted run, whose last request took effect late, it is replaced. Any other stream is left alone.
func TestMigrateLateStream(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		metadata      map[string]string
		failure, want string
	}{
		{map[string]string{"dunlin.copy": "incomplete"}, "<nil>", "1 jobs 1, 2 jobs 2, last 2"},
		{nil, "already in use", "1 late 1, last 1"},
	} {
		from, to := storing(t), storing(t)
		old, next := jetStreamOf(t, from), jetStreamOf(t, to)
		addStream(t, old, jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"}, Retention: jetstream.WorkQueuePolicy})
		publishAll(t, old, "jobs", "jobs")
		o := migration(from, to)
		o.Planned = func([]*migrate.Stream) bool {
			addStream(t, next, jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"late"}, Metadata: c.metadata})
			publishAll(t, next, "late")
			return true
		}
		if err := migrate.Run(t.Context(), o); !strings.Contains(fmt.Sprint(err), c.failure) {
			t.Errorf("metadata %v: got %v, want %s", c.metadata, err, c.failure)
		}
		if got := contentOf(t, next, "JOBS"); got != c.want {
			t.Errorf("metadata %v: got %s, want %s", c.metadata, got, c.want)
		}
	}
}

// TestMigrateRefused: if the new side refuses a stream, the old one serves it again, with its consumers.
func TestMigrateRefused(t *testing.T) {
	from, to := storing(t), storing(t)
	old, next := jetStreamOf(t, from), jetStreamOf(t, to)
	s := addStream(t, old, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"}})
	c, err := s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "workers"})
	if err != nil {
		t.Fatal(err)
	}
	addStream(t, next, jetstream.StreamConfig{Name: "OTHER", Subjects: []string{"orders.new"}})
	if err := migrate.Run(t.Context(), migration(from, to)); err == nil || !strings.Contains(err.Error(), `stream "ORDERS"`) || !strings.Contains(err.Error(), "overlap") {
		t.Errorf("got %v", err)
	}
	publishAll(t, old, "orders.new")
	if m, err := c.Next(jetstream.FetchMaxWait(5 * time.Second)); err != nil || string(m.Data()) != "1" {
		t.Errorf("the consumer got %v, %v", m, err)
	}
	if err := next.DeleteStream(t.Context(), "OTHER"); err != nil {
		t.Fatal(err)
	}
	addStream(t, old, jetstream.StreamConfig{Name: "BOTH"})
	addStream(t, next, jetstream.StreamConfig{Name: "BOTH"})
	if err := migrate.Run(t.Context(), migration(from, to)); err == nil || !strings.Contains(err.Error(), `"BOTH" exists on both sides`) {
		t.Errorf("got %v", err)
	}
}

// TestMigrateOntoItself: nothing is deleted if both sides are the same servers.
func TestMigrateOntoItself(t *testing.T) {
	from, to := storing(t), storing(t)
	old := jetStreamOf(t, from)
	addStream(t, old, jetstream.StreamConfig{Name: "A", Subjects: []string{"a"}})
	publishAll(t, old, "a", "a")
	for _, side := range []*testkit.Server{from, to, from} { // the last time, they are on hold
		err := migrate.Run(t.Context(), migration(from, side))
		if got := contentOf(t, old, "A"); got != "1 a 1, 2 a 2, last 2" || (err == nil) != (side == to) {
			t.Errorf("%v, and the stream has %s", err, got)
		}
	}
}

// TestMigrateToOthers: if something does not respond like a NATS server, the error names it.
func TestMigrateToOthers(t *testing.T) {
	from := storing(t)
	for _, greeting := range []string{"", "HTTP/1.1 400 Bad Request\r\n\r\n", "INFO {]\r\n", "INFO " + strings.Repeat("x", 100_000), "INFO {}\r\n-ERR 'Authorization Violation'\r\n"} {
		l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			if conn, err := l.Accept(); err == nil {
				_, _ = conn.Write([]byte(greeting))
				_ = conn.Close()
			}
		}()
		o := migration(from, from)
		o.To.URLs = l.Addr().String()
		if err := migrate.Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "connecting to the new side: "+o.To.URLs) {
			t.Errorf("%.20q: %v", greeting, err)
		}
		<-done
		_ = l.Close()
	}
	o := migration(from, from)
	for _, url := range []string{"", "http://x", "nats://", "nats://:4222"} {
		o.To.URLs = url
		if err := migrate.Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "URL") {
			t.Errorf("%q: %v", url, err)
		}
	}
}
