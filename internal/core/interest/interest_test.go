package interest

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"

	"dunlin/internal/testkit/short"
)

// peer is what the other end of a connection knows.
type peer struct {
	cursor *Cursor
	knows  map[string]int32
}

// catchUp reads until there is nothing left, and checks what a peer may rely on.
func (p *peer) catchUp(t *testing.T) (told int) {
	t.Helper()
	for {
		list := p.cursor.Next(nil)
		if len(list) == 0 {
			return told
		}
		for _, c := range list {
			told++
			key := c.Subject + " " + c.Queue
			old, known := p.knows[key]
			switch {
			case c.Weight < 0 || c.Queue == "" && c.Weight > 1:
				t.Fatalf("%q has weight %d", key, c.Weight)
			case c.Weight == 0 && !known:
				t.Fatalf("%q is taken back, but was never told", key)
			case known && old == c.Weight:
				t.Fatalf("%q is announced again with weight %d", key, old)
			case c.Weight == 0:
				delete(p.knows, key)
			default:
				p.knows[key] = c.Weight
			}
		}
	}
}

// model counts subscriptions in the simplest way.
type model map[string]int32

func (m model) want() map[string]int32 {
	out := map[string]int32{}
	for key, n := range m {
		if n > 0 && key[len(key)-1] == ' ' {
			n = 1
		}
		if n > 0 {
			out[key] = n
		}
	}
	return out
}

func same(t *testing.T, what string, got, want map[string]int32) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%s: the peer knows %d keys, want %d", what, len(got), len(want))
	}
	for key, n := range want {
		if got[key] != n {
			t.Fatalf("%s: the peer knows %q with %d, want %d", what, key, got[key], n)
		}
	}
}

// change adds a subscription, or removes an existing one.
func (m model) change(l *Ledger, subj, queue string, add bool) {
	key := subj + " " + queue
	if add {
		m[key]++
		l.Add(subj, queue)
	} else if m[key] > 0 {
		m[key]--
		l.Remove(subj, queue)
	}
}

// TestPeersKnowWhatThereIs: whenever connections are opened, read and closed, each knows the counts after reading
// everything.
func TestPeersKnowWhatThereIs(t *testing.T) {
	for seed := range uint64(25) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		var l Ledger
		m := model{}
		var peers []*peer
		for step := range 3000 {
			switch n := rnd.IntN(100); {
			case n < 2 && len(peers) < 6:
				peers = append(peers, &peer{cursor: l.Watch(), knows: map[string]int32{}})
			case n < 3 && len(peers) > 0:
				i := rnd.IntN(len(peers))
				peers[i].cursor.Close()
				peers = append(peers[:i], peers[i+1:]...)
			case n < 20 && len(peers) > 0:
				p := peers[rnd.IntN(len(peers))]
				p.catchUp(t)
				same(t, fmt.Sprintf("seed %d, step %d", seed, step), p.knows, m.want())
			default:
				subj, queue := fmt.Sprint("s", rnd.IntN(30)), []string{"", "", "q", "r"}[rnd.IntN(4)]
				m.change(&l, subj, queue, rnd.IntN(2) == 0)
			}
		}
		for _, p := range peers {
			p.catchUp(t)
			same(t, fmt.Sprint("seed ", seed), p.knows, m.want())
			p.cursor.Close()
		}
		for i := range l.shards {
			if len(l.shards[i].log) > 0 {
				t.Fatalf("seed %d: nobody watches, and %d records are kept", seed, len(l.shards[i].log))
			}
		}
	}
}

// TestChurnIsForgotten: changes that everybody has read are not kept.
func TestChurnIsForgotten(t *testing.T) {
	var l Ledger
	p := &peer{cursor: l.Watch(), knows: map[string]int32{}}
	for i := range 50000 {
		subj := fmt.Sprint("inbox.", i)
		l.Add(subj, "")
		l.Remove(subj, "")
		p.catchUp(t)
	}
	kept := 0
	for i := range l.shards {
		kept += cap(l.shards[i].log)
	}
	if kept > shards*logSpare {
		t.Errorf("room for %d records is kept", kept)
	}
}

// If a key is back in the state that the peer knows, it is not announced. If it has changed twice, it is announced
// once.
func TestThereAndBackIsNotTold(t *testing.T) {
	var l Ledger
	l.Add("old", "")
	l.Add("work", "crew")
	p := &peer{cursor: l.Watch(), knows: map[string]int32{}}
	p.catchUp(t)
	steps := []struct {
		what string
		do   func()
		told int
	}{
		{"comes and goes", func() { l.Add("a", ""); l.Remove("a", "") }, 0},
		{"goes and comes", func() { l.Remove("old", ""); l.Add("old", "") }, 0},
		{"comes, goes and comes", func() { l.Add("b", ""); l.Remove("b", ""); l.Add("b", "") }, 1},
		{"member comes and goes", func() { l.Add("work", "crew"); l.Remove("work", "crew") }, 0},
		{"two members for one", func() {
			l.Remove("work", "crew")
			l.Add("work", "crew")
			l.Add("work", "crew")
		}, 1},
		{"group comes and goes", func() { l.Add("work", "other"); l.Remove("work", "other") }, 0},
	}
	for _, s := range steps {
		if s.do(); p.catchUp(t) != s.told {
			t.Errorf("%s: not told %d times", s.what, s.told)
		}
	}
	same(t, "at last", p.knows, map[string]int32{"old ": 1, "b ": 1, "work crew": 2})
}

// Subscriptions of local clients and of leaf nodes to the same subject are distinguished, even if one replaces the
// other.
func TestOriginsAreApart(t *testing.T) {
	here, edge := "", ""
	for i, alike := 0, false; !alike; i++ { // in the same shard, so that one call of Next returns both
		here = fmt.Sprint("s", i)
		edge = here + string(Origin) + "C"
		a, _ := hashOf([]byte(here))
		b, _ := hashOf([]byte(edge))
		alike = a == b
	}
	var l Ledger
	l.Add(edge, "")
	c := l.Watch()
	for len(c.Next(nil)) > 0 {
	}
	l.Add(here, "")
	l.Remove(edge, "")
	got := map[string]int32{}
	for _, ch := range c.Next(nil) {
		got[ch.Origin] = ch.Weight
	}
	if weight, told := got["C"]; len(got) != 2 || got[""] != 1 || !told || weight != 0 {
		t.Errorf("the peer gets %v by origin, expected 1 for this server and 0 for C", got)
	}
}

// Again returns the current state and nothing else, whatever has changed since the last call.
func TestAgain(t *testing.T) {
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		var l Ledger
		c, knows, counts := l.Watch(), map[string]int32{}, map[string]int{}
		for range 300 {
			switch key := fmt.Sprint("k", rnd.IntN(20)); {
			case rnd.IntN(10) == 0:
				c.Again()
				knows = map[string]int32{}
				fallthrough
			case rnd.IntN(5) == 0:
				for list := c.Next(nil); len(list) > 0; list = c.Next(nil) {
					for _, ch := range list {
						if ch.Again && ch.Weight == 0 {
							t.Fatalf("%q is announced again and is not there", ch.Subject)
						}
						if knows[ch.Subject] = ch.Weight; ch.Weight == 0 {
							delete(knows, ch.Subject)
						}
					}
				}
			case counts[key] > 0 && rnd.IntN(2) == 0:
				l.Remove(key, "")
				counts[key]--
			default:
				counts[key]++
				l.Add(key, "")
			}
		}
		c.Again()
		for list := c.Next(nil); len(list) > 0; list = c.Next(nil) {
			for _, ch := range list {
				if knows[ch.Subject] = ch.Weight; ch.Weight == 0 {
					delete(knows, ch.Subject)
				}
			}
		}
		for key, n := range counts {
			if n > 0 != (knows[key] > 0) {
				t.Fatalf("seed %d: %q is there %d times, and the peer knows of %d", seed, key, n, knows[key])
			}
		}
	}
}

// TestSomebodyWhoSleeps: a connection that does not read does not increase memory use, and knows everything after it
// has caught up.
func TestSomebodyWhoSleeps(t *testing.T) {
	for seed := range short.Count(uint64(8)) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		var l Ledger
		m := model{}
		// All keys are in a few shards, so that their logs become long.
		keys := []string{"a", "b", "c"}
		for _, k := range keys {
			for range rnd.IntN(12) {
				m.change(&l, k, "", true)
				m.change(&l, k, "q", true)
			}
		}
		asleep := &peer{cursor: l.Watch(), knows: map[string]int32{}}
		awake := &peer{cursor: l.Watch(), knows: map[string]int32{}}
		for range 3 {
			for _, p := range []*peer{asleep, awake} {
				p.catchUp(t)
				same(t, fmt.Sprint("seed ", seed), p.knows, m.want())
			}
			for i := range 16 * logMax {
				m.change(&l, keys[rnd.IntN(3)], []string{"", "q"}[rnd.IntN(2)], rnd.IntN(2) == 0)
				if i%64 == 0 {
					awake.catchUp(t)
				}
			}
			for i := range l.shards {
				if n := len(l.shards[i].log); n > logMax {
					t.Fatalf("a log has %d records", n)
				}
			}
		}
		if sum := len(asleep.cursor.backlog); sum == 0 {
			t.Fatal("nobody is behind")
		}
		for _, p := range []*peer{asleep, awake} {
			p.catchUp(t)
			same(t, fmt.Sprint("seed ", seed), p.knows, m.want())
			p.cursor.Close()
		}
	}
}

// TestChurnWhileAsleep: names that are added and removed in the meantime cost nothing.
func TestChurnWhileAsleep(t *testing.T) {
	var l Ledger
	p := &peer{cursor: l.Watch(), knows: map[string]int32{}}
	p.catchUp(t)
	for i := range shards * logMax * 3 {
		subj := fmt.Sprint("inbox.", i)
		l.Add(subj, "")
		l.Remove(subj, "")
	}
	if len(p.cursor.backlog) < shards {
		t.Fatalf("behind in %d shards only", len(p.cursor.backlog))
	}
	for _, b := range p.cursor.backlog {
		if len(b.was) > 1 { // one may be between Add and Remove
			t.Fatalf("%d names are kept", len(b.was))
		}
	}
	if told := p.catchUp(t); told > 2*shards*logMax {
		t.Errorf("%d changes are announced", told)
	}
	same(t, "at the end", p.knows, map[string]int32{})
}

// TestClosed: nothing is announced after Close, and an extra Remove has no effect.
func TestClosed(t *testing.T) {
	var l Ledger
	c := l.Watch()
	l.Add("a", "")
	c.Close()
	l.Add("b", "")
	l.Remove("c", "q")
	if got := c.Next(nil); len(got) > 0 {
		t.Errorf("told %v after Close", got)
	}
	c.Close()
}

// TestMemoryComesBack: a ledger that once had many keys and now has few is small.
func TestMemoryComesBack(t *testing.T) {
	var l Ledger
	const n = 200000
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprint("some.subject.", i)
	}
	before := heap()
	for _, s := range names {
		l.Add(s, "")
	}
	if each := float64(heap()-before) / n; each > 90 {
		t.Errorf("%.0f bytes a subscription", each)
	} else {
		t.Logf("%.0f bytes a subscription", each)
	}
	for _, s := range names[100:] {
		l.Remove(s, "")
	}
	if left := heap() - before; left > 1<<20 {
		t.Errorf("%d bytes are left", left)
	}
	runtime.KeepAlive(names)
	runtime.KeepAlive(&l)
}

func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestTogether: many goroutines make changes while connections are opened, read and closed.
func TestTogether(t *testing.T) {
	var l Ledger
	var clients, lookers sync.WaitGroup
	stop := make(chan struct{})
	for range 4 {
		clients.Go(func() {
			for n := range 20000 {
				subj := fmt.Sprint("s", n%50)
				l.Add(subj, "")
				l.Add(subj, "q")
				l.Remove(subj, "q")
				if n%3 > 0 {
					l.Remove(subj, "")
				}
			}
		})
	}
	final := &peer{cursor: l.Watch(), knows: map[string]int32{}}
	for range 2 {
		lookers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				p := &peer{cursor: l.Watch(), knows: map[string]int32{}}
				for range 20 {
					p.catchUp(t)
				}
				p.cursor.Close()
			}
		})
	}
	clients.Wait()
	close(stop)
	lookers.Wait()
	final.catchUp(t)
	want := map[string]int32{}
	for n := range 50 {
		want[fmt.Sprint("s", n)+" "] = 1
	}
	same(t, "at rest", final.knows, want)
}

func BenchmarkLedger(b *testing.B) {
	const many = 1 << 18
	subjects := make([]string, many)
	for i := range subjects {
		subjects[i] = fmt.Sprint("some.subject.", i)
	}
	for _, c := range []struct {
		name            string
		watchers, drain int
		queue           string
	}{{"alone", 0, 64, ""}, {"watched", 2, 64, ""}, {"watched, told at once", 2, 1, ""}, {"queue, watched", 2, 64, "q"}} {
		b.Run(c.name, func(b *testing.B) {
			var l Ledger
			var list []*Cursor
			for range c.watchers {
				list = append(list, l.Watch())
			}
			var buf []Change
			b.ReportAllocs()
			for i := range b.N {
				if i&(2*many-1) < many {
					l.Add(subjects[i&(many-1)], c.queue)
				} else {
					l.Remove(subjects[i&(many-1)], c.queue)
				}
				if i%c.drain > 0 {
					continue
				}
				for _, cur := range list {
					for buf = cur.Next(buf[:0]); len(buf) > 0; buf = cur.Next(buf[:0]) {
					}
				}
			}
		})
	}
}

func BenchmarkNext(b *testing.B) {
	for _, n := range []int{1, 100000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			var l Ledger
			subjects := make([]string, n)
			for i := range subjects {
				subjects[i] = fmt.Sprint("some.subject.", i)
				l.Add(subjects[i], "")
			}
			var buf []Change
			read := 0
			for read < b.N {
				c := l.Watch()
				for buf = c.Next(buf[:0]); len(buf) > 0; buf = c.Next(buf[:0]) {
					read += len(buf)
				}
				c.Close()
			}
		})
	}
	b.Run("nothing", func(b *testing.B) {
		var l Ledger
		c := l.Watch()
		c.Next(nil)
		for range b.N {
			c.Next(nil)
		}
	})
}

// BenchmarkManyCursors makes a change that a thousand connections read.
func BenchmarkManyCursors(b *testing.B) {
	l := &Ledger{Shared: true}
	cursors := make([]*Cursor, 1000)
	for i := range cursors {
		cursors[i] = l.Watch()
	}
	var list []Change
	for i := range b.N {
		l.Add(fmt.Sprint("bench.", i%10_000), "")
		for _, c := range cursors {
			for list = c.Next(list[:0]); len(list) > 0; list = c.Next(list[:0]) {
			}
		}
	}
}
