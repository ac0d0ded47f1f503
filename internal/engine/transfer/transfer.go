package transfer

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"time"

	"dunlin/internal/base/task"
)

const (
	pieceSize = 255 << 10 // together with what precedes it, it fits into a buffer of 256 KiB
	sendAgain = time.Second
	look      = 100 * time.Millisecond // for pieces that the connection did not accept
	patience  = 15 * time.Second       // without hearing from the other side
	comingMax = 16                     // transfers to this server at the same time
)

// A window is how many pieces are in flight.
const (
	window = 16 // at first; receivers of earlier versions drop pieces beyond it
	// WindowMax is the largest window that this version accepts.
	WindowMax = 64
	reported  = 32 // how many pieces an answer describes
)

// Kinds of frames, after the owner's byte.
const (
	kindPiece = 1 + iota
	kindAnswer
	kindEnd
	kindAsk
)

const (
	frameHead = 1 + 1 + 8 + 8
	pieceHead = 4 + 1
)

// Options configure transfers.
type Options struct {
	Self uint64 // this server
	Kind byte   // the first byte of every frame
	// Send sends a frame to another server. It must not wait. If it returns false, the frame is lost.
	Send func(to uint64, frame []byte) bool
	// Accept reads what another server sends. If it returns nil, that server gets a confirmation. Any goroutine may
	// close r, which ends its reads.
	Accept func(ctx context.Context, from uint64, r io.ReadCloser) error
	Tasks  *task.Group
}

// Transfers are the transfers of one server.
type Transfers struct {
	o Options

	mu     sync.Mutex
	going  map[uint64]*outgoing
	coming map[uint64]*incoming
}

// New makes a server take part in transfers.
func New(o Options) *Transfers {
	return &Transfers{o: o, going: map[uint64]*outgoing{}, coming: map[uint64]*incoming{}}
}

var (
	errFrame   = errors.New("a frame of a transfer is not valid")
	errSilent  = errors.New("the other server does not answer")
	errGivenUp = errors.New("the other server has given up")
)

// Receive handles a frame, without keeping any of it. It returns an error if the frame is invalid.
func (t *Transfers) Receive(frame []byte) error {
	if len(frame) < frameHead {
		return errFrame
	}
	kind, id, from, body := frame[1], binary.LittleEndian.Uint64(frame[2:]), binary.LittleEndian.Uint64(frame[10:]), frame[frameHead:]
	t.mu.Lock()
	out := t.going[id]
	t.mu.Unlock()
	switch {
	case kind == kindPiece && len(body) >= pieceHead && len(body) <= pieceHead+pieceSize:
		t.take(id, from, binary.LittleEndian.Uint32(body), body[4] != 0, body[pieceHead:])
	case kind == kindAnswer && len(body) == 8:
		if out != nil {
			out.answered(binary.LittleEndian.Uint32(body), binary.LittleEndian.Uint32(body[4:]))
		}
	case kind == kindEnd && len(body) == 1:
		if out != nil {
			out.ended(body[0] == 1)
		}
	case kind == kindAsk && len(body) == 0:
		t.asked(id, from)
	default:
		return errFrame
	}
	return nil
}

func (t *Transfers) frame(kind byte, id uint64, body int) []byte {
	b := append(make([]byte, 0, frameHead+body), t.o.Kind, kind)
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, id), t.o.Self)
}
