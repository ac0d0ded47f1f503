package partition

import (
	"context"
	"time"
)

// pacer makes a copy leave more than half of the time to publishers, of any stream: they need the same disk and
// processor.
type pacer struct {
	syncs func() (n int64, took time.Duration) // of the journal, since its start: publishers wait for them

	began      time.Time // of the last piece
	synced     int64
	syncTime   time.Duration
	used       time.Time     // when the journal was last seen to sync
	sync       time.Duration // how long one took then
	next, last uint64        // the sequence that was to be sent next, and the last existing one
}

const (
	pauseMax       = 10 * time.Millisecond // at most, after each piece
	publishersIdle = time.Second           // without a sync for that long, there are no publishers to disturb
)

func newPacer(syncs func() (int64, time.Duration)) *pacer {
	p := &pacer{syncs: syncs, began: time.Now()}
	p.synced, p.syncTime = syncs()
	return p
}

// wait is called after each piece, with the sequence to be sent next and the last existing one. It waits for as long as
// the piece and a sync took, but not if the other server would hardly catch up: that has to receive at least twice as
// much as is being published.
func (p *pacer) wait(ctx context.Context, next, last uint64) error {
	now := time.Now()
	synced, syncTime := p.syncs()
	if n := synced - p.synced; n > 0 {
		p.used, p.sync = now, (syncTime-p.syncTime)/time.Duration(n)
	}
	closer := p.last == 0 || next-p.next >= 2*(last-p.last)
	if closer && now.Sub(p.used) < publishersIdle {
		timer := time.NewTimer(min(now.Sub(p.began)+p.sync, pauseMax))
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	p.began, p.synced, p.syncTime, p.next, p.last = time.Now(), synced, syncTime, next, last
	return nil
}
