package clock

import (
	"testing"
	"time"
)

// run advances the time in steps of a second while the system's clock is wrong by off, and returns how far the streams'
// time is behind it in the end. No step may be much longer or shorter than a second for the streams, except for a
// single jump to the system's time.
func run(t *testing.T, c *Clock, d, off time.Duration) time.Duration {
	t.Helper()
	start := c.began.UnixNano()
	for end := c.ran + int64(d); c.ran < end; {
		before, ran := c.last, c.ran+int64(time.Second)
		wall := start + ran + int64(off)
		told := c.advance(ran, wall)
		if step := time.Duration(told - before); (step < 900*time.Millisecond || step > 1100*time.Millisecond) && told != wall {
			t.Fatalf("%s after the start, a second takes %s", time.Duration(ran), step)
		}
	}
	return time.Duration(start + c.ran + int64(off) - c.last)
}

func near(d time.Duration) bool { return d.Abs() < 30*time.Second }

// If the clock jumps ahead and back, no message expires early, and no ack wait stops.
func TestAClockThatJumpsForthAndBack(t *testing.T) {
	for _, jump := range []time.Duration{time.Hour, -time.Hour} {
		c := New(nil)
		for range 100 {
			if behind := run(t, c, time.Minute, jump); near(behind) {
				t.Errorf("a jump by %s is followed at once", jump)
			}
			if behind := run(t, c, time.Minute, 0); !near(behind) {
				t.Errorf("the streams' time is %s behind after a jump by %s and back", behind, jump)
			}
		}
	}
}

// After a suspend, or if a slow clock was corrected, the streams' time is correct within minutes. Otherwise, messages
// would expire late now, and early after the next start.
func TestAClockThatWasBehind(t *testing.T) {
	for _, jump := range []time.Duration{15 * time.Second, time.Hour, 1000 * time.Hour} {
		c := New(nil)
		run(t, c, time.Hour, 0)
		if behind := run(t, c, 3*time.Minute, jump); behind != 0 {
			t.Errorf("three minutes after a jump by %s, the streams' time is %s behind", jump, behind)
		}
	}
}

// An idle server rarely reads the clock. A single reading must not be enough to trust it.
func TestAClockThatNobodyReads(t *testing.T) {
	c := New(nil)
	start, hour := c.last, int64(time.Hour)
	if told := c.advance(hour, start+10*hour); told > start+2*hour {
		t.Errorf("a jump is believed at its first sight: %s", time.Duration(told-start))
	}
	if told := c.advance(2*hour, start+11*hour); told != start+11*hour {
		t.Errorf("an hour later it is not believed yet: %s", time.Duration(told-start))
	}
}

// If the clock was ahead for a long time and is corrected, the streams' time approaches it gradually.
func TestAClockThatWasAhead(t *testing.T) {
	c := New(nil)
	if behind := run(t, c, 11*time.Hour, -time.Hour); behind != 0 {
		t.Errorf("eleven hours later, the time differs by %s", behind)
	}
}
