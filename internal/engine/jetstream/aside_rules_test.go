package jetstream

import "testing"

// TestMustYield: the roster decides about a server's files only if it knows their replica.
func TestMustYield(t *testing.T) {
	const self = 1
	mine, other, third := copyOf{11, self}, copyOf{22, 2}, copyOf{33, 3}
	only := func(c ...copyOf) []copyOf { return c }
	replica := entry{Revision: 2, Founders: only(other), Replicas: only(other, mine)}
	for name, c := range map[string]struct {
		have, listed entry
		tracked      bool
		want         bool
	}{
		"own stream":               {entry{}, entry{Replicas: only(mine)}, true, false},
		"own stream, deleted":      {entry{}, entry{Revision: 1, Deleted: true, Replicas: only(mine)}, true, false},
		"clone":                    {entry{}, entry{Replicas: only(other)}, true, true},
		"clone, deleted":           {entry{}, entry{Revision: 1, Deleted: true, Replicas: only(other)}, true, true},
		"clone, placed here":       {entry{}, replica, true, true},
		"moved away":               {replica, entry{Revision: 4, Founders: only(other), Replicas: only(other), Left: only(mine)}, true, false},
		"moved away, not tracked":  {replica, entry{Revision: 4, Founders: only(other), Replicas: only(other)}, false, false},
		"placement lost in rescue": {replica, entry{Revision: 2, Founders: only(other), Replicas: only(other)}, true, true},
		"another history":          {replica, entry{Revision: 4, Founders: only(third), Replicas: only(third)}, false, true},
		"an old order":             {replica, entry{Replicas: only(other)}, true, false},
	} {
		if got := c.have.mustYield(&c.listed, self, c.tracked); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
