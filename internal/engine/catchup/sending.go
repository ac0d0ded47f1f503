package catchup

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/engine/replica"
)

const (
	snapshotsMax  = 2         // how many small snapshots a server sends at the same time, and how many large ones
	snapshotChunk = 256 << 10 // how much of a replica is read at once
)

// smallBytes is the size up to which a snapshot does not wait for large ones. Tests lower it.
var smallBytes uint64 = 64 << 20

var errReopened = errors.New("it was reopened here")

// outgoing identifies a snapshot that is being sent to another replica.
type outgoing struct {
	stream journal.ID
	to     consensus.Node
}

// sender sends one snapshot.
type sender struct {
	*Copier
	outgoing
	source Stream
	log    *consensus.Log
}

// Send begins to send a snapshot to another replica, and reports the result to the log. It does not wait.
func (c *Copier) Send(s Stream, l *consensus.Log, to consensus.Node) {
	key := outgoing{s.Assignment().ID, to}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.sending[key] { // otherwise the current snapshot will report its result
		c.sending[key] = true
		c.net.Tasks.Go("copy", (&sender{c, key, s, l}).run)
	}
}

func (s *sender) run(ctx context.Context) {
	upTo, err := s.send(ctx)
	if err != nil {
		upTo = 0
		s.net.SnapshotFailed(ctx, fmt.Sprintf("stream %q", s.source.Assignment().Config.Name), err)
	}
	s.mu.Lock()
	delete(s.sending, s.outgoing) // Raft may want another snapshot immediately
	s.mu.Unlock()
	s.log.Copied(s.to, upTo)
}

// send waits for a slot, and sends the snapshot. It returns the index of its last command.
func (s *sender) send(ctx context.Context) (upTo uint64, err error) {
	server := s.log.Server(s.to)
	slots, err := s.chooseSlots(ctx, server)
	if err != nil {
		return 0, err
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	peer, err := s.askBase(ctx, server)
	if err != nil {
		return 0, err
	}
	err = s.net.Transfer(ctx, server, peer.Window, func(w io.Writer) (err error) {
		upTo, err = s.write(ctx, w, peer)
		return err
	})
	return upTo, err
}

// chooseSlots returns the slots for the size of the snapshot. A large stream of which little is missing counts as small.
func (s *sender) chooseSlots(ctx context.Context, server consensus.Node) (chan struct{}, error) {
	small, err := s.isSmall(nil)
	if err == nil && !small {
		var peer *baseResponse
		if peer, err = s.askBase(ctx, server); err == nil {
			small, err = s.isSmall(peer.Has)
		}
	}
	if small {
		return s.small, err
	}
	return s.large, err
}

func (s *sender) isSmall(base *replica.Base) (bool, error) {
	var size uint64
	if err := s.read(func(r *replica.Replica) error { size = r.CopySize(base); return nil }); err != nil {
		return false, err
	}
	return size <= smallBytes, nil
}

// read uses the replica, unless it has ended. This server need not be the leader yet: that requires a majority to have
// its entries.
func (s *sender) read(run func(*replica.Replica) error) error {
	return s.source.Use(func(r *replica.Replica) error {
		if r.Ended() {
			return fmt.Errorf("it is %s here", r.State())
		}
		return run(r)
	})
}

// write reads the state in pieces, so that the stream can do other work in between. It omits what the receiver has.
func (s *sender) write(ctx context.Context, w io.Writer, peer *baseResponse) (upTo uint64, err error) {
	var reading *replica.Reading
	if err := s.read(func(r *replica.Replica) error { reading = r.Read(s.to, peer.Has); return nil }); err != nil {
		return 0, err
	}
	defer func() { _ = s.source.Use(func(*replica.Replica) error { reading.Close(); return nil }) }() // fails only at shutdown
	if err := s.writeHead(w, reading, peer); err != nil {
		return 0, err
	}
	var piece, rest []byte
	var at journal.Position
	var next, last uint64
	pacing := newPacer(s.net.Journal.Syncs)
	for rest == nil {
		kind := byte(peerrpc.SectionGaps)
		err := s.read(func(*replica.Replica) (err error) {
			if !reading.Valid() {
				return errReopened
			}
			if piece, err = reading.Gaps(piece[:0]); err != nil || len(piece) > 0 {
				return err
			}
			kind = peerrpc.SectionMessages
			if piece, err = reading.Messages(piece, snapshotChunk); err == nil && len(piece) == 0 {
				if at, rest, err = reading.End(); err == nil {
					s.log.Keep(s.to, at.Index)
				}
			}
			next, last = reading.Progress()
			return err
		})
		if err == nil && len(piece) > 0 {
			err = peerrpc.WriteSection(w, kind, piece)
		}
		if err == nil && rest == nil {
			err = pacing.wait(ctx, next, last)
		}
		if err != nil {
			return 0, err
		}
	}
	return at.Index, peerrpc.WriteSection(w, peerrpc.SectionEnd, append(appendPair(nil, at.Index, at.Term), rest...))
}

// writeHead writes the sections that precede the contents.
func (s *sender) writeHead(w io.Writer, reading *replica.Reading, peer *baseResponse) error {
	err := peerrpc.WriteSection(w, peerrpc.SectionStream, binary.LittleEndian.AppendUint64(nil, uint64(s.stream)))
	if base := reading.Base(); base != nil && err == nil {
		err = peerrpc.WriteSection(w, peerrpc.SectionBase, appendPair(nil, base.Index, base.Last))
	} else if peer.Resumes && err == nil {
		err = peerrpc.WriteSection(w, peerrpc.SectionSince, binary.LittleEndian.AppendUint64(nil, reading.Since()))
	}
	return err
}
