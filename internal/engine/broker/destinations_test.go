package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/core/account"
	"dunlin/internal/core/perm"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
	"dunlin/internal/testkit"
)

// restricted is a sender that may publish below "mine" and to the API, and subscribe below "inbox".
type restricted struct {
	countingSink
	set *perm.Set
}

func (r *restricted) MayPublish(subj []byte) bool { return r.set.CanPublish(subj) }
func (r *restricted) Permissions() perm.Set       { return r.set.Copy() }

// restrictedPublisher returns its publisher in an account with a stream that stores "inbox.stored.>".
func restrictedPublisher(t testing.TB, more ...string) (*broker.Publisher, *account.Account) {
	set, err := perm.Compile(&perm.Permissions{
		Publish: &perm.Subjects{Allow: append(more, "mine.>", "$JS.API.>")}, Subscribe: &perm.Subjects{Allow: []string{"inbox.>", "push workers"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	acc := account.New("A")
	acc.Stored.Set(func(pattern string, _ bool) []string {
		if strings.HasPrefix(pattern, "inbox.stored.") {
			return []string{"inbox.stored.>"}
		}
		return nil
	})
	p := broker.New(acc, 1)
	p.Origin, p.MayControl = &restricted{set: set}, true
	return p, acc
}

// checked returns the header of a message after Check.
func checked(t *testing.T, p *broker.Publisher, subj, header, body string) []byte {
	var m wire.Msg
	m.Compose(nil, []byte(subj), nil, []byte(header), []byte(body))
	if !p.Check(&m, m.Subject) || string(m.Body[m.Header:]) != body {
		t.Fatalf("the message to %s is refused or damaged", subj)
	}
	return m.Body[:m.Header]
}

var oddHeaders = []string{
	"", "x", "NATS/1.0 100\r\n\r\n", "NATS/1.0\r\n\r\n\r\n", "NATS/1.0\r\nA: b", "NATS/1.0\nA: b\n\n", "NATS/1.0\r\nDunlin-Denied: other\r\n\r\n",
}

func TestNoHeaderHidesAMark(t *testing.T) {
	p, acc := restrictedPublisher(t)
	for _, header := range oddHeaders {
		for to, denied := range map[string]bool{"theirs": true, "inbox.stored.x": true, "inbox.x": false, "mine.x": false, "push": false} {
			c := jsapi.ConsumerConfig{DeliverSubject: to, DeliverGroup: "workers"}
			got := checked(t, p, "$JS.API.CONSUMER.CREATE.S", header, string(jsapi.Encode(jsapi.CreateConsumerRequest{Config: c})))
			if broker.Denied(acc, got, &c.Destinations("S")[0]) != denied {
				t.Errorf("for %s, the header %q becomes %q", to, header, got)
			}
		}
	}
}

func TestNoHeaderHidesATraceOrASchedule(t *testing.T) {
	p, _ := restrictedPublisher(t)
	for _, form := range []string{"NATS/1.0\r\n%s\r\n\r\n", "NATS/1.0 100\r\n%s\r\n\r\n", "%s\r\n\r\n", "NATS/1.0\n%s\n\n", "NATS/1.0\r\n\r\n%s"} {
		for _, fields := range []string{"Nats-Trace-Dest: %s", "Nats-Schedule: @hourly\r\nNats-Schedule-Target:%s", "Nats-Scheduler: %s"} {
			for to, kept := range map[string]bool{"theirs.x": false, "mine.x": true} {
				header := fmt.Sprintf(form, fmt.Sprintf(fields, to))
				stored := string(broker.StoredHeader(checked(t, p, "mine.in", header, "body")))
				if strings.Contains(stored, to) != kept || strings.Contains(stored, "Dunlin-") {
					t.Errorf("the header %q is stored as %q", header, stored)
				}
			}
		}
	}
}

func TestMarksAreBounded(t *testing.T) {
	p, acc := restrictedPublisher(t)
	c := jsapi.StreamConfig{Name: "S"}
	for range 2000 {
		c.Sources = append(c.Sources, &jsapi.StreamSource{Name: "O", External: &jsapi.ExternalStream{APIPrefix: "theirs"}})
	}
	header := checked(t, p, "$JS.API.STREAM.CREATE.S", "", string(jsapi.Encode(c)))
	if last := c.Destinations(jsapi.Prefix(""))[1999]; len(header) > 5<<10 || !broker.Denied(acc, header, &last) {
		t.Errorf("the header has %d bytes, or allows the last source", len(header))
	}
}

func TestRightsOfARestorer(t *testing.T) {
	var many []string
	for i := range 5000 {
		many = append(many, fmt.Sprint("subject.", i))
	}
	const forged = "NATS/1.0\r\nDunlin-Denied-Except: {}\r\n\r\n"
	for _, more := range [][]string{nil, many} {
		p, acc := restrictedPublisher(t, more...)
		user := broker.RestorerOf(acc, "", checked(t, p, "$JS.API.STREAM.RESTORE.S", forged, "{}"))
		for to, denied := range map[string]bool{"theirs": true, "mine.x": more != nil} { // permissions that are too long do not count
			if user.Denied(&jsapi.Destination{Subject: to}) != denied {
				t.Errorf("with %d more permissions, %s is denied: %t", len(more), to, !denied)
			}
			if header := user.CheckHeader([]byte("NATS/1.0\r\nNats-Trace-Dest: " + to + "\r\n\r\n")); strings.Contains(string(header), to) == denied {
				t.Errorf("with %d more permissions, a trace to %s is restored as %q", len(more), to, header)
			}
		}
	}
}

// pulling returns a function that checks a pull with a reply subject.
func pulling(t testing.TB, api, reply string) func() {
	p, _ := restrictedPublisher(t)
	var pull, m wire.Msg
	pull.Compose(nil, []byte(api+"CONSUMER.MSG.NEXT.ORDERS.work"), []byte(reply), nil, []byte("1"))
	return func() {
		if m = pull; !p.Check(&m, m.Subject) {
			t.Fatal("the pull is refused")
		}
	}
}

var inboxes = []string{"_INBOX.0123456789012345678901.1", "inbox.0123456789012345678901.1"}

func TestCheckOfAPullAllocatesNothing(t *testing.T) {
	for _, reply := range inboxes {
		for _, api := range []string{jsapi.Prefix(""), jsapi.Prefix("hub")} { // only a request to another domain is marked
			if n := testing.AllocsPerRun(100, pulling(t, api, reply)); n > 0 {
				t.Errorf("%v allocations at %s with the reply subject %s", n, api, reply)
			}
		}
	}
}

// TestCheckOfAFastBatchAllocatesNothing: each of its messages has another reply subject.
func TestCheckOfAFastBatchAllocatesNothing(t *testing.T) {
	p, _ := restrictedPublisher(t)
	messages := make([]wire.Msg, 101)
	for i := range messages {
		messages[i].Compose(nil, []byte("mine.a"), fmt.Appendf(nil, "inbox.batch.10.ok.%d.1.$FI", i+2), nil, []byte("x"))
	}
	n := testing.AllocsPerRun(len(messages)-1, func() {
		if !p.Check(&messages[0], messages[0].Subject) {
			t.Fatal("the message is refused")
		}
		messages = messages[1:]
	})
	if n > 0 {
		t.Errorf("%v allocations per message", n)
	}
}

func BenchmarkCheckOfAPull(b *testing.B) {
	for _, reply := range inboxes {
		b.Run(reply[:5], func(b *testing.B) {
			check := pulling(b, jsapi.Prefix(""), reply)
			b.ReportAllocs()
			for b.Loop() {
				check()
			}
		})
	}
}

// TestReservedSubjectsAreRefusedForEveryUser compares with the errors of nats-server.
func TestReservedSubjectsAreRefusedForEveryUser(t *testing.T) {
	t.Parallel()
	s, _ := testkit.StartStreams(t, t.TempDir())
	u, raw := &user{t: t, nc: testkit.Connect(t, s), api: jsapi.Prefix("")}, testkit.Join(t, s.Address(), "")
	u.must("STREAM.CREATE.S", `{"name":"S"}`)
	for _, to := range []string{"$JS.API.STREAM.DELETE.S", "$JS.hub.API.INFO", "$JS.FC.S.c.x", "$JS.EVENT.x", "$SYS.x", "$MQTT.msgs.x", "_GR_.a.b.c"} {
		for _, c := range [][3]string{
			{"CONSUMER.CREATE.S.c", consumerConfig("S", "c", deliverTo(to)), jsapi.ErrConsumerInvalidDeliverSubject.Description},
			{"STREAM.SNAPSHOT.S", "{" + deliverTo(to) + "}", jsapi.ErrSnapshotDeliverSubjectInvalid.Description},
			{"STREAM.UPDATE.S", `{"name":"S",` + republish("S", to) + "}", "reserved for the server"},
		} {
			if why := u.call(c[0], c[1]); !strings.Contains(why, c[2]) {
				t.Errorf("%s %s: %q", c[0], c[1], why)
			}
		}
		header := "NATS/1.0\r\nNats-Trace-Dest: " + to + "\r\n\r\n"
		raw.Send("PUB a %s 0\r\n\r\nHPUB a %d %[2]d\r\n%s\r\n", to, len(header), header)
		raw.Want(fmt.Sprintf("-ERR 'Permissions Violation for Publish with Reply of %q'", to), fmt.Sprintf("-ERR 'Permissions Violation for Publish to %q'", to))
	}
}

// In account B, the API and some subjects of A have other names. ann may use those below "mine".
const importingAccounts = `accounts {
	A {
		jetstream: enabled, users: [{user: a, password: a}]
		exports: [{service: "$JS.API.>", response_type: stream}, {service: "in.>"}, {stream: "out.>"}]
		imports: [{service: {account: B, subject: "mine.back.>"}, to: "back.>"}]
	}
	B {
		users: [{user: b, password: b}, {user: ann, password: ann, permissions: {publish: ["A.>", "mine.>"], subscribe: ["_INBOX.>", "mine.>"]}}]
		exports: [{service: "mine.back.>"}]
		imports: [
			{service: {account: A, subject: "$JS.API.>"}, to: "A.>"}
			{service: {account: A, subject: "in.ann.>"}, to: "mine.in.>"}, {service: {account: A, subject: "in.bob.>"}, to: "theirs.in.>"}
			{stream: {account: A, subject: "out.ann.>"}, to: "mine.out.>"}, {stream: {account: A, subject: "out.bob.>"}, to: "theirs.out.>"}
		]
	}
}
`

// TestRightsThroughAnImport: a user of another account may choose the subjects that she can use through imports.
func TestRightsThroughAnImport(t *testing.T) {
	t.Parallel()
	home, entry := cluster("").start(t, logins{config: importingAccounts})
	boss := &user{t: t, nc: testkit.ConnectAs(t, home, "a"), api: jsapi.Prefix("")}
	ann := &user{t: t, nc: testkit.ConnectAs(t, entry, "ann"), api: "A.", name: "ann"}
	testkit.Eventually(t, "the stream is created", func() bool { return boss.call("STREAM.CREATE.S", streamConfig("S", `"subjects":["s"]`)) == "" })
	for _, c := range []struct {
		to               string
		deliver, publish bool
	}{
		{"in.ann.x", true, true}, {"out.ann.x", true, false}, {"back.x", true, false},
		{"in.bob.x", false, false}, {"out.bob.x", false, false}, {"mine.x", false, false},
	} {
		name := ann.newName()
		if why := ann.call("CONSUMER.CREATE.S."+name, consumerConfig("S", name, deliverTo(c.to))); why == "" != c.deliver {
			t.Errorf("a consumer that delivers to %s: %q", c.to, why)
		}
		if why := ann.create(republish(name, c.to)); why == "" != c.publish {
			t.Errorf("a stream that republishes to %s: %q", c.to, why)
		}
	}
	// The reply subject is in her own account.
	b := testkit.ConnectAs(t, entry, "b")
	replies := testkit.Must[*nats.Subscription](t)(b.SubscribeSync("*.reply"))
	testkit.Publish(t, b, "flush", "")
	for range 2 { // responses keep their order
		ann.send("A.STREAM.INFO.S", "theirs.reply", "")
		ann.send("A.STREAM.INFO.S", "mine.reply", "")
		if m := testkit.Must[*nats.Msg](t)(replies.NextMsg(testkit.Patience)); m.Subject != "mine.reply" {
			t.Errorf("a response reached %s", m.Subject)
		}
	}
}

// TestEachMessageIsChecked: consecutive messages whose lines are the same usually skip the checks.
func TestEachMessageIsChecked(t *testing.T) {
	t.Parallel()
	home, _ := topologies["one server"].start(t, configuredLogins(t, jsapi.Prefix("")))
	boss, ann := &user{t: t, nc: testkit.ConnectAs(t, home, "boss"), api: jsapi.Prefix("")}, testkit.JoinAs(t, home, "ann")
	boss.must("STREAM.CREATE.JOBS", streamConfig("JOBS", `"subjects":["jobs.>"],"allow_msg_schedules":true`))
	var messages string
	for _, to := range []string{"jobs.mine.1", "jobs.mine.2", "jobs.mine.3", "jobs.theirs"} {
		header := "NATS/1.0\r\nNats-Schedule: @hourly\r\nNats-Schedule-Target: " + to + "\r\n\r\n"
		messages += fmt.Sprintf("HPUB jobs.mine.new %d %[1]d\r\n%s\r\n", len(header), header)
	}
	ann.Send("%s", messages)
	ann.Sync()
	boss.store("jobs.last", nil)
	if got := boss.request(boss.api+"STREAM.INFO.JOBS", "", nil).Data; !strings.Contains(string(got), `"last_seq":4,`) {
		t.Errorf("want three schedules and another message in %s", got)
	}
}

// TestPermissionsCoverTheOwnDomain: only a single server maps the subjects of its domain to those without one.
func TestPermissionsCoverTheOwnDomain(t *testing.T) {
	t.Parallel()
	_, entry := cluster("hub").start(t, configuredLogins(t, jsapi.Prefix("")))
	ann := testkit.JoinAs(t, entry, "ann")
	ann.Send("PUB $JS.hub.API.STREAM.INFO.S 0\r\n\r\nPUB $JS.hub.API.STREAM.DELETE.THEIRS 0\r\n\r\n")
	ann.Want(`-ERR 'Permissions Violation for Publish to "$JS.hub.API.STREAM.DELETE.THEIRS"'`)
}

// TestDeliveryIntoABucketOfADomain: the message has its own subject, which may be shorter than the domain's prefix.
func TestDeliveryIntoABucketOfADomain(t *testing.T) {
	t.Parallel()
	home, _ := cluster("hub").start(t, configuredLogins(t, jsapi.Prefix("")))
	boss := &user{t: t, nc: testkit.ConnectAs(t, home, "boss"), api: jsapi.Prefix("")}
	testkit.Eventually(t, "the stream is created", func() bool { return boss.call("STREAM.CREATE.S", streamConfig("S", `"subjects":["s"]`)) == "" })
	boss.must("STREAM.CREATE.KV_b", streamConfig("KV_b", `"subjects":["$KV.b.k"]`))
	boss.store("s", nil)
	boss.must("CONSUMER.CREATE.S.c", consumerConfig("S", "c", deliverTo("$JS.hub.API.$KV.b.k")))
	testkit.Eventually(t, "the bucket has the message", func() bool { return boss.stored("KV_b", "s") == 1 })
}

// TestMirrorAnswersOnlyFlowControl: a user can play the origin of her own mirror.
func TestMirrorAnswersOnlyFlowControl(t *testing.T) {
	t.Parallel()
	s, _ := testkit.StartStreams(t, t.TempDir())
	u, raw := &user{t: t, nc: testkit.Connect(t, s), api: jsapi.Prefix("")}, testkit.Join(t, s.Address(), "")
	requests := testkit.Must[*nats.Subscription](t)(u.nc.SubscribeSync("origin.>"))
	answers := make(chan *nats.Msg, 100_000)
	for _, subj := range []string{"theirs", "$JS.FC.O.c.x"} {
		testkit.Must[*nats.Subscription](t)(u.nc.ChanSubscribe(subj, answers))
	}
	u.must("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"O","external":{"api":"origin"}}}`)
	testkit.Eventually(t, "the mirror answers", func() bool {
		request := testkit.Must[*nats.Msg](t)(requests.NextMsg(testkit.Patience))
		var q jsapi.CreateConsumerRequest
		if err := jsapi.Decode(request.Data, &q, false); err != nil {
			t.Fatal(err)
		}
		u.send(request.Reply, "", string(jsapi.Encode(jsapi.ConsumerInfo{Name: "c", Config: &q.Config})))
		return testkit.Within(testkit.Patience/10, func() bool {
			for _, to := range []string{"theirs", "$JS.FC.O.c.x"} {
				header := "NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: 0\r\nNats-Consumer-Stalled: " + to + "\r\n\r\n"
				raw.Send("HPUB %s %d %[2]d\r\n%s\r\n", q.Config.DeliverSubject, len(header), header)
			}
			return len(answers) > 1
		})
	})
	for len(answers) > 0 {
		if m := <-answers; m.Subject == "theirs" {
			t.Fatal("the mirror publishes to a subject that its origin has chosen")
		}
	}
}

// TestFastSuffixGrantsNothing: a bucket stores a consumer's messages under their own subjects, so a pull into it needs
// permission for all of its keys, however the reply subject ends.
func TestFastSuffixGrantsNothing(t *testing.T) {
	for _, reply := range []string{"$KV.b.k", "$KV.b.$FI", "$KV.b.k.$FI", "$KV.b.1.1.$FI", "$KV.ok.1.1.$FI"} {
		p, _ := restrictedPublisher(t, "*.*.*", "$KV.*.*.*", "$KV.*.*.*.*")
		var m wire.Msg
		m.Compose(nil, []byte("$JS.API.CONSUMER.MSG.NEXT.ORDERS.work"), []byte(reply), nil, []byte("1"))
		if p.Check(&m, m.Subject) {
			t.Errorf("a pull may have the reply subject %s", reply)
		}
	}
}
