package partition

import (
	"slices"
	"sync"

	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
)

// ingestSubs holds the subscriptions by which a stream receives messages. It has a lock because an update may coincide
// with shutdown.
type ingestSubs struct {
	mu      sync.Mutex
	subs    []*sublist.Sub
	stopped bool
}

func (s *ingestSubs) set(p *Partition, subjects []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		subjects = nil
	}
	account, old := p.Tenant.Account, s.subs
	s.subs = nil
	for _, subj := range subjects {
		if i := slices.IndexFunc(old, func(sub *sublist.Sub) bool { return sub.Subject() == subj }); i >= 0 {
			s.subs = append(s.subs, old[i])
			old = slices.Delete(old, i, i+1)
			continue
		}
		sub := sublist.NewSub(&p.inbox, []byte(subj), nil, nil)
		s.subs = append(s.subs, sub)
		account.Subscribe(sub)
	}
	for _, sub := range old {
		account.Unsubscribe(sub)
	}
}

// subscribe makes the stream receive messages of exactly these subjects. Existing subscriptions continue without a gap.
func (p *Partition) subscribe(subjects []string) {
	var at []string
	for _, subj := range subjects {
		at = append(at, p.env.Addresses(subj)...)
	}
	p.subs.set(p, at)
	p.Tenant.Account.Tell(false)
}

// unsubscribe stops the stream from receiving messages.
func (p *Partition) unsubscribe() {
	p.subs.mu.Lock()
	p.subs.stopped = true
	p.subs.mu.Unlock()
	p.subscribe(nil)
	p.directGets.stop()
}

// resubscribe undoes unsubscribe.
func (p *Partition) resubscribe() {
	p.subs.mu.Lock()
	p.subs.stopped = false
	p.subs.mu.Unlock()
	p.directGets.mu.Lock()
	p.directGets.stopped = false
	p.directGets.mu.Unlock()
	p.subscribe(p.Assignment().Config.Subjects)
	p.directGets.updateSubs()
}

// serve makes the stream receive messages according to its configuration.
func (p *Partition) serve(c *jsapi.StreamConfig) {
	if p.Replicated() {
		p.Do(p.settings.apply)
		return
	}
	p.subscribe(c.Subjects)
	p.directGets.updateSubs()
	p.enqueue(nil, op{run: func() { p.leader.startSources(c) }, refuse: func(*jsapi.Error) {}})
}
