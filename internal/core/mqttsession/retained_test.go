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
