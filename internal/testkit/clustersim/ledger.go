package clustersim

import (
	"fmt"
	"sync"
	"time"
)

// ledger is what the clients of one stream have been told. Its methods return an error if that contradicts itself.
type ledger struct {
	mu        sync.Mutex
	lastID    int
	highest   uint64         // of all sequences that a leader has acknowledged or delivered
	idAt      map[uint64]int // by sequence
	sequence  map[int]uint64 // by ID
	jobs      map[int]bool   // acknowledged messages for workers, and whether one has got them
	confirmed map[int]time.Time
}

func newLedger() *ledger {
	return &ledger{idAt: map[uint64]int{}, sequence: map[int]uint64{}, jobs: map[int]bool{}, confirmed: map[int]time.Time{}}
}

// begin returns the ID of a new message, and a sequence that is known to be taken.
func (l *ledger) begin() (id int, taken uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastID++
	return l.lastID, l.highest
}

// last returns the highest sequence that the leader is known to have reached.
func (l *ledger) last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.highest
}

// saw records the sequence that a leader has given for a message.
func (l *ledger) saw(id int, seq uint64) error {
	l.mu.Lock()
	l.highest = max(l.highest, seq)
	l.mu.Unlock()
	return l.read(id, seq)
}

// read is saw for a direct get. A former leader may answer that, and may have applied more than a slow successor.
func (l *ledger) read(id int, seq uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if id < 1 || id > l.lastID {
		return fmt.Errorf("nobody has published the message with sequence %d", seq)
	}
	if other, known := l.idAt[seq]; known && other != id {
		return fmt.Errorf("messages %d and %d both have sequence %d", other, id, seq)
	}
	if other, known := l.sequence[id]; known && other != seq {
		return fmt.Errorf("message %d is stored twice, at %d and %d", id, other, seq)
	}
	l.idAt[seq], l.sequence[id] = id, seq
	return nil
}

// acknowledged is saw for the response to a publish. taken is what begin has returned.
func (l *ledger) acknowledged(id int, seq, taken uint64, isJob bool) error {
	if seq <= taken {
		return fmt.Errorf("message %d got sequence %d, although the stream had reached %d before", id, seq, taken)
	}
	l.mu.Lock()
	if _, known := l.jobs[id]; isJob && !known {
		l.jobs[id] = false
	}
	l.mu.Unlock()
	return l.saw(id, seq)
}

// delivered is saw for a worker that has pulled at the given time.
func (l *ledger) delivered(id int, seq uint64, pulled time.Time) error {
	l.mu.Lock()
	at, done := l.confirmed[id]
	l.jobs[id] = true
	l.mu.Unlock()
	if done && at.Before(pulled) {
		return fmt.Errorf("sequence %d was delivered to a pull that was made %s after its acknowledgement had been confirmed", seq, pulled.Sub(at))
	}
	return l.saw(id, seq)
}

func (l *ledger) confirm(id int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, done := l.confirmed[id]; !done {
		l.confirmed[id] = time.Now()
	}
}

// allDelivered returns an error if workers have not got an acknowledged message.
func (l *ledger) allDelivered() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, delivered := range l.jobs {
		if !delivered {
			return fmt.Errorf("sequence %d was acknowledged, but no worker has got it", l.sequence[id])
		}
	}
	return nil
}
