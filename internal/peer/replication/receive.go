package replication

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"dunlin/internal/base/bufpool"
)

// Limits on the frames that are incomplete at the same time: their total size once complete, and their number. A server
// never sends that many at once.
const (
	partsMax = 2 * FrameMax
	lanesMax = 1024
)

// helloMax limits the size of a Hello, in bytes.
const helloMax = 64 << 10

// Receive handles a message that has arrived. If it returns an error, the connection has to end.
func (l *Link) Receive(kind string, body []byte) error {
	l.heard.Store(l.net.now())
	switch kind {
	case kindHello:
		return l.meet(body)
	case kindFrame:
		l.deliver(body)
	case kindPiece:
		frame, err := l.parts.add(body)
		if err != nil {
			return err
		}
		if frame != nil {
			l.deliver(frame)
			bufpool.Put(frame)
		}
	} // a later version may send more
	return nil
}

// deliver passes on a whole frame. Without a Hello its sender is unknown, and it is dropped.
func (l *Link) deliver(frame []byte) {
	h := l.hello.Load()
	if h == nil || l.shadowed.Load() {
		return
	}
	l.busy.Store(true)
	l.net.o.Receive(h.Node, frame)
	l.heard.Store(l.net.now())
	l.busy.Store(false)
}

func (l *Link) meet(body []byte) error {
	h := new(Hello)
	if len(body) > helloMax {
		return errors.New("a hello is too long")
	}
	if err := json.Unmarshal(body, h); err != nil {
		return fmt.Errorf("a hello is not valid: %w", err)
	}
	before := l.hello.Load()
	if h.Node == 0 || before != nil && (h.Node != before.Node || h.Start != before.Start) {
		return errors.New("a hello has no number, or not the former one")
	}
	if other := (*l.net.up.Load())[h.Node]; before == nil && other != nil && !other.ended() {
		l.shadowed.Store(other.hello.Load().precedes(h))
	}
	l.hello.Store(h)
	if before == nil {
		signal(l.net.changed)
	}
	return nil
}

// parts reassembles frames that arrive in pieces. The zero value holds none.
type parts struct {
	lanes map[uint64]part
	size  int // total size of these frames once complete
}

// part is the beginning of a frame.
type part struct {
	bytes []byte
	total int
}

var errPiece = errors.New("a piece of a frame is not valid")

// add adds one piece, and returns the frame if that was the last one. The frame comes from bufpool.
func (p *parts) add(body []byte) (frame []byte, err error) {
	if len(body) <= pieceHead {
		return nil, errPiece
	}
	lane, total, at := binary.LittleEndian.Uint64(body), int(binary.LittleEndian.Uint32(body[8:])), int(binary.LittleEndian.Uint32(body[12:]))
	piece := body[pieceHead:]
	f, begun := p.lanes[lane]
	if !begun {
		if total > FrameMax || p.size+total > partsMax || len(p.lanes) == lanesMax {
			return nil, errPiece
		}
		f = part{bufpool.Get(total), total}
		p.size += total
	}
	if at != len(f.bytes) || total != f.total || len(piece) > total-at {
		return nil, errPiece
	}
	f.bytes = append(f.bytes, piece...)
	if len(f.bytes) == total {
		delete(p.lanes, lane)
		p.size -= total
		return f.bytes, nil
	}
	if p.lanes == nil {
		p.lanes = make(map[uint64]part)
	}
	p.lanes[lane] = f
	return nil, nil
}
