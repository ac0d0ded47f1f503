package partition

import (
	"fmt"

	"dunlin/internal/core/perm"
	"dunlin/internal/core/stream"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/sourcing"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// startSources makes the leader copy the streams that a configuration names. Sources that have not changed continue.
func (l *leader) startSources(c *jsapi.StreamConfig) {
	p, old := l.p, l.sources
	l.sources = nil
	to := &sourcing.Target{Host: (*target)(p), Stream: p.Name, Domain: p.env.Domain, Client: p.Tenant.Client, Log: p.env.Log, API: p.env.apiOf}
	add := func(config *jsapi.StreamSource, mirror bool) {
		for i, from := range old {
			if from != nil && from.Copies(config, mirror) {
				l.sources, old[i] = append(l.sources, from), nil
				return
			}
		}
		from, err := sourcing.New(to, config, mirror)
		if err != nil {
			p.env.Log.Error(fmt.Sprintf("Stream %q cannot copy from %q: %v", p.Name, config.Name, err))
			return
		}
		l.sources = append(l.sources, from)
	}
	if c.Mirror != nil {
		add(c.Mirror, true)
	}
	for _, config := range c.Sources {
		add(config, false)
	}
	for _, from := range old {
		if from != nil {
			from.Delete()
		}
	}
	if l.mirrorGets.checkAt = 0; c.Mirror == nil {
		l.mirrorGets.unsubscribe(p)
	}
}

// endSources stops copying other streams. Their consumers on the origins remain for the next leader.
func (l *leader) endSources() {
	for _, from := range l.sources {
		from.Stop()
	}
	l.sources = nil
}

// deleteSources stops copying permanently.
func (l *leader) deleteSources() {
	for _, from := range l.sources {
		from.Delete()
	}
	l.sources = nil
}

// RestartSources makes the account's streams retry copying the stream with this name, which was just created, or all
// their sources if name is "".
func (t *Tenant) RestartSources(name string) {
	list := t.copiers(name)
	if name == "" {
		list = t.Partitions()
	}
	for _, p := range list {
		c := p.Assignment().Config
		if c.Mirror == nil && len(c.Sources) == 0 {
			continue
		}
		(*target)(p).Do(func() {
			for _, from := range p.leader.sources {
				if name == "" || from.Of(name) {
					from.Restart()
				}
			}
		})
	}
}

// target is the partition as its sources see it. The sources end with its leader.
type target Partition

// Receive implements sourcing.Host.
func (t *target) Receive(from *sourcing.Source, run []wire.Msg, sub *sublist.Sub, b *sublist.Batch) int {
	in := &t.inbox
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed || !in.copies.Add(from, run, sub) {
		return 0
	}
	in.requestFlush(b)
	return len(run)
}

// Do implements sourcing.Host.
func (t *target) Do(run func()) {
	(*Partition)(t).enqueue(nil, op{run: run, refuse: func(*jsapi.Error) {}})
}

// Now implements sourcing.Host.
func (t *target) Now() int64 { return (*Partition)(t).now() }

// Copied implements sourcing.Host.
func (t *target) Copied(key string) stream.Position { return t.replica.Machine.Copied(key) }

// Propose implements sourcing.Host.
func (t *target) Propose(command []byte, applied func(*stream.Outcome)) *jsapi.Error {
	if why := t.leader.noSpace(); why != nil {
		return why
	}
	if limit, near := (*Partition)(t).allowance(); near {
		command = stream.Within(nil, command, limit)
	}
	at, err := t.replica.Log.Propose(command, journal.Publish)
	if err != nil {
		t.env.Reclaim() // the log may be full of commands that a checkpoint already covers
		return t.env.storeError(err)
	}
	t.leader.addProposal(proposal{at: at, copied: applied})
	return nil
}

// AfterProposed implements sourcing.Host.
func (t *target) AfterProposed(run func()) {
	pending := t.leader.proposals
	if len(pending) == 0 {
		run()
		return
	}
	last := &pending[len(pending)-1]
	if before := last.after; before != nil {
		last.after = func() { before(); run() }
		return
	}
	last.after = run
}

// Send implements sourcing.Host.
func (t *target) Send(subject, header []byte) {
	t.out.pub.MayControl = perm.IsFlowControl(subject)
	if t.out.pub.MayControl || jsapi.IsInbox(subject) { // the other side chose the subject, and may be a user
		(*Partition)(t).out.send(subject, nil, header, nil)
	}
	t.out.pub.MayControl = false
}
