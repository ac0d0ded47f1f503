package mqttstore

import (
	"sync"
	"testing"
	"testing/synctest"
)

// TestLastSeqQuery: callers that arrive during a request share the next one, whose result is newer than their call.
func TestLastSeqQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n lastSeqQuery
		asked, answers := uint64(0), make(chan struct{})
		ask := func() (uint64, error) {
			asked++
			seq := asked
			<-answers
			return seq, nil
		}
		var all sync.WaitGroup
		get := func(want uint64) {
			all.Go(func() {
				if seq, err := n.get(ask); seq != want || err != nil {
					t.Errorf("got %d, %v; expected %d", seq, err, want)
				}
			})
		}
		get(1)
		synctest.Wait()
		for range 10 {
			get(2)
		}
		synctest.Wait()
		close(answers)
		all.Wait()
		if asked != 2 {
			t.Errorf("%d questions were asked", asked)
		}
	})
}
