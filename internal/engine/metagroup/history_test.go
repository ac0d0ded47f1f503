package metagroup

import (
	"testing"

	"dunlin/internal/base/raftid"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/peerrpc"
)

func TestHistoryLacks(t *testing.T) {
	first := history(nil).begin(raftid.Run{})
	second := first.begin(raftid.Run{Journal: 20, Votes: 2})
	early := raftid.Run{ID: first.current().ID, Journal: 20, Votes: 2}
	late := raftid.Run{ID: second.current().ID, Journal: 30, Votes: 3}
	long := second.begin(late)
	for i := range uint64(3 * runsMax) {
		long = long.begin(raftid.Run{Journal: 40 + i, Votes: 3})
	}
	for name, c := range map[string]struct {
		h     history
		seen  raftid.Run
		lacks bool
	}{
		"running":                  {second, late, false},
		"restarted":                {second.begin(late), late, false},
		"restarted very often":     {long, late, false},
		"an earlier version":       {nil, late, false},
		"without the file":         {history(nil).begin(late), late, false},
		"truncated journal":        {second.begin(raftid.Run{Journal: 29, Votes: 3}), late, true},
		"old votes":                {second.begin(raftid.Run{Journal: 30, Votes: 2}), late, true},
		"journal of an older run":  {second.begin(raftid.Run{Journal: 10, Votes: 3}), early, true},
		"restored":                 {first.begin(early), late, true},
		"restored, and gone ahead": {first.begin(early).begin(raftid.Run{Journal: 99, Votes: 9}), late, true},
	} {
		if got := c.h.lacks(c.seen); got != c.lacks || len(c.h) > runsMax {
			t.Errorf("%s: %t, with %d runs", name, got, len(c.h))
		}
	}
}

// BenchmarkWitnessSend measures the check that precedes each Raft frame.
func BenchmarkWitnessSend(b *testing.B) {
	w := &Witness{all: &peerrpc.Members{Send: func(consensus.Node, []byte) bool { return true }}}
	w.barred.Store(&map[consensus.Node]standing{3: unchecked})
	frame := []byte{consensus.FrameKind}
	for name, send := range map[string]func(consensus.Node, []byte) bool{"without": w.all.Send, "with": w.send} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				send(2, frame)
			}
		})
	}
}
