package consumer

import (
	"testing"
	"time"

	"dunlin/internal/proto/jsapi"
)

// led is a push consumer and the server that leads it.
type led struct {
	config jsapi.ConsumerConfig
	msgs   stored
	state  State
	d      *Dispatch
	out    collect
}

func lead(now int64, config *jsapi.ConsumerConfig) *led {
	l := &led{config: *config}
	l.config.Name, l.config.AckPolicy, l.config.DeliverSubject = "c", jsapi.AckExplicit, "d"
	l.restart(now)
	return l
}

func (l *led) restart(now int64) {
	l.d = NewDispatch(&jsapi.StreamConfig{Name: "S"}, &l.config, &l.state, &l.msgs, now)
	l.d.Bind(now, true)
}

// run returns the deliveries.
func (l *led) run(now int64) []jsapi.Delivery {
	l.out = nil
	l.d.Run(now, &l.msgs, &l.out)
	return l.out
}

func (l *led) report(t *testing.T, now int64) {
	t.Helper()
	command, ok := l.d.Report(nil)
	if !ok {
		t.Fatal("nothing to report")
	}
	if _, err := l.state.Apply(now, command); err != nil {
		t.Fatal(err)
	}
	l.state.Join(&l.config, &l.msgs)
	again, err := ReadState(l.state.AppendTo(nil))
	if err != nil {
		t.Fatal(err)
	}
	l.state = again
}

// TestManyHandouts: a message that nobody acknowledges does not keep the times of all later ones in memory, and the
// remaining times stay correct.
func TestManyHandouts(t *testing.T) {
	const ms, kept = int64(time.Millisecond), 500
	l := lead(1, &jsapi.ConsumerConfig{MaxDeliver: -1, AckWait: time.Hour, FilterSubject: "a"})
	for i := range int64(3000) {
		now := (i + 1) * 200 * ms
		l.msgs.add("a", 1, now)
		l.msgs.add("b", 1, now)
		for _, got := range l.run(now) {
			if i > 0 && i != kept {
				l.d.Ack(now, got, jsapi.Ack{Kind: jsapi.AckDone}, &l.out)
			}
		}
		l.report(t, now)
	}
	if n := len(l.state.handouts); n > 2*handoutsMany {
		t.Errorf("%d times are kept for 2 messages", n)
	}
	l.restart(3001 * 200 * ms)
	if l.d.Flying() != 2 {
		t.Fatalf("%d messages are on their way", l.d.Flying())
	}
	for i, want := range []int64{200 * ms, (kept + 1) * 200 * ms} {
		if e := l.d.flight.entries.at(i); e.at != want {
			t.Errorf("message %d was delivered at %s, want %s", e.seq, nanos(e.at), nanos(want))
		}
	}
}

// TestRestsWithMessagesInFlight: a consumer that has redelivered many messages, and now waits for their acknowledgements,
// does not ask to be run again before something is due.
func TestRestsWithMessagesInFlight(t *testing.T) {
	const ackWait = int64(time.Minute)
	l := lead(1, &jsapi.ConsumerConfig{MaxDeliver: -1, AckWait: time.Duration(ackWait)})
	for range 2 * keptWhenIdle {
		l.msgs.add("a", 1, 1)
	}
	for _, now := range []int64{1, 1 + ackWait} {
		if n := len(l.run(now)); n != 2*keptWhenIdle {
			t.Fatalf("%d messages were delivered", n)
		}
	}
	if next := l.d.Run(1+ackWait+idleAfter, &l.msgs, &l.out); next != 1+2*ackWait {
		t.Errorf("it wants to run again after %s, instead of when the messages are due again", time.Duration(next-1))
	}
}
