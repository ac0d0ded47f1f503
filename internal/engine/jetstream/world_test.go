package jetstream_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
)

// world is an engine on a disk that can crash, with a client of its account.
type world struct {
	t       testing.TB
	fs      *disk.Mem
	tasks   *task.Group
	engine  *jetstream.Engine
	account *account.Account
	client  *local.Client

	lastID atomic.Int64
}

var everything = jsapi.AccountLimits{
	MaxMemory: -1, MaxStorage: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1, MemoryMaxStreamBytes: -1, StorageMaxStreamBytes: -1,
}

func start(t testing.TB, fs *disk.Mem, change ...func(*jetstream.Options)) *world {
	t.Helper()
	w := &world{t: t, fs: fs, tasks: task.NewGroup("test"), account: account.New("A")}
	o := jetstream.Options{
		FS: fs, Dir: "js", Tasks: w.tasks, Log: slog.New(slog.DiscardHandler), Server: "S", Strict: true,
		BufferedBytes: 1 << 20, BufferedMsgs: 1000, SegmentBytes: 64 << 10, RemoveMsgs: 2, Journal: journal.Options{FileSize: 1 << 20, Total: 8 << 20, Long: 4 << 20, Batch: 64 << 10, Part: 16 << 10},
	}
	for _, f := range change {
		f(&o)
	}
	var err error
	w.engine, err = jetstream.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	limits := everything
	if err := w.engine.Enable(w.account, &limits); err != nil {
		t.Fatal(err)
	}
	if err := w.engine.Settle(); err != nil {
		t.Fatal(err)
	}
	w.client = local.New(w.account, w.tasks, "", 1)
	return w
}

// stop stops the engine, which may have lost its disk in a crash.
func (w *world) stop() {
	_ = w.engine.Close() // after a crash, closing fails
	w.client.Close()
	w.tasks.Close()
}

// ask publishes a request. The responses are sent to the channel.
func (w *world) ask(subject, body string) <-chan string {
	c := make(chan string, 1000)
	reply := fmt.Sprint("_INBOX.", w.lastID.Add(1))
	w.client.Subscribe(reply, "", func(m *local.Msg) { c <- m.Reply + "\n" + string(m.Header) + string(m.Payload) })
	if !w.client.Request(subject, reply, nil, []byte(body)) {
		w.t.Fatal("the client takes no more")
	}
	return c
}

const patience = 10 * time.Second

// call is ask for a single response, without its reply subject.
func (w *world) call(subject, body string) string {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	select {
	case answer := <-w.ask(subject, body):
		_, answer, _ = strings.Cut(answer, "\n")
		return answer
	case <-ctx.Done():
		w.t.Fatalf("no answer to %s %s", subject, body)
		return ""
	}
}

// api calls the API and decodes the response, which must not be an error.
func (w *world) api(subject, body string, into any) {
	w.t.Helper()
	answer := w.call("$JS.API."+subject, body)
	if strings.Contains(answer, `"error"`) {
		w.t.Fatalf("%s: %s", subject, answer)
	}
	if into != nil {
		if err := json.Unmarshal([]byte(answer), into); err != nil {
			w.t.Fatal(err)
		}
	}
}
