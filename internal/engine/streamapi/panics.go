package streamapi

import (
	"cmp"
	"fmt"
	"io"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/archive"
	"dunlin/internal/proto/jsapi"
)

// contain executes a step of a call outside the loop of a stream. After a panic, it responds with an error. It does not
// use fail, which may be what has panicked, and which belongs to the loop once the call has been passed to that.
func (r *request) contain(step func()) {
	s, m := r.svc, r.msg
	label := func() string { return fmt.Sprintf("Call %.100q of account %q", m.Subject, s.Account.Name) }
	err := s.Env.Tasks.Contain(task.Request, label, step)
	if err == nil {
		return
	}
	s.counts.total.Add(1)
	s.counts.errors.Add(1)
	r.drop()
	if m.Reply != "" {
		s.Client.Publish(m.Reply, "", nil, jsapi.Encode(r.head(jsapi.ErrStreamGeneral.With(err))))
	}
}

// readArchive reads the whole archive of a restore. A panic is one more reason for the restore to fail.
func (job *restoreJob) readArchive(from io.Reader) (err error) {
	label := func() string { return fmt.Sprintf("Restore of stream %q", job.assignment.Config.Name) }
	panicked := job.svc.Env.Tasks.Contain(task.Request, label, func() {
		if err = withAdvice(archive.Read(from, job, job.room.limits())); err == nil {
			err = job.end()
		}
	})
	return cmp.Or(panicked, err)
}
