package catchup

import (
	"encoding/binary"
	"slices"
	"sync"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/engine/replica"
)

// Stream is a stream that is open on this server.
type Stream interface {
	Assignment() *meta.Assignment
	// Leading returns the stream's log if this server leads it, otherwise nil.
	Leading() *consensus.Log
	// Use calls run on the goroutine that owns the replica, whatever its state, and returns when that is done.
	Use(run func(*replica.Replica) error) error
	// Reopen makes the replica continue from what is on the disk, as after a restart. Its log has been suspended.
	Reopen() error
}

// Copier sends and receives the snapshots of a server's streams.
type Copier struct {
	net  *peerrpc.Network
	find func(journal.ID) Stream
	// small and large have a slot for each snapshot of that size that may be sent at the same time.
	small, large chan struct{}

	mu        sync.Mutex
	receiving map[journal.ID]*incoming
	sending   map[outgoing]bool
}

// New makes a server exchange snapshots with the others. find returns a stream, or nil if it is not open.
func New(n *peerrpc.Network, find func(journal.ID) Stream) *Copier {
	c := &Copier{
		net: n, find: find, small: make(chan struct{}, snapshotsMax), large: make(chan struct{}, snapshotsMax),
		receiving: map[journal.ID]*incoming{}, sending: map[outgoing]bool{},
	}
	n.Handle(peerrpc.FrameRepair, c.serveRepair)
	n.HandleSnapshot(peerrpc.SectionStream, c.receive)
	peerrpc.Serve(n, "lacks", c.serveBase)
	return c
}

// RequestRepair asks the leader of a stream for a snapshot. The request may get lost. Its frame contains the stream's
// group and the replica's number.
func (c *Copier) RequestRepair(a *meta.Assignment) {
	mine := a.ReplicaOn(c.net.Self)
	if mine == nil {
		return
	}
	frame := appendPair([]byte{peerrpc.FrameRepair}, uint64(a.ID), uint64(mine.Number))
	for _, other := range slices.Concat(a.Replicas, a.Leaving) { // during a move, the leader may be one that is leaving
		if other.Server != c.net.Self {
			c.net.Send(other.Server, frame)
		}
	}
}

// serveRepair sends a snapshot to a damaged replica, if this server leads the stream.
func (c *Copier) serveRepair(body []byte) error {
	id, to, rest, ok := cutPair(body)
	if !ok || len(rest) > 0 {
		return peerrpc.ErrSection
	}
	if s := c.find(journal.ID(id)); s != nil {
		if l := s.Leading(); l != nil {
			c.Send(s, l, consensus.Node(to))
		}
	}
	return nil
}

// appendPair appends two numbers, little endian.
func appendPair(dst []byte, first, second uint64) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(dst, first), second)
}

// cutPair undoes appendPair.
func cutPair(b []byte) (first, second uint64, rest []byte, ok bool) {
	if len(b) < 16 {
		return 0, 0, nil, false
	}
	return binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:]), b[16:], true
}
