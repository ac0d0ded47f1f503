package replication

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/routewire"
)

// The subjects on the wire.
const (
	kindHello = "h"
	kindFrame = "f"
	kindPiece = "p"
)

const (
	// FrameMax is the size of the largest frame, in bytes.
	FrameMax = 65 << 20
	// pieceMax leaves room for the line before a piece: both fit into one buffer of 256 KiB.
	pieceMax  = 256<<10 - 64
	pieceHead = 8 + 4 + 4
	// queuedMax is how many bytes may wait for a server before further frames are dropped. Small frames may use another
	// smallReserve, so that one group with large frames does not silence all others.
	queuedMax    = 32 << 20
	smallMax     = 16 << 10
	smallReserve = 8 << 20
	// aheadMax is how many bytes may wait in the connection's own queue, where nothing can overtake them.
	aheadMax = 256 << 10
)

// Link is the connection to one server.
type Link struct {
	net      *Net
	conn     *conn.Conn
	opened   int64
	patience time.Duration         // how many times longer than usual the other server may be silent
	greeted  atomic.Bool           // the other server has received a Hello
	hello    atomic.Pointer[Hello] // its last one, nil before that
	heard    atomic.Int64          // when something arrived last
	busy     atomic.Bool           // the reader is in Options.Receive
	gone     atomic.Bool           // the other server is: see Net.Gone

	shadowed   atomic.Bool // another server has the same number, so the frames of this one are dropped
	copied     atomic.Bool // it has been shadowed for long
	unshadowed int64       // when it last was not; for the goroutine that watches

	oversized atomic.Bool // a frame above FrameMax has been logged

	parts parts // for the reader

	work chan struct{} // signals that something waits for pump; holds one
	over chan struct{} // closed by Close

	mu     sync.Mutex
	closed bool
	queued int              // bytes of the frames below
	lanes  map[uint64]*lane // those with waiting frames
	turns  []*lane          // the same, the next one first
}

// lane holds frames that have to keep their order.
type lane struct {
	id     uint64
	frames [][]byte
	sent   int // bytes sent of the first frame
	turn   int // bytes sent in this turn
}

// quiet is how long nothing has arrived. While Options.Receive is running, the other server is not to blame.
func (l *Link) quiet(now int64) time.Duration {
	if l.busy.Load() {
		return 0
	}
	return time.Duration(now - l.heard.Load())
}

// Close forgets all waiting frames. The reader calls it when the connection has ended.
func (l *Link) Close() {
	l.mu.Lock()
	first := !l.closed
	l.closed = true
	l.queued, l.lanes, l.turns = 0, nil, nil
	l.mu.Unlock()
	if first {
		close(l.over)
		l.net.forget(l)
	}
}

func (l *Link) ended() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

func (l *Link) send(id uint64, frame []byte) bool {
	if len(frame) > FrameMax {
		if !l.oversized.Swap(true) {
			l.net.o.Log.Error(fmt.Sprintf("Dropping a frame of %d bytes for another server: the limit is %d", len(frame), FrameMax))
		}
		return false
	}
	l.mu.Lock()
	behind := l.lanes[id] != nil
	l.mu.Unlock()
	if !behind && len(frame) <= pieceMax && l.tryWrite(frame) {
		signal(l.work)
		return true
	}
	most := queuedMax
	if len(frame) <= smallMax {
		most += FrameMax + smallReserve
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || l.queued > most {
		return false
	}
	q := l.lanes[id]
	if q == nil {
		q = &lane{id: id}
		l.lanes[id] = q
		l.turns = append(l.turns, q)
	}
	q.frames = append(q.frames, frame)
	l.queued += len(frame)
	signal(l.work)
	return true
}

// tryWrite adds a whole frame to the connection's queue, unless that queue is long.
func (l *Link) tryWrite(frame []byte) bool {
	c := l.conn
	c.Lock()
	defer c.Unlock()
	if c.Pending() > aheadMax {
		return false
	}
	return l.append(kindFrame, nil, frame)
}

// write adds a message to the connection's queue.
func (l *Link) write(kind string, head, body []byte) {
	l.conn.Lock()
	defer l.conn.Unlock()
	l.append(kind, head, body)
}

// append is write for a caller that holds the lock. It returns false if the connection is closing.
func (l *Link) append(kind string, head, body []byte) bool {
	c := l.conn
	if c.Closing() {
		return false
	}
	size := len(head) + len(body)
	before := c.Reserve(size + 64)
	after := routewire.AppendFrameHead(before, kind, size)
	after = append(append(append(after, head...), body...), '\r', '\n')
	c.Commit(after, len(after)-len(before))
	c.Piece(2 * (aheadMax + pieceMax)) // never disconnect for what is allowed here
	return true
}

// pump writes what is waiting. It runs in its own goroutine, so that frames of many groups leave with one write.
func (l *Link) pump(ctx context.Context) {
	for {
		select {
		case <-l.work:
			l.sendLanes(ctx)
		case <-l.over:
			return
		case <-ctx.Done():
			return
		}
	}
}

// sendLanes sends what is waiting. Each lane in turn sends one piece, or the same amount in small frames.
func (l *Link) sendLanes(ctx context.Context) {
	appended := 0
	for {
		q, frame, at := l.next()
		if q == nil {
			l.conn.Flush()
			return
		}
		piece := frame[at:min(at+pieceMax, len(frame))]
		if len(piece) == len(frame) {
			l.write(kindFrame, nil, frame)
		} else {
			var head [pieceHead]byte
			binary.LittleEndian.PutUint64(head[:], q.id)
			binary.LittleEndian.PutUint32(head[8:], uint32(len(frame)))
			binary.LittleEndian.PutUint32(head[12:], uint32(at))
			l.write(kindPiece, head[:], piece)
		}
		l.advance(q, len(piece))
		if appended += len(piece); appended >= aheadMax/2 {
			appended = 0
			l.conn.Flush()
			l.conn.WaitDrained(ctx, aheadMax)
		}
	}
}

// next returns the frame whose turn it is, and how much of it has been sent; nil if nothing is waiting.
func (l *Link) next() (q *lane, frame []byte, at int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.turns) == 0 {
		return nil, nil, 0
	}
	q = l.turns[0]
	return q, q.frames[0], q.sent
}

// advance records that n more bytes of the current frame have been sent. Only now may a later frame of the lane bypass
// the queue.
func (l *Link) advance(q *lane, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	q.turn += n
	if q.sent += n; q.sent == len(q.frames[0]) {
		l.queued -= q.sent
		q.frames[0] = nil
		q.frames, q.sent = q.frames[1:], 0
	}
	switch {
	case len(q.frames) == 0:
		l.turns = l.turns[1:]
		delete(l.lanes, q.id)
	case q.turn >= pieceMax/2:
		l.turns = append(l.turns[1:], q)
		q.turn = 0
	}
}
