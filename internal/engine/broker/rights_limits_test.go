package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
)

// These tests are about permissions that the matrix does not have, and about the edges of what they allow.

// withAnn starts a server whose user ann has these permissions.
func withAnn(t *testing.T, permissions string) (boss, ann *user, s *testkit.Server) {
	t.Parallel()
	s = testkit.StartFromConfig(t, "home", streamsIn(t, "hub")+
		"accounts { A { jetstream: enabled, users: [{user: boss, password: boss}, {user: ann, password: ann, permissions: "+permissions+"}] } }")
	api := jsapi.Prefix("")
	return &user{t: t, nc: testkit.ConnectAs(t, s, "boss"), api: api}, &user{t: t, nc: testkit.ConnectAs(t, s, "ann"), api: api, name: "ann"}, s
}

func TestEachFilterOfASourceNeedsPermission(t *testing.T) {
	boss, ann, _ := withAnn(t, `{publish: ["$JS.API.STREAM.*.MINE", "$JS.API.CONSUMER.CREATE.THEIRS.*.open.>"]}`)
	filtered := func(filters ...string) string {
		for i := range filters {
			filters[i] = fmt.Sprintf(`{"src":%q}`, filters[i])
		}
		return streamConfig("MINE", `"sources":[{"name":"THEIRS","subject_transforms":[`+strings.Join(filters, ",")+`]}]`)
	}
	ann.must("STREAM.CREATE.MINE", filtered("open.a", "open.b"))
	boss.must("STREAM.UPDATE.MINE", filtered("granted.a", "granted.b"))
	ann.must("STREAM.UPDATE.MINE", filtered("open.a", "granted.b", "granted.a"))
	for _, config := range []string{filtered(), filtered("granted.a", "secret")} {
		if why := ann.call("STREAM.UPDATE.MINE", config); !strings.Contains(why, "permissions violation") {
			t.Errorf("%s: %q", config, why)
		}
	}
}

func TestADomainDoesNotHideADeniedBucket(t *testing.T) {
	_, ann, _ := withAnn(t, `{publish: {deny: "$KV.secret.>"}}`)
	for to, allowed := range map[string]bool{
		"$JS.hub.API.$KV.{{wildcard(1)}}.k": false, "$JS.{{wildcard(1)}}.API.$KV.secret.k": false, "$JS.hub.API.$KV.open.{{wildcard(1)}}": true,
	} {
		if why := ann.create(fmt.Sprintf(`"subjects":["in%d.*"],"republish":{"src":"in%[1]d.*","dest":%q}`, ann.count, to)); why == "" != allowed {
			t.Errorf("republishing to %s: %q", to, why)
		}
	}
	c := &jsapi.ConsumerConfig{Durable: "c", AckPolicy: jsapi.AckExplicit, Metadata: map[string]string{jsapi.MetaDeadLetter: "$JS.hub.API.$KV.secret.k"}}
	if why := ann.restore(ann.newName(), `"description":""`, c); !strings.Contains(why, "permissions violation") {
		t.Errorf("a restored dead letter: %q", why)
	}
}

// TestDeliveriesIntoASharedStream: the stream would store each message under the subject that ann has given it.
func TestDeliveriesIntoASharedStream(t *testing.T) {
	boss, ann, s := withAnn(t, `{publish: ["$JS.API.>", "jobs.ann.>", "copy.>"], subscribe: "_INBOX.>"}`)
	boss.must("STREAM.CREATE.JOBS", streamConfig("JOBS", `"subjects":["jobs.>"]`))
	boss.must("STREAM.CREATE.COPY", streamConfig("COPY", `"subjects":["copy.>"]`))
	ann.must("STREAM.CREATE.S", streamConfig("S", `"subjects":["s"]`))
	ann.must("CONSUMER.CREATE.S.pull", `{"stream_name":"S","config":{"name":"pull"}}`)
	ann.must("CONSUMER.CREATE.S.a", `{"stream_name":"S","config":{"name":"a","deliver_subject":"copy.x"}}`)
	if why := ann.call("CONSUMER.CREATE.S.b", `{"stream_name":"S","config":{"name":"b","deliver_subject":"jobs.ann.x"}}`); !strings.Contains(why, "permissions violation") {
		t.Errorf("a push consumer: %q", why)
	}
	raw := testkit.JoinAs(t, s, "ann")
	raw.Send("PUB copy.y jobs.ann.ack 0\r\n\r\n") // a response is stored under the reply subject
	raw.Send("PUB $JS.API.CONSUMER.MSG.NEXT.S.pull copy.x 0\r\n\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.pull jobs.ann.x 0\r\n\r\n")
	raw.Want(`-ERR 'Permissions Violation for Publish with Reply of "jobs.ann.x"'`)
}

// TestAuditedRequestIsPassedOn: a proxy keeps the requester's reply subject, and the stream does not respond to it.
func TestAuditedRequestIsPassedOn(t *testing.T) {
	boss, _, s := withAnn(t, `{publish: "work.>", subscribe: "_INBOX.>"}`)
	boss.must("STREAM.CREATE.AUDIT", streamConfig("AUDIT", `"subjects":["work.audited"],"no_ack":true`))
	boss.must("STREAM.CREATE.QUEUE", streamConfig("QUEUE", `"subjects":["work.queued"]`))
	ann := testkit.JoinAs(t, s, "ann")
	ann.Send("PUB work.audited bob.inbox.1 0\r\n\r\nPUB work.queued bob.inbox.2 0\r\n\r\n")
	ann.Want(`-ERR 'Permissions Violation for Publish with Reply of "bob.inbox.2"'`)
}

// TestConsumersOfOthersDeliverToTheirInboxes: a user with a private inbox may create and restore them.
func TestConsumersOfOthersDeliverToTheirInboxes(t *testing.T) {
	_, ann, s := withAnn(t, `{publish: ["$JS.API.>", "$JS.SNAPSHOT.>"], subscribe: "ann.inbox.>"}`)
	ann.nc = testkit.Connect(t, s, nats.UserInfo("ann", "ann"), nats.CustomInboxPrefix("ann.inbox"))
	if why := ann.restore("S", `"description":""`, &jsapi.ConsumerConfig{Durable: "c", DeliverSubject: nats.NewInbox()}); why != "" {
		t.Fatal(why)
	}
	ann.must("CONSUMER.CREATE.S.d", consumerConfig("S", "d", deliverTo(nats.NewInbox())))
}

func TestRequestLosesTheFieldsOfServers(t *testing.T) {
	p, _ := restrictedPublisher(t)
	const mark = "Dunlin-Denied: republish\r\n"
	for _, name := range []string{"Dunlin-Stream-Id", "Dunlin-Revision", "Dunlin-Term", "Dunlin-Again"} {
		header := "NATS/1.0\r\n" + mark + name + ": 1\r\nA: b\r\n\r\n"
		if got := checked(t, p, "$JS.API.STREAM.INFO.S", header, ""); string(got) != "NATS/1.0\r\n"+mark+"A: b\r\n\r\n" {
			t.Errorf("a call has the header %q", got)
		}
		if got := checked(t, p, "mine.x", header, ""); string(got) != header {
			t.Errorf("an ordinary message has the header %q", got)
		}
	}
}

const serviceOfA = `accounts {
	A { jetstream: enabled, users: [{user: a, password: a}], exports: [{service: "$JS.API.>"}, {service: "who"}] }
	B {
		jetstream: enabled
		users: [{user: b, password: b}, {user: worker, password: worker, permissions: {publish: "A.STREAM.INFO.*", allow_responses: true}}]
		imports: [{service: {account: A, subject: "$JS.API.>"}, to: "A.>"}, {service: {account: A, subject: "who"}}]
	}
}
`

// TestAnAnswerIsNoCallUnderAnotherName: allow_responses does not open an imported API.
func TestAnAnswerIsNoCallUnderAnotherName(t *testing.T) {
	t.Parallel()
	s := testkit.StartFromConfig(t, "home", serviceOfA+testkit.JetStreamBlock(t))
	a := &user{t: t, nc: testkit.ConnectAs(t, s, "a"), api: jsapi.Prefix("")}
	worker := &user{t: t, nc: testkit.ConnectAs(t, s, "worker"), api: "A."}
	a.must("STREAM.CREATE.S", streamConfig("S", `"subjects":["s"]`))
	a.store("s", nil)
	work := testkit.Must[*nats.Subscription](t)(worker.nc.SubscribeSync("work"))
	worker.must("STREAM.INFO.S", "")
	(&user{t: t, nc: testkit.ConnectAs(t, s, "b")}).send("work", "A.STREAM.PURGE.S", "")
	worker.send(testkit.Must[*nats.Msg](t)(work.NextMsg(testkit.Patience)).Reply, "_INBOX.x", "")
	worker.must("STREAM.INFO.S", "")
	if n := worker.stored("S", "s"); n != 1 {
		t.Errorf("the stream has %d messages", n)
	}
}

// TestOnlyTheServerNamesTheRequester: some clients ignore the case of header names.
func TestOnlyTheServerNamesTheRequester(t *testing.T) {
	t.Parallel()
	s := testkit.StartFromConfig(t, "home", serviceOfA+testkit.JetStreamBlock(t))
	a, b := testkit.ConnectAs(t, s, "a"), &user{t: t, nc: testkit.ConnectAs(t, s, "b"), api: jsapi.Prefix("")}
	requests := testkit.Must[*nats.Subscription](t)(a.SubscribeSync("who"))
	testkit.Publish(t, a, "flush", "")
	b.must("STREAM.CREATE.S", streamConfig("S", `"subjects":["s"],"republish":{"src":"s","dest":"who"}`))
	for _, to := range []string{"who", "s"} {
		b.publish(&nats.Msg{Subject: to, Header: nats.Header{strings.ToLower(broker.RequestInfo): {"forged"}, "Other": {"kept"}}})
		header := fmt.Sprint(testkit.Must[*nats.Msg](t)(requests.NextMsg(testkit.Patience)).Header)
		if strings.Contains(header, "forged") || !strings.Contains(header, "kept") {
			t.Errorf("through %s, the service gets the header %s", to, header)
		}
	}
}
