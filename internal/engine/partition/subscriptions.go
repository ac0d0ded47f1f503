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
	p *Partition

	mu      sync.Mutex
	subs    []*sublist.Sub
	stopped bool
	// retracted: other servers have been told to send nothing more. The subscriptions can then only end.
	retracted bool
}

// retract makes other servers stop sending, while the stream still receives what is on its way.
func (s *ingestSubs) retract() {
	s.mu.Lock()
	for _, sub := range s.subs {
		s.p.Tenant.Account.Retract(sub)
	}
	s.retracted = true
	s.mu.Unlock()
	s.p.Tenant.Account.Tell(false)
}

func (s *ingestSubs) set(subjects []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		subjects = nil
	}
	if s.retracted && subjects != nil {
		return
	}
	account, old := s.p.Tenant.Account, s.subs
	s.subs = nil
	for _, subj := range subjects {
		if i := slices.IndexFunc(old, func(sub *sublist.Sub) bool { return sub.Subject() == subj }); i >= 0 {
			s.subs = append(s.subs, old[i])
			old = slices.Delete(old, i, i+1)
			continue
		}
		sub := sublist.NewSub(&s.p.inbox, []byte(subj), nil, nil)
		s.subs = append(s.subs, sub)
		account.Subscribe(sub)
	}
	for _, sub := range old {
		if s.retracted {
			account.Subs.Remove(sub)
			account.Notice(sub.Subject())
		} else {
			account.Unsubscribe(sub)
		}
	}
	s.retracted = false
}

// subscribe makes the stream receive messages of exactly these subjects. Existing subscriptions continue without a gap.
func (s *ingestSubs) subscribe(subjects []string) {
	var at []string
	for _, subj := range subjects {
		at = append(at, s.p.env.Addresses(subj)...)
	}
	s.set(at)
	s.p.Tenant.Account.Tell(false)
}

// unsubscribe stops the stream from receiving messages.
func (s *ingestSubs) unsubscribe() {
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	s.subscribe(nil)
	s.p.directGets.stop()
}

// resubscribe undoes unsubscribe.
func (s *ingestSubs) resubscribe() {
	p := s.p
	s.mu.Lock()
	s.stopped = false
	s.mu.Unlock()
	p.directGets.mu.Lock()
	p.directGets.stopped = false
	p.directGets.mu.Unlock()
	s.subscribe(p.Assignment().Config.Subjects)
	p.directGets.updateSubs()
	p.listing.noteChange()
}

// serve makes the stream receive messages according to its configuration.
func (p *Partition) serve(c *jsapi.StreamConfig) {
	if p.Replicated() {
		p.Do(p.settings.apply)
		return
	}
	p.subs.subscribe(c.Subjects)
	p.directGets.updateSubs()
	p.enqueue(nil, op{run: func() { p.leader.startSources(c) }, refuse: func(*jsapi.Error) {}})
}
