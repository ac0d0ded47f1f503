package serverfuzz

import (
	"bytes"
	"encoding/json"
	"reflect"
	"time"

	"dunlin/internal/proto/jsapi"
)

// lastCall is the last call of the API.
const lastCall = jsapi.AccountStreamCancelMove

// requestTypes has the type of the body for each call that has one.
var requestTypes = map[jsapi.Call]any{
	jsapi.StreamCreate: jsapi.StreamConfigRequest{}, jsapi.StreamUpdate: jsapi.StreamConfigRequest{},
	jsapi.StreamNames: jsapi.StreamsRequest{}, jsapi.StreamList: jsapi.StreamsRequest{}, jsapi.StreamInfoCall: jsapi.StreamInfoRequest{},
	jsapi.StreamPurge: jsapi.PurgeRequest{}, jsapi.StreamSnapshot: jsapi.SnapshotRequest{}, jsapi.StreamRestore: jsapi.RestoreRequest{},
	jsapi.StreamPeerRemove: jsapi.PeerRequest{}, jsapi.StreamPeerEvacuate: jsapi.PeerRequest{}, jsapi.StreamStepDown: jsapi.StepDownRequest{},
	jsapi.MsgGet: jsapi.MsgGetRequest{}, jsapi.MsgDelete: jsapi.MsgDeleteRequest{}, jsapi.DirectGet: jsapi.MsgGetRequest{},
	jsapi.ConsumerCreate: jsapi.CreateConsumerRequest{}, jsapi.ConsumerDurableCreate: jsapi.CreateConsumerRequest{},
	jsapi.ConsumerNames: jsapi.Paging{}, jsapi.ConsumerList: jsapi.Paging{}, jsapi.ConsumerPauseCall: jsapi.PauseRequest{},
	jsapi.ConsumerUnpin: jsapi.UnpinRequest{}, jsapi.ConsumerReset: jsapi.ResetRequest{}, jsapi.ConsumerNext: jsapi.PullRequest{},
	jsapi.ConsumerStepDown: jsapi.StepDownRequest{}, jsapi.ConsumerPeerRemove: jsapi.PeerRequest{}, jsapi.ConsumerPeerEvacuate: jsapi.PeerRequest{},
	jsapi.MetaStepDown: jsapi.StepDownRequest{}, jsapi.MetaRescueCall: jsapi.RescueRequest{},
	jsapi.ServerRemove: jsapi.ServerPeerRequest{}, jsapi.ServerEvacuate: jsapi.ServerPeerRequest{}, jsapi.AccountStreamMove: jsapi.StreamMoveRequest{},
}

// responseTime is how long a step waits for a response. Odd requests often get none.
const responseTime = 200 * time.Millisecond

// address returns the subject of a call, with as many names as the call takes.
func address(d dice, call jsapi.Call) jsapi.Address {
	stream, consumer, account := d.streamName(), d.consumerName(), pick(d, "A", "BYSTANDER")
	for _, a := range []jsapi.Address{{Stream: stream, Consumer: consumer}, {Stream: stream}, {}} {
		if a.Call = call; call >= jsapi.AccountPurge {
			a.Account, a.Consumer = account, ""
		}
		if parsed, ok := jsapi.ParseAddress(a.String()); ok && parsed == a {
			return a
		}
	}
	panic("no subject for " + call.String())
}

func (w *world) anyCall(d dice) {
	w.call(d, jsapi.AccountInfo+jsapi.Call(d.IntN(int(lastCall))))
}

// calling returns a step that makes one of the calls.
func calling(calls ...jsapi.Call) func(*world, dice) {
	return func(w *world, d dice) { w.call(d, pick(d, calls...)) }
}

func (w *world) call(d dice, call jsapi.Call) {
	p, to := w.speaker(d), address(d, call)
	var body []byte
	if request := w.newRequest(d, &to); request != nil {
		body = d.encode(request)
	}
	if d.oneIn(20) {
		to.Domain = pick(d, "hub", "edge")
	}
	subject := to.String()
	if d.odd() && d.oneIn(2) {
		subject = d.spoil(subject)
	}
	if d.odd() {
		p.publish(subject, pick(d, "", d.subject(), d.spoil("in.1")), d.rareHeader(), body)
		return
	}
	response := p.request(subject, d.rareHeader(), body, responseTime)
	if bytes.HasPrefix(response, []byte(`{"type"`)) && !bytes.Contains(response, []byte(`"error"`)) {
		w.accepted++
		w.remember(to, body)
	}
}

// remember keeps a configuration that was accepted, so that later steps can change a part of it.
func (w *world) remember(to jsapi.Address, body []byte) {
	var stream jsapi.StreamConfig
	var consumer jsapi.CreateConsumerRequest
	switch to.Call {
	case jsapi.StreamCreate, jsapi.StreamUpdate:
		if json.Unmarshal(body, &stream) == nil {
			w.streams[to.Stream] = &stream
		}
	case jsapi.ConsumerCreate, jsapi.ConsumerDurableCreate:
		if json.Unmarshal(body, &consumer) == nil {
			w.consumers[to.Stream+"."+to.Consumer] = &consumer.Config
		}
	}
}

// newRequest returns the body of a call, or nil. It may change the names in the address to match.
func (w *world) newRequest(d dice, to *jsapi.Address) any {
	if requestTypes[to.Call] == nil {
		return nil
	}
	if to.Call == jsapi.StreamCreate || to.Call == jsapi.StreamRestore {
		to.Stream = d.mostly("X", "Y", "Z", to.Stream)
	}
	f, request := filler{d, homeOf(to.Stream)}, reflect.New(reflect.TypeOf(requestTypes[to.Call])).Interface()
	switch q := request.(type) {
	case *jsapi.StreamConfigRequest:
		q.StreamConfig = w.usualStream(f, to.Stream)
		if old := w.streams[to.Stream]; old != nil && to.Call == jsapi.StreamUpdate {
			q.StreamConfig = *old
		}
		f.change(q, pick(d, 1, 2, 4))
	case *jsapi.RestoreRequest:
		q.Config = w.usualStream(f, to.Stream)
		f.change(&q.Config, pick(d, 0, 0, 2))
		f.change(&q.State, 2)
	case *jsapi.CreateConsumerRequest:
		to.Consumer = d.mostly(to.Consumer, "e", "f")
		q.Stream, q.Config = to.Stream, f.consumer(to.Consumer)
		if old := w.consumers[to.Stream+"."+to.Consumer]; old != nil && !d.oneIn(4) {
			q.Config = *old
			f.change(&q.Config, 2)
		}
		if d.oneIn(4) {
			f.change(q, 1)
		}
	case *jsapi.PullRequest:
		if old := w.consumers[to.Stream+"."+to.Consumer]; old != nil && len(old.PriorityGroups) > 0 {
			q.Group = old.PriorityGroups[0]
		}
		q.Batch, q.Expires = int(d.number()), d.duration()
		f.change(q, 1)
	case *jsapi.SnapshotRequest:
		q.DeliverSubject = "in.push"
		f.change(q, 2)
	default:
		f.change(q, pick(d, 1, 2, 2))
	}
	return request
}

// usualStream returns a configuration that would be accepted, with a combination of settings that chance alone rarely finds.
func (w *world) usualStream(f filler, name string) jsapi.StreamConfig {
	d := f.dice
	c := jsapi.StreamConfig{Name: name, Subjects: []string{d.mostly(f.home + ".>")}, Replicas: pick(d, 1, w.replicas), AllowDirect: true}
	switch source := f.source(); d.IntN(10) {
	case 0:
		c.Subjects, c.Mirror = nil, &source
	case 1, 2:
		c.Sources, c.AllowMsgCounter = []*jsapi.StreamSource{&source}, source.Name == "K"
	case 3:
		c.Retention = pick(d, jsapi.RetainInterest, jsapi.RetainWork)
	case 4:
		c.MaxMsgsPer, c.MaxAge, c.DeleteMarkerTTL = d.number(), d.duration(), d.duration()
	case 5:
		c.Republish = &jsapi.Republish{Source: f.home + pick(d, ".>", ".*"), Destination: d.destination(), HeadersOnly: d.oneIn(3)}
	case 6:
		c.SubjectTransform = &jsapi.SubjectTransform{Source: f.home + pick(d, ".>", ".*"), Destination: d.destination()}
	case 7:
		c.Discard, c.DiscardNewPer, c.MaxMsgsPer, c.AllowAtomic, c.AllowBatched = jsapi.DiscardNew, true, d.number(), true, true
	case 8:
		c.AllowMsgTTL, c.AllowMsgSchedules, c.AllowAtomic, c.Storage = true, true, true, pick(d, jsapi.FileStorage, jsapi.MemoryStorage)
	}
	return c
}

// consumer returns a configuration that is likely to be accepted.
func (f filler) consumer(name string) jsapi.ConsumerConfig {
	d := f.dice
	c := jsapi.ConsumerConfig{Name: name, Durable: pick(d, name, name, ""), AckPolicy: jsapi.AckExplicit}
	switch at := d.moment(); d.IntN(10) {
	case 0, 1:
		c.DeliverSubject = f.text("deliver_subject")
	case 2:
		c.DeliverSubject, c.FlowControl, c.Heartbeat = f.text("deliver_subject"), true, d.duration()
		c.AckPolicy = pick(d, jsapi.AckNone, jsapi.AckFlowControl)
	case 3:
		c.PriorityGroups, c.PriorityPolicy = []string{d.mostly("q")}, pick(d, jsapi.PriorityOverflow, jsapi.PriorityPinned, jsapi.PriorityPrioritized)
	case 4:
		c.DeliverPolicy, c.OptStartSeq = jsapi.DeliverByStartSequence, uint64(d.number())
	case 5:
		c.DeliverPolicy, c.OptStartTime = jsapi.DeliverByStartTime, &at
	case 6:
		c.DeliverPolicy, c.FilterSubject = jsapi.DeliverLastPerSubject, f.text("filter_subject")
	case 7:
		c.Metadata, c.MaxDeliver, c.AckWait = f.metadata(), int(d.number()), d.duration()
	}
	f.change(&c, pick(d, 0, 2, 4))
	return c
}
