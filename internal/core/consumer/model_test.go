package consumer

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dunlin/internal/proto/jsapi"
)

// model is what a client may expect for each message.
type model struct {
	t      *rapid.T
	msgs   stored
	stream jsapi.StreamConfig
	config jsapi.ConsumerConfig
	state  State
	d      *Dispatch
	now    int64
	wake   int64
	asked  int // number of requests so far

	told   map[uint64]*fate // delivered messages
	high   uint64           // the highest of them
	from   uint64           // earlier messages were skipped by a reset
	issued []jsapi.Delivery // that a client may still respond to
	lost   bool             // a crash since the last report: messages in flight may be delivered again at any time
}

type fate struct {
	last      jsapi.Delivery
	held      int64 // until then, nobody else gets it, unless its client gives it up
	acked     bool  // known to the consumer
	confirmed bool  // stored in the log
	exhausted bool
	giveUp    bool
}

func (m *model) Deliver(to string, _ uint64, d jsapi.Delivery, _ string) bool {
	found, _ := m.msgs.Next(nil, d.StreamSeq)
	if found.Seq != d.StreamSeq || !wanted(m.config.Filters(), found.Subject) {
		m.t.Fatalf("message %d is not there or not wanted", d.StreamSeq)
	}
	if m.now < m.state.PausedUntil {
		m.t.Fatalf("message %d is delivered during a pause", d.StreamSeq)
	}
	f := m.told[d.StreamSeq]
	switch {
	case f == nil:
		f = &fate{}
		m.told[d.StreamSeq] = f
		if d.StreamSeq < m.high || d.Count != 1 {
			m.t.Fatalf("%+v is new, but not in order", d)
		}
		if live := m.d.flight.live; live >= m.config.MaxAckPending {
			m.t.Fatalf("%d are unacknowledged, and another is delivered", live)
		}
	case f.confirmed || f.acked && !m.lost:
		m.t.Fatalf("%+v was acknowledged", d)
	case f.exhausted && !m.lost:
		m.t.Fatalf("%+v had all its deliveries", d)
	case !m.lost && !f.giveUp && m.now < f.held:
		m.t.Fatalf("%+v is held by a client for another %s", d, nanos(f.held-m.now))
	case !m.lost && d.Count != f.last.Count+1:
		m.t.Fatalf("%+v follows %+v", d, f.last)
	}
	if m.config.MaxDeliver > 0 && int(d.Count) > m.config.MaxDeliver {
		m.t.Fatalf("%+v is one too many", d)
	}
	m.high = max(m.high, d.StreamSeq)
	if left := m.msgs.Pending(m.config.Filters(), m.high+1); !m.lost && d.Pending != left {
		m.t.Fatalf("%+v, but %d are pending", d, left)
	}
	*f = fate{last: d, held: m.now + int64(m.d.ackWait(uint32(d.Count)))}
	m.issued = append(m.issued, d)
	return true
}

func (m *model) Status(string, Status) {}
func (m *model) MayDeliver() bool      { return true }
func (m *model) HeaderSize(uint64) int { return 0 }
func (m *model) NewID() string         { return "x" }
func (m *model) Listens(string) bool   { return true }

func (m *model) Note(e Event) {
	if e.Kind == Exhausted {
		f := m.told[e.StreamSeq]
		if !m.lost && (int(e.Count) != m.config.MaxDeliver || m.now < f.held && !f.giveUp) {
			m.t.Fatalf("%+v is exhausted too early", e)
		}
		f.exhausted = true
	}
}

func (m *model) there(seq uint64) bool {
	found, ok := m.msgs.Next(nil, seq)
	return ok && found.Seq == seq
}

func (m *model) run() { m.wake = m.d.Run(m.now, &m.msgs, m) }

func (m *model) lead() { m.d = NewDispatch(&m.stream, &m.config, &m.state, &m.msgs, m.now) }

// reset moves back or forward. Messages delivered earlier no longer belong to their clients.
func (m *model) reset(seq uint64) {
	m.commit()
	if _, err := m.state.Apply(m.now, AppendReset(nil, seq)); err != nil {
		m.t.Fatal(err)
	}
	m.d.Restart(&m.state, &m.msgs, m.now)
	m.told, m.issued, m.from, m.high = map[uint64]*fate{}, nil, seq, seq-1
	m.run()
}

// commit reports, and removes messages that everybody has settled, as in a work queue.
func (m *model) commit() {
	command, ok := m.d.Report(nil)
	if !ok {
		return
	}
	done, err := m.state.Apply(m.now, command)
	if err != nil {
		m.t.Fatal(err)
	}
	for _, r := range done.Acked {
		for seq := r.First; seq <= r.Last; seq++ {
			if m.state.Needs(seq) {
				m.t.Fatalf("message %d is acknowledged and needed", seq)
			}
			if m.stream.Retention != jsapi.RetainLimits {
				m.msgs.remove(seq)
			}
		}
	}
	for seq, f := range m.told {
		f.confirmed = f.confirmed || f.acked
		if !f.acked && m.stream.Retention != jsapi.RetainLimits && m.there(seq) && !m.state.Needs(seq) {
			m.t.Fatalf("message %d is not acknowledged, and the stream may remove it: %+v", seq, m.state)
		}
	}
}

func (m *model) pass(d time.Duration) {
	until := m.now + int64(d)
	for m.wake != 0 && m.wake <= until {
		m.now = max(m.now, m.wake)
		m.run()
	}
	m.now = until
	m.run()
}

func (m *model) pull(p jsapi.PullRequest) {
	m.asked++
	m.d.Pull(m.now, fmt.Sprint("r", m.asked), &p, m)
	m.run()
}

func (m *model) answer(t *rapid.T, body string) {
	if len(m.issued) == 0 {
		t.Skip("nothing was delivered")
	}
	i := rapid.IntRange(0, len(m.issued)-1).Draw(t, "delivery")
	d := m.issued[i]
	f := m.told[d.StreamSeq]
	current := d.Count == f.last.Count
	ack := jsapi.ParseAck([]byte(body))
	switch ack.Kind {
	case jsapi.AckDone, jsapi.AckTerm:
		f.acked = f.acked || !f.exhausted || m.config.AckPolicy == jsapi.AckExplicit && m.stream.Retention != jsapi.RetainLimits
		for seq, before := range m.told {
			if m.config.AckPolicy == jsapi.AckAll && seq <= d.StreamSeq {
				before.acked = before.acked || !before.exhausted
			}
		}
	case jsapi.AckAgain:
		if current {
			f.held, f.giveUp = m.now+int64(ack.Delay), ack.Delay == 0
		}
	case jsapi.AckProgress:
		if current && !f.exhausted {
			f.held, f.giveUp = m.now+int64(m.d.ackWait(uint32(d.Count))), false
		}
	}
	m.d.Ack(m.now, d, ack, m)
	m.run()
}

// TestModel performs random actions of clients, time and crashes.
func TestModel(t *testing.T) { rapid.Check(t, checkModel) }

func checkModel(t *rapid.T) {
	m := &model{t: t, now: int64(time.Hour), told: map[uint64]*fate{}}
	m.stream = jsapi.StreamConfig{Name: "S", Replicas: 1, Retention: rapid.SampledFrom([]jsapi.Retention{jsapi.RetainLimits, jsapi.RetainWork}).Draw(t, "retention")}
	policies := []jsapi.AckPolicy{jsapi.AckExplicit, jsapi.AckAll}
	if m.stream.Retention == jsapi.RetainWork {
		policies = policies[:1]
	}
	m.config = jsapi.ConsumerConfig{
		Durable: "c", AckPolicy: rapid.SampledFrom(policies).Draw(t, "ack policy"), AckWait: time.Second,
		MaxDeliver:     rapid.SampledFrom([]int{-1, 1, 3}).Draw(t, "max deliver"),
		MaxAckPending:  rapid.IntRange(1, 5).Draw(t, "max ack pending"),
		FilterSubjects: rapid.SampledFrom([][]string{nil, {"s.0"}, {"s.0", "s.1"}, {"s.*", "*.1"}}).Draw(t, "filters"),
	}
	if err := jsapi.CheckConsumer(&m.config, &jsapi.ConsumerScope{Stream: &m.stream}); err != nil {
		t.Fatal(err)
	}
	m.state = Start(&m.config, &m.msgs)
	m.lead()
	t.Repeat(map[string]func(*rapid.T){
		"publish": func(t *rapid.T) {
			for range rapid.IntRange(1, 4).Draw(t, "messages") {
				m.msgs.add(rapid.SampledFrom([]string{"s.0", "s.1", "s.2"}).Draw(t, "subject"), 10, m.now)
			}
			m.run()
		},
		"pull": func(t *rapid.T) {
			m.pull(jsapi.PullRequest{
				Batch: rapid.IntRange(1, 4).Draw(t, "batch"), NoWait: rapid.Bool().Draw(t, "no wait"),
				Expires: rapid.SampledFrom([]time.Duration{0, time.Second, time.Minute}).Draw(t, "expires"),
			})
		},
		"ack":      func(t *rapid.T) { m.answer(t, "+ACK") },
		"ack 2":    func(t *rapid.T) { m.answer(t, "") },
		"nak":      func(t *rapid.T) { m.answer(t, "-NAK") },
		"nak late": func(t *rapid.T) { m.answer(t, "-NAK 700ms") },
		"progress": func(t *rapid.T) { m.answer(t, "+WPI") },
		"term":     func(t *rapid.T) { m.answer(t, "+TERM") },
		"time": func(t *rapid.T) {
			m.pass(time.Duration(rapid.IntRange(1, 2000).Draw(t, "ms")) * time.Millisecond)
		},
		"commit": func(*rapid.T) { m.commit() },
		"restart": func(*rapid.T) {
			m.commit()
			m.lead()
			m.run()
		},
		"crash": func(*rapid.T) {
			m.lost = true
			for _, f := range m.told {
				f.acked = f.confirmed
			}
			m.lead()
			m.run()
		},
		"remove": func(t *rapid.T) {
			if len(m.msgs.msgs) > 0 {
				m.msgs.remove(m.msgs.msgs[rapid.IntRange(0, len(m.msgs.msgs)-1).Draw(t, "which")].Seq)
			}
		},
		"reset": func(t *rapid.T) {
			if m.stream.Retention == jsapi.RetainLimits {
				m.reset(rapid.Uint64Range(1, m.msgs.last+2).Draw(t, "next"))
			}
		},
		"purge": func(t *rapid.T) {
			for range rapid.IntRange(0, len(m.msgs.msgs)).Draw(t, "messages") {
				m.msgs.remove(m.msgs.msgs[0].Seq)
			}
			m.d.Purge(&m.msgs)
			m.run()
		},
	})
	m.drain()
}

// drain acknowledges everything, and expects that every message has been delivered.
func (m *model) drain() {
	for range 50 + len(m.msgs.msgs) {
		m.pull(jsapi.PullRequest{Batch: 100, Expires: time.Second})
		for _, d := range m.issued {
			if f := m.told[d.StreamSeq]; !f.exhausted {
				f.acked = true
			}
			m.d.Ack(m.now, d, jsapi.Ack{Kind: jsapi.AckDone}, m)
		}
		m.pass(2 * time.Second)
	}
	for _, found := range m.msgs.msgs {
		if f := m.told[found.Seq]; found.Seq >= m.from && wanted(m.config.Filters(), found.Subject) && (f == nil || !f.acked && !f.exhausted) {
			m.t.Fatalf("message %d never came to its end: %+v", found.Seq, f)
		}
	}
	if m.d.flight.live != 0 || m.d.flight.entries.len() != 0 {
		m.t.Fatalf("%d messages are on their way for ever", m.d.flight.live)
	}
}
