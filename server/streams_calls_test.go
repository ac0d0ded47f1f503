package server_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/ops/config"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestPullerOfAnotherAccountLeaves: its requests stop waiting, however many accounts are in between.
func TestPullerOfAnotherAccountLeaves(t *testing.T) {
	t.Parallel()
	const next = `"$JS.API.CONSUMER.MSG.NEXT.>"`
	s := testkit.StartFromConfig(t, "pull", testkit.JetStreamBlock(t)+`
		accounts {
			A { jetstream: enabled, users: [{user: a, password: a}], exports: [{service: `+next+`, response: stream}] }
			B { users: [{user: b, password: b}], imports: [{service: {account: A, subject: `+next+`}}], exports: [{service: `+next+`, response: stream}] }
			C { users: [{user: c, password: c}], imports: [{service: {account: B, subject: `+next+`}}] }
		}`)
	js := testkit.JetStream(t, s, nats.UserInfo("a", "a"))
	testkit.Must[jetstream.Stream](t)(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}))
	c := testkit.Must[jetstream.Consumer](t)(js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "c"}))
	waiting := func(want int) func() bool {
		return func() bool { return testkit.Must[*jetstream.ConsumerInfo](t)(c.Info(t.Context())).NumWaiting == want }
	}
	for _, user := range []string{"b", "c"} {
		nc := testkit.ConnectAs(t, s, user)
		subscribed(t, nc, "jobs")
		if err := nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.c", "jobs", []byte("5")); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "the request of "+user+" waits", waiting(1))
		nc.Close()
		testkit.Eventually(t, "the request of "+user+" is gone", waiting(0))
	}
}

// TestCallsInACluster covers what depends on the server that a client is connected to.
func TestCallsInACluster(t *testing.T) {
	t.Parallel()
	n := topo.StartCluster(t, 3, func(_ int, o *server.Options) {
		o.JetStream, o.StoreDir, o.SystemAccount = true, t.TempDir(), "SYS"
		o.Accounts = []*server.Account{{Name: "SYS"}, {Name: "A", JetStream: new(config.AccountStreams)}}
		o.Auth.Users = []*server.User{{Name: "sys", Password: "sys", Account: "SYS"}, {Name: "a", Password: "a", Account: "A"}}
	})
	js := testkit.JetStream(t, n[0], nats.UserInfo("a", "a"))
	testkit.Eventually(t, "all servers take streams", func() bool {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "FIRST", Replicas: 3})
		return err == nil
	})
	for _, s := range n {
		sys := testkit.ConnectAs(t, s, "sys")
		if m := testkit.Must[*nats.Msg](t)(sys.Request("$JS.API.STREAM.CREATE.S", []byte(`{"name":"S"}`), testkit.Patience)); !strings.Contains(string(m.Data), "10039") {
			t.Errorf("on %s, the system account gets %s", s.Name(), m.Data)
		}
		answers := subscribed(t, sys, "rescued."+s.Name())
		testkit.Eventually(t, "all servers answer a rescue", func() bool {
			_ = sys.PublishRequest("$JS.API.META.RESCUE", answers.Subject, []byte(`{"quorum_needed":1}`))
			from := map[string]bool{}
			for m, err := answers.NextMsg(0); err == nil; m, err = answers.NextMsg(0) {
				var answer jsapi.RescueResponse
				if json.Unmarshal(m.Data, &answer) == nil && answer.Error != nil {
					from[answer.Server] = true
				}
			}
			return len(from) == len(n)
		})
	}

	// The servers ask each other in order to answer. That is no call of a user.
	for _, s := range n {
		js := testkit.JetStream(t, s, nats.UserInfo("a", "a"))
		audit := subscribed(t, js.Conn(), jsapi.SubjectAPIAudit)
		testkit.Eventually(t, "a creation is audited", func() bool {
			_, _ = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ON_" + s.Name(), Replicas: 3}) // repeated until the audit arrives
			created := false
			for m, err := audit.NextMsg(0); err == nil; m, err = audit.NextMsg(0) {
				if created = true; !strings.Contains(string(m.Data), `"subject":"$JS.API.STREAM.CREATE.`) {
					t.Fatalf("a call that no client made is audited: %s", m.Data)
				}
			}
			return created
		})
	}
}

// TestImportOfEverythingIsNoWayIn: what an account does with its own streams has no effect on those of an account that
// imports all its messages.
func TestImportOfEverythingIsNoWayIn(t *testing.T) {
	t.Parallel()
	s := testkit.StartFromConfig(t, "all", testkit.JetStreamBlock(t)+`
		accounts {
			A { jetstream: enabled, users: [{user: a, password: a}], exports: [{stream: ">"}] }
			B { jetstream: enabled, users: [{user: b, password: b}], imports: [{stream: {account: A, subject: ">"}}] }
		}`)
	ctx, a, b := t.Context(), testkit.ConnectAs(t, s, "a"), testkit.JetStream(t, s, nats.UserInfo("b", "b"))
	jobs := testkit.Must[jetstream.Stream](t)(b.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Retention: jetstream.WorkQueuePolicy}))
	c := testkit.Must[jetstream.Consumer](t)(jobs.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "c"}))
	testkit.Publish(t, a, "S", "imported")
	job := testkit.Must[jetstream.Msg](t)(c.Next())

	testkit.Publish(t, a, job.Reply(), "+ACK")
	for _, call := range []string{"PURGE", "DELETE"} {
		testkit.Must[*nats.Msg](t)(a.Request("$JS.API.STREAM."+call+".S", nil, testkit.Patience))
	}
	if info, err := c.Info(ctx); err != nil || info.NumAckPending != 1 {
		t.Errorf("the importing account's consumer: %+v, %v", info, err)
	}
}
