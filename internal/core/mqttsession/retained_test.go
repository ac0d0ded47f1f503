package mqttsession

import "testing"

// TestReplaysDoNotPileUp: a client that subscribes again and again, and acknowledges nothing, has one running replay and one
// waiting replay for each filter.
func TestReplaysDoNotPileUp(t *testing.T) {
	r := new(Retained)
	for n := range uint64(100) {
		r.Enqueue([]*Replay{{Filter: "a", UpTo: n + 1}, {Filter: "b", UpTo: n + 1}}, 0, nil)
	}
	got := map[string]uint64{}
	for _, p := range r.Replays[1:] {
		got[p.Filter] = p.UpTo
	}
	if len(r.Replays) != 3 || got["a"] != 100 || got["b"] != 100 {
		t.Errorf("%d replays, up to %v", len(r.Replays), got)
	}
}

// TestReplayKeepsToWindow: other messages may take the client's room while a batch is being read.
func TestReplayKeepsToWindow(t *testing.T) {
	var r Retained
	p := &Replay{Filter: "a", UpTo: 9}
	r.Enqueue([]*Replay{p}, 2, nil)
	p.StartRead(2)
	if got := p.Offer(1, 0); got != Wait {
		t.Errorf("the verdict is %d", got)
	}
}
