package stream_test

import (
	"testing"

	"dunlin/internal/core/stream"
	"dunlin/internal/testkit/plainstore"
)

// Stored settings apply in the order of the log whatever their revision, as they do in versions that do not know it.
// The revision is that of the last ones, also after a checkpoint.
func TestStoredRevisions(t *testing.T) {
	const head = "\x02\x04\x01\x00\x00\x00\x00\x00\x00\x00"
	m := stream.New(&plainstore.Store{}, &script{})
	for _, c := range []struct {
		stored   string
		msgs     int64
		revision uint64
	}{
		{`{"name":"S","max_msgs":1,"rules":1}`, 1, 0},
		{`{"name":"S","max_msgs":2,"rules":1,"revision":7}`, 2, 7},
		{`{"name":"S","max_msgs":3,"rules":1,"revision":6}`, 3, 6},
		{`{"name":"S","max_msgs":4,"rules":1}`, 4, 0},
	} {
		if _, err := m.Apply([]byte(head + c.stored)); err != nil {
			t.Fatal(err)
		}
		loaded := stream.New(&plainstore.Store{}, &script{})
		if err := loaded.Load(m.Save(nil, false)); err != nil {
			t.Fatal(err)
		}
		for _, m := range []*stream.Machine{m, loaded} {
			if m.Config().MaxMsgs != c.msgs || m.Revision() != c.revision {
				t.Errorf("after %s: max_msgs %d, revision %d", c.stored, m.Config().MaxMsgs, m.Revision())
			}
		}
	}
}
