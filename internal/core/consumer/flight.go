package consumer

import "sort"

type stage uint8

const (
	settled stage = iota
	sent          // a client has it, until due
	queued        // to be delivered again or, after it was parked, for the first time
	burying       // its dead letter is being published
	parked        // waits for another message with the same key; not delivered yet
)

// entry is a message that was delivered but not settled.
type entry struct {
	seq   uint64
	first uint64 // the consumer's sequence of the first delivery
	at    int64  // of the last delivery
	due   int64  // when it is delivered again; 0: never
	count uint32 // deliveries
	stage stage

	letters    uint8 // how often a dead letter was published
	terminated bool  // by a client, which is the reason for the letter
}

// flight holds the messages in flight. New messages are delivered in order, so the entries are sorted by sequence.
// Settled entries stay until all entries before them are settled, or until they make up half of all.
type flight struct {
	entries queue[entry]
	live    int
	parked  int   // the number of parked entries
	due     int64 // no entry is due earlier
	floor   Mark  // everything up to here is settled
	// held: the message after floor had all its deliveries without being acknowledged, so floor stays.
	held bool
}

func (f *flight) find(seq uint64) *entry {
	n := f.entries.len()
	i := sort.Search(n, func(i int) bool { return f.entries.at(i).seq >= seq })
	if i == n || f.entries.at(i).seq != seq || f.entries.at(i).stage == settled {
		return nil
	}
	return f.entries.at(i)
}

// add adds a message with a higher sequence than all before.
func (f *flight) add(e entry) {
	if n := f.entries.len(); n == cap(f.entries.items) && f.live < n/2 {
		f.entries.keep(func(e *entry) bool { return e.stage != settled })
	}
	f.live++
	f.entries.push(e)
	f.watch(e.due)
}

func (f *flight) watch(due int64) {
	if due != 0 && (f.due == 0 || due < f.due) {
		f.due = due
	}
}

func (f *flight) settle(e *entry) {
	if e.stage == parked {
		f.parked--
	}
	e.stage = settled
	f.live--
	moved := false
	for ; f.entries.len() > 0 && f.entries.at(0).stage == settled; moved = true {
		f.entries.take(0)
	}
	if moved && !f.held {
		f.rise()
	}
}

// rise moves the floor up to just before the first message in flight.
func (f *flight) rise() {
	if f.entries.len() > 0 {
		e := f.entries.at(0)
		f.floor = Mark{e.first - 1, e.seq - 1}
	}
}

// scanPause is how long to wait before n entries are checked again. With many messages in flight, or many waiting
// requests, some are therefore found to be due a little late.
func scanPause(n int) int64 { return int64(n) * 100 }

// lost calls visit for each entry that is due, and finds out when the next one is. visit changes the entry's stage, and
// may settle it.
func (f *flight) lost(now int64, visit func(*entry)) {
	f.due = 0
	for i := 0; i < f.entries.len(); i++ {
		e := f.entries.at(i)
		if e.stage != sent && e.stage != burying || e.due == 0 {
			continue
		}
		if e.due > now {
			f.watch(max(e.due, now+scanPause(f.entries.len())))
			continue
		}
		before := f.entries.len()
		visit(e)
		i = max(i-(before-f.entries.len()), -1) // the first entries may have been removed
	}
}

// lostAfter changes when the messages that clients have are due.
func (f *flight) lostAfter(due func(*entry) int64) {
	for i := range f.entries.len() {
		if e := f.entries.at(i); e.stage == sent && e.due != 0 {
			e.due = due(e)
			f.watch(e.due)
		}
	}
}

// lastDue is when the last of the messages in flight is due; 0 if none is.
func (f *flight) lastDue() (due int64) {
	for i := range f.entries.len() {
		if e := f.entries.at(i); e.stage == sent || e.stage == burying {
			due = max(due, e.due)
		}
	}
	return due
}

// withdraw takes the messages that have had all their deliveries out of the queue again, and makes them due.
func (f *flight) withdraw(again *queue[uint64], deliveries int) {
	again.keep(func(seq *uint64) bool {
		e := f.find(*seq)
		if e == nil || e.stage != queued || int(e.count) < deliveries {
			return true
		}
		e.stage, e.due = sent, atOnce
		f.watch(e.due)
		return false
	})
}
