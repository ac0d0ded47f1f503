package meta

import "testing"

// TestIsUnrelatedTo: the metadata decides about a server's files only if it knows their replica.
func TestIsUnrelatedTo(t *testing.T) {
	const self = 1
	mine, other, third := ReplicaRef{11, self}, ReplicaRef{22, 2}, ReplicaRef{33, 3}
	only := func(c ...ReplicaRef) []ReplicaRef { return c }
	replica := Assignment{Revision: 2, InitialVoters: only(other), Replicas: only(other, mine)}
	for name, c := range map[string]struct {
		have, listed Assignment
		tracked      bool
		want         bool
	}{
		"own stream":               {Assignment{}, Assignment{Replicas: only(mine)}, true, false},
		"own stream, deleted":      {Assignment{}, Assignment{Revision: 1, Deleted: true, Replicas: only(mine)}, true, false},
		"clone":                    {Assignment{}, Assignment{Replicas: only(other)}, true, true},
		"clone, deleted":           {Assignment{}, Assignment{Revision: 1, Deleted: true, Replicas: only(other)}, true, true},
		"clone, placed here":       {Assignment{}, replica, true, true},
		"moved away":               {replica, Assignment{Revision: 4, InitialVoters: only(other), Replicas: only(other), Left: only(mine)}, true, false},
		"moved away, not tracked":  {replica, Assignment{Revision: 4, InitialVoters: only(other), Replicas: only(other)}, false, false},
		"placement lost in rescue": {replica, Assignment{Revision: 2, InitialVoters: only(other), Replicas: only(other)}, true, true},
		"another history":          {replica, Assignment{Revision: 4, InitialVoters: only(third), Replicas: only(third)}, false, true},
		"an old command":           {replica, Assignment{Replicas: only(other)}, true, false},
	} {
		if got := c.have.IsUnrelatedTo(&c.listed, self, c.tracked); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
