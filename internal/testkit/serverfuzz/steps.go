package serverfuzz

import (
	"time"

	"dunlin/internal/proto/jsapi"
)

// kinds are the kinds of steps. Their weights are about how often each occurs in a run.
var kinds = []struct {
	name   string
	weight int
	take   func(*world, dice)
}{
	{"publish", 60, (*world).publish},
	{"publish to a reserved subject", 15, (*world).publishReserved},
	{"subscribe", 25, (*world).subscribe},
	{"count", 6, (*world).count},
	{"schedule", 8, (*world).schedule},
	{"publish a batch", 14, (*world).publishBatch},
	{"respond", 25, (*world).respond},
	{"misbehave", 8, (*world).misbehave},
	{"call", 45, (*world).anyCall},
	{"configure a stream", 35, calling(jsapi.StreamCreate, jsapi.StreamUpdate)},
	{"configure a consumer", 35, calling(jsapi.ConsumerCreate, jsapi.ConsumerCreate, jsapi.ConsumerDurableCreate)},
	{"read", 35, calling(jsapi.ConsumerNext, jsapi.ConsumerNext, jsapi.DirectGet)},
	{"restore", 14, (*world).restore},
	{"pose as the origin of a copy", 6, (*world).poseAsOrigin},
	{"subscribe with MQTT", 20, (*world).mqttSubscribe},
	{"publish with MQTT", 25, (*world).mqttPublish},
	{"control an MQTT session", 15, (*world).mqttControl},
	{"monitor", 4, (*world).monitor},
	{"wait", 10, (*world).wait},
	{"restart", 1, func(w *world, d dice) { w.restart(!d.oneIn(4)) }},
}

func (w *world) take(number int) {
	d, total := newDice(w.seed, number, w.oddness), 0
	for _, kind := range kinds {
		total += kind.weight
	}
	n := d.IntN(total)
	for _, kind := range kinds {
		if n -= kind.weight; n < 0 {
			w.note("step %d: %s", number, kind.name)
			w.flood.weight.Store(0)
			kind.take(w, d)
			return
		}
	}
}

func (w *world) wait(d dice) {
	span := pick(d, 150*time.Millisecond, 600*time.Millisecond, 1100*time.Millisecond, 2500*time.Millisecond)
	if d.oneIn(12) {
		span = 35 * time.Second // longer than most defaults
	}
	w.sleep(span)
}
