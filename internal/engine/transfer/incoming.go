package transfer

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"sync"
	"time"
)

// incoming is a transfer to this server, from which its owner reads.
type incoming struct {
	t      *Transfers
	id     uint64
	from   uint64
	ctx    context.Context
	cancel context.CancelFunc
	rest   []byte // of the piece that is being read

	mu     sync.Mutex
	read   uint32            // how many pieces were read
	pieces map[uint32][]byte // that have arrived
	last   uint32            // number of the last piece, if ended is set
	ended  bool
	heard  time.Time
	over   time.Time // when the owner was done; zero before that
	result byte
	news   chan struct{} // has one place
}

// overFor is how long a transfer is remembered, in case the sender has missed the end.
const overFor = time.Minute

// take adds a piece, whose memory the caller may reuse afterwards. The first piece begins a transfer.
func (t *Transfers) take(id, from uint64, number uint32, last bool, data []byte) {
	t.mu.Lock()
	in := t.coming[id]
	if in == nil {
		if number == 0 {
			in = t.begin(id, from)
		}
		if in == nil {
			t.mu.Unlock()
			return // the sender will try again
		}
	}
	t.mu.Unlock()
	in.mu.Lock()
	in.heard = time.Now()
	ahead := number - in.read
	if _, there := in.pieces[number]; in.over.IsZero() && ahead < WindowMax && !there {
		in.pieces[number] = bytes.Clone(data)
		if last {
			in.last, in.ended = number, true
		}
		in.tell()
		if ahead == 0 {
			in.mu.Unlock()
			return // it is answered when it is read
		}
	}
	in.mu.Unlock()
	in.answer()
}

// begin passes a new transfer to the owner. The caller holds the lock.
func (t *Transfers) begin(id, from uint64) *incoming {
	active := 0
	for old, in := range t.coming {
		in.mu.Lock()
		over := in.over
		in.mu.Unlock()
		if over.IsZero() {
			active++
		} else if time.Since(over) > overFor {
			delete(t.coming, old)
		}
	}
	if active >= comingMax {
		return nil
	}
	in := &incoming{t: t, id: id, from: from, pieces: map[uint32][]byte{}, heard: time.Now(), news: make(chan struct{}, 1)}
	if !t.o.Tasks.Go("transfer", in.run) {
		return nil
	}
	t.coming[id] = in
	return in
}

func (in *incoming) run(ctx context.Context) {
	ctx, in.cancel = context.WithCancel(ctx)
	defer in.cancel()
	in.ctx = ctx
	err := in.t.o.Accept(ctx, in.from, in)
	in.mu.Lock()
	if in.over, in.pieces = time.Now(), nil; err == nil {
		in.result = 1
	}
	in.mu.Unlock()
	in.answer()
}

func (in *incoming) tell() {
	select {
	case in.news <- struct{}{}:
	default:
	}
}

// answer tells the sender how far the owner has read.
func (in *incoming) answer() {
	in.mu.Lock()
	var frame []byte
	if in.over.IsZero() {
		has := uint32(0)
		for number := range in.pieces {
			has |= 1 << (number - in.read)
		}
		frame = in.t.frame(kindAnswer, in.id, 8)
		frame = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(frame, in.read), has)
	} else {
		frame = append(in.t.frame(kindEnd, in.id, 1), in.result)
	}
	in.mu.Unlock()
	in.t.o.Send(in.from, frame) // if the answer is lost, the sender asks for it
}

// asked answers a waiting sender.
func (t *Transfers) asked(id, from uint64) {
	t.mu.Lock()
	in := t.coming[id]
	t.mu.Unlock()
	if in == nil { // this server has restarted since
		t.o.Send(from, append(t.frame(kindEnd, id, 1), 0))
		return
	}
	in.mu.Lock()
	in.heard = time.Now()
	in.mu.Unlock()
	in.answer()
}

// Read implements io.Reader.
func (in *incoming) Read(p []byte) (int, error) {
	for len(in.rest) == 0 {
		piece, err := in.next()
		if err != nil {
			return 0, err
		}
		in.rest = piece
	}
	n := copy(p, in.rest)
	in.rest = in.rest[n:]
	return n, nil
}

// Close implements io.Closer.
func (in *incoming) Close() error {
	in.cancel()
	return nil
}

// next waits for the next piece.
func (in *incoming) next() ([]byte, error) {
	timer := time.NewTicker(sendAgain)
	defer timer.Stop()
	for in.ctx.Err() == nil {
		in.mu.Lock()
		piece, there := in.pieces[in.read]
		silent, end := time.Since(in.heard) > patience, in.ended && in.read == in.last+1
		if there {
			delete(in.pieces, in.read)
			in.read++
		}
		in.mu.Unlock()
		switch {
		case there:
			in.answer()
			return piece, nil
		case end:
			return nil, io.EOF
		case silent:
			return nil, errSilent
		}
		select {
		case <-in.ctx.Done():
		case <-in.news:
		case <-timer.C:
		}
	}
	return nil, in.ctx.Err()
}
