package consumer

import (
	"bytes"
	"testing"

	"dunlin/internal/proto/jsapi"
)

// FuzzCommand reads arbitrary data as a command and as a checkpoint.
func FuzzCommand(f *testing.F) {
	c := Command{epoch: 0, delivered: Mark{9, 12}, floor: Mark{2, 2}, Acked: []Range{{4, 6}, {9, 9}}, dead: ranges{{7, 7}}, again: []Redelivery{{Seq: 3, Count: 2}}}
	f.Add(c.appendTo(nil))
	f.Add(AppendReset(nil, 7))
	f.Add(AppendPause(nil, 1<<60))
	s := State{Delivered: Mark{9, 12}, settled: ranges{{4, 6}}, dead: ranges{{1, 1}}, again: []Redelivery{{Seq: 3, Count: 2}}}
	f.Add(s.AppendTo(nil))
	s.handouts = []handout{{Mark{4, 4}, 1e18}, {Mark{9, 12}, 2e18}}
	f.Add(s.AppendTo(nil))
	f.Fuzz(func(t *testing.T, text []byte) {
		var s State
		if _, err := s.Apply(1, text); err == nil {
			if _, err := ReadState(s.AppendTo(nil)); err != nil {
				t.Errorf("%x leads to %+v, which cannot be read: %v", text, s, err)
			}
		}
		if s, err := ReadState(text); err == nil {
			again, err := ReadState(s.AppendTo(nil))
			if err != nil || !bytes.Equal(again.AppendTo(nil), s.AppendTo(nil)) {
				t.Errorf("%x: %+v became %+v, %v", text, s, again, err)
			}
		}
	})
}

func TestAppliedTwice(t *testing.T) {
	c := Command{delivered: Mark{9, 12}, floor: Mark{2, 2}, Acked: []Range{{4, 6}}, dead: ranges{{7, 7}}, again: []Redelivery{{Seq: 3, Count: 2}}}
	var s State
	for range 2 { // like a replay that started before the checkpoint
		if _, err := s.Apply(1, c.appendTo(nil)); err != nil {
			t.Fatal(err)
		}
	}
	want := State{
		Delivered: Mark{9, 12}, Floor: Mark{2, 2}, settled: ranges{{4, 7}}, dead: ranges{{7, 7}}, again: []Redelivery{{Seq: 3, Count: 2, at: 1}},
		handouts: []handout{{Mark{9, 12}, 1}},
	}
	if !bytes.Equal(s.AppendTo(nil), want.AppendTo(nil)) {
		t.Errorf("%+v, want %+v", s, want)
	}
}

// TestReportFromBeforeAReset: the positions of the reset stay, but acknowledgements count.
func TestReportFromBeforeAReset(t *testing.T) {
	var s State
	late := Command{delivered: Mark{9, 12}, floor: Mark{2, 2}, Acked: []Range{{5, 5}}}
	for _, command := range [][]byte{AppendReset(nil, 4), late.appendTo(nil)} {
		if _, err := s.Apply(1, command); err != nil {
			t.Fatal(err)
		}
	}
	if s.Delivered != (Mark{0, 3}) || s.Floor != (Mark{0, 3}) || s.Needs(5) || !s.Needs(4) || !s.Needs(6) {
		t.Errorf("%+v", s)
	}
}

// TestAckForTheLeaderBefore: an acknowledgement arrives before the new leader has done anything. The leader does not
// know that the message was delivered.
func TestAckForTheLeaderBefore(t *testing.T) {
	var m stored
	for range 3 {
		m.add("s", 1, 1)
	}
	var s State
	config := &jsapi.ConsumerConfig{Name: "c", AckPolicy: jsapi.AckExplicit}
	stream := &jsapi.StreamConfig{Name: "S"}
	d := NewDispatch(stream, config, &s, &m, 1)
	d.Ack(1, jsapi.Delivery{StreamSeq: 2, Count: 1}, jsapi.Ack{Kind: jsapi.AckDone}, &collect{})
	d.Ack(1, jsapi.Delivery{StreamSeq: 9, Count: 1}, jsapi.Ack{Kind: jsapi.AckDone}, &collect{}) // invalid
	command, _ := d.Report(nil)
	if done, err := s.Apply(1, command); err != nil || len(done.Acked) != 1 || done.Acked[0] != (Range{2, 2}) {
		t.Fatalf("%+v, %v", done, err)
	}
	for _, d := range []*Dispatch{d, NewDispatch(stream, config, &s, &m, 1)} {
		out := &collect{}
		d.Pull(1, "r", &jsapi.PullRequest{Batch: 9}, out)
		d.Run(1, &m, out)
		if len(*out) != 2 || (*out)[0].StreamSeq != 1 || (*out)[1].StreamSeq != 3 {
			t.Errorf("delivered %+v", *out)
		}
	}
}

// TestManySubjects checks that each subject is only looked at once.
func TestManySubjects(t *testing.T) {
	const subjects = 16000
	m := &wide{stored: stored{last: 3 * subjects}, subjects: subjects}
	config := &jsapi.ConsumerConfig{Name: "c", DeliverPolicy: jsapi.DeliverLastPerSubject, FilterSubject: ">", DeliverSubject: "d"}
	s := Start(config, m)
	d := NewDispatch(&jsapi.StreamConfig{Name: "S"}, config, &s, m, 1)
	d.Bind(1, true)
	out := &collect{}
	for d.Run(1, m, out) == 1 {
	}
	if len(*out) != subjects {
		t.Fatalf("%d messages, want %d", len(*out), subjects)
	}
	if m.looks > 2*subjects {
		t.Errorf("%d looks at %d subjects", m.looks, subjects)
	}
	for i, got := range *out {
		if got.StreamSeq != uint64(2*subjects+i+1) || got.Pending != uint64(subjects-i-1) {
			t.Fatalf("message %d is %+v", i, got)
		}
	}
}

// wide contains three messages for each of many subjects, one subject after another, three times.
type wide struct {
	stored
	subjects uint64
	looks    uint64
}

func (w *wide) First() uint64 { return 1 }
func (w *wide) Next(_ []string, seq uint64) (Meta, bool) {
	return Meta{Seq: seq, Time: 1, Size: 1}, seq <= w.last
}
func (w *wide) Pending(_ []string, seq uint64) uint64 { return w.last + 1 - min(seq, w.last+1) }
func (w *wide) At(seq uint64) (Meta, bool)            { return w.Next(nil, seq) }
func (w *wide) Lasts(_ []string, visit func(subject uint32, seq uint64)) {
	for i := w.subjects; i > 0; i-- {
		visit(uint32(i), 2*w.subjects+i)
		w.looks++
	}
}

type collect []jsapi.Delivery

func (c *collect) Deliver(_ string, _ uint64, d jsapi.Delivery, _ string) bool {
	*c = append(*c, d)
	return true
}
func (c *collect) Status(string, Status) {}
func (c *collect) Note(Event)            {}
func (c *collect) MayDeliver() bool      { return true }
func (c *collect) HeaderSize(uint64) int { return 0 }
func (c *collect) NewID() string         { return "x" }
func (c *collect) Listens(string) bool   { return true }

// A single message that nobody can process must not make the consumer remember every later one.
func TestAPoisonedMessageCostsNoMemory(t *testing.T) {
	m := &stored{}
	config := &jsapi.ConsumerConfig{Name: "c", FilterSubject: "a", AckPolicy: jsapi.AckExplicit, MaxDeliver: -1, DeliverSubject: "d"}
	var s State
	d := NewDispatch(&jsapi.StreamConfig{Name: "S"}, config, &s, m, 1)
	d.Bind(1, true)
	out := &collect{}
	for range 3000 {
		m.add("a", 1, 1)
		m.add("b", 1, 1)
		*out = (*out)[:0]
		d.Run(1, m, out)
		for _, got := range *out {
			if got.StreamSeq > 1 {
				d.Ack(1, got, jsapi.Ack{Kind: jsapi.AckDone}, out)
			}
		}
		command, ok := d.Report(nil)
		if !ok {
			t.Fatal("nothing to report")
		}
		if _, err := s.Apply(1, command); err != nil {
			t.Fatal(err)
		}
		s.Join(config, m)
	}
	if n := len(s.AppendTo(nil)); n > 4*settledMany {
		t.Errorf("the state has %d bytes", n)
	}
	d = NewDispatch(&jsapi.StreamConfig{Name: "S"}, config, &s, m, 1)
	if d.Flying() != 1 || d.flight.entries.at(0).seq != 1 {
		t.Errorf("%d messages are on their way, the first one is %d", d.Flying(), d.flight.entries.at(0).seq)
	}
}

// Ranges must be joined at the same command, whether or not a checkpoint was read before. Otherwise, after a change of
// filters, a message could count as settled on one replica only.
func TestRangesAreJoinedAlikeAfterACheckpoint(t *testing.T) {
	m := &stored{}
	config := &jsapi.ConsumerConfig{Name: "c", FilterSubject: "a", AckPolicy: jsapi.AckExplicit}
	for range 3000 {
		m.add("a", 1, 1)
		m.add("b", 1, 1)
	}
	var steady, read State
	for seq := uint64(3); seq < 6000; seq += 2 {
		c := Command{delivered: Mark{seq / 2, seq}, Acked: []Range{{seq, seq}}}
		if seq%7 == 0 {
			c.Acked = nil // not settled
		}
		for _, s := range []*State{&steady, &read} {
			if _, err := s.Apply(int64(seq)*handoutNanos, c.appendTo(nil)); err != nil {
				t.Fatal(err)
			}
			s.Join(config, m)
		}
		if steady.joined+steady.handoutsJoined == 0 && seq > 5000 {
			t.Fatal("nothing was joined")
		}
		saved := read.AppendTo(nil)
		if !bytes.Equal(saved, steady.AppendTo(nil)) {
			t.Fatalf("after message %d, %d ranges became %d", seq, len(steady.settled), len(read.settled))
		}
		var err error
		if read, err = ReadState(saved); err != nil {
			t.Fatal(err)
		}
	}
}
