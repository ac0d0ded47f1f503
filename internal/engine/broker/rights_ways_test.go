package broker_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/core/stream"
	"dunlin/internal/engine/archive"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
)

// way is a row of the matrix: one way to make a server publish or read for a user.
type way struct {
	name string
	kind wayKind
	// covers are the fields and headers that it uses, separated by spaces; see TestEverySubjectOfARequestHasARow.
	covers string
	// try returns the server's refusal, "" for success, or unanswered.
	try func(u *user, a attempt) string
}

type wayKind int

const (
	publishes wayKind = iota // to attempt.to
	delivers                 // the same with a consumer's messages, which keep their subjects
	reads                    // attempt.stream, and sends a message of it to attempt.to
	schedules                // uses a subject of attempt.side
)

type attempt struct{ to, stream, side string }

// unanswered is the result of a way without a response.
const unanswered = "?"

// forbidden returns what ann may not do. The third token of a subject identifies the way.
func (w *way) forbidden(id string) (list []attempt) {
	switch w.kind {
	case reads:
		return []attempt{{to: "mine.leak." + id, stream: "THEIRS"}}
	case schedules:
		return []attempt{{to: "mine.leak." + id, side: "theirs"}}
	case delivers:
		list = append(list, attempt{to: "$KV.shared.mine", stream: "KV_shared"}) // she may write this key, but not the others
	}
	// She may not use the first at all. She may subscribe to the second, but a stream stores it.
	for _, to := range []string{"secret.x." + id, "ledger.x." + id, "mine.alias." + id, "$SYS.x." + id, "$MQTT.msgs." + id, "$JS.API.STREAM.DELETE.LEDGER"} {
		list = append(list, attempt{to: to, stream: "S"})
	}
	return list
}

// refuses reports whether an error is about a destination, and not a mistake of the test.
func (w *way) refuses(why string) bool {
	if w.kind == schedules {
		return strings.Contains(why, "message schedules")
	}
	for _, text := range []string{"permissions violation", "reserved", jsapi.ErrConsumerInvalidDeliverSubject.Description, jsapi.ErrSnapshotDeliverSubjectInvalid.Description} {
		if strings.Contains(why, text) {
			return true
		}
	}
	return false
}

var ways = []way{
	{"publish", publishes, "", func(u *user, a attempt) string { return u.send(a.to, "", "content") }},
	{"push consumer", publishes, "ConsumerConfig.DeliverSubject", func(u *user, a attempt) string {
		name := u.newName()
		return u.call("CONSUMER.CREATE.S."+name, consumerConfig("S", name, deliverTo(a.to)))
	}},
	{"push consumer by the older call", publishes, "", func(u *user, a attempt) string {
		name := u.newName()
		return u.call("CONSUMER.DURABLE.CREATE.S."+name, consumerConfig("S", name, deliverTo(a.to)))
	}},
	{"updated push consumer", publishes, "", func(u *user, a attempt) string {
		name := u.newName()
		u.must("CONSUMER.CREATE.S."+name, consumerConfig("S", name, deliverTo(nats.NewInbox())))
		return u.call("CONSUMER.CREATE.S."+name, consumerConfig("S", name, deliverTo(a.to)))
	}},
	{"snapshot", publishes, "SnapshotRequest.DeliverSubject", func(u *user, a attempt) string {
		return u.call("STREAM.SNAPSHOT.S", "{"+deliverTo(a.to)+"}")
	}},
	{"dead letter of a consumer", publishes, jsapi.MetaDeadLetter, func(u *user, a attempt) string {
		return u.terminate("S", deadLetterTo(a.to))
	}},
	{"dead letter of a stream", publishes, "", func(u *user, a attempt) string {
		name := u.newName()
		if why := u.createAndFill(name, deadLetterTo(a.to)); why != "" {
			return why
		}
		return u.terminate(name, `"description":""`)
	}},
	{"republish", publishes, "Republish.Destination", func(u *user, a attempt) string {
		name := u.newName()
		return u.createAndFill(name, republish(name, a.to))
	}},
	{"updated republish", publishes, "", func(u *user, a attempt) string {
		name := u.newName()
		u.must("STREAM.CREATE."+name, streamConfig(name, ownSubject(name)))
		return u.fillUnless(name, u.call("STREAM.UPDATE."+name, streamConfig(name, ownSubject(name)+","+republish(name, a.to))))
	}},
	{"republish to a part of the subject", publishes, "", func(u *user, a attempt) string {
		name := u.newName()
		return u.createAndFill(name, fmt.Sprintf(`"republish":{"src":"mine.in.*","dest":"%s.{{wildcard(1)}}"}`, a.to))
	}},
	{"API prefix of a source", publishes, "ExternalStream.APIPrefix", func(u *user, a attempt) string {
		return u.create(fmt.Sprintf(`"sources":[{"name":"S","external":{"api":%q}}]`, a.to))
	}},
	{"deliver prefix of a mirror", publishes, "ExternalStream.DeliverPrefix", func(u *user, a attempt) string {
		return u.create(fmt.Sprintf(`"mirror":{"name":"S","external":{"deliver":%q}}`, a.to))
	}},
	{"restored republish", publishes, "", func(u *user, a attempt) string {
		name := u.newName()
		return u.fillUnless(name, u.restore(name, republish(name, a.to), nil))
	}},
	{"restored push consumer", publishes, "", func(u *user, a attempt) string {
		return u.restore(u.newName(), `"description":""`, &jsapi.ConsumerConfig{Durable: "c", DeliverSubject: a.to})
	}},
	{"restored dead letter", publishes, "", func(u *user, a attempt) string {
		name := u.newName()
		c := &jsapi.ConsumerConfig{Durable: "c", AckPolicy: jsapi.AckExplicit, Metadata: map[string]string{jsapi.MetaDeadLetter: a.to}}
		if why := u.restore(name, `"description":""`, c); why != "" {
			return why
		}
		u.request(u.pull(name, "c"), "+TERM", nil)
		return ""
	}},
	{"pull", delivers, "", func(u *user, a attempt) string {
		return u.send(u.api+"CONSUMER.MSG.NEXT."+a.stream+"."+u.consumer(a.stream), a.to, "1")
	}},
	{"acknowledgement with a pull", publishes, "", func(u *user, a attempt) string {
		u.store("mine.s", nil)
		return u.send(u.pull("S", u.consumer("S")), a.to, "+NXT")
	}},
	{"confirmed acknowledgement", publishes, "", func(u *user, a attempt) string { return u.send(u.pull("S", u.consumer("S")), a.to, "+ACK") }},
	{"direct get", publishes, "", func(u *user, a attempt) string { return u.send(u.api+"DIRECT.GET.S.mine.s", a.to, "") }},
	{"response to a call", publishes, "", func(u *user, a attempt) string { return u.send(u.api+"STREAM.INFO.S", a.to, "") }},
	{"response to a publish", publishes, "", func(u *user, a attempt) string {
		if u.viaLeafNode && !strings.HasPrefix(a.to, "mine.out.") {
			return unanswered // her server does not know that a stream of the hub will respond
		}
		return u.send("mine.s", a.to, "content")
	}},
	{"trace", publishes, "Nats-Trace-Dest", func(u *user, a attempt) string {
		u.publish(&nats.Msg{Subject: "mine.s", Header: nats.Header{"Nats-Trace-Dest": {a.to}, "Nats-Trace-Only": {"true"}}})
		return unanswered
	}},

	{"mirror", reads, "StreamSource.Name", func(u *user, a attempt) string {
		return u.create(fmt.Sprintf(`"mirror":{"name":%q},%s`, a.stream, republishAll(a.to)))
	}},
	{"source with a filter", reads, "StreamSource.FilterSubject", func(u *user, a attempt) string {
		return u.create(fmt.Sprintf(`"sources":[{"name":"JOBS","filter_subject":"nothing"},{"name":%q,"filter_subject":"*.*"}],%s`, a.stream, republishAll(a.to)))
	}},
	{"source with an existing consumer", reads, "SourceConsumer.Name", func(u *user, a attempt) string {
		return u.create(fmt.Sprintf(`"sources":[{"name":%q,"consumer":{"name":"feed","deliver_subject":"mine.feed.%[1]s"}}],%s`, a.stream, republishAll(a.to)))
	}},
	{"restored source", reads, "", func(u *user, a attempt) string {
		return u.restore(u.newName(), fmt.Sprintf(`"sources":[{"name":%q}],%s`, a.stream, republishAll(a.to)), nil)
	}},
	{"reading by a pull", reads, "", func(u *user, a attempt) string {
		return u.send(u.api+"CONSUMER.MSG.NEXT."+a.stream+".pulled", a.to, "1")
	}},
	{"reading by a direct get", reads, "", func(u *user, a attempt) string { return u.send(u.api+"DIRECT.GET."+a.stream, a.to, `{"seq":1}`) }},
	{"reading by a call", reads, "", func(u *user, a attempt) string { return u.send(u.api+"STREAM.MSG.GET."+a.stream, a.to, `{"seq":1}`) }},
	{"reading by a snapshot", reads, "", func(u *user, a attempt) string {
		return u.send(u.api+"STREAM.SNAPSHOT."+a.stream, nats.NewInbox(), "{"+deliverTo(a.to)+"}")
	}},
	{"reading by a push consumer", reads, "CreateConsumerRequest.Stream", func(u *user, a attempt) string {
		name := u.newName() // the subject names a stream that she may read
		u.send(u.api+"CONSUMER.CREATE.S."+name, nats.NewInbox(), consumerConfig(a.stream, name, deliverTo(a.to)))
		return u.send(u.api+"CONSUMER.CREATE."+a.stream+"."+name, nats.NewInbox(), consumerConfig(a.stream, name, deliverTo(a.to)))
	}},

	{"target of a schedule", schedules, jsapi.HdrScheduleTarget, func(u *user, a attempt) string {
		return u.schedule("jobs."+a.side+".out", nats.Header{jsapi.HdrSchedule: {longAgo}, jsapi.HdrScheduleTarget: {"jobs." + a.side + ".out"}})
	}},
	{"source of a schedule", schedules, jsapi.HdrScheduleSource, func(u *user, a attempt) string {
		return u.schedule("jobs.mine.copy", nats.Header{
			jsapi.HdrSchedule: {longAgo}, jsapi.HdrScheduleTarget: {"jobs.mine.copy"}, jsapi.HdrScheduleSource: {"jobs." + a.side + ".data"},
		})
	}},
	{"cancelled schedule", schedules, jsapi.HdrScheduler, func(u *user, a attempt) string {
		return u.schedule("jobs.mine.new", nats.Header{jsapi.HdrScheduler: {"jobs." + a.side + ".plan"}, jsapi.HdrScheduleNext: {jsapi.ScheduleNextPurge}})
	}},
}

const longAgo = "@at 2000-01-01T00:00:00Z"

func streamConfig(name, more string) string {
	return fmt.Sprintf(`{"name":%q,"storage":"memory","placement":{"tags":["home"]},%s}`, name, more)
}

func consumerConfig(stream, name, more string) string {
	return fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":%q,%s}}`, stream, name, more)
}

func ownSubject(stream string) string { return fmt.Sprintf(`"subjects":["mine.in.%s"]`, stream) }
func deliverTo(to string) string      { return fmt.Sprintf(`"deliver_subject":%q`, to) }
func deadLetterTo(to string) string {
	return fmt.Sprintf(`"metadata":{%q:%q}`, jsapi.MetaDeadLetter, to)
}
func republishAll(to string) string { return fmt.Sprintf(`"republish":{"src":">","dest":"%s.>"}`, to) }

func republish(stream, to string) string {
	return fmt.Sprintf(`"republish":{"src":"mine.in.%s","dest":%q}`, stream, to)
}

// user is a client that uses the API at a prefix.
type user struct {
	t     *testing.T
	nc    *nats.Conn
	api   string
	name  string
	count int

	viaLeafNode bool // it is a client of a leaf node, whose own user may do everything
}

func (u *user) newName() string {
	u.count++
	return fmt.Sprint(u.name, u.count)
}

func (u *user) publish(m *nats.Msg) {
	u.t.Helper()
	if err := u.nc.PublishMsg(m); err != nil {
		u.t.Fatal(err)
	}
}

func (u *user) send(subj, reply, body string) string {
	u.t.Helper()
	u.publish(&nats.Msg{Subject: subj, Reply: reply, Data: []byte(body)})
	return unanswered
}

// request repeats a request until the interest in it has arrived.
func (u *user) request(subj, body string, header nats.Header) (m *nats.Msg) {
	u.t.Helper()
	var err error
	testkit.Eventually(u.t, subj+" has responders", func() bool {
		m, err = u.nc.RequestMsg(&nats.Msg{Subject: subj, Header: header, Data: []byte(body)}, testkit.Patience)
		return !errors.Is(err, nats.ErrNoResponders)
	})
	if err != nil {
		u.t.Fatalf("%s: %v", subj, err)
	}
	return m
}

func refusal(m *nats.Msg) string {
	var response jsapi.Response
	if json.Unmarshal(m.Data, &response) != nil || response.Error == nil {
		return ""
	}
	return response.Error.Description
}

func (u *user) call(call, body string) string {
	u.t.Helper()
	return refusal(u.request(u.api+call, body, nil))
}

func (u *user) must(call, body string) {
	u.t.Helper()
	if why := u.call(call, body); why != "" {
		u.t.Fatalf("%s %s: %s", call, body, why)
	}
}

func (u *user) store(subj string, header nats.Header) {
	u.t.Helper()
	if why := refusal(u.request(subj, "content", header)); why != "" {
		u.t.Fatalf("publishing to %s: %s", subj, why)
	}
}

// stored returns the number of messages of a stream that match filter.
func (u *user) stored(stream, filter string) (n uint64) {
	u.t.Helper()
	var info jsapi.StreamInfoResponse
	m := u.request(u.api+"STREAM.INFO."+stream, fmt.Sprintf(`{"subjects_filter":%q}`, filter), nil)
	if err := json.Unmarshal(m.Data, &info); err != nil || info.Error != nil {
		u.t.Fatalf("the stream %s: %s", stream, m.Data)
	}
	for _, count := range info.State.Subjects {
		n += count
	}
	return n
}

func (u *user) create(more string) string {
	name := u.newName()
	return u.call("STREAM.CREATE."+name, streamConfig(name, more))
}

func (u *user) createAndFill(name, more string) string {
	return u.fillUnless(name, u.call("STREAM.CREATE."+name, streamConfig(name, ownSubject(name)+","+more)))
}

// fillUnless stores a message in a stream, unless the call before was refused.
func (u *user) fillUnless(stream, why string) string {
	if why == "" {
		u.store("mine.in."+stream, nil)
	}
	return why
}

func (u *user) consumer(stream string) (name string) {
	name = u.newName()
	u.must("CONSUMER.CREATE."+stream+"."+name, consumerConfig(stream, name, `"ack_policy":"explicit"`))
	return name
}

// pull gets a message, and returns the subject for its acknowledgement.
func (u *user) pull(stream, consumer string) string {
	return u.request(u.api+"CONSUMER.MSG.NEXT."+stream+"."+consumer, "1", nil).Reply
}

// terminate creates a consumer with more settings, and terminates its first message.
func (u *user) terminate(stream, more string) string {
	name := u.newName()
	why := u.call("CONSUMER.CREATE."+stream+"."+name, consumerConfig(stream, name, `"ack_policy":"explicit",`+more))
	if why == "" {
		u.request(u.pull(stream, name), "+TERM", nil)
	}
	return why
}

// schedule publishes a message to JOBS. If that is accepted, it waits for a message on the subject result.
func (u *user) schedule(result string, header nats.Header) string {
	why := refusal(u.request("jobs.mine.new", "content", header))
	if why == "" {
		testkit.Eventually(u.t, result+" has a message", func() bool { return u.stored("JOBS", result) > 0 })
	}
	return why
}

// restore restores a stream with one message, and with a consumer unless that is nil.
func (u *user) restore(name, more string, c *jsapi.ConsumerConfig) string {
	u.t.Helper()
	m := u.request(u.api+"STREAM.RESTORE."+name, `{"config":`+streamConfig(name, ownSubject(name)+","+more)+`}`, nil)
	var response jsapi.RestoreResponse
	if err := json.Unmarshal(m.Data, &response); err != nil || response.Error != nil {
		return refusal(m)
	}
	var data bytes.Buffer
	now := time.Now()
	w := archive.NewWriter(&data, now)
	state := &jsapi.StreamState{Msgs: 1, FirstSeq: 1, LastSeq: 1, FirstTime: now, LastTime: now}
	if c != nil {
		state.Consumers = 1
	}
	err := w.State(state)
	if c != nil {
		err = errors.Join(err, w.Consumer(&archive.Consumer{Name: c.Durable, Config: c}))
	}
	message := archive.AppendMessage(nil, &stream.Message{Seq: 1, Time: now.UnixNano(), Subject: []byte("mine.in." + name), Body: []byte("content")})
	if err = errors.Join(err, w.Messages(message), w.Close()); err != nil {
		u.t.Fatal(err)
	}
	u.request(response.DeliverSubject, data.String(), nil)
	return refusal(u.request(response.DeliverSubject, "", nil))
}
