package sublist

import (
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"dunlin/internal/core/forward"
	"dunlin/internal/proto/subject"
)

// Remote is the interest that a connection to another server has announced for one account. It belongs to the reader of
// that connection; any goroutine may call Len, Find and All.
//
// Changes are collected and take effect with Apply. The table is therefore locked once for everything that one read has
// brought, and is itself the only index.
type Remote struct {
	table *Table
	sink  Sink
	kind  forward.Kind
	owner uint32 // identifies its subscriptions in the table
	count atomic.Int64
	// Count, unless nil, counts the subscriptions in the table, for announcements.
	Count Counter
	// Changed, unless nil, is called without any lock for the subject of each subscription that was added or removed.
	Changed func(subj string)
	// refused counts the subscriptions beyond groupsMax.
	refused atomic.Int64

	waiting *changes // since Apply; nil if there are none
}

// Counter is called for each change in the number of subscriptions to a subject; each member of a queue group counts as
// one. Several goroutines call it. It may keep the strings if delta is positive.
type Counter interface {
	Change(subj, queue string, delta int32)
}

// changes are reused: many accounts on many connections have interest, but few announce changes at the same time.
type changes struct {
	list  []change // in order
	words []byte   // of subscriptions to remove
}

var lent = sync.Pool{New: func() any { return &changes{list: make([]change, 0, applyMax)} }}

// change is a new subscription or, if sub is nil, one to remove: words[at:mid] is its subject, words[mid:end] its
// queue.
type change struct {
	sub          *Sub
	hash         uint64 // of sub's subject
	delta        int32  // the change of weight in the table
	done         bool   // the subscription was added or removed
	at, mid, end uint32
}

const (
	// applyMax limits the changes that are applied at once, and therefore how long the table is locked.
	applyMax = 256
	// wordsKept is the largest buffer for words that is reused.
	wordsKept = 64 << 10
	// weightMax limits how many members of a queue group a server may announce: their sum over all servers has to fit
	// into 32 bits.
	weightMax = 1 << 20
	// groupsMax limits the queue groups of one subject that a connection may announce.
	groupsMax = 1 << 12
)

// owners counts all Remotes ever created.
var owners atomic.Uint32

// NewRemote returns the interest of a peer that receives through sink. Several connections to one server share a sink,
// so a publisher sees a single server.
func NewRemote(t *Table, sink Sink, kind forward.Kind) *Remote {
	return &Remote{table: t, sink: sink, kind: kind, owner: owners.Add(1)}
}

// Len is the number of subscriptions in the table.
func (r *Remote) Len() int { return int(r.count.Load()) }

// Refused is how many subscriptions were refused because the connection announced too many queue groups of one subject.
func (r *Remote) Refused() int64 { return r.refused.Load() }

// All calls fn for every subscription in the table until it returns false. It scans the whole table, so it is only for
// monitoring.
func (r *Remote) All(fn func(*Sub) bool) {
	if r.count.Load() == 0 {
		return
	}
	r.table.All(func(s *Sub) bool { return !r.owns(s) || fn(s) })
}

// Find returns the subscription to subj and queue that is in the table, or nil.
func (r *Remote) Find(subj, queue string) *Sub {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	return r.table.findRemote(r, unsafe.Slice(unsafe.StringData(subj), len(subj)), queue)
}

func (r *Remote) owns(s *Sub) bool { return !s.Kind.Local() && s.sidHash == r.owner }

// Add records interest in subj, which must be valid; a queue group has weight members. Adding it again changes the
// weight.
func (r *Remote) Add(subj, queue []byte, weight int) {
	if weight = min(max(weight, 1), weightMax); len(queue) == 0 {
		weight = 1
	}
	key := append(append(make([]byte, 0, len(subj)+len(queue)), subj...), queue...)
	s := &Sub{
		Sink: r.sink, Kind: r.kind, key: bytesToString(key), sidHash: r.owner, Max: uint32(weight),
		subjEnd: uint32(len(subj)), queueEnd: uint32(len(key)),
	}
	c := r.changes()
	c.list = append(c.list, change{sub: s, hash: hashString(s.Subject())})
	if len(c.list) == applyMax {
		r.Apply()
	}
}

func (r *Remote) changes() *changes {
	if r.waiting == nil {
		r.waiting = lent.Get().(*changes)
	}
	return r.waiting
}

// Remove removes interest; nothing happens if there was none.
func (r *Remote) Remove(subj, queue []byte) {
	c := r.changes()
	at := uint32(len(c.words))
	c.words = append(append(c.words, subj...), queue...)
	mid := at + uint32(len(subj))
	c.list = append(c.list, change{at: at, mid: mid, end: mid + uint32(len(queue))})
	if len(c.list) == applyMax {
		r.Apply()
	}
}

// Apply applies the changes since the last Apply.
func (r *Remote) Apply() {
	all := r.waiting
	if all == nil {
		return
	}
	r.waiting = nil
	t, n := r.table, int64(0)
	t.mu.Lock()
	// First fetch the slots of new subscriptions: each is a cache miss, and would otherwise have to be waited for
	// separately.
	for i := range all.list {
		if c := &all.list[i]; c.sub != nil {
			t.literals.Fetch(uint32(c.hash))
		}
	}
	for i := range all.list {
		if c := &all.list[i]; c.sub == nil {
			if c.delta = -t.removeRemote(r, all.words[c.at:c.mid], all.words[c.mid:c.end]); c.delta != 0 {
				c.done = true
				n--
			}
		} else if c.delta, c.done = t.insertRemote(r, c.sub, c.hash); c.done {
			n++
		}
	}
	t.mu.Unlock()
	r.count.Add(n)
	r.tell(all)
	clear(all.list)
	if cap(all.words) <= wordsKept {
		all.list, all.words = all.list[:0], all.words[:0]
		lent.Put(all)
	}
}

// tell notifies Count and Changed of the changes.
func (r *Remote) tell(all *changes) {
	for i := range all.list {
		c := &all.list[i]
		if c.delta == 0 {
			continue
		}
		if c.sub != nil {
			r.changed(c.sub.Subject(), c.sub.Queue(), c.delta, c.done)
		} else {
			r.changed(bytesToString(all.words[c.at:c.mid]), bytesToString(all.words[c.mid:c.end]), c.delta, true)
		}
	}
}

func (r *Remote) changed(subj, queue string, delta int32, cameOrWent bool) {
	if r.Count != nil {
		r.Count.Change(subj, queue, delta)
	}
	if r.Changed != nil && cameOrWent {
		r.Changed(subj)
	}
}

// RemoveAll removes all interest of remotes, which belong to one table. It scans the table only once.
func RemoveAll(remotes ...*Remote) {
	byOwner, n := make(map[uint32]*Remote, len(remotes)), 0
	for _, r := range remotes {
		r.Apply()
		byOwner[r.owner] = r
		n += r.Len()
	}
	if n == 0 {
		return
	}
	t, all := remotes[0].table, make([]*Sub, 0, n)
	t.All(func(s *Sub) bool {
		if !s.Kind.Local() && byOwner[s.sidHash] != nil {
			all = append(all, s)
		}
		return true
	})
	for some := range slices.Chunk(all, applyMax) {
		t.mu.Lock()
		for _, s := range some {
			t.remove(s)
		}
		t.mu.Unlock()
		for _, s := range some {
			byOwner[s.sidHash].changed(s.Subject(), s.Queue(), -int32(s.Max), true)
		}
	}
	for _, r := range remotes {
		r.count.Store(0)
	}
}

// insertRemote adds s, whose subject has the hash h, or replaces the same subscription with a different weight. It
// returns by how much the weight has grown, and whether s is new. The caller holds the lock.
func (t *Table) insertRemote(r *Remote, s *Sub, h uint64) (delta int32, came bool) {
	subj := s.Subject()
	var n *node
	var head *Sub
	plain := subject.IsLiteral(subj)
	if plain {
		head = (*Sub)(t.literals.Find(uint32(h), unsafe.Slice(unsafe.StringData(subj), len(subj))))
	} else {
		n = t.wild.grow(subj)
		head = n.subs.Load()
	}
	old, others := find(head, r, s.Queue())
	switch {
	case old != nil && old.Max == s.Max:
		return 0, false
	case old == nil && s.IsQueue() && others >= groupsMax:
		r.refused.Add(1)
		return 0, false // n has other subscriptions, so it was not created for this one
	case old != nil:
		t.replace(old, s)
		return int32(s.Max) - int32(old.Max), false
	case plain:
		t.insertLiteral(s, h, head)
	default:
		t.insertWild(s, n)
	}
	return int32(s.Max), true
}

// removeRemote removes r's subscription to subj and queue, and returns its weight; 0 if there was none. The caller
// holds the lock.
func (t *Table) removeRemote(r *Remote, subj, queue []byte) (weight int32) {
	s := t.findRemote(r, subj, bytesToString(queue))
	if s == nil || !t.remove(s) {
		return 0
	}
	return int32(s.Max)
}

// findRemote returns r's subscription to subj and queue, or nil. The caller holds the lock.
func (t *Table) findRemote(r *Remote, subj []byte, queue string) *Sub {
	var head *Sub
	if subject.IsLiteral(subj) {
		head = (*Sub)(t.literals.Find(uint32(Hash(subj)), subj))
	} else if n := t.wild.find(string(subj)); n != nil {
		head = n.subs.Load()
	}
	s, _ := find(head, r, queue)
	return s
}

// find searches the subscriptions to one subject for that of r to queue, and counts r's other ones before it. The time
// is linear in the other servers' subscriptions to that subject, which groupsMax limits.
func find(s *Sub, r *Remote, queue string) (found *Sub, others int) {
	for ; s != nil && !s.Kind.Local(); s = s.next.Load() {
		if !r.owns(s) {
			continue
		}
		if s.Queue() == queue {
			return s, others
		}
		others++
	}
	return nil, others
}
