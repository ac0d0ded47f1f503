package partition

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/engine/replica"
)

const (
	snapshotsMax  = 2         // how many snapshots a server sends at the same time
	snapshotChunk = 256 << 10 // how much the loop reads at once
)

// snapshots sends a partition's state to replicas that are too far behind or damaged, and installs the state that
// another server sends.
type snapshots struct {
	p          *Partition
	handOverAt int64 // the earliest time for the next attempt to hand over a damaged partition
}

// Behind implements consensus.Source.
func (sn *snapshots) Behind(l *consensus.Log, to consensus.Node) {
	p := sn.p
	e := p.env
	if !e.transfers.beginOutgoing(p.ID, to) {
		return
	}
	e.Tasks.Go("copy", func(ctx context.Context) {
		select {
		case e.transfers.slots <- struct{}{}:
			upTo, what := uint64(0), fmt.Sprintf("stream %q", p.Name)
			if base, err := e.baseOf(ctx, p.ID, l.Server(to)); err == nil {
				upTo = e.Net.SendSnapshot(ctx, l, to, what, func(w io.Writer) (uint64, error) { return sn.write(ctx, w, l, to, base) })
			} else {
				e.Net.SnapshotFailed(ctx, what, err)
			}
			<-e.transfers.slots
			e.transfers.endOutgoing(p.ID, to) // Raft may want another snapshot immediately
			l.Copied(to, upTo)
		case <-ctx.Done():
		}
	})
}

// transfers are the snapshots that a server is sending and receiving.
type transfers struct {
	slots chan struct{} // has a slot for each snapshot that may be sent at the same time

	mu       sync.Mutex
	incoming map[journal.ID]*incoming
	outgoing map[outgoing]bool
}

// outgoing identifies a snapshot that is being sent to another replica.
type outgoing struct {
	stream journal.ID
	to     consensus.Node
}

// beginOutgoing registers a snapshot. It returns false if one is already being sent, which will report its own result.
func (t *transfers) beginOutgoing(stream journal.ID, to consensus.Node) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := outgoing{stream, to}
	if t.outgoing[key] {
		return false
	}
	t.outgoing[key] = true
	return true
}

func (t *transfers) endOutgoing(stream journal.ID, to consensus.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.outgoing, outgoing{stream, to})
}

// How long a leader waits for another server to report what it has of a stream.
const (
	baseWait    = 5 * time.Second
	baseTries   = 3
	basePoll    = 20 * time.Millisecond // how often the server checks whether its files are ready
	baseWaitMax = time.Minute           // after this, the server gets a full snapshot
)

var errSilentReplica = errors.New("it does not answer")

// baseRequest asks a server what it already has of a stream, before it gets a snapshot.
type baseRequest struct {
	Stream journal.ID `json:"lacks"`
}

type baseResponse struct {
	Has       *replica.Base `json:"has,omitempty"`       // nil: the server needs everything
	Preparing bool          `json:"preparing,omitempty"` // the leader has to ask again
}

// baseOf asks a server what it has of a stream. The result is nil if the server needs everything, or runs an earlier
// version.
func (e *Env) baseOf(ctx context.Context, id journal.ID, server consensus.Node) (base *replica.Base, err error) {
	began := time.Now()
	for tries := 0; tries < baseTries && ctx.Err() == nil; {
		var answer *baseResponse
		wait, cancel := context.WithTimeout(ctx, baseWait)
		peerrpc.Ask(wait, e.Net, []consensus.Node{server}, baseRequest{id}, func(_ consensus.Node, r *baseResponse) bool { answer = r; return true })
		cancel()
		switch {
		case answer == nil:
			tries++
		case !answer.Preparing || time.Since(began) > baseWaitMax:
			return answer.Has, nil
		}
	}
	return nil, cmp.Or(ctx.Err(), errSilentReplica)
}

// base tells a stream's leader what this server has of the stream.
func (e *Env) base(_ consensus.Node, q *baseRequest) (r baseResponse) {
	p := e.Partition(q.Stream)
	for until := time.Now().Add(baseWait / 2); p != nil; time.Sleep(basePoll) {
		ready := false
		err := p.inLoop(func() error { r.Has, ready = p.replica.Base(); return nil })
		if ready || err != nil {
			break
		}
		if time.Now().After(until) {
			return baseResponse{Preparing: true}
		}
	}
	return r
}

// write reads the state in pieces, so that the loop can do other work in between. With a base, it omits what the
// receiver has.
func (sn *snapshots) write(ctx context.Context, w io.Writer, l *consensus.Log, to consensus.Node, base *replica.Base) (uint64, error) {
	p := sn.p
	if err := peerrpc.WriteSection(w, peerrpc.SectionStream, binary.LittleEndian.AppendUint64(nil, uint64(p.ID))); err != nil {
		return 0, err
	}
	var reading *replica.Reading
	// This server need not be the leader yet: that requires a majority to have its entries.
	read := func(do func() error) error {
		return p.inLoop(func() error {
			if p.ended != nil {
				return p.ended
			}
			return do()
		})
	}
	if err := read(func() error { reading = p.replica.Read(to, base); return nil }); err != nil {
		return 0, err
	}
	defer p.Do(reading.Close)
	if base := reading.Base(); base != nil {
		if err := peerrpc.WriteSection(w, peerrpc.SectionBase, binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, base.Index), base.Last)); err != nil {
			return 0, err
		}
	}
	var piece, rest []byte
	var at journal.Position
	var next, last uint64
	pacing := newPacer(p.env.Journal.Syncs)
	for rest == nil {
		kind := byte(peerrpc.SectionGaps)
		err := read(func() (err error) {
			if piece, err = reading.Gaps(piece[:0]); err != nil || len(piece) > 0 {
				return err
			}
			kind = peerrpc.SectionMessages
			if piece, err = reading.Messages(piece, snapshotChunk); err == nil && len(piece) == 0 {
				if at, rest, err = reading.End(); err == nil {
					l.Keep(to, at.Index)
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
	return at.Index, writeEnd(w, at, rest)
}

func writeEnd(w io.Writer, at journal.Position, rest []byte) error {
	head := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, at.Index), at.Term)
	return peerrpc.WriteSection(w, peerrpc.SectionEnd, append(head, rest...))
}

func readEnd(body []byte) (at journal.Position, rest []byte, err error) {
	if len(body) < 16 {
		return at, nil, peerrpc.ErrSection
	}
	return journal.Position{Index: binary.LittleEndian.Uint64(body), Term: binary.LittleEndian.Uint64(body[8:])}, body[16:], nil
}

var errNoStream = errors.New("this server does not have the stream")

// receiveSnapshot receives a stream's snapshot from another server.
func (e *Env) receiveSnapshot(ctx context.Context, body []byte, r io.ReadCloser) error {
	if len(body) != 8 {
		return peerrpc.ErrSection
	}
	id := journal.ID(binary.LittleEndian.Uint64(body))
	p := e.Partition(id)
	if p == nil {
		return errNoStream
	}
	defer e.transfers.supersede(id, r)()
	err := p.snapshots.read(ctx, r)
	if err != nil && ctx.Err() == nil {
		e.Log.Warn(fmt.Sprintf("Stream %q could not be copied from the server that leads it; it is tried again: %v", p.Name, err))
	}
	return err
}

// incoming is a snapshot that is being received from another server.
type incoming struct {
	from io.Closer
	over chan struct{}
}

// supersede aborts any snapshot of the stream that is still being received: its sender may be gone. Call end after the
// new snapshot.
func (t *transfers) supersede(id journal.ID, r io.Closer) (end func()) {
	in := &incoming{r, make(chan struct{})}
	t.mu.Lock()
	before := t.incoming[id]
	t.incoming[id] = in
	t.mu.Unlock()
	if before != nil {
		before.from.Close()
		<-before.over
	}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.incoming[id] == in {
			delete(t.incoming, id)
		}
		close(in.over)
	}
}

func (sn *snapshots) read(ctx context.Context, r io.Reader) error {
	p := sn.p
	kind, body, err := peerrpc.ReadSection(r)
	if err != nil {
		return err
	}
	var base *replica.Base
	if kind == peerrpc.SectionBase {
		if len(body) != 16 {
			return peerrpc.ErrSection
		}
		base = &replica.Base{Index: binary.LittleEndian.Uint64(body), Last: binary.LittleEndian.Uint64(body[8:])}
		if kind, body, err = peerrpc.ReadSection(r); err != nil {
			return err
		}
	}
	var c *replica.Copy
	if err := p.inLoop(func() (err error) { c, err = p.replica.BeginCopy(base); return err }); err != nil {
		return err
	}
	defer p.Do(func() { p.replica.EndCopy(c) })
	defer c.Discard()
	for ; ; kind, body, err = peerrpc.ReadSection(r) {
		switch {
		case err != nil:
			return err
		case kind == peerrpc.SectionMessages:
			err = c.Add(body)
		case kind == peerrpc.SectionGaps && base != nil:
			err = c.Remove(body)
		case kind == peerrpc.SectionEnd:
			at, rest, err := readEnd(body)
			if err != nil {
				return err
			}
			return sn.install(ctx, c, at, rest)
		default:
			err = peerrpc.ErrSection
		}
		if err != nil {
			return err
		}
	}
}

// install replaces the replica's data by a snapshot. In the meantime, the replica takes no part in the log.
func (sn *snapshots) install(ctx context.Context, c *replica.Copy, at journal.Position, rest []byte) error {
	p := sn.p
	var l *consensus.Log
	than := at
	err := p.inLoop(func() error {
		l, _ = p.replica.Log.(*consensus.Log)
		if p.replica.State() == replica.Offline { // its files are damaged, even if its log is complete
			than = journal.Position{Index: math.MaxUint64, Term: math.MaxUint64}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if l != nil { // nil if the replica could not be opened
		if needed, err := l.Suspend(ctx, than); !needed {
			return err
		}
	}
	err = p.inLoop(c.Hold)
	if err == nil {
		err = c.Install(at, rest)
	}
	if err != nil {
		err = errors.Join(err, c.Discard()) // before the directory is opened
	}
	if err = errors.Join(err, p.inLoop(sn.reopen)); err == nil {
		what := "was copied from another server: here it was damaged, or lacked more than the journals keep"
		if c.Partial() {
			what = "was completed from another server: it lacked more than the journals keep"
		}
		p.env.Log.Info(fmt.Sprintf("Stream %q of account %q %s", p.Name, p.Tenant.Account.Name, what))
	}
	return err
}

// reopen makes the replica continue from what is on the disk, as after a restart.
func (sn *snapshots) reopen() error {
	p := sn.p
	p.inbox.mu.Lock()
	p.loop.work.commits, p.inbox.commits = nil, nil // the log sends them again, or the snapshot contains them
	p.inbox.mu.Unlock()
	if err := p.replica.Reopen(); err != nil {
		p.env.Log.Error(fmt.Sprintf("Stream %q of account %q is offline: %v", p.Name, p.Tenant.Account.Name, err))
		return err
	}
	p.ended, p.auditor.answered = nil, 0
	p.fault.Store(nil)
	p.updateUsage()
	p.checkpointer.lastWork = p.now()
	return nil
}
