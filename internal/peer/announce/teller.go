package announce

import (
	"context"
	"sync"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/interest"
	"dunlin/internal/core/perm"
	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/routewire"
)

// Line appends the announcement of ch for an account: weight subscribers are interested or, if weight is 0, none is any
// more.
type Line func(dst []byte, account string, ch *interest.Change, weight int) []byte

// Config configures a Teller.
type Config struct {
	Conn  *conn.Conn
	Group *task.Group
	Line  Line
	// Size is an upper limit on the length of a line.
	Size func(account, subj, queue string) int
	// Unfit, unless nil, reports interest that is left out because the other server would end the connection over its
	// line. It is called under the queue's lock.
	Unfit func(what string, subj []byte)
	// Allowed is what may currently be announced; nil is everything.
	Allowed func() *perm.Set
	// Carries reports whether this connection announces the interest of an account.
	Carries func(account string) bool
	// Watch begins to follow the interest of an account that is announced here; it returns nil if there is none. By
	// default, that is the interest of this server's subscribers.
	Watch func(*account.Account) *interest.Cursor
}

// Teller announces interest on one connection, starting with the first Step.
type Teller struct {
	Config

	mu       sync.Mutex
	started  bool // the last Step has returned true
	missed   bool // a reload happened before that: everything has to be checked again
	catching bool // a goroutine is announcing what there was no room for
	ended    bool
	watches  map[*account.Account]*watch
	judged   *perm.Set         // what could be announced when last checked
	changes  []interest.Change // reused by tellSome
}

// watch follows the interest of one account.
type watch struct {
	cursor *interest.Cursor
	// revised: the other server may know of more than may now be announced, so every subscription that ends is
	// withdrawn.
	revised bool
}

// changesKept is the longest list of changes whose memory is kept.
const changesKept = 1024

// New makes a Teller.
func New(c Config) *Teller {
	return &Teller{Config: c, watches: make(map[*account.Account]*watch), judged: c.Allowed()}
}

// Step announces part of the existing interest in accounts, and reports whether that was the last part. In that case,
// it has called last before any later change is announced. The caller flushes.
func (t *Teller) Step(accounts []*account.Account, last func()) (done bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended || t.started {
		return true
	}
	t.follow(accounts)
	rules, more := t.rules(nil), false
	for acc, w := range t.watches {
		told, full := t.tellSome(acc, w, rules)
		if more = more || told || full; full {
			break
		}
	}
	if more {
		return false
	}
	if t.missed {
		// There was a reload in between: repeat what was announced before it, in its current state.
		t.missed = false
		for _, w := range t.watches {
			w.cursor.Again()
		}
		return false
	}
	t.started = true
	last()
	return true
}

// Follow checks which of accounts the connection now carries, and announces the interest of new ones.
func (t *Teller) Follow(accounts []*account.Account) {
	defer t.Conn.Flush() // without the lock, because it may write traces
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended || !t.started {
		t.missed = true
		return
	}
	t.follow(accounts)
	t.tellAll(t.rules(nil))
}

// Add is Follow for a single account that has just been created.
func (t *Teller) Add(acc *account.Account) {
	t.mu.Lock()
	if t.ended || !t.started {
		t.missed = true
		t.mu.Unlock()
		return
	}
	t.follow([]*account.Account{acc})
	t.mu.Unlock()
	t.Tell(acc)
}

// follow is Follow without announcing anything. The caller holds mu.
func (t *Teller) follow(accounts []*account.Account) {
	for _, acc := range accounts {
		switch w, carries := t.watches[acc], t.Carries(acc.Name); {
		case carries && w == nil:
			if cursor := t.watch(acc); cursor != nil {
				t.watches[acc] = &watch{cursor: cursor}
			}
		case !carries && w != nil:
			w.cursor.Close()
			delete(t.watches, acc)
		}
	}
}

// watch begins to follow acc; it returns nil if none of its interest is announced.
func (t *Teller) watch(acc *account.Account) *interest.Cursor {
	switch {
	case t.Watch != nil:
		return t.Watch(acc)
	case acc.Interest == nil:
		return nil
	}
	return acc.Interest.Watch()
}

// Close stops announcing.
func (t *Teller) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended = true
	for acc, w := range t.watches {
		w.cursor.Close()
		delete(t.watches, acc)
	}
}

// Tell announces the changes in acc. It returns false if the queue is over its limit and the rest is announced later: a
// caller that can wait should do so and call again. The reader of another server's connection may call Tell itself.
func (t *Teller) Tell(acc *account.Account) (all bool) {
	told, full := false, false
	t.mu.Lock()
	if w := t.watches[acc]; w != nil && t.started && !t.ended {
		rules := t.rules(nil)
		for some := true; some && !full; told = told || some {
			some, full = t.tellSome(acc, w, rules)
		}
		if full {
			t.tellLater()
		}
	}
	t.mu.Unlock()
	if told {
		t.Conn.Flush()
	}
	return !full
}

// Again repeats all announcements. If before is given, it only announces the differences to what was allowed then.
func (t *Teller) Again(before *Before) {
	defer t.Conn.Flush() // without the lock, because it may write traces
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.started || t.ended {
		t.missed = true
		return
	}
	for _, w := range t.watches {
		w.cursor.Again()
	}
	t.tellAll(t.rules(before))
}

// tellAll announces the changes in all accounts. The caller holds mu.
func (t *Teller) tellAll(r rules) {
	if !t.tellRoom(r) {
		t.tellLater()
	}
}

// tellLater starts a goroutine that continues once the other server has caught up: the caller may be holding up more
// than one client. The caller holds mu.
func (t *Teller) tellLater() {
	if !t.catching {
		t.catching = t.Group.Go("interest", t.catchUp)
	}
}

// tellRoom announces as much as there is room for, and reports whether that was everything. The caller holds mu.
func (t *Teller) tellRoom(r rules) (all bool) {
	for acc, w := range t.watches {
		for some, full := true, false; some; {
			if some, full = t.tellSome(acc, w, r); full {
				return false
			}
		}
	}
	return true
}

// catchUp is the goroutine of tellLater.
func (t *Teller) catchUp(ctx context.Context) {
	for done := false; !done; {
		t.Conn.WaitDrained(ctx, t.Conn.Limits().Slow)
		t.mu.Lock()
		done = t.ended || t.Conn.Ended() || t.tellRoom(t.rules(nil))
		t.catching = !done
		t.mu.Unlock()
		t.Conn.Flush()
	}
}

// tellSome writes some changes to the queue, and reports whether there were any. If the queue is over its limit, it
// reports full instead, and the ledger combines later changes. The caller holds mu.
func (t *Teller) tellSome(acc *account.Account, w *watch, r rules) (some, full bool) {
	if !w.cursor.News() {
		return false, false
	}
	if t.full() {
		return false, true
	}
	t.changes = w.cursor.Next(t.changes[:0])
	if len(t.changes) == 0 {
		return false, false
	}
	piece := 0
	c := t.Conn
	c.Lock()
	defer c.Unlock() // callers flush in deferred calls, which also run after a panic
	for i := range t.changes {
		ch := &t.changes[i]
		weight, tell := t.judge(ch, w, r)
		if !tell || !t.fits(acc, ch) {
			continue
		}
		if c.Closing() {
			break
		}
		before := c.Reserve(t.Size(acc.Name, ch.Subject, ch.Queue) + len(ch.Origin) + 1)
		after := t.Line(before, acc.Name, ch, weight)
		c.Commit(after, len(after)-len(before))
		piece += len(after) - len(before)
	}
	c.Piece(int64(piece))
	clear(t.changes)
	if cap(t.changes) > changesKept {
		t.changes = nil
	}
	return true, false
}

// fits reports whether the other server accepts the line for ch. Entrances check subscriptions, but imports lengthen
// them, and stored streams may be older than the checks.
func (t *Teller) fits(acc *account.Account, ch *interest.Change) bool {
	ok := routewire.InterestFits(ch.Origin, acc.Name, ch.Subject, ch.Queue)
	if !ok && t.Unfit != nil {
		t.Unfit("the announcement of a subscription", []byte(ch.Subject))
	}
	return ok
}

// full reports whether the queue is over its limit.
func (t *Teller) full() bool {
	t.Conn.Lock()
	defer t.Conn.Unlock()
	return !t.Conn.Closing() && t.Conn.Pending() > t.Conn.Limits().MaxPending
}
