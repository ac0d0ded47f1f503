package consumer

import (
	"fmt"
	"slices"
	"strings"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

// stored contains a stream's messages in the simplest form.
type stored struct {
	msgs     []Meta
	last     uint64
	removals uint64
	names    []string // of subjects, by number
}

func (s *stored) add(subject string, size int, time int64) {
	if s.last++; !slices.Contains(s.names, subject) {
		s.names = append(s.names, subject)
	}
	s.msgs = append(s.msgs, Meta{Seq: s.last, Time: time, Size: len(subject) + size, Subject: subject})
}

func (s *stored) remove(seq uint64) {
	if i := slices.IndexFunc(s.msgs, func(m Meta) bool { return m.Seq == seq }); i >= 0 {
		if i > 0 {
			s.removals++
		}
		s.msgs = slices.Delete(s.msgs, i, i+1)
	}
}

func wanted(filters []string, name string) bool {
	return len(filters) == 0 || slices.ContainsFunc(filters, func(f string) bool { return f == "" || subject.Matches(name, f) })
}

// from returns the index of the first message at or after seq.
func (s *stored) from(seq uint64) int {
	i, _ := slices.BinarySearchFunc(s.msgs, seq, func(m Meta, seq uint64) int {
		if m.Seq < seq {
			return -1
		}
		return 1
	})
	return i
}

func (s *stored) Next(filters []string, seq uint64) (Meta, bool) {
	for _, m := range s.msgs[s.from(seq):] {
		if wanted(filters, m.Subject) {
			return m, true
		}
	}
	return Meta{}, false
}

func (s *stored) At(seq uint64) (Meta, bool) {
	m, ok := s.Next(nil, seq)
	return m, ok && m.Seq == seq
}

func (s *stored) Pending(filters []string, seq uint64) (n uint64) {
	if len(filters) == 0 {
		return uint64(len(s.msgs) - s.from(seq))
	}
	for _, m := range s.msgs[s.from(seq):] {
		if wanted(filters, m.Subject) {
			n++
		}
	}
	return n
}

func (s *stored) First() uint64 {
	if len(s.msgs) == 0 {
		return s.last + 1
	}
	return s.msgs[0].Seq
}
func (s *stored) Last() uint64     { return s.last }
func (s *stored) Removals() uint64 { return s.removals }

func (s *stored) Removed([]string, uint64, uint64, uint64) (uint64, bool) { return 0, false }

func (s *stored) Left(uint64, func(uint64)) bool { return false }

func (s *stored) Lasts(filters []string, visit func(subject uint32, seq uint64)) {
	for i, name := range s.names {
		if m, ok := s.Newest(uint32(i)); ok && wanted(filters, name) {
			visit(uint32(i), m.Seq)
		}
	}
}

func (s *stored) Newest(subject uint32) (m Meta, ok bool) {
	for _, other := range s.msgs {
		if other.Subject == s.names[subject] {
			m, ok = other, true
		}
	}
	return m, ok
}

// outlet records decisions.
type outlet struct {
	strings.Builder
	ids  int
	gone map[string]bool // clients that are not subscribed
}

func (o *outlet) Deliver(to string, _ uint64, d jsapi.Delivery, pin string) bool {
	if o.gone[to] {
		return false
	}
	again := ""
	if d.Count > 1 {
		again = fmt.Sprintf(" time %d", d.Count)
	}
	if pin != "" {
		again += " pin " + pin
	}
	fmt.Fprintf(o, "  %s: message %d%s as %d, %d pending\n", to, d.StreamSeq, again, d.ConsumerSeq, d.Pending)
	return true
}

func (o *outlet) Status(to string, s Status) {
	text := strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(string(s.AppendTo(nil)), "NATS/1.0 "), "\r\n\r\n"), "\r\n", ", ")
	if s.Reply != "" {
		text += ", reply " + s.Reply
	}
	fmt.Fprintf(o, "  %s: %s\n", to, text)
}

func (o *outlet) Note(e Event) {
	names := [...]string{"acked", "refused", "terminated", "exhausted", "dead letter of", "pinned", "unpinned", "inactive", "resumed"}
	fmt.Fprintf(o, "  event %s", names[e.Kind])
	if e.StreamSeq > 0 {
		fmt.Fprintf(o, " message %d, count %d", e.StreamSeq, e.Count)
	}
	if e.Delay > 0 {
		fmt.Fprintf(o, " after %s", nanos(e.Delay))
	}
	fmt.Fprintln(o, strings.TrimRight(" "+e.Text, " "))
}

func (o *outlet) Listens(to string) bool { return !o.gone[to] }

func (o *outlet) MayDeliver() bool { return true }

func (o *outlet) NewID() string {
	o.ids++
	return fmt.Sprintf("id%d", o.ids)
}

func (o *outlet) HeaderSize(uint64) int { return len(sizeHeader) }
