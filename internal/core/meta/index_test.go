package meta

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"dunlin/internal/base/raftid"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

// scanConflict is State.conflict as earlier versions compute it. Servers of different versions must get the same result.
func scanConflict(st *State, a *Assignment) (first *Assignment, taken string) {
	if id := st.names[streamName{a.Account, a.Config.Name}]; id != 0 && id != a.ID {
		return st.Streams[id], ""
	}
	for _, other := range st.Streams {
		if other.ID == a.ID || other.Deleted || other.Aside != "" || other.Account != a.Account || first != nil && first.ID < other.ID {
			continue
		}
		at := slices.IndexFunc(a.Config.Subjects, func(own string) bool {
			return slices.ContainsFunc(other.Config.Subjects, func(s string) bool { return subject.Overlap(own, s) })
		})
		if at >= 0 {
			first, taken = other, a.Config.Subjects[at]
		}
	}
	return first, taken
}

// scanBudget is State.CheckBudget without any index.
func scanBudget(b *Budget, next *Assignment, all []*Assignment) *jsapi.Error {
	exceeds := func(limit int64, size func(*Assignment) int64) bool {
		sizes, total := map[raftid.Group]int64{}, new(big.Int)
		for _, a := range all {
			sizes[a.ID] = max(sizes[a.ID], size(a))
		}
		if limit < 0 || size(next) <= sizes[next.ID] {
			return false
		}
		sizes[next.ID] = size(next)
		for _, s := range sizes {
			total.Add(total, big.NewInt(s))
		}
		return total.Cmp(big.NewInt(limit)) > 0
	}
	only := func(counts bool, size int64) int64 {
		if counts {
			return size
		}
		return 0
	}
	counts := func(a *Assignment) bool {
		return a.Account == next.Account && (!b.Tiered || a.Config.Replicas == next.Config.Replicas)
	}
	kind := next.Config.Storage
	switch {
	case b.Streams > 0 && exceeds(int64(b.Streams), func(a *Assignment) int64 { return only(counts(a), 1) }):
		return jsapi.ErrMaximumStreamsLimit
	case b.Tiered && exceeds(b.Bytes, func(a *Assignment) int64 { return only(counts(a), a.Reserved(kind)) }),
		!b.Tiered && exceeds(b.Bytes, func(a *Assignment) int64 { return only(counts(a), a.reservedAll(kind)) }):
		return jsapi.ErrExceeded(kind)
	}
	for server, capacity := range b.Capacity {
		if exceeds(capacity, func(a *Assignment) int64 { return only(a.ReplicaOn(server) != nil, a.Reserved(kind)) }) {
			return ErrServerFull
		}
	}
	return nil
}

// churn makes random changes to a small set of streams, so that they often conflict.
type churn struct {
	*applier
	*rand.Rand
}

func (c churn) subject() string {
	tokens := []string{"a", "b", "c", "d", "e", "f", "a", "b", "c", "d", "e", "f", "*", "*", ">", ""}
	var list []string
	if c.IntN(4) == 0 {
		list = slices.Repeat([]string{"deep"}, treeDepthMax-2)
	}
	for range 1 + c.IntN(4) {
		list = append(list, tokens[c.IntN(len(tokens))])
	}
	return strings.Join(list, ".")
}

// revision returns a new stream, or the next revision of one.
func (c churn) revision(id raftid.Group) *Assignment {
	var servers []raftid.Node
	for _, n := range c.Perm(5)[:1+c.IntN(4)] {
		servers = append(servers, raftid.Node(n+1))
	}
	a := newAssignment(id, fmt.Sprint("S", id%25), c.subject(), servers...)
	if last := len(servers) - 1; last > 0 && c.IntN(3) == 0 {
		a.Replicas, a.Leaving = a.Replicas[:last], a.Replicas[last:]
	}
	if c.IntN(5) == 0 {
		a.Rescue = new(Rescue)
	}
	a.Account = fmt.Sprint("A", id%2)
	config := a.Config
	config.Subjects = append(config.Subjects, c.subject())
	config.Replicas, config.Storage, config.MaxBytes = 1+c.IntN(3), jsapi.Storage(c.IntN(2)), c.Int64N(100)-10
	if c.IntN(30) == 0 {
		config.MaxBytes = math.MaxInt64
	}
	for range c.IntN(3) {
		config.Sources = append(config.Sources, &jsapi.StreamSource{Name: fmt.Sprint("S", c.IntN(2))})
	}
	if old := c.Streams[id]; old != nil {
		a.Revision = old.Revision + 1
	}
	return a
}

func (c churn) command(id raftid.Group) *Command {
	a := c.revision(id)
	switch n := c.IntN(200); {
	case n == 0:
		return &Command{Remove: raftid.Node(1 + c.IntN(5))}
	case n < 20:
		return &Command{Import: &Import{Streams: []*Assignment{a}}}
	case n < 40:
		return &Command{Settled: &Settled{id, a.Revision - 1}}
	case n < 60:
		server := raftid.Node(1 + c.IntN(5))
		return &Command{Gone: &Gone{id, server, []raftid.Node{raftid.Node(id)*100 + server}}}
	case n < 70:
		a.Deleted = true
	}
	return &Command{Stream: a}
}

// TestIndexesMatchScans: after any commands, and after a restart, every query has the result of a scan of all streams.
func TestIndexesMatchScans(t *testing.T) {
	c, conflicts, refusals := churn{newApplier(t), rand.New(rand.NewPCG(1, 2))}, 0, 0
	for step := range 3000 {
		id := func() raftid.Group { return raftid.Group(1 + step/40 + c.IntN(30)) }
		_ = c.apply(c.command(id())) // many are refused
		if step%500 == 0 {
			var err error
			if c.State, err = DecodeState(jsapi.Encode(&c.State)); err != nil {
				t.Fatal(err)
			}
		}
		next, pending := c.revision(id()), []*Assignment{c.revision(id()), c.revision(id())}
		other, taken := c.conflict(next)
		if want, wantTaken := scanConflict(&c.State, next); other != want || taken != wantTaken {
			t.Fatalf("step %d: %q conflicts with %+v at %q, not with %+v at %q", step, next.Config.Subjects, other, taken, want, wantTaken)
		}
		live := slices.SortedFunc(maps.Values(c.Streams), func(a, b *Assignment) int { return cmp.Compare(a.ID, b.ID) })
		live = slices.DeleteFunc(live, func(a *Assignment) bool { return a.Deleted })
		b := &Budget{Bytes: c.Int64N(2000) - 100, Streams: c.IntN(40), Tiered: c.IntN(2) == 0, Capacity: map[raftid.Node]int64{1: c.Int64N(1000)}}
		why := c.CheckBudget(b, next, pending)
		if want := scanBudget(b, next, slices.Concat(live, pending)); why != want {
			t.Fatalf("step %d: the budget says %v, not %v", step, why, want)
		}
		checkLists(t, &c.State, live)
		checkLoads(t, &c.State, live, pending)
		if taken != "" {
			conflicts++
		}
		if why != nil {
			refusals++
		}
	}
	if conflicts < 300 || conflicts > 2700 || refusals < 300 || refusals > 2700 {
		t.Errorf("the test is one-sided: %d conflicts, %d refusals", conflicts, refusals)
	}
}

func checkLists(t *testing.T, st *State, live []*Assignment) {
	t.Helper()
	check := func(what string, got []*Assignment, matches func(*Assignment) bool) {
		t.Helper()
		got = slices.SortedFunc(slices.Values(got), func(a, b *Assignment) int { return cmp.Compare(a.ID, b.ID) })
		if want := slices.DeleteFunc(slices.Clone(live), func(a *Assignment) bool { return !matches(a) }); !slices.Equal(got, want) {
			t.Fatalf("%s: %v, not %v", what, got, want)
		}
	}
	x := st.Account("A0")
	check("the account", st.List("A0"), func(a *Assignment) bool { return a.Account == "A0" })
	check("set aside", x.Aside(), func(a *Assignment) bool { return a.Account == "A0" && a.Aside != "" })
	check("copiers", x.Copiers("S1"), func(a *Assignment) bool {
		return a.Account == "A0" && slices.ContainsFunc(a.Config.Sources, func(s *jsapi.StreamSource) bool { return s.Name == "S1" })
	})
	check("on a server", st.StreamsOn(2), func(a *Assignment) bool { return a.ReplicaOn(2) != nil })
	check("rescued", st.RescuedStreams(), func(a *Assignment) bool { return a.Rescue != nil })
	check("degraded", st.Degraded(), func(a *Assignment) bool {
		return a.Rescue != nil && len(a.Replicas) < a.Config.Replicas || slices.ContainsFunc(a.servers(), func(n raftid.Node) bool { return st.Removed[n] })
	})
	if n := x.Count(1) + x.Count(2) + x.Count(3); n != x.Count(0) || n != len(x.List()) || st.HasStreams() != (len(live) > 0) {
		t.Fatalf("%d streams are counted as %d and %d", len(x.List()), n, x.Count(0))
	}
}

func checkLoads(t *testing.T, st *State, live, pending []*Assignment) {
	t.Helper()
	latest, want := map[raftid.Group]*Assignment{}, map[raftid.Node]Load{}
	for _, a := range slices.Concat(live, pending) {
		latest[a.ID] = a
	}
	for _, a := range latest {
		for _, c := range slices.Concat(a.Replicas, a.Leaving) {
			l := want[c.Server]
			l.Streams++
			l.Replicated += min(1, a.Config.Replicas-1)
			l.Reserved += min(a.Reserved(jsapi.FileStorage), math.MaxInt64-l.Reserved)
			want[c.Server] = l
		}
	}
	if got := st.Loads(jsapi.FileStorage, pending); !maps.Equal(got, want) {
		t.Fatalf("the loads are %v, not %v", got, want)
	}
}

// TestIndexReleasesMemory: nothing is left of streams that have been removed.
func TestIndexReleasesMemory(t *testing.T) {
	c, x := churn{newApplier(t), rand.New(rand.NewPCG(3, 4))}, new(Index)
	for i := range raftid.Group(200) {
		x.Put(c.revision(i % 100))
	}
	for id := range raftid.Group(100) {
		x.Remove(id)
	}
	if n := len(x.streams) + len(x.copiers) + len(x.subjects.children) + len(x.subjects.rest); n > 0 {
		t.Errorf("%d entries are left", n)
	}
}

// BenchmarkPutStream checks, places and adds one more stream.
func BenchmarkPutStream(b *testing.B) {
	for _, streams := range []int{1, 10_000} {
		b.Run(fmt.Sprint(streams), func(b *testing.B) {
			st, budget := NewState(), &Budget{Bytes: 1 << 50, Streams: 1 << 20, Capacity: map[raftid.Node]int64{1: 1 << 50}}
			stream := func(n int) *Assignment {
				a := newAssignment(raftid.Group(n+1), fmt.Sprint("S", n), fmt.Sprint("orders.", n, ".>"), 1, 2, 3)
				a.Config.MaxBytes = 1000
				return a
			}
			for n := range streams {
				st.index(stream(n))
			}
			for b.Loop() {
				a := stream(streams)
				st.Loads(jsapi.FileStorage, nil)
				if why, err := st.CheckBudget(budget, a, nil), st.putStream(a); why != nil || err != nil {
					b.Fatal(why, err)
				}
				st.index(&Assignment{ID: a.ID, Account: a.Account, Config: a.Config, Deleted: true})
				delete(st.Streams, a.ID)
			}
		})
	}
}
