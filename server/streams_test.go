package server_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestStreamsOutliveTheServer: a new server with the same folder knows everything that was published, read and
// acknowledged.
func TestStreamsOutliveTheServer(t *testing.T) {
	testkit.NothingLeft(t)
	ctx, dir := t.Context(), t.TempDir()
	s, js := testkit.StartStreams(t, dir)
	stream := testkit.Must[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}))
	for i := range 10 {
		if ack := testkit.Must[*jetstream.PubAck](t)(js.Publish(ctx, "orders.new", fmt.Append(nil, i))); ack.Sequence != uint64(i+1) {
			t.Fatalf("message %d has the sequence %d", i, ack.Sequence)
		}
	}
	c := testkit.Must[jetstream.Consumer](t)(stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: "work", AckPolicy: jetstream.AckExplicitPolicy}))
	for range 4 {
		if err := testkit.Must[jetstream.Msg](t)(c.Next()).DoubleAck(ctx); err != nil {
			t.Fatal(err)
		}
	}
	kv := testkit.Must[jetstream.KeyValue](t)(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B"}))
	testkit.Must[uint64](t)(kv.PutString(ctx, "key", "value"))
	s.Shutdown()

	_, js = testkit.StartStreams(t, dir)
	c = testkit.Must[jetstream.Consumer](t)(js.Consumer(ctx, "ORDERS", "work"))
	if m := testkit.Must[jetstream.Msg](t)(c.Next()); string(m.Data()) != "4" {
		t.Errorf("the next message is %q", m.Data())
	}
	kv = testkit.Must[jetstream.KeyValue](t)(js.KeyValue(ctx, "B"))
	if e := testkit.Must[jetstream.KeyValueEntry](t)(kv.Get(ctx, "key")); string(e.Value()) != "value" {
		t.Errorf("the value is %q", e.Value())
	}
}

// TestConsumersInMemoryEndWithTheServer: as soon as the server is back, the subscriber is told that its consumer has
// ended. It does not have to wait for missing heartbeats.
func TestConsumersInMemoryEndWithTheServer(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	s, js := testkit.StartStreams(t, dir)
	testkit.Must[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}))
	testkit.Must[jetstream.PushConsumer](t)(js.CreatePushConsumer(ctx, "S", jetstream.ConsumerConfig{
		Name: "c", DeliverSubject: "to.me", AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true, IdleHeartbeat: time.Hour,
	}))
	s.Shutdown()

	_, js = testkit.StartStreams(t, dir)
	if _, err := js.PushConsumer(ctx, "S", "c"); !errors.Is(err, jetstream.ErrConsumerNotFound) {
		t.Errorf("after the restart: %v", err)
	}
	sub := testkit.Must[*nats.Subscription](t)(js.Conn().SubscribeSync("to.me"))
	m := testkit.Must[*nats.Msg](t)(sub.NextMsg(testkit.Patience))
	if m.Header.Get("Nats-Last-Consumer") == "" || m.Header.Get("Description") != "Idle Heartbeat" {
		t.Errorf("the subscriber gets %v", m.Header)
	}
}

// TestTheLogSaysWhatACrashCosts: the log line about the folder contains the sync policy.
func TestTheLogSaysWhatACrashCosts(t *testing.T) {
	for interval, want := range map[time.Duration]string{0: "before it is acknowledged", 2 * time.Second: "synced every 2s"} {
		opts := &server.Options{JetStream: true, StoreDir: t.TempDir()}
		opts.Streams.SyncInterval = interval
		testkit.StartLogging(t, opts, slog.LevelInfo).Log.Wait(t, "Streams are stored in "+opts.StoreDir, want)
	}
}

// TestStreamsOfARemovedAccount: a reload without the account closes its streams and logs that. A reload that restores
// the account also restores the streams.
func TestStreamsOfARemovedAccount(t *testing.T) {
	opts := &server.Options{JetStream: true, StoreDir: t.TempDir()}
	accounts := func(names ...string) func(*server.Options) {
		return func(o *server.Options) {
			o.Accounts, o.Auth.Users = nil, nil
			for _, name := range names {
				o.Accounts = append(o.Accounts, &server.Account{Name: name, JetStream: new(server.AccountStreams)})
				o.Auth.Users = append(o.Auth.Users, &server.User{Name: strings.ToLower(name), Password: "p", Account: name})
			}
		}
	}
	accounts("A", "B")(opts)
	s := testkit.StartLogging(t, opts, slog.LevelInfo)
	testkit.Must[jetstream.Stream](t)(testkit.JetStream(t, s, nats.UserInfo("a", "p")).CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}))
	testkit.Must[*jetstream.PubAck](t)(testkit.JetStream(t, s, nats.UserInfo("a", "p")).Publish(t.Context(), "s", nil))

	without := reload(t, s, opts, accounts("B"))
	s.Log.Wait(t, `WRN Streams of account "A" stay on disk but are unavailable (1): the configuration does not have this account`)
	reload(t, s, without, accounts("A", "B"))
	if ack := testkit.Must[*jetstream.PubAck](t)(testkit.JetStream(t, s, nats.UserInfo("a", "p")).Publish(t.Context(), "s", nil)); ack.Sequence != 2 {
		t.Errorf("after the account was added again, a message has sequence %d, want 2", ack.Sequence)
	}
}

// TestOneFolderOneServer: the error of the second server names the first one.
func TestOneFolderOneServer(t *testing.T) {
	dir := t.TempDir()
	testkit.StartStreams(t, dir)
	s, _ := testkit.New(t, &server.Options{JetStream: true, StoreDir: dir}, 0)
	if err := s.Start(); err == nil || !strings.Contains(err.Error(), fmt.Sprint("process ", os.Getpid())) {
		t.Errorf("a second server: %v", err)
	}
}

// TestAFolderThatCannotBeMade: the error contains the name of the option.
func TestAFolderThatCannotBeMade(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s, _ := testkit.New(t, &server.Options{JetStream: true, StoreDir: file}, 0)
	if err := s.Start(); err == nil || !strings.Contains(err.Error(), file) || !strings.Contains(err.Error(), "set store_dir") {
		t.Errorf("a file as store_dir: %v", err)
	}
}

// TestForeignStreamsAreLeftAlone: the data of another server is not changed.
func TestForeignStreamsAreLeftAlone(t *testing.T) {
	dir := t.TempDir()
	foreign := filepath.Join(dir, "jetstream", "$G")
	if err := os.MkdirAll(foreign, 0o700); err != nil {
		t.Fatal(err)
	}
	s, js := testkit.StartStreams(t, dir)
	if _, err := js.AccountInfo(t.Context()); !errors.Is(err, jetstream.ErrJetStreamNotEnabled) {
		t.Errorf("account info: %v", err)
	}
	if list, err := os.ReadDir(dir); err != nil || len(list) != 1 {
		t.Errorf("the folder has %v, %v", list, err)
	}
	s.Log.Wait(t, "WRN", "holds the streams of nats-server")
	if s.Text(t, "/healthz") == "" {
		t.Error("the server is not well")
	}
	for query, want := range map[string]int{"js-enabled-only=1": http.StatusServiceUnavailable, "js-server-only=1": http.StatusOK} {
		if status, text := healthOf(t, s, "?"+query); status != want {
			t.Errorf("/healthz?%s says %d %s", query, status, text)
		}
	}
}

// TestReloadOfStreams enables streams, limits them and disables them.
func TestReloadOfStreams(t *testing.T) {
	testkit.NothingLeft(t)
	opts := &server.Options{}
	s := testkit.Start(t, opts)
	js := testkit.JetStream(t, s)
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
	defer cancel()
	if _, err := js.AccountInfo(ctx); !errors.Is(err, jetstream.ErrJetStreamNotEnabled) {
		t.Errorf("without streams: %v", err)
	}
	opts.JetStream, opts.StoreDir = true, t.TempDir()
	reload(t, s, opts, func(*server.Options) {})
	reload(t, s, opts, func(o *server.Options) { o.Streams.MaxStorage, o.Streams.MaxMemory = 1000, 1000 })
	large := jetstream.StreamConfig{Name: "S", MaxBytes: 2000}
	for _, large.Storage = range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
		if _, err := js.CreateStream(ctx, large); err == nil {
			t.Errorf("a stream of 2,000 bytes in %v, where 1,000 are allowed", large.Storage)
		}
	}
	reload(t, s, opts, func(o *server.Options) { o.Streams.MaxStorage, o.Streams.MaxMemory = server.Nothing, server.Nothing })
	for _, storage := range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Storage: storage}); err == nil {
			t.Errorf("a stream in %v, where nothing may be", storage)
		}
	}
	reload(t, s, opts, func(o *server.Options) { o.JetStream = false })
	if _, err := js.AccountInfo(ctx); !errors.Is(err, jetstream.ErrJetStreamNotEnabled) {
		t.Errorf("after the end of streams: %v", err)
	}
}

// TestReloadOfStreamLimits: after a reload with a lower limit, the server refuses what it accepted before.
func TestReloadOfStreamLimits(t *testing.T) {
	testkit.NothingLeft(t)
	opts := &server.Options{JetStream: true, StoreDir: t.TempDir()}
	s := testkit.Start(t, opts)
	nc := testkit.Must[*nats.Conn](t)(nats.Connect(s.ClientURL()))
	t.Cleanup(nc.Close)
	ask := func(subject, body string, header nats.Header) string {
		t.Helper()
		return string(testkit.Must[*nats.Msg](t)(nc.RequestMsg(&nats.Msg{Subject: subject, Header: header, Data: []byte(body)}, testkit.Patience)).Data)
	}
	member := func(id string, seq int) nats.Header {
		return nats.Header{"Nats-Batch-Id": {id}, "Nats-Batch-Sequence": {strconv.Itoa(seq)}}
	}
	ask("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"allow_atomic":true}`, nil)
	const consumer = "$JS.API.CONSUMER.CREATE.S."
	for _, limit := range []struct {
		name    string
		change  func(o *server.Streams)
		subject string // both contain @ for the id of the attempt
		body    string
		header  func(id string) nats.Header // of later messages in a batch
		refused string
	}{
		{"max_ack_pending", func(o *server.Streams) { o.MaxAckPending = 5 }, consumer + "a", `{"stream_name":"S","config":{"name":"a","ack_policy":"explicit","max_ack_pending":6}}`, nil, `"err_code":10121`},
		{"max_request_batch", func(o *server.Streams) { o.MaxRequestBatch = 5 }, consumer + "b", `{"stream_name":"S","config":{"name":"b","max_batch":6}}`, nil, `"err_code":10125`},
		{"duplicate_window", func(o *server.Streams) { o.DuplicateWindow = time.Second }, "$JS.API.STREAM.CREATE.D", `{"name":"D","duplicate_window":2000000000}`, nil, `"err_code":10052`},
		{"default_max_consumers", func(o *server.Streams) { o.MaxConsumers = 1 }, consumer + "@", `{"stream_name":"S","config":{"name":"@"}}`, nil, `"err_code":10026`},
		{"batch.max_msgs", func(o *server.Streams) { o.Batches.MaxMsgs = 1 }, "s", "", func(id string) nats.Header { return member(id, 2) }, `"err_code":10199`},
		{"batch.max_inflight_per_stream", func(o *server.Streams) { o.Batches.MaxPerStream = 1 }, "s", "", func(id string) nats.Header { return member("other "+id, 1) }, `"err_code":10210`},
		{"batch.max_inflight_total", func(o *server.Streams) { o.Batches.MaxTotal = 1 }, "s", "", func(id string) nats.Header { return member("other "+id, 1) }, `"err_code":10210`},
	} {
		t.Run(limit.name, func(t *testing.T) {
			try := func(id string) string {
				if limit.header == nil {
					return ask(strings.ReplaceAll(limit.subject, "@", id), strings.ReplaceAll(limit.body, "@", id), nil)
				}
				if answer := ask("s", "", member(id, 1)); answer != "" {
					t.Fatalf("the first message of a batch: %s", answer)
				}
				defer func() { // a gap ends them
					ask("s", "", member(id, 9))
					ask("s", "", member("other "+id, 9))
				}()
				return ask(limit.subject, limit.body, limit.header(id))
			}
			if answer := try("before"); strings.Contains(answer, `"error"`) {
				t.Errorf("before the reload: %s", answer)
			}
			reload(t, s, opts, func(o *server.Options) { limit.change(&o.Streams) })
			if answer := try("after"); !strings.Contains(answer, limit.refused) {
				t.Errorf("after the reload: %s", answer)
			}
			reload(t, s, opts, func(o *server.Options) { o.Streams = server.Streams{} })
		})
	}
}

// TestStreamsOfAccounts: an account has streams if its configuration says so, and can copy imported streams of others.
func TestStreamsOfAccounts(t *testing.T) {
	opts := withUsers(withAccounts(&server.Options{JetStream: true, StoreDir: t.TempDir()}, "A", "B", "C"), "a/A", "b/B", "c/C")
	a, b := opts.Accounts[0], opts.Accounts[1]
	a.JetStream, b.JetStream = new(server.AccountStreams), new(server.AccountStreams)
	a.Exports = []*server.Export{
		{Subject: "$JS.API.CONSUMER.>", Service: true}, {Subject: "$JS.FC.>", Service: true}, {Subject: "to.b.>"},
	}
	b.Imports = []*server.Import{
		{Account: "A", Subject: "$JS.API.CONSUMER.>", Service: true, To: "JS.a.CONSUMER.>"},
		{Account: "A", Subject: "$JS.FC.>", Service: true}, {Account: "A", Subject: "to.b.>"},
	}
	s := testkit.Start(t, opts)
	ctx := t.Context()
	if _, err := testkit.JetStream(t, s, nats.UserInfo("c", "c")).AccountInfo(ctx); !errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount) {
		t.Errorf("account C: %v", err)
	}
	js := testkit.JetStream(t, s, nats.UserInfo("a", "a"))
	testkit.Must[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "O", Subjects: []string{"o"}}))
	testkit.Must[*jetstream.PubAck](t)(js.Publish(ctx, "o", []byte("x")))
	copies := testkit.Must[jetstream.Stream](t)(testkit.JetStream(t, s, nats.UserInfo("b", "b")).CreateStream(ctx, jetstream.StreamConfig{
		Name: "M", Mirror: &jetstream.StreamSource{Name: "O", External: &jetstream.ExternalStream{APIPrefix: "JS.a", DeliverPrefix: "to.b"}},
	}))
	testkit.Eventually(t, "the message is copied", func() bool {
		m, err := copies.GetMsg(ctx, 1)
		return err == nil && string(m.Data) == "x"
	})
}

// TestStreamsOfAnotherAccount: an account without streams imports and reads those of another one. Its own JetStream API
// then does not respond.
func TestStreamsOfAnotherAccount(t *testing.T) {
	opts := withUsers(withAccounts(&server.Options{JetStream: true, StoreDir: t.TempDir()}, "A", "U"), "a/A", "u/U")
	a, u := opts.Accounts[0], opts.Accounts[1]
	a.JetStream = new(server.AccountStreams)
	for _, subject := range []string{"$JS.API.INFO", "$JS.API.CONSUMER.INFO.O.c", "$JS.API.CONSUMER.MSG.NEXT.O.c", "$JS.ACK.O.c.>"} {
		a.Exports = append(a.Exports, &server.Export{Subject: subject, Service: true, Response: server.ResponseStream})
		u.Imports = append(u.Imports, &server.Import{Account: "A", Subject: subject, Service: true})
	}
	s := testkit.Start(t, opts)
	ctx := t.Context()
	js := testkit.JetStream(t, s, nats.UserInfo("a", "a"))
	testkit.Must[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "O", Subjects: []string{"o.*"}}))
	testkit.Must[jetstream.Consumer](t)(js.CreateConsumer(ctx, "O", jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy}))
	want := []string{"one", "", "three"}
	for i, text := range want {
		testkit.Must[*jetstream.PubAck](t)(js.Publish(ctx, fmt.Sprint("o.", i), []byte(text)))
	}

	js = testkit.JetStream(t, s, nats.UserInfo("u", "u"))
	var c jetstream.Consumer
	for range 20 { // the first response counts
		testkit.Must[*jetstream.AccountInfo](t)(js.AccountInfo(ctx))
		c = testkit.Must[jetstream.Consumer](t)(js.Consumer(ctx, "O", "c"))
	}
	messages := testkit.Must[jetstream.MessageBatch](t)(c.Fetch(len(want), jetstream.FetchMaxWait(testkit.Patience)))
	got := 0
	for m := range messages.Messages() {
		if subject := fmt.Sprint("o.", got); m.Subject() != subject || string(m.Data()) != want[got] {
			t.Errorf("message %d is %q on %s", got, m.Data(), m.Subject())
		}
		if err := m.DoubleAck(ctx); err != nil {
			t.Error(err)
		}
		got++
	}
	if got != len(want) || messages.Error() != nil {
		t.Errorf("%d messages, %v", got, messages.Error())
	}
	if answer, err := js.Conn().Request("$JS.API.STREAM.INFO.O", nil, testkit.Patience); !errors.Is(err, nats.ErrNoResponders) {
		t.Errorf("a call that is not imported: %v, %v", answer, err)
	}
}

// TestConsumersAnswerBeforeTheyDeliver: a client gets the response to the creation of a consumer before its first
// message.
func TestConsumersAnswerBeforeTheyDeliver(t *testing.T) {
	ctx := t.Context()
	_, js := testkit.StartStreams(t, t.TempDir())
	testkit.Must[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}))
	testkit.Must[*jetstream.PubAck](t)(js.Publish(ctx, "s", []byte("stored")))
	all := testkit.Must[*nats.Subscription](t)(js.Conn().SubscribeSync("to.>"))
	for i := range 50 {
		testkit.Must[*nats.Subscription](t)(js.Conn().SubscribeSync(fmt.Sprint("to.", i))) // binds the consumer
		create := fmt.Sprintf(`{"stream_name":"S","config":{"name":"c%d","deliver_subject":"to.%d"}}`, i, i)
		if err := js.Conn().PublishRequest(fmt.Sprint("$JS.API.CONSUMER.CREATE.S.c", i), "to.me", []byte(create)); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"consumer_create_response", "stored"} {
			if m := testkit.Must[*nats.Msg](t)(all.NextMsg(testkit.Patience)); !strings.Contains(string(m.Data), want) {
				t.Fatalf("consumer %d: %q came before %s", i, m.Data, want)
			}
		}
	}
}

// TestOneConsumerForAllWhoCreateIt: if several clients create the same consumer at once, they share it, and only one of
// them sets its deliver subject.
func TestOneConsumerForAllWhoCreateIt(t *testing.T) {
	ctx := t.Context()
	_, js := testkit.StartStreams(t, t.TempDir())
	testkit.Must[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}))
	results := make(chan error)
	for i := range 10 {
		go func() {
			_, err := js.CreatePushConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "c", DeliverSubject: fmt.Sprint("to.", i)})
			results <- err
		}()
	}
	made := 0
	for range 10 {
		if err := <-results; err == nil {
			made++
		} else if !errors.Is(err, jetstream.ErrConsumerExists) {
			t.Error(err)
		}
	}
	if made != 1 {
		t.Errorf("%d clients have created the consumer", made)
	}
}

// TestWhatStreamsCannotDoTheySay: every request gets a response, even if it is not supported.
func TestWhatStreamsCannotDoTheySay(t *testing.T) {
	ctx := t.Context()
	_, js := testkit.StartStreams(t, t.TempDir())
	testkit.Must[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}))
	nc := js.Conn()
	answers := testkit.Must[*nats.Subscription](t)(nc.SubscribeSync("answer.>"))
	batch := nats.Header{"Nats-Batch-Id": {"b"}, "Nats-Batch-Sequence": {"1"}}
	for _, c := range []struct {
		to, reply, body string
		header          nats.Header
		want            string
	}{
		{"s", "answer.1", "x", batch, `"err_code":10174`},
		{"s", "answer.b.10.ok.1.0.$FI", "x", nil, `"err_code":10205`},
		{"$JS.API.STREAM.SNAPSHOT.S", "answer.4", `{"deliver_subject":"d.*"}`, nil, `"err_code":10015`},
		{"$JS.API.STREAM.LEADER.STEPDOWN.S", "answer.5", "", nil, `"err_code":10010`},
		{"$JS.API.STREAM.CREATE.R", "answer.6", `{"name":"R","num_replicas":3}`, nil, `"err_code":10074`},
	} {
		if err := nc.PublishMsg(&nats.Msg{Subject: c.to, Reply: c.reply, Header: c.header, Data: []byte(c.body)}); err != nil {
			t.Fatal(err)
		}
		if m := testkit.Must[*nats.Msg](t)(answers.NextMsg(testkit.Patience)); m.Subject != c.reply || !strings.Contains(string(m.Data), c.want) {
			t.Errorf("%s: %s %s; want %s", c.to, m.Subject, m.Data, c.want)
		}
	}
	if info := testkit.Must[*jetstream.StreamInfo](t)(testkit.Must[jetstream.Stream](t)(js.Stream(ctx, "S")).Info(ctx)); info.State.Msgs != 0 {
		t.Errorf("%d messages were stored", info.State.Msgs)
	}
}

// TestAPurgeGivesTheDiskItsSpaceBack: this happens at once, although the stream continues.
func TestAPurgeGivesTheDiskItsSpaceBack(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), t.TempDir()
	_, js := testkit.StartStreams(t, dir)
	stream := testkit.Must[jetstream.Stream](t)(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}))
	large := make([]byte, 1<<20-100)
	for range 130 {
		testkit.Must[jetstream.PubAckFuture](t)(js.PublishAsync("s", large))
	}
	<-js.PublishAsyncComplete()
	if err := stream.Purge(ctx); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "no file of the old messages", func() bool {
		testkit.Must[*jetstream.PubAck](t)(js.Publish(ctx, "s", nil))
		files := testkit.Must[[]string](t)(filepath.Glob(filepath.Join(dir, "streams", "messages", "*", "*.seg")))
		size := int64(0)
		for _, name := range files {
			if info, err := os.Stat(name); err == nil {
				size += info.Size()
			}
		}
		return size < 1<<20
	})
}
