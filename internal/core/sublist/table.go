package sublist

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"unsafe"

	"dunlin/internal/base/rcu"
	"dunlin/internal/proto/subject"
)

// generations is the number of counters against which cached matches are checked. A change invalidates one in that many
// of the cached subjects.
const generations = 256

// seed makes the hashes unpredictable, so that nobody can choose subjects that all collide.
var seed = maphash.MakeSeed()

// Hash is the hash of a subject or token that the tables use.
func Hash(b []byte) uint64 { return maphash.Bytes(seed, b) }

func hashString(s string) uint64 { return maphash.String(seed, s) }

func bytesToString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Table is the interest of one account. The zero value is empty and ready to use.
type Table struct {
	mu       sync.Mutex // writers
	literals rcu.Index[literal, *literal]
	wild     node

	// genLiteral counts changes of literal subscriptions by the hash of their subject, genFirst those of wildcard
	// subscriptions that begin with a literal token by the hash of that token, and genWild all others.
	genLiteral [generations]atomic.Uint32
	genFirst   [generations]atomic.Uint32
	genWild    atomic.Uint32

	count    atomic.Int64 // subscriptions
	inserts  atomic.Uint64
	removes  atomic.Uint64
	wildSubs atomic.Int64 // lets a match skip the trie if it is empty
}

// node is one token of the wildcard trie.
type node struct {
	token    string
	hash     uint32
	parent   *node
	children rcu.Index[node, *node] // literal tokens
	any      atomic.Pointer[node]   // '*'
	rest     atomic.Pointer[node]   // '>'; only its subs are used
	subs     atomic.Pointer[Sub]    // chain of subscriptions that end here
}

func (n *node) IndexHash() uint32 { return n.hash }
func (n *node) IndexKey() string  { return n.token }

// Count is the number of subscriptions, including those of other servers.
func (t *Table) Count() int64 { return t.count.Load() }

// Changes counts all insertions and removals so far.
func (t *Table) Changes() (inserts, removes uint64) { return t.inserts.Load(), t.removes.Load() }

// Insert adds s, whose subject must be valid.
func (t *Table) Insert(s *Sub) {
	t.mu.Lock()
	t.insert(s)
	t.mu.Unlock()
}

// insert is Insert for a caller that holds the lock.
func (t *Table) insert(s *Sub) {
	subj := s.Subject()
	if s.inTable {
		return
	}
	if !subject.IsLiteral(subj) {
		t.insertWild(s, t.wild.grow(subj))
		return
	}
	h := hashString(subj)
	head := t.literals.Find(uint32(h), unsafe.Slice(unsafe.StringData(subj), len(subj)))
	t.insertLiteral(s, h, (*Sub)(head))
}

// insertLiteral adds s, whose subject has the hash h and the chain head. The caller holds the lock.
func (t *Table) insertLiteral(s *Sub, h uint64, head *Sub) {
	s.hash = uint32(h)
	switch first := s.chain(head); {
	case head == nil:
		t.literals.Insert((*literal)(s))
	case first != head:
		t.literals.Replace((*literal)(head), (*literal)(s))
	}
	t.genLiteral[genOf(h)].Add(1)
	t.inserted(s)
}

// insertWild adds s, whose subject ends at n. The caller holds the lock.
func (t *Table) insertWild(s *Sub, n *node) {
	t.wildSubs.Add(1)
	n.subs.Store(s.chain(n.subs.Load()))
	t.bumpWild(s.Subject())
	t.inserted(s)
}

func (t *Table) inserted(s *Sub) {
	s.inTable = true
	t.count.Add(1)
	t.inserts.Add(1)
}

// Replace puts s in the place of old, which is in the table and has the same subject and kind. Every match finds exactly
// one of the two.
func (t *Table) Replace(old, s *Sub) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.replace(old, s)
}

// replace is Replace for a caller that holds the lock.
func (t *Table) replace(old, s *Sub) {
	subj := s.Subject()
	s.hash = old.hash
	if head := s.replace(old); subject.IsLiteral(subj) {
		if head {
			t.literals.Replace((*literal)(old), (*literal)(s))
		}
		t.genLiteral[genOf(hashString(subj))].Add(1)
	} else {
		if head {
			t.wild.find(subj).subs.Store(s)
		}
		t.bumpWild(subj)
	}
	t.inserts.Add(1)
	t.removes.Add(1)
}

// Has reports whether the table contains s.
func (t *Table) Has(s *Sub) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return s.inTable
}

// Remove removes s; it returns false if the table did not contain it.
func (t *Table) Remove(s *Sub) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.remove(s)
}

// remove is Remove for a caller that holds the lock.
func (t *Table) remove(s *Sub) bool {
	subj := s.Subject()
	if !s.inTable {
		return false
	}
	s.inTable = false
	if subject.IsLiteral(subj) {
		if s.prev == nil {
			if next := s.next.Load(); next != nil {
				t.literals.Replace((*literal)(s), (*literal)(next))
			} else {
				t.literals.Remove((*literal)(s))
			}
		}
		s.unlink()
		t.genLiteral[genOf(hashString(subj))].Add(1)
	} else {
		if n := t.wild.find(subj); n != nil {
			if s.prev == nil {
				n.subs.Store(s.next.Load())
			}
			s.unlink()
			n.prune()
		}
		t.wildSubs.Add(-1)
		t.bumpWild(subj)
	}
	t.count.Add(-1)
	t.removes.Add(1)
	return true
}

func genOf(h uint64) uint8 { return uint8(h >> 56) }

func (t *Table) bumpWild(subj string) {
	first, _, _ := subject.Next(subj)
	if subject.IsAny(first) || subject.IsRest(first) {
		t.genWild.Add(1)
	} else {
		t.genFirst[genOf(hashString(first))].Add(1)
	}
}

// grow returns the node where subj ends, creating missing nodes on the way.
func (n *node) grow(subj string) *node {
	for more := true; more; {
		var token string
		token, subj, more = subject.Next(subj)
		switch {
		case subject.IsAny(token):
			next := n.any.Load()
			if next == nil {
				next = &node{token: token, parent: n}
				n.any.Store(next)
			}
			n = next
		case subject.IsRest(token):
			next := n.rest.Load()
			if next == nil {
				next = &node{token: token, parent: n}
				n.rest.Store(next)
			}
			n = next
		default:
			h := uint32(hashString(token))
			next := n.children.Find(h, unsafe.Slice(unsafe.StringData(token), len(token)))
			if next == nil {
				next = &node{token: token, hash: h, parent: n}
				n.children.Insert(next)
			}
			n = next
		}
	}
	return n
}

// find returns the node where subj ends, or nil.
func (n *node) find(subj string) *node {
	for more := true; more && n != nil; {
		var token string
		token, subj, more = subject.Next(subj)
		switch {
		case subject.IsAny(token):
			n = n.any.Load()
		case subject.IsRest(token):
			n = n.rest.Load()
		default:
			n = n.children.Find(uint32(hashString(token)), unsafe.Slice(unsafe.StringData(token), len(token)))
		}
	}
	return n
}

// prune removes n and its ancestors for as long as they are empty.
func (n *node) prune() {
	for p := n.parent; p != nil; n, p = p, p.parent {
		if n.subs.Load() != nil || n.any.Load() != nil || n.rest.Load() != nil || n.children.Len() > 0 {
			return
		}
		switch {
		case p.any.Load() == n:
			p.any.Store(nil)
		case p.rest.Load() == n:
			p.rest.Store(nil)
		default:
			p.children.Remove(n)
		}
	}
}

// All calls fn for every subscription until it returns false. It may or may not see subscriptions that are added or
// removed in the meantime.
func (t *Table) All(fn func(*Sub) bool) {
	going := true
	chain := func(s *Sub) bool {
		for ; s != nil && going; s = s.next.Load() {
			going = fn(s)
		}
		return going
	}
	t.literals.All(func(l *literal) bool { return chain((*Sub)(l)) })
	var walk func(n *node) bool
	walk = func(n *node) bool {
		if n == nil {
			return going
		}
		if chain(n.subs.Load()) && walk(n.any.Load()) && walk(n.rest.Load()) {
			n.children.All(walk)
		}
		return going
	}
	walk(&t.wild)
}
