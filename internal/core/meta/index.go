package meta

import (
	"maps"
	"math"
	"math/bits"
	"slices"

	"dunlin/internal/base/raftid"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

// Index answers questions about the streams of one account without visiting all of them. The zero value is empty. An
// assignment must not change while it is in an index.
type Index struct {
	streams  map[raftid.Group]*Assignment
	subjects subjectTree
	copiers  map[string][]*Assignment // by the name of a stream that they mirror, or have as a source
	aside    streamSet
	tiers    map[tier]tierTotals
}

type streamSet map[raftid.Group]struct{}

// update adds a stream to a set, or removes it, and returns the set.
func (s streamSet) update(id raftid.Group, member bool) streamSet {
	if !member {
		delete(s, id)
		return s
	}
	if s == nil {
		s = streamSet{}
	}
	s[id] = struct{}{}
	return s
}

// tier identifies the streams with the same number of replicas and type of storage.
type tier struct {
	replicas int
	storage  jsapi.Storage
}

type tierTotals struct {
	streams     int
	reserved    Sum // by one replica of each stream
	reservedAll Sum // by all replicas
}

// Put adds a stream, or replaces its earlier revision.
func (x *Index) Put(a *Assignment) {
	x.Remove(a.ID)
	if x.streams == nil {
		x.streams, x.copiers, x.tiers = map[raftid.Group]*Assignment{}, map[string][]*Assignment{}, map[tier]tierTotals{}
	}
	x.streams[a.ID] = a
	x.count(a, 1)
}

// Remove removes a stream, if the index has it.
func (x *Index) Remove(id raftid.Group) {
	if a := x.streams[id]; a != nil {
		delete(x.streams, id)
		x.count(a, -1)
	}
}

// count adds a stream to the tables if sign is 1, and removes it if sign is -1.
func (x *Index) count(a *Assignment, sign int64) {
	c, member := a.Config, sign > 0
	for _, subj := range c.Subjects {
		x.subjects.update(subj, 0, a.ID, member)
	}
	for _, from := range append([]*jsapi.StreamSource{c.Mirror}, c.Sources...) {
		if from == nil {
			continue
		}
		list := slices.DeleteFunc(x.copiers[from.Name], func(other *Assignment) bool { return other == a })
		if member {
			list = append(list, a)
		}
		if x.copiers[from.Name] = list; len(list) == 0 {
			delete(x.copiers, from.Name)
		}
	}
	x.aside = x.aside.update(a.ID, member && a.Aside != "")
	key := tier{max(1, c.Replicas), c.Storage}
	totals := x.tiers[key]
	totals.streams += int(sign)
	totals.reserved.Add(sign * a.Reserved(c.Storage))
	totals.reservedAll.Add(sign * a.reservedAll(c.Storage))
	x.tiers[key] = totals
}

// Get returns a stream, or nil.
func (x *Index) Get(id raftid.Group) *Assignment { return x.streams[id] }

// List returns all streams, in no particular order.
func (x *Index) List() []*Assignment { return slices.Collect(maps.Values(x.streams)) }

// Overlapping returns the streams with a subject that overlaps one of the given ones, sorted by ID.
func (x *Index) Overlapping(subjects []string) []*Assignment {
	found := streamSet{}
	for _, subj := range subjects {
		x.subjects.collect(subj, found)
	}
	return slices.DeleteFunc(sorted(found, x.streams), func(a *Assignment) bool { return firstOverlap(subjects, a.Config.Subjects) < 0 })
}

// firstOverlap returns the position of the first subject that overlaps any of the others, or -1.
func firstOverlap(subjects, others []string) int {
	return slices.IndexFunc(subjects, func(own string) bool {
		return slices.ContainsFunc(others, func(s string) bool { return subject.Overlap(own, s) })
	})
}

// Copiers returns the streams that have a mirror or a source with a name, in any account or domain. The list
// belongs to the index, and is valid until that changes.
func (x *Index) Copiers(name string) []*Assignment { return x.copiers[name] }

// Aside returns the streams that are set aside, sorted by ID.
func (x *Index) Aside() []*Assignment { return sorted(x.aside, x.streams) }

// Count returns how many streams have a number of replicas; for 0, how many streams there are.
func (x *Index) Count(replicas int) (n int) {
	for key, totals := range x.tiers {
		if replicas == 0 || key.replicas == replicas {
			n += totals.streams
		}
	}
	return n
}

// sorted returns the assignments of a set, sorted by ID.
func sorted(set streamSet, streams map[raftid.Group]*Assignment) (list []*Assignment) {
	for _, id := range slices.Sorted(maps.Keys(set)) {
		list = append(list, streams[id])
	}
	return list
}

// Sum is a total of sizes. It has 128 bits, because each stream may reserve as much as an int64 holds.
type Sum struct{ high, low uint64 }

// Add adds n. A negative n must undo an earlier call.
func (s *Sum) Add(n int64) { s.addSum(Sum{uint64(n >> 63), uint64(n)}) }

func (s *Sum) addSum(other Sum) {
	var carry uint64
	s.low, carry = bits.Add64(s.low, other.low, 0)
	s.high += other.high + carry
}

// Exceeds reports whether the total is above a limit, which must not be negative.
func (s Sum) Exceeds(limit int64) bool { return s.high > 0 || s.low > uint64(limit) }

// Int64 returns the total, or the largest int64 if the total is larger.
func (s Sum) Int64() int64 {
	if s.Exceeds(math.MaxInt64) {
		return math.MaxInt64
	}
	return int64(s.low)
}
