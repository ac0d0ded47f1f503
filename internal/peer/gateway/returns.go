package gateway

import (
	"context"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/wire"
)

// ways are the return paths for answers to requests of other clusters. Each is a subscription to the reply
// subject.
type ways struct {
	mu    sync.Mutex
	known map[*account.Account]map[string]*way
	queue []*way // sorted by time; entries may be outdated
}

type way struct {
	g       *Gateways
	account *account.Account
	sub     *sublist.Sub
	until   uint32 // by Gateways.clock
}

// waysMax limits how many return paths exist at a time: two seconds of requests from new requesters.
const waysMax = 1 << 20

// Expect implements account.Returns.
func (g *Gateways) Expect(a *account.Account, reply []byte) {
	address, subj := reply[:routewire.ViaLen], reply[routewire.ViaLen:]
	if cluster, _ := routewire.ViaOf(reply); string(cluster) == routewire.Hash(g.self.Cluster) {
		return // the request was made here
	}
	until := g.clock.Load() + account.RecentFor + 1
	w := &g.ways
	w.mu.Lock()
	defer w.mu.Unlock()
	if old := w.known[a][string(subj)]; old != nil && old.sub.Sid() == string(address) {
		old.until = until
		return
	}
	if len(w.queue) >= waysMax {
		return
	}
	one := &way{g: g, account: a, until: until}
	one.sub = sublist.NewReturn(one, subj, address)
	if w.known == nil {
		w.known = make(map[*account.Account]map[string]*way)
	}
	if w.known[a] == nil {
		w.known[a] = make(map[string]*way)
	}
	w.known[a][string(subj)] = one
	w.queue = append(w.queue, one)
	a.Subs.Insert(one.sub)
	a.Await(one.sub.Subject(), 1)
}

// Home implements account.Returns.
func (g *Gateways) Home(a *account.Account, subj []byte) (to sublist.Sink, ours bool) {
	cluster, server := routewire.ViaOf(subj)
	if string(cluster) != routewire.Hash(g.self.Cluster) {
		return nil, false
	}
	if string(server) != g.hash {
		to = g.server.Toward(server, a.Name)
	}
	return to, true
}

// to is the connection that currently leads to the requester, nil if there is none.
func (w *way) to(s *sublist.Sub) *Conn {
	cluster, _ := routewire.ViaOf([]byte(s.Sid() + s.Subject()))
	return w.g.outbound(cluster, w.account.Name)
}

// Identify implements broker.Witness.
func (w *way) Identify(s *sublist.Sub) (who broker.Identity) {
	if c := w.to(s); c != nil {
		who = c.identify()
	}
	return who
}

// Deliver implements sublist.Sink. It sends the answer to the requester's server.
func (w *way) Deliver(run []wire.Msg, s *sublist.Sub, b *sublist.Batch) int {
	c := w.to(s)
	if c == nil {
		return 0
	}
	o := Outlet{conn: c, account: w.account}
	return o.Deliver(run, s, b)
}

// tick counts seconds, and closes return paths that have expired.
func (g *Gateways) tick(ctx context.Context) {
	for range task.Ticks(ctx, time.Second) {
		for a := range g.ways.expire(g.clock.Add(1)) {
			a.Tell(false)
		}
	}
}

// expire closes the return paths that have expired, and returns the accounts that had some.
func (w *ways) expire(now uint32) (changed map[*account.Account]bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 {
		return nil
	}
	changed = make(map[*account.Account]bool)
	left := w.queue[:0]
	for _, one := range w.queue {
		if one.until > now {
			left = append(left, one)
			continue
		}
		one.account.Subs.Remove(one.sub)
		one.account.Await(one.sub.Subject(), -1)
		changed[one.account] = true
		of := w.known[one.account]
		if of[one.sub.Subject()] == one {
			delete(of, one.sub.Subject())
		}
		if len(of) == 0 {
			delete(w.known, one.account)
		}
	}
	clear(w.queue[len(left):])
	w.queue = left
	return changed
}
