package jetstream

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// Tenant is an account with its partitions on this server.
type Tenant struct {
	*AccountQuota
	Env     *Env
	Account *account.Account
	Client  *local.Client // publishes advisories; its goroutine executes the account's API calls
	Closing atomic.Bool   // set when API calls may no longer change anything

	named string // the scope of the account's streams, if clients can reach them by their domain: see jsapi.Scope

	mu      sync.RWMutex
	streams map[string]*Partition
}

// NewTenant returns a tenant without partitions. Without limits, the account may have none.
func (e *Env) NewTenant(acc *account.Account, limits *jsapi.AccountLimits) *Tenant {
	t := &Tenant{
		AccountQuota: e.Quota.NewAccount(limits), Env: e, Account: acc, streams: map[string]*Partition{},
		Client: local.New(acc, e.Tasks, "", rand.Uint64()),
	}
	if e.named() {
		t.named = jsapi.Scope(e.Domain, acc.Name)
	}
	return t
}

func (t *Tenant) Partition(name []byte) *Partition {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.streams[string(name)]
}

// direct returns the stream that answers direct gets for a name: the stream itself, or the mirror of one on other
// servers.
func (t *Tenant) direct(name string) *Partition {
	if p := t.Partition([]byte(name)); p != nil {
		if p.Assignment().Config.AllowDirect {
			return p
		}
		return nil
	}
	for _, p := range t.Partitions() {
		if c := p.Assignment().Config; c.MirrorDirect && c.Mirror != nil && c.Mirror.Name == name {
			return p
		}
	}
	return nil
}

func (t *Tenant) Partitions() []*Partition {
	t.mu.RLock()
	defer t.mu.RUnlock()
	list := make([]*Partition, 0, len(t.streams))
	for _, p := range t.streams {
		list = append(list, p)
	}
	return list
}

// subscribeAPI subscribes to everything that clients send to streams.
func (s *Service) subscribeAPI() {
	if s.Limits() != nil && s.Env.Net != nil { // the leader of each stream receives the rest: see reach
		for _, subj := range jsapi.Managing {
			s.subscribe(s, subj)
		}
		s.Account.Tell(false)
		return
	}
	s.subscribe(s, "$JS.API.>")
	if s.Limits() != nil {
		s.subscribe((*ackSink)(s.Tenant), "$JS.ACK.>")
		s.subscribe((*flowSink)(s.Tenant), "$JS.FC.>")
	}
	s.Account.Tell(false)
}

func (s *Service) subscribe(sink sublist.Sink, to string) {
	for _, subj := range s.Env.addresses(to) {
		sub := sublist.NewSub(sink, []byte(subj), nil, nil)
		s.subs = append(s.subs, sub)
		if s.answersAll() {
			s.Account.Subscribe(sub)
		} else {
			s.Account.Subs.Insert(sub) // other servers may have streams for the account
		}
	}
}

// answersAll reports whether clients of other servers may send requests here, too. In the system account, they request
// changes of the cluster.
func (s *Service) answersAll() bool {
	return s.Limits() != nil || s.Account.IsSystem && s.Env.Net != nil
}

// unsubscribeAPI undoes serve.
func (s *Service) unsubscribeAPI() {
	for _, sub := range s.subs {
		if s.answersAll() {
			s.Account.Unsubscribe(sub)
		} else {
			s.Account.Subs.Remove(sub)
		}
	}
	s.subs = nil
}

// close stops the streams of an account that may no longer have any. Their files stay.
func (t *Tenant) close() {
	t.Closing.Store(true)
	idle := make(chan struct{})
	if t.Client.Take(func(*local.Msg) { close(idle) }, new(wire.Msg)) { // a stream may just be being created
		t.Env.await([]<-chan struct{}{idle})
	}
	var left []<-chan struct{}
	for _, p := range t.Partitions() {
		p.unsubscribe()
		done := make(chan struct{})
		leave := func() {
			_ = p.close(jsapi.ErrNotEnabledForAccount) // it has logged any error
			close(done)
		}
		p.enqueue(nil, op{run: func() { p.leader.stop(leave) }, refuse: func(*jsapi.Error) { leave() }})
		left = append(left, done)
	}
	t.Env.await(left)
	t.Client.Close()
}

// add makes a stream available to clients.
func (t *Tenant) add(p *Partition) {
	t.mu.Lock()
	t.streams[p.Name] = p
	t.mu.Unlock()
	t.Env.mu.Lock()
	t.Env.byID[p.ID] = p
	t.Env.mu.Unlock()
	p.serve(p.Assignment().Config)
}

// forget makes a stream unavailable to clients.
func (t *Tenant) forget(p *Partition) {
	t.mu.Lock()
	delete(t.streams, p.Name)
	t.mu.Unlock()
	t.Env.mu.Lock()
	delete(t.Env.byID, p.ID)
	t.Env.mu.Unlock()
}

// ackSink receives acknowledgements.
type ackSink Tenant

func (a *ackSink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		to, ok := jsapi.ParseAckAddress(run[i].Subject)
		if !ok {
			continue
		}
		if p := (*Tenant)(a).Partition(to.Stream); p != nil && p.inbox.addInput(ackInput, to.Delivery, to.Consumer, &run[i], b) {
			taken++
		}
	}
	return taken
}

// flowSink receives answers to flow control.
type flowSink Tenant

func (f *flowSink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		stream, consumer, ok := flowAddress(run[i].Subject)
		if !ok {
			continue
		}
		if p := (*Tenant)(f).Partition(stream); p != nil && p.inbox.addInput(flowInput, jsapi.Delivery{}, consumer, &run[i], b) {
			taken++
		}
	}
	return taken
}

// pullSink receives requests for messages.
type pullSink Tenant

func (s *pullSink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		to, ok := jsapi.ParseAddress(string(run[i].Subject))
		if ok && (*Tenant)(s).Pull(&to, &run[i], b) {
			taken++
		}
	}
	return taken
}

// Pull passes a request for messages to its consumer. It returns false if this server does not lead that consumer.
func (t *Tenant) Pull(to *jsapi.Address, m *wire.Msg, b *sublist.Batch) bool {
	p := t.Partition([]byte(to.Stream))
	return p != nil && p.inbox.addInput(pullInput, jsapi.Delivery{}, []byte(to.Consumer), m, b)
}

// DirectGet passes a direct get to the stream that answers it. It returns false if there is none, or if too many gets
// are waiting.
func (t *Tenant) DirectGet(to *jsapi.Address, m *wire.Msg, b *sublist.Batch) bool {
	p := t.direct(to.Stream)
	return p != nil && p.directGets.getDirect(to, b.Origin, m)
}

// GetLast answers m at once if it is a direct get for the last message of a subject, and the stream's loop is free.
func (t *Tenant) GetLast(m *wire.Msg, b *sublist.Batch) bool {
	name, subj, ok := jsapi.ParseDirectLast(m.Subject)
	if !ok || len(m.Body) != m.Header {
		return false
	}
	p := t.Partition(name)
	return p != nil && p.directGets.getLast(subj, m, b)
}

// dispatch passes a call to the goroutine that executes it: for frequent calls, that is the loop of the stream.
func (s *Service) dispatch(to *jsapi.Address, m *wire.Msg, b *sublist.Batch) bool {
	if _, server := b.Origin.(sublist.PeerSink); server && s.Account.IsSystem && !forSystem[to.Call] {
		return false // a server without streams forwards its clients' requests to the servers that have theirs
	}
	if !s.answers(to) {
		if s.holdForLeader(to, m, b) {
			return true
		}
		if _, server := b.Origin.(sublist.PeerSink); to.Call == jsapi.StreamCreate && !server {
			s.api.creators.note(string(m.Reply))
		}
		return s.holdLeaderless(to, m, b)
	}
	if s.Limits() == nil && s.askElsewhere(m.Subject) {
		return false
	}
	who := b.Origin
	if forSystem[to.Call] && !s.Account.IsSystem && (to.Call == jsapi.AccountPurge || s.Env.Net != nil) {
		return false
	}
	switch to.Call {
	case jsapi.ConsumerNext:
		return s.Pull(to, m, b)
	case jsapi.DirectGet:
		return s.DirectGet(to, m, b)
	}
	return s.Client.Take(func(m *local.Msg) { s.call(to, who, m) }, m)
}

// askElsewhere reports whether the account imports the API of another one, or this call of it: then only that account
// answers.
func (s *Service) askElsewhere(call []byte) bool {
	im := s.Account.Imports()
	return im != nil && slices.ContainsFunc(im.Services, func(from *account.ServiceImport) bool {
		return subject.Matches("$JS.API.INFO", from.Here()) || subject.Matches(call, from.Here())
	})
}

func newID() string { return jsapi.NewID(rand.IntN) }

// Shutdown stops receiving messages, and sends the clients of consumers to other servers. It is the first of three
// steps at the end of the server.
func (t *Tenant) Shutdown() {
	t.Unsubscribe()
	for _, p := range t.Partitions() {
		if !p.isIdle() {
			p.ask(func() { p.leader.shutdown() }, func(*jsapi.Error) {})
		}
	}
}

// StopWaiting is the second step, after the journal has been closed.
func (t *Tenant) StopWaiting() {
	for _, p := range t.Partitions() {
		p.inbox.stopWaiting()
	}
}

// Stop is the last step, after all goroutines have ended. It closes the files.
func (t *Tenant) Stop() (err error) {
	t.Client.Close()
	for _, p := range t.Partitions() {
		p.inbox.seal()
		err = errors.Join(err, p.replica.Stop())
	}
	return err
}

// Unsubscribe stops all partitions from receiving messages.
func (t *Tenant) Unsubscribe() {
	for _, p := range t.Partitions() {
		p.unsubscribe()
	}
}

// Readdress moves the subscriptions of all partitions to the current prefixes of the API.
func (t *Tenant) Readdress() {
	for _, p := range t.Partitions() {
		p.Do(p.readdress)
	}
}
