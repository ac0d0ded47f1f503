package peerrpc

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/transfer"
)

// A replica that needs commands that no journal has any more gets a snapshot. The leader sends it in sections, each
// with a header, little endian: kind (uint8), length and CRC-32C of the contents (uint32 each). A stream's snapshot
// begins with SectionStream.
const (
	SectionStream   = 1 + iota // the number of the stream's group, uint64
	SectionMessages            // messages as they are stored
	SectionEnd                 // the position of the last command, two uint64, and the rest of the state
	SectionMetadata            // the only section of the meta group's snapshot
	// Only for a replica that has reported what it has:
	SectionBase // what it has: two uint64
	SectionGaps // which of its messages have left the stream
	// Only for a replica that has reported that it can resume:
	SectionSince // the index of the sender's last command when it began, uint64
)

const (
	sectionMax     = 1 << 30 // the longest section
	sectionGrowth  = 1 << 20 // the first step in reading a section, so that a false length allocates little
	sectionHeadLen = 1 + 4 + 4
	snapshotRetry  = time.Second // the pause after a failure
)

var sectionCRC = crc32.MakeTable(crc32.Castagnoli)

func WriteSection(w io.Writer, kind byte, body []byte) error {
	head := binary.LittleEndian.AppendUint32([]byte{kind}, uint32(len(body)))
	if _, err := w.Write(binary.LittleEndian.AppendUint32(head, crc32.Checksum(body, sectionCRC))); err != nil {
		return err
	}
	_, err := w.Write(body)
	return err
}

var ErrSection = errors.New("a copy of a stream is damaged")

func ReadSection(r io.Reader) (kind byte, body []byte, err error) {
	var head [sectionHeadLen]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	length := int(binary.LittleEndian.Uint32(head[1:]))
	if length > sectionMax {
		return 0, nil, ErrSection
	}
	for len(body) < length {
		from := len(body)
		body = append(body, make([]byte, min(length-from, max(sectionGrowth, from)))...)
		if _, err := io.ReadFull(r, body[from:]); err != nil {
			return 0, nil, err
		}
	}
	if crc32.Checksum(body, sectionCRC) != binary.LittleEndian.Uint32(head[5:]) {
		return 0, nil, ErrSection
	}
	return head[0], body, nil
}

// SnapshotWindow is how much of a snapshot this version lets another server have in flight.
const SnapshotWindow = transfer.WindowMax

// SendSnapshot sends what write writes to another replica of a log. It returns the index of the snapshot's last
// command, or 0 after a failure, for [consensus.Log.Copied].
func (n *Network) SendSnapshot(ctx context.Context, l *consensus.Log, to consensus.Node, what string, write func(w io.Writer) (upTo uint64, err error)) (upTo uint64) {
	err := n.Transfer(ctx, l.Server(to), 0, func(w io.Writer) (err error) {
		upTo, err = write(w)
		return err
	})
	if err != nil {
		n.SnapshotFailed(ctx, what, err)
		return 0
	}
	return upTo
}

// Transfer sends the sections that write writes, and returns nil once the other server has accepted them. window is that
// server's SnapshotWindow, or 0 if it is not known.
func (n *Network) Transfer(ctx context.Context, server consensus.Node, window int, write func(w io.Writer) error) error {
	return n.transfers.Copy(ctx, uint64(server), window, write)
}

// SnapshotFailed reports why a snapshot failed, and waits until it is time for another attempt.
func (n *Network) SnapshotFailed(ctx context.Context, what string, err error) {
	if ctx.Err() != nil {
		return
	}
	n.Log.Warn(fmt.Sprintf("Could not copy %s to a server that has missed too much of it; trying again: %v", what, err))
	task.Sleep(ctx, snapshotRetry)
}

// SnapshotHandler receives a snapshot. first is the content of its first section, and r has the other sections.
type SnapshotHandler func(ctx context.Context, first []byte, r io.ReadCloser) error

// HandleSnapshot registers the handler for the snapshots that begin with a kind of section.
func (n *Network) HandleSnapshot(kind byte, handle SnapshotHandler) { n.snapshots[kind] = handle }

func (n *Network) acceptSnapshot(ctx context.Context, _ uint64, r io.ReadCloser) error {
	kind, body, err := ReadSection(r)
	if err != nil {
		return err
	}
	if handle := n.snapshots[kind]; handle != nil {
		return handle(ctx, body, r)
	}
	return ErrSection
}
