package replica

import (
	"fmt"

	"dunlin/internal/base/task"
)

// contain returns the result of work, or task.ErrPanic. Stored data that causes a panic does so at every start, so it
// has to cost the replica and not the server.
func contain(r *Replica, work func() error) (err error) {
	label := func() string { return fmt.Sprintf("Stream %q", r.o.Name) }
	if panicked := r.o.Tasks.Contain(task.Stream, label, func() { err = work() }); panicked != nil {
		return panicked
	}
	return err
}
