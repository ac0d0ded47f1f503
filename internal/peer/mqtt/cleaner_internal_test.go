package mqtt

import (
	"testing"
	"time"
)

// TestPurgeDelay: if clients publish with QoS 2, messages stay a minute longer than they are needed.
func TestPurgeDelay(t *testing.T) {
	var p purgeDelay
	start := time.Unix(1000, 0)
	for _, c := range []struct {
		after   time.Duration
		needed  uint64
		repeats bool
		want    uint64
	}{
		{0, 10, false, 10}, {5 * time.Second, 20, true, 0}, {10 * time.Second, 30, true, 0}, {64 * time.Second, 40, true, 0},
		{65 * time.Second, 50, true, 20}, {66 * time.Second, 60, true, 0}, {3 * time.Minute, 70, true, 60}, {4 * time.Minute, 80, false, 80},
	} {
		if got := p.advance(start.Add(c.after), c.needed, c.repeats); got != c.want {
			t.Errorf("after %s the log stays from %d, want %d", c.after, got, c.want)
		}
	}
}
