package transfer

import (
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"sync"
	"time"
)

// outgoing is a transfer to another server.
type outgoing struct {
	t   *Transfers
	id  uint64
	to  uint64
	ctx context.Context

	piece []byte // the frame that is being filled
	next  uint32 // its number

	mu      sync.Mutex
	sent    []onWay // the oldest first
	window  int
	widest  int           // the largest window that the receiver accepts
	fastest time.Duration // the shortest time in which a piece was answered; 0 before the first
	moved   time.Time     // when the receiver last reported another piece
	known   bool          // the receiver has answered
	asked   time.Time     // the last time
	heard   time.Time
	over    bool
	result  error
	news    chan struct{} // has one place; signalled when something above has changed
}

// onWay is a piece that the receiver has not read yet.
type onWay struct {
	number   uint32
	frame    []byte
	at       time.Time // when it was sent, zero if the connection did not accept it
	arrived  bool
	repeated bool
}

// Copy sends what write writes, and returns nil once the other server has all of it, otherwise the reason why not.
// widest is the WindowMax of the other server, or 0 if that is not known.
func (t *Transfers) Copy(ctx context.Context, to uint64, widest int, write func(w io.Writer) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	o := &outgoing{t: t, id: rand.Uint64(), to: to, ctx: ctx, heard: time.Now(), news: make(chan struct{}, 1)}
	o.window, o.widest = window, min(max(widest, window), WindowMax)
	t.mu.Lock()
	t.going[o.id] = o
	t.mu.Unlock()
	defer func() {
		t.mu.Lock()
		delete(t.going, o.id)
		t.mu.Unlock()
	}()
	o.begin()
	if err := write(o); err != nil {
		return err // the receiver gets nothing more, and gives up
	}
	if err := o.push(true); err != nil {
		return err
	}
	return o.await(func() bool { return false })
}

func (o *outgoing) begin() {
	o.piece = binary.LittleEndian.AppendUint32(o.t.frame(kindPiece, o.id, pieceHead+pieceSize), o.next)
	o.piece = append(o.piece, 0)
}

// Write implements io.Writer. It waits while too much is in flight.
func (o *outgoing) Write(p []byte) (n int, err error) {
	for len(p) > 0 {
		if len(o.piece) == frameHead+pieceHead+pieceSize {
			if err := o.push(false); err != nil {
				return n, err
			}
		}
		part := p[:min(len(p), frameHead+pieceHead+pieceSize-len(o.piece))]
		o.piece = append(o.piece, part...)
		n, p = n+len(part), p[len(part):]
	}
	return n, nil
}

// push sends the piece once there is room in the window.
func (o *outgoing) push(last bool) error {
	if err := o.await(func() bool { return len(o.sent) < o.window }); err != nil {
		return err
	}
	if last {
		o.piece[frameHead+4] = 1
	}
	o.mu.Lock()
	if len(o.sent) == 0 { // there was nothing to answer
		o.heard = time.Now()
	}
	o.sent = append(o.sent, onWay{number: o.next, frame: o.piece})
	o.send(&o.sent[len(o.sent)-1])
	o.mu.Unlock()
	o.next++
	o.begin()
	return nil
}

func (o *outgoing) send(p *onWay) {
	if p.at = time.Now(); !o.t.o.Send(o.to, p.frame) {
		p.at = time.Time{}
	}
}

// await returns when the transfer may continue, or has ended. In the meantime, it repeats what seems to be lost.
func (o *outgoing) await(ready func() bool) error {
	timer := time.NewTicker(look)
	defer timer.Stop()
	for {
		o.mu.Lock()
		now := time.Now()
		if now.Sub(o.heard) > patience && !o.over {
			o.over, o.result = true, errSilent
		}
		over, result, goes := o.over, o.result, !o.over && ready()
		if !over && !goes {
			o.repeat(now)
			if o.known && now.Sub(o.heard) >= sendAgain && now.Sub(o.asked) >= sendAgain { // the receiver is busy, or its answer was lost
				o.asked = now
				o.t.o.Send(o.to, o.t.frame(kindAsk, o.id, 0))
			}
		}
		o.mu.Unlock()
		if over || goes {
			return result
		}
		select {
		case <-o.ctx.Done():
			return o.ctx.Err()
		case <-o.news:
		case <-timer.C:
		}
	}
}

// repeat sends the pieces again that the connection did not accept, and those that seem to be lost. While others are
// still arriving, a piece is probably just waiting behind them.
func (o *outgoing) repeat(now time.Time) {
	stalled := now.Sub(o.moved) >= sendAgain
	for i := range o.sent {
		p := &o.sent[i]
		if lost := stalled && i < reported && now.Sub(p.at) >= sendAgain; !p.arrived && (lost || p.at.IsZero()) {
			p.repeated = true
			o.send(p)
		}
	}
}

// adjustWindow takes account of the time in which a piece was answered.
func (o *outgoing) adjustWindow(took time.Duration) {
	if o.fastest == 0 || took < o.fastest {
		o.fastest = took
	}
	if took <= o.fastest+o.fastest/2 {
		o.window = min(o.window+1, o.widest)
	} else {
		o.window = max(o.window-1, window)
	}
}

func (o *outgoing) tell() {
	select {
	case o.news <- struct{}{}:
	default:
	}
}

// answered records what the receiver has read, and which of the next pieces it has.
func (o *outgoing) answered(read, has uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.heard, o.known = time.Now(), true
	for len(o.sent) > 0 && int32(read-o.sent[0].number) > 0 {
		if p := &o.sent[0]; !p.repeated && !p.at.IsZero() {
			o.adjustWindow(o.heard.Sub(p.at))
		}
		o.sent[0] = onWay{}
		o.sent, o.moved = o.sent[1:], o.heard
	}
	for i := range o.sent {
		if p := &o.sent[i]; !p.arrived && has&(1<<(p.number-read)) != 0 {
			p.arrived, o.moved = true, o.heard
		}
	}
	o.tell()
}

func (o *outgoing) ended(well bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.over = true; !well {
		o.result = errGivenUp
	}
	o.tell()
}
