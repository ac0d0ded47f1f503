package store

import (
	"cmp"
	"context"
	"fmt"
)

// Loss is a part of a segment whose messages cannot be read.
type Loss struct {
	First, Last uint64 // sequences
	Msgs        uint64
	Err         error // the first error
}

func (l Loss) String() string {
	if l.Msgs == 0 {
		return fmt.Sprintf("messages %d to %d can be read: %v", l.First, l.Last, l.Err)
	}
	return fmt.Sprintf("messages %d to %d (%d): %v", l.First, l.Last, l.Msgs, l.Err)
}

// Check reads all messages and returns the damaged ones, as one Loss for each affected segment. It calls progress with
// the number of record bytes read since the last call.
func (s *Store) Check(ctx context.Context, progress func(bytes int64)) (losses []Loss, err error) {
	for _, g := range s.segments {
		loss := Loss{First: g.base, Last: g.last, Msgs: uint64(g.live)}
		if loss.Err = s.load(g); loss.Err == nil {
			loss, err = s.checkRecords(ctx, g, progress)
		}
		if err != nil {
			return losses, err
		}
		if loss.Err != nil {
			losses = append(losses, loss)
		}
	}
	return losses, nil
}

func (s *Store) checkRecords(ctx context.Context, g *segment, progress func(bytes int64)) (loss Loss, err error) {
	done := int64(0)
	for i := g.head; i < g.n; i++ {
		if i%1024 == 0 {
			if err := ctx.Err(); err != nil {
				return loss, err
			}
			progress(done)
			done = 0
		}
		if g.isDead(i) {
			continue
		}
		_, size := g.span(i)
		done += int64(size)
		if _, _, err := s.Load(g.seq(i)); err != nil {
			if loss.Err == nil {
				loss.First, loss.Err = g.seq(i), err
			}
			loss.Last = g.seq(i)
			loss.Msgs++
		}
	}
	progress(done)
	return loss, nil
}

// CheckSome reads messages starting at a sequence, about the given number of bytes, and returns where to continue, 0 at
// the end. It skips damaged messages, and returns the first error.
func (s *Store) CheckSome(from uint64, bytes int) (next uint64, err error) {
	for bytes > 0 {
		m, ok := s.Next(nil, from)
		if !ok {
			return 0, cmp.Or(err, s.err)
		}
		if _, _, damage := s.Load(m.Seq); err == nil {
			err = damage
		}
		from, bytes = m.Seq+1, bytes-m.Size-recordHead
	}
	return from, err
}
