package mqtt

import "testing"

// TestPassesDoNotPileUp: a client that subscribes again and again, and acknowledges nothing, has one pass under way and one for later.
func TestPassesDoNotPileUp(t *testing.T) {
	c := new(conn)
	for n := range uint64(100) {
		c.enterPasses([]*replay{{Filter: "a", UpTo: n + 1}, {Filter: "b", UpTo: n + 1}})
	}
	got := map[string]uint64{}
	for _, p := range c.passes[1:] {
		got[p.Filter] = p.UpTo
	}
	if len(c.passes) != 3 || got["a"] != 100 || got["b"] != 100 {
		t.Errorf("%d passes, up to %v", len(c.passes), got)
	}
}
