package system_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestSystemKnowsStreams: what the system account reports about streams is correct, even after a reload.
func TestSystemKnowsStreams(t *testing.T) {
	o := &server.Options{JetStream: true, StoreDir: t.TempDir()}
	withSystem(o)
	o.Streams.Domain = "hub"
	o.Accounts[0].JetStream = new(server.AccountStreams)
	s := testkit.Start(t, o)
	js := testkit.JetStream(t, s, nats.UserInfo("a", "a"))
	stream := testkit.Must[jetstream.Stream](t)(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}))
	testkit.Must[jetstream.Consumer](t)(stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c"}))
	y := asker(t, s, "s")
	own := "$SYS.REQ.SERVER." + s.ID() + "."
	for _, c := range []struct{ subj, body, want string }{
		{own + "VARZ", "", `"domain":"hub","ver":"`},
		{own + "VARZ", "", `"jetstream":true,"flags":1,`},
		{own + "STATSZ", "", `"jetstream":{"config":{"max_memory":`},
		{own + "STATSZ", "", `"accounts":1,"ha_assets":0,"api":{"level":`},
		{"$SYS.REQ.SERVER.PING.JSZ", `{"domain":"hub","raft":true}`, `"streams":1,"streams_leader":1,"consumers":1,"consumers_leader":1,`},
		{own + "JSZ", `{"account":"A","consumer":true}`, `"stream_detail":[{"name":"S"`},
		{own + "HEALTHZ", `{"account":"A","stream":"S","consumer":"c"}`, `{"status":"ok","status_code":200}`},
		{own + "HEALTHZ", `{"account":"A","stream":"NOPE"}`, `"status_code":404,"error":"JetStream stream \"NOPE\" not found`},
		{"$SYS.REQ.ACCOUNT.A.JSZ", `{"streams":true,"consumer":true}`, `"consumer_detail":[{"stream_name":"S","name":"c"`},
		{"$SYS.REQ.ACCOUNT.A.JSZ", "", `"data":{"name":"A","id":"A","memory":0,`},
		{"$SYS.REQ.ACCOUNT.B.JSZ", "", `"data":null,"error":{"code":500,"description":"account \"B\" not jetstream enabled"}}`},
		{"$SYS.REQ.ACCOUNT.NOPE.JSZ", "", `"data":null,"error":{"code":500,"description":"account \"NOPE\" not found"}}`},
		{"$SYS.REQ.ACCOUNT.A.INFO", "", `"jetstream_enabled":true`},
		{"$SYS.REQ.ACCOUNT.B.INFO", "", `"jetstream_enabled":false`},
	} {
		if got := ask(t, y, c.subj, c.body); !strings.Contains(got, c.want) {
			t.Errorf("%s %s: got %s\nwant %s", c.subj, c.body, got, c.want)
		}
	}
	if got := ask(t, y, own+"STATSZ", ""); strings.Contains(got, "store_dir") {
		t.Errorf("other servers see folders: %s", got)
	}
	testkit.Reload(t, s, o, func(o *server.Options) { o.JetStream = false })
	if got := ask(t, y, own+"STATSZ", ""); !strings.Contains(got, `"jetstream":false,"flags":0,`) || strings.Contains(got, `"jetstream":{`) {
		t.Errorf("without streams: %s", got)
	}
}
