package jetstream

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
)

// tester is a client of an account with streams.
type tester struct {
	t        *testing.T
	engine   *Engine
	client   *local.Client
	requests int
}

func newTester(t *testing.T, fs disk.FS) *tester {
	tasks, acc := task.NewGroup("test"), account.New("A")
	t.Cleanup(func() { tasks.Close() })
	e, err := Open(Options{FS: fs, Dir: "js", Tasks: tasks, Log: slog.New(slog.DiscardHandler), Server: "S", BufferedBytes: 1 << 20, BufferedMsgs: 1000})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	if err := e.Enable(acc, &jsapi.AccountLimits{MaxMemory: -1, MaxStorage: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1, MemoryMaxStreamBytes: -1, StorageMaxStreamBytes: -1}); err != nil {
		t.Fatal(err)
	}
	w := &tester{t: t, engine: e, client: local.New(acc, tasks, "", 1)}
	t.Cleanup(func() { w.client.Close() })
	return w
}

func (w *tester) stream(name string) *Partition {
	return w.engine.env.Tenant("A").Partition([]byte(name))
}

// ask sends a request. The responses are sent to the channel.
func (w *tester) ask(subject, body string) <-chan string {
	w.requests++
	reply, c := fmt.Sprint("reply.", w.requests), make(chan string, 10)
	w.client.Subscribe(reply, "", func(m *local.Msg) { c <- m.Reply + " " + string(m.Header) + string(m.Payload) })
	w.client.Request(subject, reply, nil, []byte(body))
	return c
}

// expect waits for a response that contains a text, and returns its reply subject.
func (w *tester) expect(c <-chan string, want string) (reply string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	select {
	case answer := <-c:
		if !strings.Contains(answer, want) {
			w.t.Fatalf("%q has no %q", answer, want)
		}
		reply, _, _ = strings.Cut(answer, " ")
	case <-ctx.Done():
		w.t.Fatalf("no answer with %q", want)
	}
	return reply
}

// TestLeaderEnds makes a stream follow for a while. Its clients get responses, and the next leader continues from the
// log.
func TestLeaderEnds(t *testing.T) {
	w := newTester(t, disk.NewMem())
	ask, expect := w.ask, w.expect
	expect(ask("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`), `"did_create":true`)
	expect(ask("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`), `"name":"c"`)
	expect(ask("s", "one"), `"seq":1`)
	expect(ask(expect(ask("$JS.API.CONSUMER.MSG.NEXT.S.c", ""), "one"), "+ACK"), "") // once this is confirmed, it is in the log
	waits := ask("$JS.API.CONSUMER.MSG.NEXT.S.c", "")
	expect(ask("$JS.API.STREAM.INFO.S", ""), `"last_seq":1`) // the loop has received the previous request

	p := w.stream("S")
	p.inbox.Leads(0)
	expect(waits, "409 Leadership Change")
	expect(ask("$JS.API.STREAM.INFO.S", ""), `"err_code":10008`)
	p.inbox.Leads(2)
	expect(ask("s", "two"), `"seq":2`)
	expect(ask("$JS.API.CONSUMER.MSG.NEXT.S.c", ""), "two")

	expect(ask("$JS.API.STREAM.CREATE.M", `{"name":"M","mirror":{"name":"S"}}`), `"did_create":true`)
	m := w.stream("M")
	m.inbox.Leads(0)
	m.inbox.Leads(2)
	expect(ask("s", "three"), `"seq":3`)
	for end := time.Now().Add(10 * time.Second); !strings.Contains(<-ask("$JS.API.STREAM.INFO.M", ""), `"last_seq":3`); {
		if time.Now().After(end) {
			t.Fatal("the next leader of a mirror copies nothing")
		}
	}
}

// TestStreamFailsWhileItStops disables the streams of an account while a command is in flight that takes one of them
// offline. That must not block the server.
func TestStreamFailsWhileItStops(t *testing.T) {
	w := newTester(t, disk.NewMem())
	w.expect(w.ask("$JS.API.STREAM.CREATE.S", `{"name":"S","storage":"memory"}`), `"did_create":true`)
	p, stopped := w.stream("S"), make(chan string, 1)
	p.ask(func() {
		for _, kind := range []stream.Kind{200, stream.KindNow} { // the first one is from a later version
			if err := p.leader.propose(stream.Begin(nil, kind, p.now()), func(stream.Result) {}); err != nil {
				t.Error(err)
			}
		}
		p.leader.stop(func() { stopped <- "stopped" })
	}, func(err *jsapi.Error) { t.Error(err) })
	w.expect(stopped, "stopped")
}

// TestStreamIsDeletedWhileAConsumerIsMade: all clients that want to create the consumer get a response, including those
// that wait for the first one.
func TestStreamIsDeletedWhileAConsumerIsMade(t *testing.T) {
	w := newTester(t, disk.NewMem())
	w.expect(w.ask("$JS.API.STREAM.CREATE.S", `{"name":"S","storage":"memory"}`), `"did_create":true`)
	p, begun, busy := w.stream("S"), make(chan struct{}), make(chan struct{})
	p.enqueue(nil, op{run: func() { close(begun); <-busy }, refuse: func(err *jsapi.Error) { t.Error(err) }})
	<-begun // otherwise the loop might read the first requests together with this, and create the consumer before the deletion
	var answers []<-chan string
	for i := range 3 {
		config := fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":"c","description":"%d"}}`, i)
		answers = append(answers, w.ask("$JS.API.CONSUMER.DURABLE.CREATE.S.c", config))
	}
	w.expect(w.ask("$JS.API.INFO", ""), `"streams":1`) // the stream's inbox has received the previous requests
	p.enqueue(nil, op{run: p.delete, refuse: func(err *jsapi.Error) { t.Error(err) }})
	close(busy)
	for _, c := range answers {
		w.expect(c, "stream not found")
	}
}

// TestLeaderEndsAfterACommit: the response to a request matches its result, even if the leader stops before it could
// respond.
func TestLeaderEndsAfterACommit(t *testing.T) {
	w := newTester(t, disk.NewMem())
	w.expect(w.ask("$JS.API.STREAM.CREATE.S", `{"name":"S","storage":"memory"}`), `"did_create":true`)
	p, answer := w.stream("S"), make(chan string, 1)
	p.ask(func() {
		then := func(r stream.Result) { answer <- fmt.Sprint("error: ", r.Err) }
		if err := p.leader.propose(stream.Begin(nil, stream.KindNow, p.now()), then); err != nil {
			t.Error(err)
		}
		p.inbox.Leads(0)
	}, func(err *jsapi.Error) { t.Error(err) })
	w.expect(answer, "error: <nil>")
}

// TestAppliedCommandsAreForgotten: an idle stream must not keep the last messages in memory.
func TestAppliedCommandsAreForgotten(t *testing.T) {
	w := newTester(t, disk.NewMem())
	w.expect(w.ask("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"storage":"memory"}`), `"did_create":true`)
	p := w.stream("S")
	for range 3 {
		w.expect(w.ask("s", "one"), `"seq"`)
	}
	p.ask(func() {
		for _, c := range p.loop.work.commits[:cap(p.loop.work.commits)] {
			if c.body != nil {
				t.Errorf("the loop still has command %d", c.at.Index)
			}
		}
	}, func(err *jsapi.Error) { t.Error(err) })
}

// TestStreamFailsAtItsCheckpoint: clients that wait for messages are notified that there will be none.
func TestStreamFailsAtItsCheckpoint(t *testing.T) {
	fs := disk.NewMem()
	w := newTester(t, fs)
	w.expect(w.ask("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`), `"did_create":true`)
	w.expect(w.ask("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","filter_subject":"t"}}`), `"name":"c"`)
	w.expect(w.ask("s", "one"), `"seq":1`)
	waits := w.ask("$JS.API.CONSUMER.MSG.NEXT.S.c", "")
	w.expect(w.ask("$JS.API.STREAM.INFO.S", ""), `"last_seq":1`) // the loop has received the previous request
	fs.Script(func(op disk.Op, name string) error {
		if op == disk.OpWrite && strings.Contains(name, "messages") {
			return errors.New("input/output error")
		}
		return nil
	})
	p := w.stream("S")
	p.enqueue(nil, op{run: func() { p.env.CheckpointBytes = 0 }, refuse: func(err *jsapi.Error) { t.Error(err) }})
	w.expect(waits, "409 Leadership Change")
}

// TestPutAwayStreamThatFails: if a stream cannot be closed properly, it must still leave the journal. Otherwise nothing
// can open it when its account has streams again.
func TestPutAwayStreamThatFails(t *testing.T) {
	w := newTester(t, disk.NewMem())
	w.expect(w.ask("$JS.API.STREAM.CREATE.S", `{"name":"S"}`), `"did_create":true`)
	update := *w.stream("S").assignment.Load()
	config := *update.Config
	config.SubjectTransform = &jsapi.SubjectTransform{Source: ">", Destination: "{{unknown()}}"}
	update.Config = &config // as if a crash had interrupted the update
	if err := w.engine.Enable(w.engine.env.Tenant("A").Account, nil); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := w.engine.checkpointUnused(&update); err == nil || strings.Contains(err.Error(), "joined already") {
			t.Errorf("putting it away: %v", err)
		}
	}
}
