package partition_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/account"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// tester is a server with a client.
type tester struct{ *streamtest.Server }

func newTester(t *testing.T, fs *disk.Mem) tester {
	w := streamtest.Start(t, fs)
	t.Cleanup(w.Stop)
	return tester{w}
}

func (w tester) stream(name string) *partition.Partition { return w.Engine.Partition("A", name) }

// expect waits for a response that contains a text, and returns its reply subject.
func (w tester) expect(c <-chan string, want string) (reply string) {
	w.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	select {
	case answer := <-c:
		if !strings.Contains(answer, want) {
			w.T.Fatalf("%q has no %q", answer, want)
		}
		reply, _, _ = strings.Cut(answer, "\n")
	case <-ctx.Done():
		w.T.Fatalf("no answer with %q", want)
	}
	return reply
}

// TestLeaderEnds makes a stream follow for a while. Its clients get responses, and the next leader continues from the
// log.
func TestLeaderEnds(t *testing.T) {
	w := newTester(t, disk.NewMem())
	ask, expect := w.Ask, w.expect
	expect(ask("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`), `"did_create":true`)
	expect(ask("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`), `"name":"c"`)
	expect(ask("s", "one"), `"seq":1`)
	expect(ask(expect(ask("$JS.API.CONSUMER.MSG.NEXT.S.c", ""), "one"), "+ACK"), "") // once this is confirmed, it is in the log
	waits := ask("$JS.API.CONSUMER.MSG.NEXT.S.c", "")
	expect(ask("$JS.API.STREAM.INFO.S", ""), `"last_seq":1`) // the loop has received the previous request

	p := w.stream("S")
	p.SetTerm(0)
	expect(waits, "409 Leadership Change")
	expect(ask("$JS.API.STREAM.INFO.S", ""), `"err_code":10008`)
	p.SetTerm(2)
	expect(ask("s", "two"), `"seq":2`)
	expect(ask("$JS.API.CONSUMER.MSG.NEXT.S.c", ""), "two")

	expect(ask("$JS.API.STREAM.CREATE.M", `{"name":"M","mirror":{"name":"S"}}`), `"did_create":true`)
	m := w.stream("M")
	m.SetTerm(0)
	m.SetTerm(2)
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
	w.expect(w.Ask("$JS.API.STREAM.CREATE.S", `{"name":"S","storage":"memory"}`), `"did_create":true`)
	p, stopped := w.stream("S"), make(chan string, 1)
	p.Ask(func() {
		for _, kind := range []stream.Kind{200, stream.KindNow} { // the first one is from a later version
			if err := p.Propose(kind, func(stream.Result) {}); err != nil {
				t.Error(err)
			}
		}
		p.StopLeader(func() { stopped <- "stopped" })
	}, func(err *jsapi.Error) { t.Error(err) })
	w.expect(stopped, "stopped")
}

// TestStreamIsDeletedWhileAConsumerIsCreated: all clients that want to create the consumer get a response, including those
// that wait for the first one.
func TestStreamIsDeletedWhileAConsumerIsCreated(t *testing.T) {
	w := newTester(t, disk.NewMem())
	w.expect(w.Ask("$JS.API.STREAM.CREATE.S", `{"name":"S","storage":"memory"}`), `"did_create":true`)
	p, begun, busy := w.stream("S"), make(chan struct{}), make(chan struct{})
	p.Enqueue(func() { close(begun); <-busy }, func(err *jsapi.Error) { t.Error(err) })
	<-begun // otherwise the loop might read the first requests together with this, and create the consumer before the deletion
	var answers []<-chan string
	for i := range 3 {
		config := fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":"c","description":"%d"}}`, i)
		answers = append(answers, w.Ask("$JS.API.CONSUMER.DURABLE.CREATE.S.c", config))
	}
	w.expect(w.Ask("$JS.API.INFO", ""), `"streams":1`) // the stream's inbox has received the previous requests
	p.Enqueue(p.DeleteNow, func(err *jsapi.Error) { t.Error(err) })
	close(busy)
	for _, c := range answers {
		w.expect(c, "stream not found")
	}
}

// TestLeaderEndsAfterACommit: the response to a request matches its result, even if the leader stops before it could
// respond.
func TestLeaderEndsAfterACommit(t *testing.T) {
	w := newTester(t, disk.NewMem())
	w.expect(w.Ask("$JS.API.STREAM.CREATE.S", `{"name":"S","storage":"memory"}`), `"did_create":true`)
	p, answer := w.stream("S"), make(chan string, 1)
	p.Ask(func() {
		then := func(r stream.Result) { answer <- fmt.Sprint("error: ", r.Err) }
		if err := p.Propose(stream.KindNow, then); err != nil {
			t.Error(err)
		}
		p.SetTerm(0)
	}, func(err *jsapi.Error) { t.Error(err) })
	w.expect(answer, "error: <nil>")
}

// TestAppliedCommandsAreForgotten: an idle stream must not keep the last messages in memory.
func TestAppliedCommandsAreForgotten(t *testing.T) {
	w := newTester(t, disk.NewMem())
	w.expect(w.Ask("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"storage":"memory"}`), `"did_create":true`)
	p := w.stream("S")
	for range 3 {
		w.expect(w.Ask("s", "one"), `"seq"`)
	}
	p.Ask(func() {
		if kept := p.KeptCommands(); kept != nil {
			t.Errorf("the loop still has the commands %d", kept)
		}
	}, func(err *jsapi.Error) { t.Error(err) })
}

// TestStreamFailsAtItsCheckpoint: clients that wait for messages are notified that there will be none.
func TestStreamFailsAtItsCheckpoint(t *testing.T) {
	fs := disk.NewMem()
	w := newTester(t, fs)
	w.expect(w.Ask("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`), `"did_create":true`)
	w.expect(w.Ask("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","filter_subject":"t"}}`), `"name":"c"`)
	w.expect(w.Ask("s", "one"), `"seq":1`)
	waits := w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", "")
	w.expect(w.Ask("$JS.API.STREAM.INFO.S", ""), `"last_seq":1`) // the loop has received the previous request
	fs.Script(func(op disk.Op, name string) error {
		if op == disk.OpWrite && strings.Contains(name, "messages") {
			return errors.New("input/output error")
		}
		return nil
	})
	p := w.stream("S")
	p.Enqueue(func() { p.Tenant.Env.CheckpointBytes = 0 }, func(err *jsapi.Error) { t.Error(err) })
	w.expect(waits, "409 Leadership Change")
}

// TestCloseStreamThatFails: if a stream cannot be closed properly, it must still leave the journal. Otherwise nothing
// can open it when its account has streams again.
func TestCloseStreamThatFails(t *testing.T) {
	w := newTester(t, disk.NewMem())
	w.expect(w.Ask("$JS.API.STREAM.CREATE.S", `{"name":"S"}`), `"did_create":true`)
	update := *w.stream("S").Assignment()
	config := *update.Config
	config.SubjectTransform = &jsapi.SubjectTransform{Source: ">", Destination: "{{unknown()}}"}
	update.Config = &config // as if a crash had interrupted the update
	env := w.stream("S").Tenant.Env
	if err := w.Engine.Enable(w.Account, nil); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		p, err := env.NewTenant(account.New("A"), nil).Load(&update, nil)
		if err = errors.Join(err, p.Close()); err == nil || strings.Contains(err.Error(), "joined already") {
			t.Errorf("putting it away: %v", err)
		}
	}
}

// TestNoAckStreamRefusesNothing: it records requests, whose clients would take its error for the answer of the service.
func TestNoAckStreamRefusesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3,"no_ack":true}`)
		_, leader := f.Expect("$JS.API.STREAM.INFO.S", "", `"no_ack":true`)
		f.Mu.Lock()
		f.Island = map[consensus.Node]int{leader: 1}
		f.Mu.Unlock()
		answer := f.All()[leader].Ask("s", "request")
		time.Sleep(10 * time.Second)
		if f.All()[leader].Engine.Partition("A", "S").IsLeader() {
			t.Fatal("the server still leads")
		}
		if len(answer) > 0 {
			t.Errorf("the stream has answered %s", <-answer)
		}
	})
}
