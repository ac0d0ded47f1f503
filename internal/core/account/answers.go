package account

import (
	"math/rand/v2"
	"sync"

	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/wire"
)

// AnswerPrefix begins the reply subjects that lead back to another account.
const AnswerPrefix = "_R_."

const (
	digits    = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	prefixLen = len(AnswerPrefix) + 6 + 1 // "_R_.H6dG9q."
	ticketLen = 11                        // 64 bits
	replyKept = 128                       // the longest reply subject whose memory a free slot keeps

	// awaitedMax limits the number of pending requests, sizeMax the memory that they use in addition to their slots:
	// reply subjects, and about measuredSize for each measured request.
	awaitedMax   = 1 << 20
	sizeMax      = 128 << 20
	measuredSize = 1 << 10
)

// Answers are the requests of other accounts that this one has not answered yet. Each has its own reply subject, below
// a prefix that only this server subscribes to.
type Answers struct {
	prefix string // "_R_.H6dG9q."

	mu    sync.Mutex
	slots []Awaited
	free  []uint32
	hand  int // cycles through the slots to find expired requests
	// The oldest and newest pending request; see Awaited.older.
	oldest, newest uint32
	most           int // the maximum number of slots
	size, sizeMost int
	// measured is how many requests are measured.
	measured int
}

// Awaited is a request that has not been answered.
type Awaited struct {
	nonce  uint32 // 0: free
	Flow   bool   // the request is a consumer's flow control
	To     *Account
	Reply  []byte // where To expects the answer
	Import *ServiceImport
	// Left is how many more messages the answer may have, if a service with a single answer sends it from a stream. 0:
	// one message of any kind.
	Left  int
	Asked int64 // ns since 1970
	until int64
	// Request describes the request if its response time is measured; otherwise it is nil. Its reply subject then ends
	// with Mark.
	Request any
	Mark    string

	// The previous and the next request, as slot numbers starting at 1; 0 for none.
	older, newer uint32
}

// Late removes and returns the measured requests to other accounts that were not answered in time.
func (a *Account) Late(now int64) []Awaited {
	if t := a.answers.Load(); t != nil {
		return t.Late(now)
	}
	return nil
}

// Answers returns a's answers. They are created, and subscribed to, when the first request needs them. By the time it
// returns, other servers have been sent the subscription, unless one is too far behind.
func (a *Account) Answers() *Answers {
	if t := a.answers.Load(); t != nil {
		return t
	}
	t := &Answers{prefix: AnswerPrefix, most: awaitedMax, sizeMost: sizeMax}
	for range 6 {
		t.prefix += string(digits[rand.IntN(len(digits))])
	}
	t.prefix += "."
	s := sublist.NewSub(t, []byte(t.prefix+">"), nil, nil)
	s.Kind = forward.Answer
	a.enter(s)
	a.announce()
	if !a.answers.CompareAndSwap(nil, t) { // last: once a request finds it, answers may arrive
		a.leave(s)
		a.announce()
	}
	return a.answers.Load()
}

func (a *Account) announce() {
	if a.Servers != nil {
		a.Servers.Announce(a, false)
	}
}

// Await registers w and appends its reply subject to dst. It copies w.Reply. If too many requests are pending, the
// oldest are dropped, so that a service that never answers cannot block the others in its account. Await returns those
// of them that are measured.
func (t *Answers) Await(dst []byte, w Awaited) (subj []byte, gone []Awaited) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire(w.Asked)
	for t.oldest != 0 && (len(t.free) == 0 && len(t.slots) == t.most || t.size+w.size() > t.sizeMost) {
		if old := &t.slots[t.oldest-1]; old.Request != nil {
			gone = append(gone, *old)
			gone[len(gone)-1].Reply = nil // is reused
		}
		t.release(t.oldest - 1)
	}
	var at uint32
	if n := len(t.free); n > 0 {
		at = t.free[n-1]
		t.free = t.free[:n-1]
	} else {
		at = uint32(len(t.slots))
		t.slots = append(t.slots, Awaited{})
	}
	s := &t.slots[at]
	reply := append(s.Reply[:0], w.Reply...)
	*s = w
	s.Reply, s.nonce, s.until = reply, rand.Uint32()|1, w.Asked+int64(w.Import.Export.Threshold)
	s.older, s.newer = t.newest, 0
	if t.newest != 0 {
		t.slots[t.newest-1].newer = at + 1
	} else {
		t.oldest = at + 1
	}
	t.newest = at + 1
	t.size += s.size()
	if w.Request != nil {
		t.measured++
	}
	dst = append(dst, t.prefix...)
	for n, i := uint64(s.nonce)<<32|uint64(at), 0; i < ticketLen; i++ {
		dst = append(dst, digits[n%uint64(len(digits))])
		n /= uint64(len(digits))
	}
	return append(dst, w.Mark...), gone
}

// size is the memory that w uses in addition to its slot.
func (w *Awaited) size() int {
	if w.Request != nil {
		return len(w.Reply) + measuredSize
	}
	return len(w.Reply)
}

// expire checks two slots and frees them if their requests have expired. Repeated calls cover all slots. Measured
// requests are left to Late. The caller holds the lock.
func (t *Answers) expire(now int64) {
	for range min(2, len(t.slots)) {
		t.hand = (t.hand + 1) % len(t.slots)
		if s := &t.slots[t.hand]; s.nonce != 0 && s.until < now && s.Request == nil {
			t.release(uint32(t.hand))
		}
	}
}

// Late removes and returns the measured requests that were not answered in time.
func (t *Answers) Late(now int64) (late []Awaited) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.measured == 0 {
		return nil
	}
	for i := range t.slots {
		if s := &t.slots[i]; s.Request != nil && s.until < now {
			late = append(late, *s)
			late[len(late)-1].Reply = nil // is reused
			t.release(uint32(i))
		}
	}
	return late
}

func (t *Answers) release(at uint32) {
	s := &t.slots[at]
	t.size -= s.size()
	if s.Request != nil {
		t.measured--
	}
	if s.older != 0 {
		t.slots[s.older-1].newer = s.newer
	} else {
		t.oldest = s.newer
	}
	if s.newer != 0 {
		t.slots[s.newer-1].older = s.older
	} else {
		t.newest = s.older
	}
	if cap(s.Reply) > replyKept {
		s.Reply = nil
	}
	*s = Awaited{Reply: s.Reply[:0]}
	t.free = append(t.free, at)
}

// Part is what a message says about the rest of an answer.
type Part uint8

// The parts of an answer.
const (
	OnePart  Part = iota // others may follow
	Progress             // a status that does not count as a message
	Refusal              // a status that ends an answer from a stream
	LastPart             // nothing follows
	Attempt              // a message that may not be taken; it leaves the request as it is, and only extends its time
)

// Take finds the request that a message to subj answers, and appends its reply subject to dst. It returns false if no
// request is pending there.
func (t *Answers) Take(dst, subj []byte, part Part, now int64) (w Awaited, reply []byte, ok bool) {
	at, nonce, ok := t.ticket(subj)
	if !ok {
		return Awaited{}, dst, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if int(at) >= len(t.slots) || t.slots[at].nonce != nonce {
		return Awaited{}, dst, false
	}
	s := &t.slots[at]
	w = *s
	if w.until < now {
		if w.Request == nil { // otherwise Late reports it
			t.release(at)
		}
		return Awaited{}, dst, false
	}
	dst = append(dst, w.Reply...)
	w.Reply = nil // is reused
	if part == Attempt {
		s.until = now + int64(w.Import.Export.Threshold)
		return w, dst, true
	}
	if s.Left > 0 && part == OnePart {
		s.Left--
	}
	if part == LastPart || w.Import.Export.Response == Singleton && (s.Left == 0 || part == Refusal) {
		t.release(at)
		return w, dst, true
	}
	if w.Request != nil { // only the first message of an answer is measured
		s.Request = nil
		t.size -= measuredSize
		t.measured--
	}
	s.until = now + int64(w.Import.Export.Threshold)
	return w, dst, true
}

func (t *Answers) ticket(subj []byte) (at, nonce uint32, ok bool) {
	if len(subj) < prefixLen+ticketLen {
		return 0, 0, false
	}
	n := uint64(0)
	for i := ticketLen - 1; i >= 0; i-- {
		d := digitOf(subj[prefixLen+i])
		if d < 0 {
			return 0, 0, false
		}
		n = n*uint64(len(digits)) + uint64(d)
	}
	return uint32(n), uint32(n >> 32), n>>32 != 0
}

func digitOf(c byte) int {
	switch {
	case '0' <= c && c <= '9':
		return int(c - '0')
	case 'A' <= c && c <= 'Z':
		return int(c-'A') + 10
	case 'a' <= c && c <= 'z':
		return int(c-'a') + 36
	}
	return -1
}

// Waiting is the number of pending requests.
func (t *Answers) Waiting() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.slots) - len(t.free)
}

// Deliver is never called: engine/broker passes the message to the other account.
func (*Answers) Deliver([]wire.Msg, *sublist.Sub, *sublist.Batch) int { return 0 }
