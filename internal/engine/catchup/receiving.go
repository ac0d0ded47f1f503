package catchup

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/engine/replica"
)

var errNoStream = errors.New("this server does not have the stream")

// receive receives a stream's snapshot from another server.
func (c *Copier) receive(ctx context.Context, body []byte, r io.ReadCloser) error {
	if len(body) != 8 {
		return peerrpc.ErrSection
	}
	id := journal.ID(binary.LittleEndian.Uint64(body))
	s := c.find(id)
	if s == nil {
		return errNoStream
	}
	defer c.supersede(id, r)()
	err := c.read(ctx, s, r)
	if err != nil && ctx.Err() == nil {
		c.net.Log.Warn(fmt.Sprintf("Stream %q could not be copied from the server that leads it; it is tried again: %v", s.Assignment().Config.Name, err))
	}
	return err
}

// incoming is a snapshot that is being received from another server.
type incoming struct {
	from io.Closer
	over chan struct{}
}

// abort interrupts the snapshot of a stream that is being received, if there is one. It does not wait.
func (c *Copier) abort(id journal.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if in := c.receiving[id]; in != nil {
		in.from.Close()
	}
}

// supersede aborts any snapshot of the stream that is still being received: its sender may be gone. Call end after the
// new snapshot.
func (c *Copier) supersede(id journal.ID, r io.Closer) (end func()) {
	in := &incoming{r, make(chan struct{})}
	c.mu.Lock()
	before := c.receiving[id]
	c.receiving[id] = in
	c.mu.Unlock()
	if before != nil {
		before.from.Close()
		<-before.over
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.receiving[id] == in {
			delete(c.receiving, id)
		}
		close(in.over)
	}
}

// read collects the sections of a snapshot, and installs it. If the transfer is interrupted, the replica keeps what has
// arrived.
func (c *Copier) read(ctx context.Context, s Stream, from io.Reader) error {
	kind, body, err := peerrpc.ReadSection(from)
	var base *replica.Base
	var since uint64
	switch {
	case err != nil:
		return err
	case kind == peerrpc.SectionBase && len(body) == 16:
		base = new(replica.Base)
		base.Index, base.Last, _, _ = cutPair(body)
		kind, body, err = peerrpc.ReadSection(from)
	case kind == peerrpc.SectionSince && len(body) == 8:
		since = binary.LittleEndian.Uint64(body)
		kind, body, err = peerrpc.ReadSection(from)
	}
	var into *replica.Copy
	if err := s.Use(func(r *replica.Replica) (err error) { into, err = r.BeginCopy(base, since); return err }); err != nil {
		return err
	}
	defer func() { _ = s.Use(func(r *replica.Replica) error { r.EndCopy(into); return nil }) }() // fails only at shutdown
	if err == nil {
		err = into.FindDamage(ctx)
	}
	for ; err == nil; kind, body, err = peerrpc.ReadSection(from) {
		switch {
		case kind == peerrpc.SectionMessages:
			err = c.add(ctx, s, into, body)
		case kind == peerrpc.SectionGaps && base != nil:
			err = into.Remove(body)
		case kind == peerrpc.SectionEnd && len(body) >= 16:
			index, term, rest, _ := cutPair(body)
			return c.install(ctx, s, into, journal.Position{Index: index, Term: term}, rest)
		default:
			err = peerrpc.ErrSection
		}
		if err != nil {
			return errors.Join(err, into.Discard())
		}
	}
	return err
}

// othersWait is how long a server that has just started may need to connect to the other replicas.
const othersWait = 3 * time.Second

// add adds messages to a snapshot, which may need the space of the replica's outdated files.
func (c *Copier) add(ctx context.Context, s Stream, into *replica.Copy, messages []byte) error {
	if into.NeedsRoom() {
		ctx, cancel := context.WithTimeout(ctx, othersWait)
		defer cancel()
		spare := task.Await(ctx, func(w *task.Waiter) bool {
			w.Watch(&c.net.Changed)
			return c.mostOthersAreUp(s.Assignment())
		})
		err := s.Use(func(r *replica.Replica) error {
			r.Spare = r.Spare && spare
			return into.MakeRoom(r)
		})
		if err != nil {
			return err
		}
	}
	return into.Add(messages)
}

// mostOthersAreUp reports whether a stream may still have a majority without this server, as it had when the snapshot began.
func (c *Copier) mostOthersAreUp(a *meta.Assignment) bool {
	up := 0
	for _, r := range a.Replicas {
		if r.Server != c.net.Self && c.net.IsUp(r.Server) {
			up++
		}
	}
	return 2*up > len(a.Replicas)
}

// install replaces the replica's data by a snapshot. In the meantime, the replica takes no part in the log.
func (c *Copier) install(ctx context.Context, s Stream, into *replica.Copy, at journal.Position, rest []byte) error {
	var l *consensus.Log
	than := at
	err := s.Use(func(r *replica.Replica) error {
		l, _ = r.Log.(*consensus.Log)
		if r.State() == replica.Offline { // its files are damaged, even if its log is complete
			than = journal.Position{Index: math.MaxUint64, Term: math.MaxUint64}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if l != nil { // nil if the replica could not be opened
		if needed, err := l.Suspend(ctx, than); ctx.Err() != nil && !needed {
			return err
		} else if !needed {
			return errors.Join(err, into.Discard())
		}
	}
	err = s.Use(into.Hold)
	if err == nil {
		err = into.Install(at, rest)
	}
	if err != nil {
		err = errors.Join(err, into.Discard()) // before the directory is opened
	}
	if err = errors.Join(err, s.Reopen()); err == nil {
		what := "was copied from another server: here it was damaged, or lacked more than the journals keep"
		if into.Partial() {
			what = "was completed from another server: it lacked more than the journals keep"
		}
		a := s.Assignment()
		c.net.Log.Info(fmt.Sprintf("Stream %q of account %q %s", a.Config.Name, a.Account, what))
	}
	return err
}
