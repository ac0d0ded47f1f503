package jetstream

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// tenant is an account with its streams.
type tenant struct {
	engine  *Engine
	account *account.Account
	client  *local.Client // its goroutine executes API calls
	subs    []*sublist.Sub
	limits  atomic.Pointer[jsapi.AccountLimits] // nil: the account may have no streams
	closing atomic.Bool                         // API calls no longer change anything
	api     apiCounts
	held    held
	named   string    // the scope of its streams, if clients can reach them by their domain: see jsapi.Scope
	line    callQueue // of calls that change the cluster's list of streams

	mu      sync.RWMutex
	streams map[string]*Partition
}

func newTenant(e *Engine, acc *account.Account, limits *jsapi.AccountLimits) *tenant {
	t := &tenant{
		engine: e, account: acc, streams: map[string]*Partition{},
		client: local.New(acc, e.tasks, "", rand.Uint64()),
	}
	if e.named() {
		t.named = jsapi.Scope(e.o.Domain, acc.Name)
	}
	t.limits.Store(limits)
	return t
}

func (t *tenant) partition(name []byte) *Partition {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.streams[string(name)]
}

// direct returns the stream that answers direct gets for a name: the stream itself, or the mirror of one on other
// servers.
func (t *tenant) direct(name string) *Partition {
	if p := t.partition([]byte(name)); p != nil {
		if p.assignment.Load().Config.AllowDirect {
			return p
		}
		return nil
	}
	for _, p := range t.list() {
		if c := p.assignment.Load().Config; c.MirrorDirect && c.Mirror != nil && c.Mirror.Name == name {
			return p
		}
	}
	return nil
}

func (t *tenant) list() []*Partition {
	t.mu.RLock()
	defer t.mu.RUnlock()
	list := make([]*Partition, 0, len(t.streams))
	for _, p := range t.streams {
		list = append(list, p)
	}
	return list
}

// subscribeAPI subscribes to everything that clients send to streams.
func (t *tenant) subscribeAPI() {
	if t.limits.Load() != nil && t.engine.cluster != nil { // the leader of each stream receives the rest: see reach
		for _, subj := range jsapi.Managing {
			t.subscribe((*apiSink)(t), subj)
		}
		t.account.Tell(false)
		return
	}
	t.subscribe((*apiSink)(t), "$JS.API.>")
	if t.limits.Load() != nil {
		t.subscribe((*ackSink)(t), "$JS.ACK.>")
		t.subscribe((*flowSink)(t), "$JS.FC.>")
	}
	t.account.Tell(false)
}

func (t *tenant) subscribe(sink sublist.Sink, to string) {
	for _, subj := range t.engine.addresses(to) {
		sub := sublist.NewSub(sink, []byte(subj), nil, nil)
		t.subs = append(t.subs, sub)
		if t.answersAll() {
			t.account.Subscribe(sub)
		} else {
			t.account.Subs.Insert(sub) // other servers may have streams for the account
		}
	}
}

// answersAll reports whether clients of other servers may send requests here, too. In the system account, they request
// changes of the cluster.
func (t *tenant) answersAll() bool {
	return t.limits.Load() != nil || t.account.IsSystem && t.engine.cluster != nil
}

// unsubscribeAPI undoes serve.
func (t *tenant) unsubscribeAPI() {
	for _, sub := range t.subs {
		if t.answersAll() {
			t.account.Unsubscribe(sub)
		} else {
			t.account.Subs.Remove(sub)
		}
	}
	t.subs = nil
}

// leave stops receiving anything from the account.
func (t *tenant) leave() {
	t.unsubscribeAPI()
	for _, p := range t.list() {
		p.unsubscribe()
	}
}

// close stops the streams of an account that may no longer have any. Their files stay.
func (t *tenant) close() {
	t.closing.Store(true)
	idle := make(chan struct{})
	if t.client.Take(func(*local.Msg) { close(idle) }, new(wire.Msg)) { // a stream may just be being created
		t.engine.await([]<-chan struct{}{idle})
	}
	var left []<-chan struct{}
	for _, p := range t.list() {
		p.unsubscribe()
		done := make(chan struct{})
		leave := func() {
			_ = p.close(jsapi.ErrNotEnabledForAccount) // it has logged any error
			close(done)
		}
		p.enqueue(nil, op{run: func() { p.leader.stop(leave) }, refuse: func(*jsapi.Error) { leave() }})
		left = append(left, done)
	}
	t.engine.await(left)
	t.client.Close()
}

// create creates a stream for an entry that is not in the catalog yet. It is empty, unless from holds its initial
// content.
func (t *tenant) create(a *Assignment, from *replica.Restoration) (*Partition, error) {
	if err := t.engine.catalog.Put(a); err != nil {
		return nil, err
	}
	a = t.engine.catalog.Get(a.ID) // so that both share one
	p, err := t.loadRestored(a, from)
	if err != nil {
		p.ask(p.delete, func(*jsapi.Error) { p.delete() })
		return nil, errors.Join(err, t.engine.discard(a)) // otherwise the next start would find it
	}
	t.add(p)
	t.restartSources(p.name)
	return p, nil
}

// add makes a stream available to clients.
func (t *tenant) add(p *Partition) {
	t.mu.Lock()
	t.streams[p.name] = p
	t.mu.Unlock()
	t.engine.mu.Lock()
	t.engine.byID[p.id] = p
	t.engine.mu.Unlock()
	p.serve(p.assignment.Load().Config)
}

// update changes the configuration of a stream.
func (t *tenant) update(p *Partition, a *Assignment) error {
	if err := t.engine.catalog.Put(a); err != nil {
		return err
	}
	if err := p.settings.configure(a.Config, journal.Control); err != nil {
		return errors.Join(err, t.engine.catalog.Put(p.assignment.Load()))
	}
	p.assignment.Store(a)
	p.batching.allow(a.Config)
	p.serve(a.Config)
	return nil
}

// remove deletes a stream.
func (t *tenant) remove(p *Partition) error {
	e := *p.assignment.Load()
	e.Deleted = true
	if err := t.engine.catalog.Put(&e); err != nil {
		return err
	}
	t.drop(p)
	return nil
}

// forget makes a stream unavailable to clients.
func (t *tenant) forget(p *Partition) {
	t.mu.Lock()
	delete(t.streams, p.name)
	t.mu.Unlock()
	t.engine.mu.Lock()
	delete(t.engine.byID, p.id)
	t.engine.mu.Unlock()
}

// drop ends a deleted stream, and removes its data.
func (t *tenant) drop(p *Partition) {
	t.forget(p)
	p.unsubscribe()
	p.ask(p.delete, func(*jsapi.Error) { p.delete() })
	if replica.RemoveAll(t.engine.o.FS, t.engine.messagesDir(p.id)) == nil { // otherwise the next start removes what is left
		t.engine.catalog.Forget(p.id)
	}
}

// ackSink receives acknowledgements.
type ackSink tenant

func (a *ackSink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		to, ok := jsapi.ParseAckAddress(run[i].Subject)
		if !ok {
			continue
		}
		if p := (*tenant)(a).partition(to.Stream); p != nil && p.inbox.addInput(ackInput, to.Delivery, to.Consumer, &run[i], b) {
			taken++
		}
	}
	return taken
}

// flowSink receives answers to flow control.
type flowSink tenant

func (f *flowSink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		stream, consumer, ok := flowAddress(run[i].Subject)
		if !ok {
			continue
		}
		if p := (*tenant)(f).partition(stream); p != nil && p.inbox.addInput(flowInput, jsapi.Delivery{}, consumer, &run[i], b) {
			taken++
		}
	}
	return taken
}

// apiSink receives API calls.
type apiSink tenant

func (a *apiSink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	t := (*tenant)(a)
	for i := range run {
		m := &run[i]
		if name, subj, ok := jsapi.ParseDirectLast(m.Subject); ok && len(m.Body) == m.Header {
			if p := t.partition(name); p != nil && p.directGets.getLast(subj, m, b) {
				taken++
				continue
			}
		}
		to, ok := jsapi.ParseAddress(string(m.Subject))
		if ok && t.dispatch(&to, m, b) {
			taken++
		}
	}
	return taken
}

// dispatch passes a call to the goroutine that executes it: for frequent calls, that is the loop of the stream.
func (t *tenant) dispatch(to *jsapi.Address, m *wire.Msg, b *sublist.Batch) bool {
	if _, server := b.Origin.(sublist.PeerSink); server && t.account.IsSystem && !forSystem[to.Call] {
		return false // a server without streams forwards its clients' requests to the servers that have theirs
	}
	if !t.answers(to) {
		if t.holdForLeader(to, m, b) {
			return true
		}
		if _, server := b.Origin.(sublist.PeerSink); to.Call == jsapi.StreamCreate && !server {
			t.engine.cluster.creators.note(string(m.Reply))
		}
		return t.holdLeaderless(to, m, b)
	}
	if t.limits.Load() == nil && t.askElsewhere(m.Subject) {
		return false
	}
	who := b.Origin
	if forSystem[to.Call] && !t.account.IsSystem && (to.Call == jsapi.AccountPurge || t.engine.cluster != nil) {
		return false
	}
	switch to.Call {
	case jsapi.ConsumerNext:
		p := t.partition([]byte(to.Stream))
		return p != nil && p.inbox.addInput(pullInput, jsapi.Delivery{}, []byte(to.Consumer), m, b)
	case jsapi.DirectGet:
		p := t.direct(to.Stream)
		return p != nil && p.directGets.getDirect(to, who, m)
	}
	return t.client.Take(func(m *local.Msg) { t.call(to, who, m) }, m)
}

// askElsewhere reports whether the account imports the API of another one, or this call of it: then only that account
// answers.
func (t *tenant) askElsewhere(call []byte) bool {
	im := t.account.Imports()
	return im != nil && slices.ContainsFunc(im.Services, func(s *account.ServiceImport) bool {
		return subject.Matches("$JS.API.INFO", s.Here()) || subject.Matches(call, s.Here())
	})
}

func marshal(v any) []byte { return jsapi.Encode(v) }

func newID() string { return jsapi.NewID(rand.IntN) }
