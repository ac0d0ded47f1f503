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
	named   string // the scope of its streams, if clients can reach them by their domain: see jsapi.Scope
	line    line   // of calls that change the cluster's list of streams

	mu      sync.RWMutex
	streams map[string]*Stream
}

func newTenant(e *Engine, acc *account.Account, limits *jsapi.AccountLimits) *tenant {
	t := &tenant{
		engine: e, account: acc, streams: map[string]*Stream{},
		client: local.New(acc, e.tasks, "", rand.Uint64()),
	}
	if e.named() {
		t.named = jsapi.Scope(e.o.Domain, acc.Name)
	}
	t.limits.Store(limits)
	return t
}

func (t *tenant) stream(name []byte) *Stream {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.streams[string(name)]
}

// direct returns the stream that answers direct gets for a name: the stream itself, or the mirror of one on other
// servers.
func (t *tenant) direct(name string) *Stream {
	if s := t.stream([]byte(name)); s != nil {
		if s.entry.Load().Config.AllowDirect {
			return s
		}
		return nil
	}
	for _, s := range t.list() {
		if c := s.entry.Load().Config; c.MirrorDirect && c.Mirror != nil && c.Mirror.Name == name {
			return s
		}
	}
	return nil
}

func (t *tenant) list() []*Stream {
	t.mu.RLock()
	defer t.mu.RUnlock()
	list := make([]*Stream, 0, len(t.streams))
	for _, s := range t.streams {
		list = append(list, s)
	}
	return list
}

// serve subscribes to everything that clients send to streams.
func (t *tenant) serve() {
	if t.limits.Load() != nil && t.engine.shared != nil { // the leader of each stream receives the rest: see reach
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
	return t.limits.Load() != nil || t.account.IsSystem && t.engine.shared != nil
}

// unserve undoes serve.
func (t *tenant) unserve() {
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
	t.unserve()
	for _, s := range t.list() {
		s.unsubscribe()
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
	for _, s := range t.list() {
		s.unsubscribe()
		done := make(chan struct{})
		leave := func() {
			_ = s.close(jsapi.ErrNotEnabledForAccount) // it has logged any error
			close(done)
		}
		s.enqueue(nil, op{run: func() { s.leader.stop(leave) }, refuse: func(*jsapi.Error) { leave() }})
		left = append(left, done)
	}
	t.engine.await(left)
	t.client.Close()
}

// create creates a stream for an entry that is not in the catalog yet. It is empty, unless from holds its initial
// content.
func (t *tenant) create(e *entry, from *replica.Restoration) (*Stream, error) {
	if err := t.engine.catalog.put(e); err != nil {
		return nil, err
	}
	e = t.engine.catalog.get(e.ID) // so that both share one
	s, err := t.loadRestored(e, from)
	if err != nil {
		s.ask(s.delete, func(*jsapi.Error) { s.delete() })
		return nil, errors.Join(err, t.engine.discard(e)) // otherwise the next start would find it
	}
	t.add(s)
	t.restartSources(s.name)
	return s, nil
}

// add makes a stream available to clients.
func (t *tenant) add(s *Stream) {
	t.mu.Lock()
	t.streams[s.name] = s
	t.mu.Unlock()
	t.engine.mu.Lock()
	t.engine.byID[s.id] = s
	t.engine.mu.Unlock()
	s.serve(s.entry.Load().Config)
}

// update changes the configuration of a stream.
func (t *tenant) update(s *Stream, e *entry) error {
	if err := t.engine.catalog.put(e); err != nil {
		return err
	}
	if err := s.configure(e.Config, journal.Control); err != nil {
		return errors.Join(err, t.engine.catalog.put(s.entry.Load()))
	}
	s.entry.Store(e)
	s.allowBatches(e.Config)
	s.serve(e.Config)
	return nil
}

// remove deletes a stream.
func (t *tenant) remove(s *Stream) error {
	e := *s.entry.Load()
	e.Deleted = true
	if err := t.engine.catalog.put(&e); err != nil {
		return err
	}
	t.drop(s)
	return nil
}

// forget makes a stream unavailable to clients.
func (t *tenant) forget(s *Stream) {
	t.mu.Lock()
	delete(t.streams, s.name)
	t.mu.Unlock()
	t.engine.mu.Lock()
	delete(t.engine.byID, s.id)
	t.engine.mu.Unlock()
}

// drop ends a deleted stream, and removes its data.
func (t *tenant) drop(s *Stream) {
	t.forget(s)
	s.unsubscribe()
	s.ask(s.delete, func(*jsapi.Error) { s.delete() })
	if replica.RemoveAll(t.engine.o.FS, t.engine.messagesDir(s.id)) == nil { // otherwise the next start removes what is left
		t.engine.catalog.forget(s.id)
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
		if s := (*tenant)(a).stream(to.Stream); s != nil && s.post(ackLetter, to.Delivery, to.Consumer, &run[i], b) {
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
		if s := (*tenant)(f).stream(stream); s != nil && s.post(flowLetter, jsapi.Delivery{}, consumer, &run[i], b) {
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
			if s := t.stream(name); s != nil && s.getLast(subj, m, b) {
				taken++
				continue
			}
		}
		to, ok := jsapi.ParseAddress(string(m.Subject))
		if ok && t.take(&to, m, b) {
			taken++
		}
	}
	return taken
}

// take passes a call to the goroutine that executes it: for frequent calls, that is the loop of the stream.
func (t *tenant) take(to *jsapi.Address, m *wire.Msg, b *sublist.Batch) bool {
	if _, server := b.Origin.(sublist.PeerSink); server && t.account.IsSystem && !forSystem[to.Call] {
		return false // a server without streams forwards its clients' requests to the servers that have theirs
	}
	if !t.answers(to) {
		if t.keep(to, m, b) {
			return true
		}
		if _, server := b.Origin.(sublist.PeerSink); to.Call == jsapi.StreamCreate && !server {
			t.engine.shared.creators.note(string(m.Reply))
		}
		return t.await(to, m, b)
	}
	if t.limits.Load() == nil && t.askElsewhere(m.Subject) {
		return false
	}
	who := b.Origin
	if forSystem[to.Call] && !t.account.IsSystem && (to.Call == jsapi.AccountPurge || t.engine.shared != nil) {
		return false
	}
	switch to.Call {
	case jsapi.ConsumerNext:
		s := t.stream([]byte(to.Stream))
		return s != nil && s.post(pullLetter, jsapi.Delivery{}, []byte(to.Consumer), m, b)
	case jsapi.DirectGet:
		s := t.direct(to.Stream)
		return s != nil && s.getDirect(to, who, m)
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
