package catchup

import (
	"context"
	"time"
)

// pacer slows a snapshot down, so that publishers of all streams keep more than half of the disk's and the CPU's time.
type pacer struct {
	syncs func() (n int64, took time.Duration) // the journal's syncs so far, for which publishers wait

	began      time.Time // when the current piece began
	synced     int64
	syncTime   time.Duration
	used       time.Time     // when the journal was last seen to sync
	sync       time.Duration // how long a sync took then
	next, last uint64        // the sequence that was to be sent next, and the last existing one
}

const (
	pauseMax       = 10 * time.Millisecond // the longest pause after a piece
	publishersIdle = time.Second           // without a sync for that long, there are no publishers to disturb
)

func newPacer(syncs func() (int64, time.Duration)) *pacer {
	p := &pacer{syncs: syncs, began: time.Now()}
	p.synced, p.syncTime = syncs()
	return p
}

// wait is called after each piece, with the sequence to be sent next and the last existing one. It waits for as long as
// the piece and a sync took, unless the receiver would hardly catch up: it must get at least twice as much as is being
// published.
func (p *pacer) wait(ctx context.Context, next, last uint64) error {
	now := time.Now()
	synced, syncTime := p.syncs()
	if n := synced - p.synced; n > 0 {
		p.used, p.sync = now, (syncTime-p.syncTime)/time.Duration(n)
	}
	catchingUp := p.last == 0 || next-p.next >= 2*(last-p.last)
	if catchingUp && now.Sub(p.used) < publishersIdle {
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
