package directory

import (
	"context"
	"fmt"
	"time"

	"dunlin/internal/base/task"
)

const (
	// namedAtOnce limits how many accounts are fetched for other servers at a time. Most slots stay free for clients.
	namedAtOnce = slotsMax / 4
	// The pause between two attempts to load an account doubles, from retryFirst to retryLast.
	retryFirst = time.Second
	retryLast  = 16 * time.Second
)

// named are the accounts that other servers have named, and that are not loaded here. Directory.mu guards it.
type named struct {
	byID    map[string]*request
	queue   []string // for their first attempt
	loaders int      // goroutines that are working on the queue
}

// request is the state of one named account.
type request struct {
	due     time.Time     // of the next attempt; zero until the first one has failed
	pause   time.Duration // before the next attempt
	renewed bool          // the account was named again since the last attempt
	logged  bool
}

func (r *request) postpone() {
	r.pause = min(max(retryFirst, 2*r.pause), retryLast)
	r.due = time.Now().Add(r.pause)
}

// Request loads an account that another server has named, without waiting for it. Calling it again does not cause more
// fetches. The caller limits the number of different accounts.
func (d *Directory) Request(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := &d.named
	if r := n.byID[id]; r != nil {
		r.renewed = true
		return
	}
	n.byID[id], n.queue = new(request), append(n.queue, id)
	if n.loaders < namedAtOnce && d.group.Go("load accounts of other servers", d.loadQueued) {
		n.loaders++
	}
}

func (d *Directory) loadQueued(ctx context.Context) {
	for id, ok := d.nextQueued(); ok && ctx.Err() == nil; id, ok = d.nextQueued() {
		d.attempt(ctx, id)
	}
}

// nextQueued takes an account from the queue. If there is none, the caller no longer counts as a loader.
func (d *Directory) nextQueued() (id string, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := &d.named
	if len(n.queue) == 0 {
		n.queue = nil
		n.loaders--
		return "", false
	}
	id, n.queue = n.queue[0], n.queue[1:]
	return id, true
}

// attempt loads a named account, or schedules the next attempt.
func (d *Directory) attempt(ctx context.Context, id string) {
	err := d.Load(ctx, id)
	d.mu.Lock()
	r := d.named.byID[id]
	// A single failure is common: the JWT of a new account may still be on its way.
	warn := err != nil && ctx.Err() == nil && r.pause > 0 && !r.logged
	r.logged = r.logged || warn
	if r.postpone(); d.described[id] != nil {
		delete(d.named.byID, id)
	}
	d.mu.Unlock()
	if warn {
		d.log.Warn(fmt.Sprintf("Cannot load an account that other servers use; its messages may not reach other clusters. Will keep trying: %v", err))
	}
}

// recheck makes Retry look at an account that is being unloaded. Other servers do not name it again for
// interest that they have already announced. The caller holds mu.
func (d *Directory) recheck(id string) {
	if d.named.byID[id] == nil {
		r := new(request)
		r.postpone()
		d.named.byID[id] = r
	}
}

// Retry keeps trying to load the accounts in which other servers have interest, until ctx ends. It fetches one at a
// time, so unknown accounts cause little work however many there are.
func (d *Directory) Retry(ctx context.Context, wanted func(id string) bool) {
	for range task.Ticks(ctx, retryFirst) {
		for _, id := range d.dueRequests() {
			if ctx.Err() == nil && d.keepRequest(id, wanted(id)) {
				d.attempt(ctx, id)
			}
		}
	}
}

func (d *Directory) dueRequests() (ids []string) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	now := time.Now()
	for id, r := range d.named.byID {
		if !r.due.IsZero() && !r.due.After(now) {
			ids = append(ids, id)
		}
	}
	return ids
}

// keepRequest reports whether an account deserves another attempt, and forgets it otherwise.
func (d *Directory) keepRequest(id string, wanted bool) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := d.named.byID[id]
	if !wanted && !r.renewed {
		delete(d.named.byID, id)
		return false
	}
	r.renewed = false
	return true
}
