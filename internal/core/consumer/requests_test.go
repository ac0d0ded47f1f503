package consumer

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dunlin/internal/proto/jsapi"
)

// turns lists the recipients in order.
type turns struct {
	crowd
	got []string
}

func (o *turns) Deliver(to string, _ uint64, _ jsapi.Delivery, _ string) bool {
	o.got = append(o.got, to)
	return true
}

// inLine contains requests in the order of arrival, in the simplest form.
type inLine []*asking

type asking struct {
	reply, pin      string
	priority, batch int
}

// next returns who gets the next message according to the policy, or -1 for nobody.
func (l *inLine) next(policy jsapi.PriorityPolicy, pinned *string) int {
	switch policy {
	case jsapi.PriorityPrioritized:
		best := -1
		for i, r := range *l {
			if best < 0 || r.priority < (*l)[best].priority {
				best = i
			}
		}
		return best
	case jsapi.PriorityPinned:
		if *pinned == "" && len(*l) > 0 {
			*pinned, (*l)[0].pin = "x", "x"
		}
		return slices.IndexFunc(*l, func(r *asking) bool { return r.pin == *pinned })
	}
	return min(0, len(*l)-1)
}

// TestWhoseTurnItIs compares the result with the simple implementation.
func TestWhoseTurnItIs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		policies := []jsapi.PriorityPolicy{jsapi.PriorityNone, jsapi.PriorityPrioritized, jsapi.PriorityPinned}
		config := &jsapi.ConsumerConfig{Name: "c", AckPolicy: jsapi.AckNone, PriorityPolicy: rapid.SampledFrom(policies).Draw(t, "policy"), PriorityGroups: []string{"g"}, PinnedTTL: 1000}
		m, out := &stored{}, &turns{}
		s := Start(config, m)
		d := NewDispatch(&jsapi.StreamConfig{Name: "S"}, config, &s, m, 1)
		var line inLine
		var want []string
		pinned := ""
		for step := range rapid.IntRange(1, 100).Draw(t, "steps") {
			switch rapid.IntRange(0, 5).Draw(t, "step") {
			case 0, 1, 2:
				r := &asking{reply: fmt.Sprint("r", step), priority: rapid.IntRange(0, priorityMax).Draw(t, "priority"), batch: rapid.IntRange(1, 3).Draw(t, "batch")}
				if rapid.Bool().Draw(t, "pinned") {
					r.pin = pinned
				}
				line = append(line, r)
				d.Pull(1, r.reply, &jsapi.PullRequest{Batch: r.batch, Group: "g", Priority: r.priority, ID: r.pin}, out)
			case 3:
				d.Unpin("admin", out)
				line = slices.DeleteFunc(line, func(r *asking) bool { return r.pin != "" })
				pinned = ""
			default:
				m.add("s", 1, 1)
			}
			d.Run(1, m, out)
			for uint64(len(want)) < m.last {
				i := line.next(config.PriorityPolicy, &pinned)
				if i < 0 {
					break
				}
				r := line[i]
				want = append(want, r.reply)
				line = slices.Delete(line, i, i+1)
				if r.batch--; r.batch > 0 {
					line = append(line, r)
				}
			}
			if !slices.Equal(out.got, want) {
				t.Fatalf("%v had their turn, want %v", out.got, want)
			}
		}
	})
}

// congested is an outlet that has no room for the subject "far" while full is set.
type congested struct {
	turns
	d        *Dispatch
	full     bool
	attempts int
	statuses []Status
}

func (o *congested) Deliver(to string, seq uint64, d jsapi.Delivery, pin string) bool {
	if to == "far" && o.full {
		o.attempts++
		o.d.Postpone()
		return false
	}
	return o.turns.Deliver(to, seq, d, pin)
}

func (o *congested) Status(_ string, s Status) { o.statuses = append(o.statuses, s) }

// congest starts a consumer of a stream with count messages.
func congest(config *jsapi.ConsumerConfig, count int) (*Dispatch, *stored, *congested) {
	m := &stored{}
	s := Start(config, m)
	d := NewDispatch(&jsapi.StreamConfig{Name: "S"}, config, &s, m, 1)
	for range count {
		m.add("s", 1, 1)
	}
	return d, m, &congested{d: d, full: true}
}

// TestRequestWithoutRoom: a client behind a full queue keeps its request, and does not hold up the others.
func TestRequestWithoutRoom(t *testing.T) {
	for _, policy := range []jsapi.PriorityPolicy{jsapi.PriorityNone, jsapi.PriorityPrioritized, jsapi.PriorityOverflow} {
		for _, noWait := range []bool{false, true} {
			d, m, out := congest(&jsapi.ConsumerConfig{Name: "c", AckPolicy: jsapi.AckNone, PriorityPolicy: policy, PriorityGroups: []string{"g"}}, 4)
			d.Pull(1, "far", &jsapi.PullRequest{Batch: 1, Group: "g", NoWait: noWait}, out)
			d.Pull(1, "near", &jsapi.PullRequest{Batch: 3, Group: "g", Priority: 1}, out)
			d.Run(1, m, out)
			next := d.Run(2, m, out)
			if len(out.got) != 3 || out.attempts != 1 || next <= 2 {
				t.Fatalf("policy %v: delivered to %v, with %d attempts in vain and the next at %d", policy, out.got, out.attempts, next)
			}
			out.full = false
			if d.Run(next, m, out); !slices.Equal(out.got[3:], []string{"far"}) || len(out.statuses) > 0 {
				t.Errorf("policy %v: delivered to %v, with the statuses %v", policy, out.got, out.statuses)
			}
		}
	}
}

// TestPinWithoutRoom: a client behind a full queue keeps its pin.
func TestPinWithoutRoom(t *testing.T) {
	config := &jsapi.ConsumerConfig{Name: "c", PriorityPolicy: jsapi.PriorityPinned, PriorityGroups: []string{"g"}, PinnedTTL: time.Minute}
	d, m, out := congest(config, 2)
	d.Pull(1, "far", &jsapi.PullRequest{Batch: 1, Group: "g"}, out)
	d.Pull(1, "near", &jsapi.PullRequest{Batch: 1, Group: "g"}, out)
	next := d.Run(1, m, out)
	out.full = false
	if d.Run(next, m, out); !slices.Equal(out.got, []string{"far"}) {
		t.Errorf("delivered to %v", out.got)
	}
}

// TestLostFlowControlRequest: a full queue may drop the request that lets a client acknowledge. Heartbeats repeat it.
func TestLostFlowControlRequest(t *testing.T) {
	d, m, out := congest(&jsapi.ConsumerConfig{
		Name: "c", DeliverSubject: "near", AckPolicy: jsapi.AckFlowControl, FlowControl: true, MaxAckPending: 2, Heartbeat: time.Second,
	}, 3)
	d.Bind(1, true)
	d.Run(d.Run(1, m, out), m, out)
	if s := out.statuses; len(s) != 2 || s[0].Reply == "" || s[1].Stalled != s[0].Reply {
		t.Errorf("the statuses are %+v, want a request and a heartbeat that names it", s)
	}
}
