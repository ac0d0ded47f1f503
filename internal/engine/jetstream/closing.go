package jetstream

import (
	"fmt"

	"dunlin/internal/core/account"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
)

// convert prepares a stream whose log is the journal for a group of servers, and closes it. The group begins with the
// stream's files and an empty log. So the catalog gets the next entry only when the files are complete, and the stream
// accepts nothing in between. After an error, the stream continues as it was. The caller holds changing.
func (e *Engine) convert(have, next *Assignment) error {
	err := e.closeAfter(have, func(p *Partition) error {
		if err := p.replica.Flush(); err != nil {
			return err
		}
		return e.catalog.Put(next)
	})
	if err != nil {
		return fmt.Errorf("stream %q of account %q cannot move or get more replicas yet, and stays on this server with all its messages; the server retries every %s: %w",
			have.Config.Name, have.Account, ReconcileRetry, err)
	}
	return nil
}

// closeAfter is Stream.closeAfter for a stream of the catalog. A stream that is not open is opened for that purpose,
// because the journal may have commands that are missing from its files. The caller holds changing.
func (e *Engine) closeAfter(have *Assignment, last func(*Partition) error) error {
	if p := e.partition(have.ID); p != nil && !p.tenant.closing.Load() {
		return p.closeAfter(func() error { return last(p) })
	}
	t := newTenant(e, account.New(have.Account), nil)
	defer t.client.Close()
	p, err := t.load(have)
	if err == nil {
		err = p.closeAfter(func() error { return last(p) })
	}
	if err != nil {
		_ = p.closeAfter(nil)
	}
	return err
}

// closeStream closes a stream if it is open. Its log keeps whatever is missing from its files. The caller holds changing.
func (e *Engine) closeStream(id journal.ID) {
	if p := e.partition(id); p != nil {
		_ = p.closeAfter(nil)
	}
}

// closeAfter stops the stream from accepting anything, waits for its pending commands, and closes it. Unless last is nil,
// the loop calls it just before that. If it fails, a stream without a group stays open and continues.
func (p *Partition) closeAfter(last func() error) error {
	p.unsubscribe()
	done := make(chan error, 1)
	finish := func() {
		var err error
		if last != nil {
			err = last()
		}
		if err != nil && !p.Replicated() {
			p.resume()
		} else {
			_ = p.close(jsapi.ErrClusterNotAvail) // it has logged any error
			p.tenant.forget(p)
		}
		done <- err
	}
	p.enqueue(nil, op{run: func() { p.leader.stop(finish) }, refuse: func(*jsapi.Error) { finish() }})
	select {
	case err := <-done:
		return err
	case <-p.engine.tasks.Context().Done():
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
