package jetstream_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
)

// TestAnAccountLosesItsStreamsUnderLoad: what a publisher was told about a message is still true when the streams are
// back, even if they were disabled while the message was being written to disk.
func TestAnAccountLosesItsStreamsUnderLoad(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
	last, limits := uint64(0), streamtest.Unlimited
	for round := range 100 {
		answers := map[string]<-chan string{}
		for i := range 20 {
			body := fmt.Sprint(round, " ", i)
			answers[body] = w.Ask("s", body)
		}
		if round%2 == 0 {
			w.Call("$JS.API.INFO", "") // by now, some are in flight
		}
		if err := w.Engine.Enable(w.Account, nil); err != nil {
			t.Fatal(err)
		}
		if err := w.Engine.Enable(w.Account, &limits); err != nil {
			t.Fatal(err)
		}
		stored := map[string]uint64{}
		var info jsapi.StreamInfoResponse
		w.API("STREAM.INFO.S", "", &info)
		for ; last < info.State.LastSeq; last++ {
			var m jsapi.MsgGetResponse
			w.API("STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, last+1), &m)
			stored[string(m.Message.Data)] = last + 1
		}
		for body, c := range answers {
			text, ack := "", jsapi.PubAckResponse{PubAck: new(jsapi.PubAck)}
			select {
			case text = <-c: // it came before that of the API
				_, text, _ = strings.Cut(text, "\n")
				if err := json.Unmarshal([]byte(text), &ack); err != nil {
					t.Fatal(err, text)
				}
			default: // there was no stream
			}
			if seq := stored[body]; seq != ack.Seq {
				t.Fatalf("message %q has the sequence %d, and its publisher was told %q", body, seq, text)
			}
		}
	}
}

// TestStreamsAreCreatedWhileTheirAccountLosesThem: each stream either exists later, or its creator got an error.
func TestStreamsAreCreatedWhileTheirAccountLosesThem(t *testing.T) {
	limits := streamtest.Unlimited
	for range 30 {
		w := streamtest.Start(t, disk.NewMem())
		made := make([]<-chan string, 10)
		for i := range made {
			made[i] = w.Ask(fmt.Sprint("$JS.API.STREAM.CREATE.S", i), fmt.Sprintf(`{"name":"S%d"}`, i))
		}
		first := <-made[0]
		if err := errors.Join(w.Engine.Enable(w.Account, nil), w.Engine.Enable(w.Account, &limits)); err != nil {
			t.Fatal(err)
		}
		for i := range made {
			answer := w.Call(fmt.Sprint("$JS.API.STREAM.INFO.S", i), "")
			if strings.Contains(answer, `"config"`) {
				answer = w.Call(fmt.Sprint("S", i), "x")
			}
			told := first
			if i > 0 {
				select {
				case told = <-made[i]:
				default:
					told = "nothing"
				}
			}
			if stored := strings.Contains(answer, `"seq":1`); stored != strings.Contains(told, `"did_create":true`) {
				t.Fatalf("the client that created stream %d was told %s, and then %s", i, told, answer)
			}
		}
		w.Stop()
	}
}

// TestUnavailableStreamsAreLogged: the log names the accounts whose streams are not available, the reason, and how to
// make them available again.
func TestUnavailableStreamsAreLogged(t *testing.T) {
	fs := disk.NewMem()
	w := streamtest.Start(t, fs)
	w.API("STREAM.CREATE.S1", `{"name":"S1"}`, nil)
	own, limits := w.Client, streamtest.Unlimited
	for _, name := range []string{"B", account.Global} {
		other := account.New(name)
		if err := w.Engine.Enable(other, &limits); err != nil {
			t.Fatal(err)
		}
		w.Client = local.New(other, w.Tasks, "", 1)
		w.API("STREAM.CREATE.S1", `{"name":"S1"}`, nil)
		w.API("STREAM.CREATE.S2", `{"name":"S2"}`, nil)
		w.Client.Close()
	}
	w.Client = own
	w.Stop()

	log := new(testkit.Log)
	w = streamtest.Start(t, fs, streamtest.LogTo(log))
	defer w.Stop()
	if err := errors.Join(w.Engine.Enable(w.Account, nil), w.Engine.Enable(account.New(account.Global), nil)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`WRN Streams of account "B" stay on disk but are unavailable (2): the configuration does not have this account.`,
		`WRN Streams of account "A" stay on disk but are unavailable (1): it does not have JetStream. Set "jetstream: enabled"`,
		`WRN Streams of account "$G" stay on disk but are unavailable (2): the default account has JetStream only while`,
	} {
		if log.Count(want) != 1 {
			t.Errorf("no line %q in %q", want, log.Lines())
		}
	}
}

// TestNobodyTakesOver: the server that should become the leader of a stream does not learn about it. The old leader
// continues, including the redeliveries that have become due.
func TestNobodyTakesOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"subjects":["s"]}`, `"did_create":true`)
		f.Until("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":1000000000}}`, `"name":"c"`)
		_, leader := f.Request("s", "job")
		w := f.All()[leader]
		first := w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", "")
		time.Sleep(900 * time.Millisecond)
		again := w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", "")
		synctest.Wait() // otherwise the hand-over waits until the others have confirmed the leader for this request
		f.Mu.Lock()
		for other := range consensus.Node(3) {
			f.Cut[[2]consensus.Node{leader, other + 1}] = true
		}
		f.Mu.Unlock()
		w.Ask("$JS.API.STREAM.LEADER.STEPDOWN.S", "")
		time.Sleep(300 * time.Millisecond)
		f.Heal()
		time.Sleep(10 * time.Second)
		if _, by := f.Request("s", "other job"); by != leader {
			t.Fatalf("server %d leads; the test wants server %d to go on", by, leader)
		}
		if len(first) != 1 || len(again) != 1 {
			t.Errorf("the first request has %d answers, and the second %d", len(first), len(again))
		}
		f.KillAll()
	})
}

// TestClosesWithoutAMajority: the last server of a cluster can stop although it never learns the result of a message.
func TestClosesWithoutAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		_, leader := f.Expect("s", "first", `"seq":1`)
		last := f.All()[leader]
		for self := range f.All() {
			if self != leader {
				f.Kill(self)
			}
		}
		last.Ask("s", "second")
		synctest.Wait() // it is in the log
		last.Stop()
	})
}
