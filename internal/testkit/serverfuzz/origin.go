package serverfuzz

import (
	"fmt"
	"time"

	"dunlin/internal/proto/jsapi"
)

// fakeAPI is the prefix of an API that no server is behind.
const fakeAPI = "in.api"

// poseAsOrigin creates a stream that copies another server's, and then answers and delivers in place of that server.
func (w *world) poseAsOrigin(d dice) {
	p, f := w.speaker(d), filler{d, "a"}
	origin := &jsapi.StreamSource{Name: "R", External: &jsapi.ExternalStream{APIPrefix: fakeAPI, DeliverPrefix: "dlv"}}
	if !p.leaf { // clients may not publish with the reply subjects of deliveries
		origin.External.DeliverPrefix = jsapi.RelayMsgs
	}
	if d.oneIn(3) {
		origin.SubjectTransforms = []jsapi.SubjectTransform{{Source: d.pattern("a"), Destination: d.destination()}}
	}
	config := jsapi.StreamConfig{Name: "Z", Replicas: pick(d, 1, w.replicas), Mirror: origin, AllowDirect: true}
	if p.leaf && d.oneIn(2) {
		config.Mirror, config.Sources = nil, []*jsapi.StreamSource{origin}
	}
	f.change(&config, d.IntN(2))
	p.subscribe(fakeAPI+".>", "", "3")
	p.request("$JS.API.STREAM.DELETE.Z", nil, nil, responseTime)
	p.request("$JS.API.STREAM.CREATE.Z", nil, d.encode(config), responseTime)
	w.sleep(10 * time.Millisecond)
	p.mu.Lock()
	caller := p.caller
	p.caller = ""
	p.mu.Unlock()
	if caller == "" {
		return
	}
	deliver := origin.External.DeliverPrefix + ".fed"
	consumer := jsapi.ConsumerInfo{Stream: "R", Name: "c", Config: &jsapi.ConsumerConfig{DeliverSubject: d.mostly(deliver)}}
	f.change(&consumer, d.IntN(2))
	p.publish(caller, "", d.rareHeader(), d.encode(consumer))
	w.sleep(time.Millisecond)
	p.deliver(d, deliver)
}

// deliver sends what a push consumer would.
func (p *peer) deliver(d dice, to string) {
	seq := uint64(0)
	for i := range 1 + d.IntN(5) {
		seq += pick(d, 1, 1, uint64(d.number()))
		at, subject := time.Now().UnixNano(), d.mostly(d.literal("a"))
		if d.odd() {
			at = d.extreme()
		}
		ack := fmt.Sprintf("$JS.ACK.R.c.1.%d.%d.%d.%s", seq, i+1, at, d.numeral())
		reply := ack + "@" + subject
		if !p.leaf {
			reply = jsapi.RelayReply + subject + "." + ack
		}
		p.publish(to, reply, d.someHeader(2), d.body())
	}
	status := pick(d, "100 Idle Heartbeat", "100 FlowControl Request", "409 Consumer Deleted")
	header := fmt.Appendf(nil, "NATS/1.0 %s\r\nNats-Last-Consumer: %s\r\nNats-Consumer-Stalled: %s\r\n\r\n", status, d.numeral(), d.subject())
	p.publish(to, pick(d, "", d.subject()), header, nil)
}
