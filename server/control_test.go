package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
)

// Account A reaches the API under other names, too. User ann may use streams, and publish below "mine".
const controlAccounts = `accounts {
	SYS { users: [{user: sys, password: sys}] }
	A {
		jetstream: enabled
		users: [
			{user: a, password: a}
			{user: ann, password: ann, permissions: {publish: ["$JS.>", "mine.>"]}}
			{user: site, password: site, permissions: {publish: {deny: "secret.>"}}}
		]
		exports: [{service: "$JS.API.>"}, {stream: "exported.>"}]
		mappings { "mapped.>": "$JS.API.>", "mine.mapped": "theirs.mapped" }
		imports: [{service: {account: B, subject: "$JS.API.>"}, to: "imported.>"}]
	}
	B { users: [{user: b, password: b}], exports: [{service: "$JS.API.>"}] }
	C {
		users: [{user: c, password: c}]
		imports: [
			{stream: {account: A, subject: "exported.>"}, to: "$JS.API.>"}
			{service: {account: A, subject: "$JS.API.>"}, to: "A.API.>"}
		]
	}
}
system_account: SYS
`

// inEachTopology runs test with the server that has the stream S, and with another one that is connected to it.
func inEachTopology(t *testing.T, test func(t *testing.T, home, other *testkit.Server)) {
	const anyPort = `listen: "127.0.0.1:-1"`
	for name, start := range map[string]func(t *testing.T) (home, other *testkit.Server){
		"one server": func(t *testing.T) (home, other *testkit.Server) {
			home = testkit.StartFromConfig(t, "home", controlAccounts+testkit.JetStreamBlock(t))
			return home, home
		},
		"route": func(t *testing.T) (home, other *testkit.Server) {
			const block = "cluster { name: C, " + anyPort + ", routes: [%s] }"
			home = testkit.StartFromConfig(t, "home", controlAccounts+testkit.JetStreamBlock(t)+fmt.Sprintf(block, ""))
			return home, testkit.StartFromConfig(t, "other", controlAccounts+testkit.JetStreamBlock(t)+fmt.Sprintf(block, `"nats://`+home.ClusterAddr().String()+`"`))
		},
		"gateway": func(t *testing.T) (home, other *testkit.Server) {
			const block = "gateway { name: %s, " + anyPort + ", gateways: [%s] }"
			home = testkit.StartFromConfig(t, "home", controlAccounts+testkit.JetStreamBlock(t)+fmt.Sprintf(block, "H", ""))
			remote := fmt.Sprintf(`{name: H, url: "nats://%s"}`, home.GatewayAddr())
			return home, testkit.StartFromConfig(t, "other", controlAccounts+testkit.JetStreamBlock(t)+fmt.Sprintf(block, "O", remote))
		},
		"leaf node": func(t *testing.T) (home, other *testkit.Server) { // only the hub knows the mappings and imports
			other = testkit.StartFromConfig(t, "other", controlAccounts+"leafnodes { "+anyPort+` }, default_js_domain { A: "" }`)
			return testkit.StartFromConfig(t, "home", testkit.JetStreamBlock(t)+fmt.Sprintf(`leafnodes { remotes: [{url: "nats://a:a@%s"}] }
				default_js_domain { "$G": "" }`, other.LeafNodeAddr())), other
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			home, other := start(t)
			createStreamS(t, other)
			test(t, home, other)
		})
	}
}

// createStreamS creates the stream S on the server "home", with one message, and waits until it is usable through s.
func createStreamS(t *testing.T, s *testkit.Server) {
	t.Helper()
	nc := testkit.ConnectAs(t, s, "a")
	succeeds := func(subj, body string) func() bool {
		return func() bool {
			m, err := nc.Request(subj, []byte(body), testkit.Patience/10)
			return err == nil && !strings.Contains(string(m.Data), `"error"`)
		}
	}
	testkit.Eventually(t, "the stream is created", succeeds("$JS.API.STREAM.CREATE.S", `{"name":"S","allow_direct":true,"placement":{"tags":["home"]}}`))
	testkit.Eventually(t, "the stream stores a message", succeeds("S", "one"))
}

// controlUser makes the server publish to subjects of its choice.
type controlUser struct {
	t     *testing.T
	nc    *nats.Conn
	count int
}

func (u *controlUser) publish(m *nats.Msg) {
	u.t.Helper()
	if err := u.nc.PublishMsg(m); err != nil {
		u.t.Fatal(err)
	}
}

func (u *controlUser) request(subj, body string) *nats.Msg {
	u.t.Helper()
	m, err := u.nc.Request(subj, []byte(body), testkit.Patience)
	if err != nil {
		u.t.Fatalf("request to %s: %v", subj, err)
	}
	return m
}

// consumer creates a consumer of S with more settings, and returns its name, or "" if it is refused.
func (u *controlUser) consumer(more string) string {
	u.t.Helper()
	u.count++
	name := fmt.Sprint("c", u.count)
	m := u.request("$JS.API.CONSUMER.CREATE.S."+name, fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,"ack_policy":"explicit"%s}}`, name, more))
	if strings.Contains(string(m.Data), `"error"`) {
		return ""
	}
	return name
}

// ackSubject pulls a message and returns the subject for its acknowledgement.
func (u *controlUser) ackSubject(consumer string) string {
	u.t.Helper()
	return u.request("$JS.API.CONSUMER.MSG.NEXT.S."+consumer, "1").Reply
}

// replyTo returns a way that consists of a request to subj.
func replyTo(subj string) func(*controlUser, string) {
	return func(u *controlUser, to string) { u.publish(&nats.Msg{Subject: subj, Reply: to}) }
}

// waysToPublish are the ways in which a user makes the server publish to a subject.
var waysToPublish = map[string]func(u *controlUser, to string){
	"response to a call":    replyTo("$JS.API.STREAM.INFO.S"),
	"response to a publish": replyTo("S"),
	"direct get":            replyTo("$JS.API.DIRECT.GET.S.S"),
	"imported service":      replyTo("$SYS.REQ.USER.INFO"),
	"pull":                  func(u *controlUser, to string) { replyTo("$JS.API.CONSUMER.MSG.NEXT.S."+u.consumer(""))(u, to) },
	"confirmed ack":         func(u *controlUser, to string) { replyTo(u.ackSubject(u.consumer("")))(u, to) },
	"push consumer":         func(u *controlUser, to string) { u.consumer(fmt.Sprintf(`,"deliver_subject":%q`, to)) },
	"trace": func(u *controlUser, to string) {
		u.publish(&nats.Msg{Subject: "S", Header: nats.Header{"Nats-Trace-Dest": {to}}})
	},
	"snapshot": func(u *controlUser, to string) {
		u.request("$JS.API.STREAM.SNAPSHOT.S", fmt.Sprintf(`{"deliver_subject":%q}`, to))
	},
	"dead letter": func(u *controlUser, to string) {
		if name := u.consumer(fmt.Sprintf(`,"metadata":{"dunlin.dead_letter":%q}`, to)); name != "" {
			u.request(u.ackSubject(name), "+TERM")
		}
	},
	"republish": func(u *controlUser, to string) {
		u.count++
		name := fmt.Sprint("R", u.count)
		// The destination is part of the message's subject, so it cannot be refused in advance.
		u.request("$JS.API.STREAM.CREATE."+name, fmt.Sprintf(
			`{"name":%q,"subjects":["%[1]s.>"],"storage":"memory","placement":{"tags":["home"]},"subject_transform":{"src":"%[1]s.>","dest":">"},"republish":{"src":%[2]q,"dest":%[3]q}}`,
			name, "*"+to[strings.IndexByte(to, '.'):], "$1"+to[strings.IndexByte(to, '.'):]))
		testkit.Eventually(u.t, "the stream's interest has arrived", func() bool {
			_, err := u.nc.Request(name+"."+to, nil, testkit.Patience)
			return err == nil
		})
	},
}

// TestNothingPublishedForAUserIsARequest: subscribers stand in for the API on another server. They get nothing, whereas
// an ordinary subject gets the same kind of message afterwards.
func TestNothingPublishedForAUserIsARequest(t *testing.T) {
	t.Parallel()
	inEachTopology(t, func(t *testing.T, _, other *testkit.Server) {
		const call = "STREAM.DELETE.X"
		direct := []string{"$JS.API." + call, "$JS.far.API." + call, "$JS.FC.X.c.x", "$SYS.REQ.SERVER.X.RELOAD", "$MQTT.API.SESSION.REMOVE"}
		reached := make(chan *nats.Msg, 1000)
		var spies []*nats.Conn
		for _, user := range []string{"a", "b", "c"} {
			nc := testkit.ConnectAs(t, other, user)
			for _, subj := range direct {
				testkit.Must[*nats.Subscription](t)(nc.ChanSubscribe(subj, reached))
			}
			spies = append(spies, nc)
		}
		flush := func() {
			for _, nc := range spies {
				if err := nc.Flush(); err != nil {
					t.Fatal(err)
				}
			}
		}
		flush()
		u := &controlUser{t: t, nc: spies[0]}
		for name, way := range waysToPublish {
			for _, to := range append(direct, "mapped."+call, "imported."+call, "exported."+call) {
				way(u, to)
			}
			ordinary := testkit.Must[*nats.Subscription](t)(u.nc.SubscribeSync(nats.NewInbox()))
			way(u, ordinary.Subject)
			if _, err := ordinary.NextMsg(testkit.Patience); err != nil {
				t.Errorf("%s: nothing arrives at an inbox: %v", name, err)
			}
			flush()
			for len(reached) > 0 {
				t.Errorf("%s: a message reached %s", name, (<-reached).Sub.Subject)
			}
		}
	})
}
