package server_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestPullFromAnotherAccount: an account that imports another one's streams gets all messages of a request, although a
// service may normally send only one response.
func TestPullFromAnotherAccount(t *testing.T) {
	file := filepath.Join(t.TempDir(), "nats.conf")
	if err := os.WriteFile(file, []byte(`accounts {
		SHOP { jetstream: enabled, users: [ {user: shop, password: p} ], exports: [ {service: "$JS.API.>"}, {service: "$JS.ACK.>"} ] }
		WORK { users: [ {user: work, password: p} ], imports: [
			{service: {account: SHOP, subject: "$JS.API.>"}, to: "$JS.SHOP.API.>"}, {service: {account: SHOP, subject: "$JS.ACK.>"}}
		] }
	}`), 0o600); err != nil {
		t.Fatal(err)
	}
	opts := testkit.Must[*server.Options](t)(server.LoadOptions(file))
	opts.JetStream, opts.StoreDir = true, t.TempDir()
	s := testkit.Start(t, opts)
	const count = 5
	shop := testkit.JetStream(t, s, nats.UserInfo("shop", "p"))
	testkit.Must[jetstream.Stream](t)(shop.CreateStream(t.Context(), jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"}, AllowDirect: true}))
	own := testkit.Must[jetstream.Consumer](t)(shop.CreateConsumer(t.Context(), "JOBS", jetstream.ConsumerConfig{Durable: "w", AckPolicy: jetstream.AckExplicitPolicy}))
	for i := range count {
		testkit.Must[*jetstream.PubAck](t)(shop.Publish(t.Context(), "jobs", fmt.Append(nil, i)))
	}

	nc := testkit.Must[*nats.Conn](t)(nats.Connect(s.ClientURL(), nats.UserInfo("work", "p")))
	defer nc.Close()
	work := testkit.Must[jetstream.JetStream](t)(jetstream.NewWithAPIPrefix(nc, "$JS.SHOP.API"))
	c := testkit.Must[jetstream.Consumer](t)(work.Consumer(t.Context(), "JOBS", "w"))
	jobs := testkit.Must[jetstream.MessageBatch](t)(c.Fetch(count, jetstream.FetchMaxWait(testkit.Patience)))
	got := 0
	for m := range jobs.Messages() {
		if want := fmt.Sprint(got); string(m.Data()) != want {
			t.Errorf("job %q comes, want %q", m.Data(), want)
		}
		if err := m.DoubleAck(t.Context()); err != nil {
			t.Error(err)
		}
		got++
	}
	if err := jobs.Error(); got != count || err != nil {
		t.Errorf("%d jobs in one pull, want %d: %v", got, count, err)
	}
	if info := testkit.Must[*jetstream.ConsumerInfo](t)(own.Info(t.Context())); info.NumAckPending != 0 || info.NumRedelivered != 0 {
		t.Errorf("%d unacknowledged, %d delivered again", info.NumAckPending, info.NumRedelivered)
	}
	// A pull without messages ends with its status.
	if none := testkit.Must[jetstream.MessageBatch](t)(c.FetchNoWait(count)); len(none.Messages()) > 0 || none.Error() != nil {
		t.Errorf("a pull from an empty queue: %v", none.Error())
	}

	sub := testkit.Must[*nats.Subscription](t)(nc.SubscribeSync("copy"))
	if err := nc.PublishRequest("$JS.SHOP.API.DIRECT.GET.JOBS", "copy", []byte(`{"seq":1,"batch":5}`)); err != nil {
		t.Fatal(err)
	}
	for i := range count {
		if m := testkit.Must[*nats.Msg](t)(sub.NextMsg(testkit.Patience)); string(m.Data) != fmt.Sprint(i) {
			t.Errorf("message %d of a batch is %q", i, m.Data)
		}
	}
	if end := testkit.Must[*nats.Msg](t)(sub.NextMsg(testkit.Patience)); end.Header.Get("Status") != "204" {
		t.Errorf("a batch ends with %v", end.Header)
	}
}
