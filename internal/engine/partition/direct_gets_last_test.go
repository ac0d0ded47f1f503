package partition_test

import (
	"bytes"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
	"dunlin/internal/testkit/streamtest"
)

// getClient is a connection that publishes, and requests the last message of its subject.
type getClient struct {
	pub          *broker.Publisher
	put, get     wire.Msg
	tail, answer []byte
	asked        int64
	answers      atomic.Int64
}

func newGetClient(w *streamtest.Server, i int) *getClient {
	a := &getClient{pub: broker.New(w.Account, uint64(i))}
	a.pub.MayControl = true
	a.pub.Origin = a
	inbox := fmt.Sprint("_INBOX.asker.", i)
	w.Account.Subscribe(sublist.NewSub(a, []byte(inbox), nil, nil))
	a.put.Subject = fmt.Append(nil, "kv.", i)
	a.get = wire.Msg{Subject: fmt.Append(nil, "$JS.API.DIRECT.GET.KV.kv.", i), Reply: []byte(inbox)}
	return a
}

// Deliver receives a response.
func (a *getClient) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) int {
	a.answer = append(a.answer[:0], run[len(run)-1].Body...)
	a.answers.Add(1)
	return len(run)
}

func (a *getClient) store(value int) {
	m := wire.Msg{}
	a.tail = m.Compose(a.tail, a.put.Subject, nil, nil, strconv.AppendInt(nil, int64(value), 10))
	a.pub.Publish(&m, a.pub.Lookup(m.Subject), false)
	a.pub.FlushAll()
}

func (a *getClient) ask() {
	a.asked++
	a.pub.Publish(&a.get, a.pub.Lookup(a.get.Subject), false)
}

const bucket = `{"name":"KV","subjects":["kv.>"],"max_msgs_per_subject":1,"allow_direct":true}`

// TestDirectGetsSeeWhatTheirClientHasWritten: this must hold whether the stream responds or, while it is idle, the
// goroutine of the client. The engine stops while some clients are still sending requests.
func TestDirectGetsSeeWhatTheirClientHasWritten(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.KV", bucket, nil)
	const rounds = 500
	var seen, clients sync.WaitGroup
	var over atomic.Bool
	for i := range 4 {
		a := newGetClient(w, i)
		seen.Add(1)
		clients.Go(func() {
			for value := 0; !over.Load(); value++ {
				if value%3 == 0 && value < rounds {
					a.store(value)
				}
				a.ask()
				for a.answers.Load() < a.asked && !over.Load() {
					runtime.Gosched()
				}
				if want := fmt.Append(nil, "\r\n\r\n", value/3*3); value < rounds && !bytes.HasSuffix(a.answer, want) {
					t.Errorf("client %d gets %q, and has written %q", i, a.answer, want)
				}
				if value == rounds {
					seen.Done()
				}
			}
		})
	}
	seen.Wait()
	if err := w.Engine.Close(); err != nil {
		t.Error(err)
	}
	over.Store(true)
	clients.Wait()
}

// TestDirectGetOfNewerLevel: a client that needs a newer API is refused, however it specifies the message.
func TestDirectGetOfNewerLevel(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.KV", bucket, nil)
	w.Call("kv.a", "value")
	answers := make(chan string, 1)
	w.Client.Subscribe("_INBOX.level", "", func(m *local.Msg) { answers <- string(m.Header) + string(m.Payload) })
	for _, c := range []struct{ level, subject, body, want string }{
		{"5", ".kv.a", "", "value"}, {"5", ".kv.a", "{}", "value"}, {"5", "", `{"seq":1}`, "value"},
		{"6", ".kv.a", "", "412 Required Api Level"}, {"6", ".kv.a", "{}", "412 Required Api Level"}, {"x", "", `{"seq":1}`, "412 Required Api Level"},
	} {
		header := "NATS/1.0\r\n" + jsapi.HdrRequiredAPILevel + ": " + c.level + "\r\n\r\n"
		w.Client.Request("$JS.API.DIRECT.GET.KV"+c.subject, "_INBOX.level", []byte(header), []byte(c.body))
		if answer := <-answers; !strings.Contains(answer, c.want) {
			t.Errorf("level %s, %s %s: %q, want %q", c.level, c.subject, c.body, answer, c.want)
		}
	}
}
