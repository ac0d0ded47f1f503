package jetstream

import (
	"fmt"

	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// convert prepares a stream whose log is the journal for a group of servers, and closes it. The group begins with the
// stream's files and an empty log. So the catalog gets the next entry only when the files are complete, and the stream
// accepts nothing in between. After an error, the stream continues as it was. The caller holds changing.
func (rc *reconciler) convert(have, next *Assignment) error {
	err := rc.closeAfter(have, func(r *replica.Replica) error {
		if err := r.Flush(); err != nil {
			return err
		}
		return rc.catalog.Put(next)
	})
	if err != nil {
		return fmt.Errorf("stream %q of account %q cannot move or get more replicas yet, and stays on this server with all its messages; the server retries every %s: %w",
			have.Config.Name, have.Account, ReconcileRetry, err)
	}
	return nil
}

// closeStream closes a stream if it is open. Its log keeps whatever is missing from its files. The caller holds changing.
func (e *Engine) closeStream(id journal.ID) {
	if p := e.env.Partition(id); p != nil {
		_ = p.closeAfter(nil)
	}
}

// closeAfter stops the stream from accepting anything, waits for its pending commands, and closes it. Unless last is nil,
// the loop calls it just before that. If it fails, a stream without a group stays open and continues.
func (p *Partition) closeAfter(last func(*replica.Replica) error) error {
	p.unsubscribe()
	done := make(chan error, 1)
	finish := func() {
		var err error
		if last != nil {
			err = last(p.replica)
		}
		if err != nil && !p.Replicated() {
			p.resume()
		} else {
			_ = p.close(jsapi.ErrClusterNotAvail) // it has logged any error
			p.Tenant.forget(p)
		}
		done <- err
	}
	p.enqueue(nil, op{run: func() { p.leader.stop(finish) }, refuse: func(*jsapi.Error) { finish() }})
	select {
	case err := <-done:
		return err
	case <-p.env.Tasks.Context().Done():
		return errStopping
	}
}

// resume puts a stream that was about to be closed back into service. It runs in the loop.
func (p *Partition) resume() {
	p.resubscribe()
	if p.leader != nil && p.ended == nil {
		p.leader.wakeConsumers()
	}
}
