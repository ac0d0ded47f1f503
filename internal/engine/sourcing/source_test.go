package sourcing_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/stream"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/sourcing"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// bench has a source of stream O. The test plays O's server, and its goroutine acts as the host.
type bench struct {
	t      *testing.T
	other  *local.Client
	source *sourcing.Source

	mu       sync.Mutex
	queue    sourcing.Queue
	calls    []func()
	requests []local.Msg // about O
	answers  []string    // responses to flow control

	copied   stream.Position
	proposed [][]byte
	applied  []func(*stream.Outcome)
	after    []func()
	full     *jsapi.Error
}

func (b *bench) Receive(from *sourcing.Source, run []wire.Msg, sub *sublist.Sub, _ *sublist.Batch) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.queue.Add(from, run, sub) {
		return 0
	}
	return len(run)
}

func (b *bench) Do(run func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.calls = append(b.calls, run)
}

func (b *bench) Now() int64                    { return time.Now().UnixNano() }
func (b *bench) Copied(string) stream.Position { return b.copied }

func (b *bench) Propose(command []byte, applied func(*stream.Outcome)) *jsapi.Error {
	if b.full != nil {
		return b.full
	}
	b.proposed, b.applied = append(b.proposed, command), append(b.applied, applied)
	return nil
}

func (b *bench) AfterProposed(run func()) { b.after = append(b.after, run) }

func (b *bench) Send(subject, header []byte) {
	b.answers = append(b.answers, string(subject)+" "+string(header))
}

// play runs a test with a source that has just been created.
func play(t *testing.T, config jsapi.StreamSource, test func(*bench)) {
	synctest.Test(t, func(t *testing.T) {
		tasks, acc := task.NewGroup("test"), account.New("A")
		b := &bench{t: t, other: local.New(acc, tasks, "", 1)}
		client := local.New(acc, tasks, "", 2)
		defer tasks.Close()
		defer client.Close()
		defer b.other.Close()
		b.other.Subscribe("$JS.API.>", "", func(m *local.Msg) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.requests = append(b.requests, *m)
		})
		to := &sourcing.Target{Host: b, Stream: "S", Client: client, Log: slog.New(slog.DiscardHandler), API: func(external string) string { return cmp.Or(external, "$JS.API") }}
		var err error
		if b.source, err = sourcing.New(to, &config, false); err != nil {
			t.Fatal(err)
		}
		test(b)
		b.source.Stop()
	})
}

// turn does the work of the host's goroutine, until nothing is waiting.
func (b *bench) turn() {
	for more := true; more; {
		synctest.Wait()
		b.mu.Lock()
		queue, calls := b.queue, b.calls
		b.queue, b.calls = sourcing.Queue{}, nil
		b.mu.Unlock()
		queue.Take(b.Now())
		b.source.Tend(b.Now())
		for _, run := range calls {
			run()
		}
		more = queue.Len()+len(calls) > 0
	}
	synctest.Wait()
}

// request waits for the next request for a consumer.
func (b *bench) request() (m local.Msg, config jsapi.ConsumerConfig) {
	b.t.Helper()
	for end := time.Now().Add(time.Minute); ; {
		b.turn()
		if len(b.requests) > 0 {
			break
		}
		if time.Now().After(end) {
			b.t.Fatal("no request for a consumer")
		}
		time.Sleep(100 * time.Millisecond)
	}
	m, b.requests = b.requests[0], b.requests[1:]
	var q jsapi.CreateConsumerRequest
	if err := json.Unmarshal(m.Payload, &q); err != nil {
		b.t.Fatalf("%s: %v", m.Subject, err)
	}
	return m, q.Config
}

// accept answers a request with a consumer, and returns the subject for its messages.
func (b *bench) accept() string {
	b.t.Helper()
	m, config := b.request()
	m.Respond(nil, jsapi.Encode(&jsapi.ConsumerResponse{ConsumerInfo: &jsapi.ConsumerInfo{Name: config.Name, Config: &config}}))
	b.turn()
	return config.DeliverSubject
}

// deliver sends message seq of O as the consumer's message n. The broker does not change it on the way.
func (b *bench) deliver(to string, n, seq uint64) {
	var m wire.Msg
	m.Compose(nil, []byte("o"), fmt.Appendf(nil, "$JS.ACK.O.c.1.%d.%d.7.0", seq, n), nil, []byte("x"))
	b.publish(to, &m)
}

func (b *bench) status(to, reply, fields string) {
	var m wire.Msg
	m.Compose(nil, []byte(to), []byte(reply), []byte("NATS/1.0 100 Idle Heartbeat\r\n"+fields+"\r\n"), nil)
	b.publish(to, &m)
}

func (b *bench) publish(to string, m *wire.Msg) {
	b.t.Helper()
	var r sublist.Result
	b.other.Account().Subs.Match([]byte(to), &r)
	if len(r.Plain) != 1 {
		b.t.Fatalf("%d subscriptions to %s", len(r.Plain), to)
	}
	r.Plain[0].Sink.Deliver([]wire.Msg{*m}, r.Plain[0], new(sublist.Batch))
	b.turn()
}

// TestGap loses a message. The next consumer starts with it.
func TestGap(t *testing.T) {
	play(t, jsapi.StreamSource{Name: "O"}, func(b *bench) {
		to := b.accept()
		b.deliver(to, 1, 5)
		want := stream.AddCopy(stream.BeginCopy(nil, b.Now(), "O > >", stream.Position{}), 5, 7, []byte("o"), []byte("NATS/1.0\r\nNats-Stream-Source: O 5 > > o\r\n\r\n"), []byte("x"))
		if len(b.proposed) != 1 || string(b.proposed[0]) != string(want) {
			t.Fatalf("proposed %q, not %q", b.proposed, want)
		}
		b.copied.Seq = 5
		b.deliver(to, 3, 7)
		if _, config := b.request(); config.OptStartSeq != 6 || len(b.proposed) != 1 {
			t.Errorf("starts at %d after %d commands", config.OptStartSeq, len(b.proposed))
		}
	})
}

// TestHeartbeatReportsGap loses the last message.
func TestHeartbeatReportsGap(t *testing.T) {
	play(t, jsapi.StreamSource{Name: "O"}, func(b *bench) {
		to := b.accept()
		b.status(to, "", "Nats-Last-Consumer: 0\r\n")
		time.Sleep(5 * time.Second)
		if b.turn(); len(b.requests) > 0 {
			t.Error("a new consumer, though nothing is missing")
		}
		b.status(to, "", "Nats-Last-Consumer: 1\r\n")
		b.request()
	})
}

// TestSilence makes the other server disappear.
func TestSilence(t *testing.T) {
	play(t, jsapi.StreamSource{Name: "O"}, func(b *bench) {
		b.accept()
		start := time.Now()
		if b.request(); time.Since(start) < 9*time.Second {
			t.Errorf("a new consumer after %v", time.Since(start))
		}
		b.request() // nobody has responded
		if err := b.source.Info().Error; err == nil || !strings.Contains(err.Description, "no answer to requests at $JS.API") {
			t.Errorf("reports %v", err)
		}
	})
}

// TestFlowControl: flow control is answered only once the messages have been applied.
func TestFlowControl(t *testing.T) {
	play(t, jsapi.StreamSource{Name: "O"}, func(b *bench) {
		to := b.accept()
		b.deliver(to, 1, 5)
		b.status(to, "$JS.FC.O.c.x", "")
		if len(b.answers) > 0 || len(b.after) != 1 {
			t.Fatalf("answers %q at once", b.answers)
		}
		b.applied[0](&stream.Outcome{Results: make([]stream.Result, 1)})
		b.after[0]()
		if len(b.answers) != 1 || b.answers[0] != "$JS.FC.O.c.x NATS/1.0\r\nNats-Last-Consumer: 1\r\nNats-Last-Stream: 5\r\n\r\n" {
			t.Errorf("answers %q", b.answers)
		}

		b.deliver(to, 2, 6)
		b.status(to, "$JS.FC.O.c.y", "")
		b.applied[1](&stream.Outcome{Results: []stream.Result{{Err: jsapi.ErrStreamStoreFailed}}})
		b.after[1]()
		if len(b.answers) != 1 {
			t.Errorf("acknowledges a message that was refused: %q", b.answers)
		}
		b.request()
	})
}

// TestFullTarget: messages that could not be proposed are requested again.
func TestFullTarget(t *testing.T) {
	play(t, jsapi.StreamSource{Name: "O"}, func(b *bench) {
		b.full = jsapi.ErrInsufficientResources
		b.deliver(b.accept(), 1, 5)
		if b.source.Info().Error != b.full {
			t.Errorf("reports %v", b.source.Info().Error)
		}
		b.full = nil
		b.deliver(b.accept(), 1, 5)
		if len(b.proposed) != 1 || b.source.Info().Error != nil {
			t.Errorf("proposed %q, reports %v", b.proposed, b.source.Info().Error)
		}
	})
}

// TestOldServer: the server refuses a feature that it does not know.
func TestOldServer(t *testing.T) {
	play(t, jsapi.StreamSource{Name: "O"}, func(b *bench) {
		m, config := b.request()
		if !config.Sourcing || wire.Field(m.Header, jsapi.HdrRequiredAPILevel) == nil {
			t.Errorf("requests %s with %q", m.Payload, m.Header)
		}
		m.Respond(nil, []byte(`{"error":{"code":400,"err_code":10025,"description":"invalid JSON"}}`))
		if m, config = b.request(); config.Sourcing || len(m.Header) > 0 {
			t.Errorf("then requests %s with %q", m.Payload, m.Header)
		}
	})
}

// TestRecreatedStream replaces the copied stream with another one of the same name.
func TestRecreatedStream(t *testing.T) {
	play(t, jsapi.StreamSource{Name: "O"}, func(b *bench) {
		b.copied = stream.Position{Seq: 9, Ident: "old"}
		m, config := b.request()
		if got := wire.Field(m.Header, jsapi.HdrStreamIdentity); config.OptStartSeq != 10 || string(got) != "old" {
			t.Errorf("starts at %d of %q", config.OptStartSeq, got)
		}
		m.Respond(nil, jsapi.Encode(&jsapi.ConsumerResponse{Response: jsapi.Response{Error: jsapi.ErrConsumerStreamIdentityMismatch}}))
		if _, config = b.request(); config.OptStartSeq != 0 {
			t.Errorf("starts at %d of the new stream", config.OptStartSeq)
		}
	})
}

// TestForeignConsumer uses a consumer created by the user, whose acknowledgement policy would lose messages.
func TestForeignConsumer(t *testing.T) {
	play(t, jsapi.StreamSource{Name: "O", Consumer: &jsapi.SourceConsumer{Name: "c", DeliverSubject: "d"}}, func(b *bench) {
		b.turn()
		if len(b.requests) != 1 || b.requests[0].Subject != "$JS.API.CONSUMER.RESET.O.c" {
			t.Fatalf("requests %v", b.requests)
		}
		b.requests[0].Respond(nil, []byte(`{"name":"c","config":{"ack_policy":"none","deliver_subject":"d"}}`))
		b.turn()
		if b.source.Info().Error != jsapi.ErrSourceConsumerRequiresAckFC {
			t.Errorf("reports %v", b.source.Info().Error)
		}
	})
}

// TestLargeMessagesAreNotProposedTogether: together, they might be more than the log accepts.
func TestLargeMessagesAreNotProposedTogether(t *testing.T) {
	play(t, jsapi.StreamSource{Name: "O"}, func(b *bench) {
		var r sublist.Result
		b.other.Account().Subs.Match([]byte(b.accept()), &r)
		run := make([]wire.Msg, 3)
		for i := range run {
			run[i].Compose(nil, []byte("o"), fmt.Appendf(nil, "$JS.ACK.O.c.1.%d.%[1]d.7.0", i+1), nil, make([]byte, 5<<20))
		}
		r.Plain[0].Sink.Deliver(run, r.Plain[0], new(sublist.Batch))
		if b.turn(); len(b.proposed) != len(run) {
			t.Errorf("%d messages are proposed in %d commands", len(run), len(b.proposed))
		}
	})
}

// TestInvalidAnswers: any client may answer in place of the other stream's server. What it sends must not become a
// subscription, a subject or a header field.
func TestInvalidAnswers(t *testing.T) {
	play(t, jsapi.StreamSource{Name: "O"}, func(b *bench) {
		for _, c := range [][2]string{{"a b c", ""}, {"a..b", ""}, {">", ""}, {strings.Repeat("s", 70_000), ""}, {"to", "id\nNats-Rollup: all"}} {
			m, config := b.request()
			config.DeliverSubject = c[0]
			m.Respond(wire.SetField(nil, nil, jsapi.HdrStreamIdentity, []byte(c[1])), jsapi.Encode(&jsapi.ConsumerResponse{ConsumerInfo: &jsapi.ConsumerInfo{Config: &config}}))
			b.turn()
			if err := b.source.Info().Error; err == nil || !strings.Contains(err.Description, "invalid deliver subject") {
				t.Errorf("%.20q: %v", c, err)
			}
		}
		to := b.accept()
		b.deliver(to, 1, 1<<64-1)
		b.status(to, "", jsapi.HdrConsumerStalled+": a b\r\n")
		if len(b.proposed)+len(b.after) > 0 {
			t.Errorf("%d commands, %d answers to flow control", len(b.proposed), len(b.after))
		}
	})
}
