package partition_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/streamtest"
)

// slowDisk does not sync while the gate is locked.
type slowDisk struct {
	disk.FS
	gate *sync.RWMutex
}

type slowFile struct {
	disk.File
	gate *sync.RWMutex
}

func (d slowDisk) file(f disk.File, err error) (disk.File, error) {
	if err != nil {
		return nil, err
	}
	return slowFile{f, d.gate}, nil
}

func (d slowDisk) Open(name string) (disk.File, error) { return d.file(d.FS.Open(name)) }

func (d slowDisk) Create(name string) (disk.File, error) { return d.file(d.FS.Create(name)) }

func (f slowFile) Sync() error {
	f.gate.RLock()
	defer f.gate.RUnlock()
	return f.File.Sync()
}

// TestWhatWaitsForASlowDisk: there is a limit for everything that waits. Clients beyond it either get an error at once,
// or get no response and try again.
func TestWhatWaitsForASlowDisk(t *testing.T) {
	const many = 30_000
	for name, c := range map[string]struct {
		subject, reply, body string
		atOnce, limit        int // number of responses while the disk is busy, and in total
	}{
		"requests":     {"$JS.API.STREAM.PURGE.S", "_INBOX.a", "", many - 10_000, many},
		"fast batches": {"s", "_INBOX.a.$FI", "x", many - 10_000, many}, // refused at once
		"confirmed":    {"$JS.ACK.S.c.1.1.1.1.0", "_INBOX." + strings.Repeat("a", 1000), "+ACK", 0, many / 2},
	} {
		t.Run(name, func(t *testing.T) {
			gate := new(sync.RWMutex)
			w := streamtest.Start(t, disk.NewMem(), func(o *jetstream.Options) { o.FS = slowDisk{o.FS, gate} })
			defer w.Stop()
			w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
			w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
			w.Call("s", "x")
			w.Pull(1)
			var answers atomic.Int64
			w.Client.Subscribe(c.reply, "", func(*local.Msg) { answers.Add(1) })
			gate.Lock()
			open := sync.OnceFunc(gate.Unlock)
			defer open()
			other := streamtest.Server{T: t, Client: local.New(w.Account, w.Tasks, "", 2)} // does not have to wait for messages written by w
			defer other.Client.Close()
			for range 3 { // two messages are in flight, and the others wait behind them
				w.Ask("s", "x")
				w.Call("$JS.API.STREAM.NAMES", "")
				other.API("STREAM.INFO.S", "", nil)
			}
			for i := range many {
				if !w.Client.Request(c.subject, c.reply, nil, []byte(c.body)) {
					t.Fatal("the client takes no more")
				}
				if i%100 == 0 || i == many-1 {
					w.Call("$JS.API.STREAM.NAMES", "")
				}
				// The first report holds one acknowledgement, and none is left in the inbox: each could hold as many again.
				if c.atOnce == 0 && (i == 0 || i == many-1) {
					other.API("STREAM.INFO.S", "", nil)
					other.API("STREAM.INFO.S", "", nil)
				}
			}
			testkit.Eventually(t, "answers at once", func() bool { return int(answers.Load()) >= c.atOnce })
			open()
			testkit.Eventually(t, "the API", func() bool { return strings.Contains(w.Call("$JS.API.STREAM.INFO.S", ""), `"config"`) })
			w.API("CONSUMER.CREATE.S.d", `{"stream_name":"S","config":{"durable_name":"d","ack_policy":"explicit"}}`, nil)
			if n := int(answers.Load()); n == 0 || n > c.limit {
				t.Errorf("%d answers, want at most %d", n, c.limit)
			}
		})
	}
}

// TestRefusedWhileOthersAreOnTheirWay: when a client is told that its message was refused, a request to the stream
// already finds the previous message, which was being written.
func TestRefusedWhileOthersAreOnTheirWay(t *testing.T) {
	gate := new(sync.RWMutex)
	w := streamtest.Start(t, disk.NewMem(), func(o *jetstream.Options) { o.FS = slowDisk{o.FS, gate} })
	defer w.Stop()
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
	refused := make(chan string, 1)
	w.Client.Subscribe("_INBOX.fast.$FI", "", func(m *local.Msg) { refused <- string(m.Payload) })
	for i := range 10 {
		gate.Lock()
		stored := w.Ask("s", "x")
		w.Call("$JS.API.STREAM.NAMES", "")
		w.Client.Publish("s", "_INBOX.fast.$FI", nil, nil)
		if i%2 == 0 {
			<-refused
		}
		info := w.Ask("$JS.API.STREAM.INFO.S", "")
		gate.Unlock()
		if i%2 == 1 {
			<-refused
		}
		<-stored
		if answer := <-info; !strings.Contains(answer, fmt.Sprintf(`"messages":%d,`, i+1)) {
			t.Fatalf("after %d messages: %s", i+1, answer)
		}
	}
}

// TestMoreWaitsThanOneCommandTakes: if a large number of messages has accumulated, each is stored or refused
// individually.
func TestMoreWaitsThanOneCommandTakes(t *testing.T) {
	gate := new(sync.RWMutex)
	w := streamtest.Start(t, disk.NewMem(), func(o *jetstream.Options) {
		o.FS, o.BufferedBytes, o.Journal = slowDisk{o.FS, gate}, 1<<30, journal.Options{}
	})
	defer w.Stop()
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"storage":"file"}`, nil)
	body := strings.Repeat("x", 8<<20)
	gate.Lock()
	var answers []<-chan string
	for range 20 {
		answers = append(answers, w.Ask("s", body))
		w.Call("$JS.API.STREAM.NAMES", "")
	}
	gate.Unlock()
	stored := 0
	for _, c := range answers {
		if answer := <-c; strings.Contains(answer, `"seq":0`) && !strings.Contains(answer, `"err_code":10167`) {
			t.Fatal(answer)
		} else if !strings.Contains(answer, `"seq":0`) {
			stored++
		}
	}
	if stored < 8 {
		t.Errorf("%d messages are stored", stored)
	}
}
