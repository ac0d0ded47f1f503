package catchup

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSnapshotsYieldToPublishers(t *testing.T) {
	for _, c := range []struct {
		name         string
		took, sync   time.Duration // for a piece, and for a sync
		silent       time.Duration // time since the last one
		sent, stored uint64        // number of messages since then
		want         time.Duration
	}{
		{"somebody publishes", 3 * time.Millisecond, 2 * time.Millisecond, 0, 100, 2, 5 * time.Millisecond},
		{"the disk is slow", 30 * time.Millisecond, 20 * time.Millisecond, 0, 100, 2, pauseMax},
		{"nobody waits for this piece", 3 * time.Millisecond, 2 * time.Millisecond, 500 * time.Millisecond, 100, 0, 5 * time.Millisecond},
		{"nobody publishes", 3 * time.Millisecond, 2 * time.Millisecond, 2 * time.Second, 100, 0, 0},
		{"more is published than sent", 3 * time.Millisecond, 2 * time.Millisecond, 0, 100, 51, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				syncs, total := int64(1000), 1000*time.Hour
				p := newPacer(func() (int64, time.Duration) { return syncs, total })
				rest := func(next, last uint64) time.Duration {
					began := time.Now()
					if err := p.wait(t.Context(), next, last); err != nil {
						t.Fatal(err)
					}
					return time.Since(began)
				}
				syncs, total = syncs+1, total+c.sync
				rest(1, 1_000_000)
				if time.Sleep(c.silent); c.silent == 0 {
					syncs, total = syncs+2, total+2*c.sync
				} else {
					rest(1, 1_000_000)
				}
				time.Sleep(c.took)
				if got := rest(1+c.sent, 1_000_000+c.stored); got != c.want {
					t.Errorf("it rests for %s, want %s", got, c.want)
				}
			})
		})
	}
}
