//go:build !race

package consumer

import (
	"runtime"
	"testing"
	"time"

	"dunlin/internal/proto/jsapi"
)

// nowhere is an outlet without any cost.
type nowhere struct{ last jsapi.Delivery }

func (n *nowhere) Deliver(_ string, _ uint64, d jsapi.Delivery, _ string) bool {
	n.last = d
	return true
}
func (n *nowhere) Status(string, Status) {}
func (n *nowhere) Note(Event)            {}
func (n *nowhere) MayDeliver() bool      { return true }
func (n *nowhere) HeaderSize(uint64) int { return 0 }
func (n *nowhere) NewID() string         { return "x" }
func (n *nowhere) Listens(string) bool   { return true }

// endless is a stream that always has another message.
type endless struct{ stored }

func (e *endless) Next(_ []string, seq uint64) (Meta, bool) {
	return Meta{Seq: seq, Time: 1, Size: 128, Subject: "s"}, seq <= e.last
}
func (e *endless) Pending(_ []string, seq uint64) uint64 { return e.last + 1 - min(seq, e.last+1) }
func (e *endless) First() uint64                         { return 1 }

func newEndless(t testing.TB, config jsapi.ConsumerConfig) (*endless, *Dispatch) {
	e := &endless{}
	stream := &jsapi.StreamConfig{Name: "S", Replicas: 1}
	if err := jsapi.CheckConsumer(&config, &jsapi.ConsumerScope{Stream: stream}); err != nil {
		t.Fatal(err)
	}
	s := Start(&config, e)
	return e, NewDispatch(stream, &config, &s, e, 1)
}

// flowing returns a function that delivers and acknowledges one message per call, with some in flight.
func flowing(t testing.TB, config jsapi.ConsumerConfig) func() {
	e, d := newEndless(t, config)
	out := &nowhere{}
	now := int64(1)
	const inFlight = 500
	d.Bind(now, true)
	d.Pull(now, "r", &jsapi.PullRequest{Batch: 1 << 40}, out)
	var command []byte
	return func() {
		now += int64(time.Microsecond)
		e.last++
		d.Run(now, e, out)
		if e.last > inFlight {
			d.Ack(now, jsapi.Delivery{StreamSeq: e.last - inFlight, Count: 1}, jsapi.Ack{Kind: jsapi.AckDone}, out)
		}
		if d.Unreported() >= 1000 {
			command, _ = d.Report(command[:0])
		}
	}
}

func TestDeliveryAllocatesNothing(t *testing.T) {
	for name, config := range map[string]jsapi.ConsumerConfig{
		"pull": {Name: "c", AckPolicy: jsapi.AckExplicit},
		"push": {Name: "c", AckPolicy: jsapi.AckExplicit, DeliverSubject: "d"},
		"none": {Name: "c", DeliverSubject: "d"},
	} {
		step := flowing(t, config)
		for range 10000 {
			step()
		}
		if n := testing.AllocsPerRun(10000, step); n != 0 {
			t.Errorf("%s: to deliver and acknowledge costs %v allocations", name, n)
		}
	}
}

func BenchmarkDeliverAndAck(b *testing.B) {
	step := flowing(b, jsapi.ConsumerConfig{Name: "c", AckPolicy: jsapi.AckExplicit})
	b.ReportAllocs()
	for b.Loop() {
		step()
	}
}

// TestIdleConsumersAreSmall creates 5,000 consumers that were once busy.
func TestIdleConsumersAreSmall(t *testing.T) {
	const consumers, most = 5000, 1500
	e := &endless{}
	e.last = 300
	stream := &jsapi.StreamConfig{Name: "S", Replicas: 1}
	config := &jsapi.ConsumerConfig{Name: "c", AckPolicy: jsapi.AckExplicit, AckWait: time.Second, MaxDeliver: -1}
	type both struct {
		s State
		d *Dispatch
	}
	all := make([]both, consumers)
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := heap()
	out := &nowhere{}
	for i := range all {
		c := &all[i]
		c.d = NewDispatch(stream, config, &c.s, e, 1)
		c.d.Pull(1, "r", &jsapi.PullRequest{Batch: 200}, out)
		c.d.Run(1, e, out)
		for seq := uint64(1); seq <= 200; seq++ {
			c.d.Ack(2, jsapi.Delivery{StreamSeq: seq, Count: 1}, jsapi.Ack{Kind: jsapi.AckDone}, out)
		}
		if command, ok := c.d.Report(nil); ok {
			if _, err := c.s.Apply(1, command); err != nil {
				t.Fatal(err)
			}
		}
		for next := c.d.Run(2, e, out); next != 0; {
			next = c.d.Run(next, e, out)
		}
	}
	if each := (heap() - before) / consumers; each > most {
		t.Errorf("an idle consumer holds %d bytes, more than %d", each, most)
	}
	runtime.KeepAlive(all)
}

// BenchmarkManyWait delivers to one of 50,000 requests. Each client sends another request after it has got a message.
func BenchmarkManyWait(b *testing.B) {
	for name, policy := range map[string]jsapi.PriorityPolicy{"first come": jsapi.PriorityNone, "prioritized": jsapi.PriorityPrioritized, "pinned": jsapi.PriorityPinned} {
		b.Run(name, func(b *testing.B) {
			config := jsapi.ConsumerConfig{Name: "c", AckPolicy: jsapi.AckNone, MaxWaiting: 1 << 20, PriorityPolicy: policy}
			if policy != jsapi.PriorityNone {
				config.PriorityGroups = []string{"g"}
			}
			e, d := newEndless(b, config)
			out, now := &nowhere{}, int64(1)
			ask := func(i int) {
				r := jsapi.PullRequest{Batch: 1, Group: "g", Expires: 30 * time.Second}
				if policy == jsapi.PriorityPrioritized {
					r.Priority = i % 10
				}
				d.Pull(now, "r", &r, out)
			}
			for i := range 50_000 {
				now += 600 * int64(time.Microsecond)
				ask(i)
			}
			for i := 0; b.Loop(); i++ {
				now += 600 * int64(time.Microsecond)
				e.last++
				d.Run(now, e, out)
				ask(i)
			}
		})
	}
}
