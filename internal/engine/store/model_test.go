package store

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/subject"

	"pgregory.net/rapid"
)

// model is a store in its simplest form.
type model struct {
	msgs  []message
	first uint64
	last  uint64
}

type message struct {
	seq           uint64
	time          int64
	subj, hdr, bd string
}

func (m *model) clone() model { return model{slices.Clone(m.msgs), m.first, m.last} }

func (m *model) settle() {
	if len(m.msgs) > 0 {
		m.first = m.msgs[0].seq
	} else {
		m.first = m.last + 1
	}
}

func (m *model) forget(keep func(message) bool) (n uint64) {
	before := len(m.msgs)
	m.msgs = slices.DeleteFunc(m.msgs, func(x message) bool { return !keep(x) })
	m.settle()
	return uint64(before - len(m.msgs))
}

func matches(subj string, filters []string) bool {
	return len(filters) == 0 || slices.ContainsFunc(filters, func(f string) bool { return f == "" || subject.Matches(subj, f) })
}

var (
	drawSubject = rapid.SampledFrom([]string{"a", "a.b", "a.b.c", "b.1", "b.2", "b.3", "c.x.1", "c.y.1", "c.x.2"})
	drawFilter  = rapid.SampledFrom([]string{"", ">", "a", "a.b", "b.*", "c.*.1", "c.>", "none", "*"})
)

type pair struct {
	*Store
	model
	saved model // state at the last checkpoint
	opts  Options
	dir   string
}

func (p *pair) check(t *rapid.T) {
	st := p.State()
	size := uint64(0)
	names := map[string]uint64{}
	for _, m := range p.msgs {
		size += p.Size(len(m.subj), len(m.hdr), len(m.bd))
		names[m.subj]++
	}
	if st.Msgs != uint64(len(p.msgs)) || st.Bytes != size || st.First != p.first || st.Last != p.last || st.Subjects != len(names) {
		t.Fatalf("state %+v, want %d messages, %d bytes, %d to %d, %d subjects", st, len(p.msgs), size, p.first, p.last, len(names))
	}
	if len(p.msgs) > 0 && st.FirstTime != p.msgs[0].time {
		t.Fatalf("first time %d, want %d", st.FirstTime, p.msgs[0].time)
	}
	for name, n := range names {
		last := uint64(0)
		for _, m := range p.msgs {
			if m.subj == name {
				last = m.seq
			}
		}
		if got := p.LastOf([]byte(name)); got != last || p.CountOf([]byte(name)) != n {
			t.Fatalf("%q: last %d of %d, want %d of %d", name, got, p.CountOf([]byte(name)), last, n)
		}
	}
}

func (p *pair) append(t *rapid.T) {
	time := int64(10 * p.last)
	for range rapid.IntRange(1, 20).Draw(t, "messages") {
		m := message{p.last + 1, time, drawSubject.Draw(t, "subject"), "", strings.Repeat("x", rapid.IntRange(0, 50).Draw(t, "body"))}
		if rapid.Bool().Draw(t, "with header") {
			m.hdr = "NATS/1.0\r\nA: b\r\n\r\n"
		}
		seq, count, err := p.Append(m.time, []byte(m.subj), []byte(m.hdr), []byte(m.bd))
		p.msgs = append(p.msgs, m)
		p.last = m.seq
		p.settle()
		want := uint64(0)
		for _, o := range p.msgs {
			if o.subj == m.subj {
				want++
			}
		}
		if err != nil || seq != m.seq || count != want {
			t.Fatalf("Append: %d, %d, %v; want %d, %d", seq, count, err, m.seq, want)
		}
	}
}

func (p *pair) seq(t *rapid.T) uint64 {
	low := uint64(0)
	if p.first > 2 {
		low = p.first - 2
	}
	return rapid.Uint64Range(low, p.last+2).Draw(t, "sequence")
}

func (p *pair) removeOne(t *rapid.T) {
	seq := p.seq(t)
	erase := rapid.Bool().Draw(t, "erase")
	remove := p.Remove
	if erase {
		remove = p.Erase
	}
	ok, err := remove(seq)
	n := p.forget(func(m message) bool { return m.seq != seq })
	if err != nil || ok != (n == 1) {
		t.Fatalf("Remove(%d): %v, %v; want %v", seq, ok, err, n == 1)
	}
}

func (p *pair) removeFirst(t *rapid.T) {
	for range rapid.IntRange(1, 30).Draw(t, "messages") {
		if len(p.msgs) > 0 {
			if ok, err := p.Remove(p.first); !ok || err != nil {
				t.Fatalf("Remove(%d), the first: %v, %v", p.first, ok, err)
			}
			p.msgs = p.msgs[1:]
			p.settle()
		}
	}
}

func (p *pair) purge(t *rapid.T) {
	filter, before, keep := drawFilter.Draw(t, "filter"), uint64(0), uint64(0)
	switch rapid.IntRange(0, 2).Draw(t, "kind") {
	case 0:
		before = p.seq(t)
	case 1:
		keep = rapid.Uint64Range(0, 10).Draw(t, "keep")
	}
	all := uint64(0)
	for _, m := range p.msgs {
		if matches(m.subj, []string{filter}) {
			all++
		}
	}
	done := uint64(0)
	want := p.forget(func(m message) bool {
		if !matches(m.subj, []string{filter}) || before > 0 && m.seq >= before || done+keep >= all {
			return true
		}
		done++
		return false
	})
	if (filter == "" || filter == ">") && before > p.last+1 {
		p.last = before - 1
		p.settle()
	}
	if n, err := p.Purge(filter, before, keep); n != want || err != nil {
		t.Fatalf("Purge(%q, %d, %d): %d, %v; want %d", filter, before, keep, n, err, want)
	}
}

func (p *pair) find(t *rapid.T) {
	filters := rapid.SliceOfN(drawFilter, 0, 3).Draw(t, "filters")
	seq := p.seq(t)
	var want []message
	for _, m := range p.msgs {
		if m.seq >= seq && matches(m.subj, filters) {
			want = append(want, m)
		}
	}
	if n := p.Pending(filters, seq); n != uint64(len(want)) {
		t.Fatalf("Pending(%q, %d) = %d, want %d", filters, seq, n, len(want))
	}
	for _, w := range want {
		m, ok := p.Next(filters, seq)
		if !ok || m.Seq != w.seq || m.Time != w.time || m.Subject != w.subj || m.Size != len(w.subj)+len(w.hdr)+len(w.bd) {
			t.Fatalf("Next(%q, %d) = %+v, %v; want %+v", filters, seq, m, ok, w)
		}
		full, ok, err := p.Load(m.Seq)
		if !ok || err != nil || string(full.Subject) != w.subj || string(full.Header) != w.hdr || string(full.Body) != w.bd || full.Time != w.time {
			t.Fatalf("Load(%d) = %+v, %v, %v; want %+v", m.Seq, full, ok, err, w)
		}
		seq = w.seq + 1
	}
	if m, ok := p.Next(filters, seq); ok {
		t.Fatalf("Next(%q, %d) = %+v, want none", filters, seq, m)
	}
	name := drawSubject.Draw(t, "first of")
	first, last, from := uint64(0), uint64(0), p.seq(t)
	for _, m := range slices.Backward(p.msgs) {
		if m.subj == name && m.seq >= from {
			first = m.seq
		}
		if m.subj == name && m.seq <= from {
			last = max(last, m.seq)
		}
	}
	if got := p.LastUpTo([]byte(name), from); got != last {
		t.Fatalf("LastUpTo(%q, %d) = %d, want %d", name, from, got, last)
	}
	if got, err := p.FirstOf([]byte(name), from); got != first || err != nil {
		t.Fatalf("FirstOf(%q, %d) = %d, %v; want %d", name, from, got, err, first)
	}
}

// whole compares the results of queries about the whole stream.
func (p *pair) whole(t *rapid.T) {
	var want, got []uint64
	for seq, i := p.first, 0; seq <= p.last && len(p.msgs) > 0; seq++ {
		if i < len(p.msgs) && p.msgs[i].seq == seq {
			i++
		} else {
			want = append(want, seq)
		}
	}
	err := p.Gaps(func(from, to uint64) bool {
		for ; from <= to; from++ {
			got = append(got, from)
		}
		return true
	})
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("gaps %v, %v; want %v", got, err, want)
	}
}

type text string

func (x text) Save(dst []byte, whole bool) []byte { return fmt.Appendf(dst, "%v %s", whole, string(x)) }

func (p *pair) checkpoint(t *rapid.T) {
	if p.opts.FS == nil {
		return
	}
	c, err := p.Checkpoint(p.last, text("part"))
	if err != nil {
		t.Fatal(err)
	}
	now := p.clone()
	written := make(chan error)
	go func() { written <- c.Write() }()
	p.append(t)
	p.removeOne(t)
	p.removeFirst(t)
	p.find(t)
	if err := p.Finish(c, <-written); err != nil {
		t.Fatal(err)
	}
	p.saved = now
}

func (p *pair) reopen(t *rapid.T) {
	if p.opts.FS == nil {
		return
	}
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	s, saved, err := Open(p.opts)
	if err != nil {
		t.Fatal(err)
	}
	p.Store, p.model = s, p.saved.clone()
	if saved.Applied != p.last {
		t.Fatalf("the state is that after %d, want %d", saved.Applied, p.last)
	}
	if len(saved.Parts) > 0 && !bytes.Equal(saved.Parts[0][0], []byte("true part")) {
		t.Fatalf("the parts are %q", saved.Parts)
	}
}

func TestStoreAgainstModel(t *testing.T) {
	for _, kind := range []string{"memory", "files"} {
		t.Run(kind, func(t *testing.T) {
			rapid.Check(t, func(r *rapid.T) {
				opts := tiny
				if kind == "files" {
					opts.FS, opts.Compress = disk.NewMem(), rapid.Bool().Draw(r, "compress")
				}
				s, _, err := Open(opts)
				if err != nil {
					r.Fatal(err)
				}
				p := &pair{Store: s, opts: opts}
				p.settle()
				p.saved = p.clone()
				defer func() { p.Close() }()
				r.Repeat(map[string]func(*rapid.T){
					"":            p.check,
					"append":      p.append,
					"append more": p.append,
					"remove":      p.removeOne,
					"first":       p.removeFirst,
					"purge":       p.purge,
					"find":        p.find,
					"whole":       p.whole,
					"checkpoint":  p.checkpoint,
					"reopen":      p.reopen,
				})
			})
		})
	}
}
