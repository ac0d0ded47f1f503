package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
)

// TestSlowAnswerToRead: an answer counts even if it arrives after the question was repeated, but not for a read that
// arrived after the first question.
func TestSlowAnswerToRead(t *testing.T) {
	const roundTrip = 700 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, nodes: map[Node]*node{}}
		for self := range Node(3) {
			c.start(self+1, disk.NewMem())
		}
		c.leader().publish(1)
		c.mu.Lock()
		c.delay = roundTrip / 2
		c.mu.Unlock()
		for self := range Node(3) {
			done := make(chan bool, 2)
			for range cap(done) {
				began := time.Now()
				c.nodes[self+1].log.Read(func(ok bool) { done <- ok && time.Since(began) >= roundTrip })
				time.Sleep(2 * tick)
			}
			if first, second := <-done, <-done; !first || !second {
				t.Errorf("server %d: reads confirmed after a full round trip: %t, %t", self+1, first, second)
			}
		}
		for self := range Node(3) {
			c.kill(c.nodes[self+1])
		}
	})
}
