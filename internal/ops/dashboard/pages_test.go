package dashboard_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
	"dunlin/servertest"
)

// asAda connects as the user that pages log in as.
func asAda(t *testing.T, s *server.Server) (*nats.Conn, jetstream.JetStream) {
	t.Helper()
	nc, err := nats.Connect(s.Addr().String(), nats.UserInfo("ada", "secret"), nats.Name("worker"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	return nc, js
}

// runWithUsers starts a server with streams, for ada and for an operator.
func runWithUsers(t *testing.T) *server.Server {
	t.Helper()
	return servertest.Run(t, &server.Options{HTTPPort: -1, JetStream: true, StoreDir: t.TempDir(), Auth: server.Auth{Users: []*server.User{
		{Name: "ada", Password: "secret"}, {Name: "operator", Password: "secret", Account: "$SYS"},
	}}})
}

// texts returns a script that reads the text of elements.
func texts(selector string) string {
	return fmt.Sprintf("[...document.querySelectorAll(%q)].map((e) => e.textContent).join('|')", selector)
}

// press clicks the button or link whose text begins with this.
func (b *browser) press(text string) {
	b.t.Helper()
	b.shows(fmt.Sprintf("(() => { const e = [...document.querySelectorAll('button, a')].findLast((e) => e.textContent.startsWith(%q) && !e.disabled); e?.click(); return Boolean(e) })()", text), "true")
}

// enter logs in and waits for the result.
func (b *browser) enter(user, password string) {
	b.t.Helper()
	b.logIn(user, password)
	b.shows("document.querySelector('dialog') === null", "true")
}

// confirm types a name into the confirmation dialog.
func (b *browser) confirm(name, action string) {
	b.t.Helper()
	b.shows("document.querySelector('dialog .danger').disabled", "true")
	b.do(chromedp.SendKeys("dialog .field:last-of-type input", name))
	b.press(action)
	b.shows("document.querySelector('dialog') === null", "true")
}

// TestStreamPage reads messages, and pauses, purges and deletes.
func TestStreamPage(t *testing.T) {
	b := openBrowser(t)
	s := runWithUsers(t)
	_, js := asAda(t, s)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"}})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 60 {
		if _, err := js.Publish(ctx, fmt.Sprint("orders.", i%4), fmt.Appendf(nil, `{"order":%d,"by":%q}`, i+1, hostile)); err != nil {
			t.Fatal(err)
		}
	}
	consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "bills", AckPolicy: jetstream.AckExplicitPolicy})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := consumer.Fetch(3); err != nil {
		t.Fatal(err)
	}

	b.do(chromedp.Navigate("http://" + s.MonitorAddr().String() + "/ui/#stream/ORDERS"))
	b.shows(`document.querySelector('#page').textContent.includes('order')`, "false")
	b.enter("ada", "secret")
	said := texts("[role=status]") + ".split('|').at(-1)"
	b.shows(said, "Sequence 36 to 60")
	b.press("Earlier")
	b.shows(said, "Sequence 11 to 35")
	b.press("First")
	b.shows(said, "Sequence 1 to 25")
	b.press("Later")
	b.shows(said, "Sequence 26 to 50")
	b.do(chromedp.SendKeys("form.controls input", "orders.2"), chromedp.SendKeys("input[type=number]", "40"), chromedp.Click("form.controls .main"))
	b.shows(said, "Sequence 43 to 59")
	b.do(chromedp.Click(".messages summary"))
	b.shows(`JSON.parse(document.querySelector('.messages pre')?.textContent ?? '{}').by`, hostile)
	b.looks("stream")

	b.press("Pause")
	b.confirm("bills", "Pause")
	if info, err := consumer.Info(ctx); err != nil || !info.Paused {
		t.Errorf("the consumer is not paused: %+v, %v", info, err)
	}
	b.press("Resume")
	b.shows(texts("td:nth-of-type(5)"), "active")
	b.press("Purge")
	b.confirm("ORDERS", "Purge")
	if info, err := stream.Info(ctx); err != nil || info.State.Msgs != 45 {
		t.Errorf("a purge of orders.2 leaves %+v, %v; want 45 messages", info, err)
	}
	b.press("Delete…")
	b.do(chromedp.Click("dialog button[type=button]")) // the button for the consumer
	b.do(chromedp.Click(".head .button:last-child"))
	b.confirm("ORDERS", "Delete the stream")
	b.shows("location.hash", "#streams")
	if _, err := js.Stream(ctx, "ORDERS"); !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Errorf("the stream is still there: %v", err)
	}
	b.sound()
}

// TestBucketPage shows the keys of a bucket, and earlier values.
func TestBucketPage(t *testing.T) {
	b := openBrowser(t)
	s := runWithUsers(t)
	_, js := asAda(t, s)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	kv, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "settings", History: 5})
	if err != nil {
		t.Fatal(err)
	}
	for _, value := range []string{"1", "2", hostile} {
		if _, err := kv.PutString(ctx, "limit", value); err != nil {
			t.Fatal(err)
		}
	}
	if _, err = kv.PutString(ctx, "old", "x"); err == nil {
		err = kv.Delete(ctx, "old")
	}
	if err != nil {
		t.Fatal(err)
	}
	b.do(chromedp.Navigate("http://" + s.MonitorAddr().String() + "/ui/#streams"))
	b.enter("ada", "secret")
	b.press("KV_settings")
	b.press("Keys and values")
	b.shows(texts("tbody tr > :nth-child(-n + 3)"), "limit|"+hostile+"|3|old|deleted|5")
	b.press("limit")
	b.shows(texts(".inner .preview"), hostile+"|2|1")
	b.looks("bucket")

	files, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "files"})
	if err == nil {
		_, err = files.PutBytes(ctx, hostile, make([]byte, 200_000))
	}
	if err != nil {
		t.Fatal(err)
	}
	b.press("Streams")
	b.press("OBJ_files")
	b.press("Objects")
	b.shows(texts("tbody tr > :nth-child(-n + 2)"), hostile+"|200 KB")
	b.looks("objects")
	b.sound()
}

// TestOperatorClosesConnections: only a user of the system account can do that.
func TestOperatorClosesConnections(t *testing.T) {
	b := openBrowser(t)
	s := runWithUsers(t)
	nc, _ := asAda(t, s)
	lost := nc.StatusChanged(nats.RECONNECTING, nats.DISCONNECTED)
	b.do(chromedp.Navigate("http://" + s.MonitorAddr().String() + "/ui/#connections"))
	b.enter("ada", "secret")
	b.shows(texts("thead th")+".includes('Actions')", "false")
	b.do(chromedp.Click("#login"))
	b.enter("operator", "secret")
	b.do(chromedp.SendKeys("input[type=search]", "worker"))
	b.shows(texts("tbody th > .name"), "worker")
	b.looks("connections-operator")
	b.do(chromedp.EmulateViewport(1280, 800))
	b.shows("document.querySelector('.scroll').scrollWidth <= document.querySelector('.scroll').clientWidth", "true")
	b.press("Close…")
	b.press("Close the connection")
	select {
	case <-lost:
	case <-time.After(testkit.Patience):
		t.Error("the connection is still open")
	}
	b.sound()
}

// TestMapPage: a gateway that cannot connect is highlighted.
func TestMapPage(t *testing.T) {
	b := openBrowser(t)
	dead, err := url.Parse("nats://127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	servers := servertest.RunCluster(t, &server.Options{Gateway: server.Gateway{
		Name: "west", Host: "127.0.0.1", Port: -1, Remotes: []*server.RemoteGateway{{Name: "east", URLs: []*url.URL{dead}}},
	}, Cluster: server.Cluster{Name: "west"}})
	b.do(chromedp.Navigate("http://" + servers[0].MonitorAddr().String() + "/ui/#map"))
	b.shows(texts(".node text"), "n1|n2|n3|east")
	b.shows(texts("tbody td:nth-of-type(1)"), "gateway|gateway|gateway|route|route|route")
	b.shows(texts("h1 + span"), "3 links missing or stalled")
	b.looks("map")
	b.sound()
}

// TestSubjectsPage: the page lists who would receive a message without sending one.
func TestSubjectsPage(t *testing.T) {
	b := openBrowser(t)
	s := runWithUsers(t)
	nc, js := asAda(t, s)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"}})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := nc.QueueSubscribe("orders.>", "workers", func(*nats.Msg) { t.Error("a message was sent") }); err != nil {
			t.Fatal(err)
		}
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	b.do(chromedp.Navigate("http://" + s.MonitorAddr().String() + "/ui/#subjects"))
	b.enter("ada", "secret")
	b.do(chromedp.SendKeys("section form input", "orders.new"), chromedp.Click("section form .main"))
	b.shows(texts(".path ul li")+".split('|').sort().join('|')", "Stream ORDERS stores it as orders.new|To client worker, subscribed to orders.>, for queue group workers")
	b.looks("subjects")
	if info, err := stream.Info(ctx); err != nil || info.State.Msgs != 0 {
		t.Errorf("the stream has %+v, %v; want nothing", info, err)
	}
	b.sound()
}
