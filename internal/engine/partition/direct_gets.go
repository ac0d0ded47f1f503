package partition

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/lookup"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// directGets answers the direct gets of a stream. In a cluster, the leader does that. While there is no leader, the
// followers receive them as a queue group, so that clients wait for the next leader instead of getting an error. A
// former leader continues until all servers know its successor. A follower first asks the leader for the commit index,
// once for all waiting gets, and applies up to it. The client therefore sees everything that was acknowledged before
// its request. A leader does the same unless it has a lease.
//
// Every server could serve its nearby clients in that way. But asking for the commit index costs more, also for the
// leader, than forwarding a small request and its response.
type directGets struct {
	p            *Partition
	waitingBytes atomic.Int64 // the size of the unanswered gets
	mirrored     atomic.Bool  // the stream is a mirror that can answer for its origin: see mirrorGets

	mu        sync.Mutex
	subs      []*sublist.Sub
	lingering []*sublist.Sub // see linger
	stopped   bool           // the stream has ended here
	queued    *getQueue      // the gets that wait for the next commit index
}

// directWaitingMax limits the bytes of unanswered direct gets. Each counts as its text plus directOverhead.
const (
	directWaitingMax = 16 << 20
	directOverhead   = 256
)

// getQueue holds waiting direct gets, with their text.
type getQueue struct {
	list []get
	text []byte
	who  sublist.Sink // the client, if the gets have to wait for its own messages
}

type get struct{ subject, reply, header, body span }

var getQueues = sync.Pool{New: func() any { return new(getQueue) }}

const pooledGetsMax = 64 << 10 // the largest text buffer that returns to the pool

func (g *getQueue) put(text []byte) span {
	from := uint32(len(g.text))
	g.text = append(g.text, text...)
	return span{from, uint32(len(g.text))}
}

func (g *getQueue) at(s span) []byte { return g.text[s.from:s.to] }

func (g *getQueue) add(m *wire.Msg) {
	g.list = append(g.list, get{g.put(m.Subject), g.put(m.Reply), g.put(m.Body[:m.Header]), g.put(m.Body[m.Header:])})
}

// size is how much the queue counts towards directWaitingMax.
func (g *getQueue) size() int64 { return int64(len(g.text) + directOverhead*len(g.list)) }

func (g *getQueue) free() {
	if cap(g.text) <= pooledGetsMax {
		g.list, g.text, g.who = g.list[:0], g.text[:0], nil
		getQueues.Put(g)
	}
}

// updateSubs makes the leader answer direct gets, if the stream's configuration allows them.
func (d *directGets) updateSubs() {
	p := d.p
	if allowed := p.env.Net != nil && p.Assignment().Config.AllowDirect; !allowed || p.IsLeader() {
		d.set(allowed, false)
	}
}

// coverForLeader makes a follower accept direct gets for as long as there is no leader. It is called periodically.
func (d *directGets) coverForLeader() {
	p := d.p
	if log := p.Log(); log != nil && !p.IsLeader() {
		allowed, leaderless := p.Assignment().Config.AllowDirect, log.Leader() == 0
		if allowed && !leaderless {
			d.linger()
		}
		d.set(allowed && leaderless, true)
	}
}

// lingerTime is how long other servers may still send gets after this one has unsubscribed.
const lingerTime = 2 * time.Second

// linger doubles the subscriptions for a moment, without announcing that, for the gets that are already on their way.
func (d *directGets) linger() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.subs == nil || d.p.IsLeader() {
		return
	}
	var list []*sublist.Sub
	for _, sub := range d.subs {
		list = append(list, sublist.NewSub(d, []byte(sub.Subject()), []byte(jsapi.DirectGroup), nil))
		d.p.Tenant.Account.Subs.Insert(list[len(list)-1])
	}
	d.endLinger()
	d.lingering = list
	d.p.env.Tasks.Go("linger", func(ctx context.Context) {
		task.Sleep(ctx, lingerTime)
		d.mu.Lock()
		defer d.mu.Unlock()
		if slices.Equal(d.lingering, list) {
			d.endLinger()
		}
	})
}

// endLinger undoes linger. The caller holds mu.
func (d *directGets) endLinger() {
	for _, sub := range d.lingering {
		d.p.Tenant.Account.Subs.Remove(sub)
	}
	d.lingering = nil
}

// set subscribes or unsubscribes. A decision made as a follower is void if this server has been elected since then:
// nothing would subscribe the leader again.
func (d *directGets) set(on, asFollower bool) {
	p := d.p
	d.mu.Lock()
	old := d.subs
	if on = on && !d.stopped; on == (old != nil) || asFollower && p.IsLeader() {
		d.mu.Unlock()
		return
	}
	d.subs = nil
	for _, sub := range old {
		p.Tenant.Account.Unsubscribe(sub)
	}
	if on {
		d.subs = d.subscribe(p.Name)
	}
	d.mu.Unlock()
	p.Tenant.Account.Tell(false)
}

// stop unsubscribes until resubscribe is called.
func (d *directGets) stop() {
	d.mu.Lock()
	d.stopped = true
	d.endLinger()
	d.mu.Unlock()
	d.set(false, false)
}

func (d *directGets) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	current := d.p.isCurrent()
	for i := range run {
		m := &run[i]
		if len(m.Reply) == 0 || current && d.tryLast(m, b) || d.queueGet(m, b, current) {
			taken++
		}
	}
	return taken
}

// tryLast is getLast for a subject that has not been parsed yet.
func (d *directGets) tryLast(m *wire.Msg, b *sublist.Batch) bool {
	_, subj, ok := jsapi.ParseDirectLast(m.Subject)
	return ok && len(m.Body) == m.Header && d.getLast(subj, m, b)
}

// queueGet keeps a direct get for the loop. It returns false if too many are waiting.
func (d *directGets) queueGet(m *wire.Msg, b *sublist.Batch, current bool) bool {
	p := d.p
	if d.waitingBytes.Load() > directWaitingMax {
		return false
	}
	if p.IsLeader() {
		g := getQueues.Get().(*getQueue)
		g.add(m)
		d.waitingBytes.Add(g.size())
		if g.who = b.Origin; current {
			p.enqueue(g.who, d.answerOp(g))
		} else {
			d.answerLatest(g)
		}
		return true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.queued == nil {
		d.queued = getQueues.Get().(*getQueue)
		b.Touched = append(b.Touched, d)
	}
	before := d.queued.size()
	d.queued.add(m)
	d.waitingBytes.Add(d.queued.size() - before)
	return true
}

// Flush implements sublist.Flusher: a client has sent everything for now.
func (d *directGets) Flush() {
	d.mu.Lock()
	g := d.queued
	d.queued = nil
	d.mu.Unlock()
	if g != nil {
		d.answerLatest(g)
	}
}

// answerLatest answers once this server has everything that is committed now.
func (d *directGets) answerLatest(g *getQueue) {
	p := d.p
	log := p.Log()
	if log == nil {
		p.Do(func() { d.forwardGets(g) })
		return
	}
	log.Read(func(ok bool) {
		if !ok {
			p.Do(func() { d.forwardGets(g) })
			return
		}
		o := d.answerOp(g)
		o.anywhere = true
		p.enqueue(g.who, o)
	})
}

// answerOp returns the operation that answers g in the loop.
func (d *directGets) answerOp(g *getQueue) op {
	return op{
		run: func() {
			for i := range g.list {
				d.answerGet(g, &g.list[i])
			}
			d.waitingBytes.Add(-g.size())
			g.free()
		},
		refuse: func(err *jsapi.Error) {
			if err == jsapi.ErrClusterNotAvail && d.p.ended == nil { // another server leads now
				d.answerLatest(g)
			} else {
				d.forwardGets(g)
			}
		},
	}
}

func (d *directGets) answerGet(g *getQueue, one *get) {
	rd := d.responder()
	reply, header, body := g.at(one.reply), g.at(one.header), g.at(one.body)
	if !jsapi.ServesLevel(wire.Field(header, jsapi.HdrRequiredAPILevel)) {
		rd.Status(reply, jsapi.StatusRequiredLevel)
		return
	}
	if _, subj, ok := jsapi.ParseDirectLast(g.at(one.subject)); ok && len(body) == 0 {
		rd.Last(reply, subj)
		return
	}
	to, ok := jsapi.ParseAddress(string(g.at(one.subject)))
	if !ok {
		return
	}
	q, status := jsapi.ParseDirectGet(&to, body)
	if status != "" {
		rd.Status(reply, status)
		return
	}
	rd.Answer(reply, &q)
}

// responder may only be used in the loop, and only for a moment: a repair replaces the store.
func (d *directGets) responder() lookup.Responder {
	p := d.p
	return lookup.Responder{Stream: p.Name, Store: p.replica.Store, Out: &p.out, Scratch: &p.out.scratch}
}

// forwardGets passes direct gets to another server that has the stream, because this one is too far behind, or has
// damaged files. Without a leader, no server can answer. It runs in the loop.
func (d *directGets) forwardGets(g *getQueue) {
	p := d.p
	defer g.free()
	d.waitingBytes.Add(-g.size())
	log := p.Log()
	leaderless := p.ended == nil && (log == nil || log.Leader() == 0)
	if !leaderless {
		d.set(false, p.ended == nil)
		d.mu.Lock()
		d.endLinger()
		d.mu.Unlock()
	}
	for i := range g.list {
		one := &g.list[i]
		if subject := string(g.at(one.subject)); !leaderless && p.Tenant.Listens(subject) {
			p.Tenant.Client.Request(subject, string(g.at(one.reply)), g.at(one.header), g.at(one.body))
		} else {
			p.Tenant.Client.Publish(string(g.at(one.reply)), "", statusHeader("503 "+jsapi.ErrClusterNotAvail.Description), nil)
		}
	}
}

// getDirect passes a direct get to the loop, which answers with the stored messages.
func (d *directGets) getDirect(to *jsapi.Address, who sublist.Sink, m *wire.Msg) bool {
	p := d.p
	if len(m.Reply) == 0 {
		return true
	}
	size := directOverhead + int64(len(m.Body))
	if d.waitingBytes.Load() > directWaitingMax {
		return false
	}
	d.waitingBytes.Add(size)
	reply := slices.Clone(m.Reply)
	q, status := jsapi.ParseDirectGet(to, m.Body[m.Header:])
	if !servesLevel(m) {
		status = jsapi.StatusRequiredLevel
	}
	p.enqueue(who, op{
		run: func() {
			d.waitingBytes.Add(-size)
			if rd := d.responder(); status != "" {
				rd.Status(reply, status)
			} else {
				rd.Answer(reply, &q)
			}
		},
		refuse: func(err *jsapi.Error) {
			d.waitingBytes.Add(-size)
			p.Tenant.Client.Publish(string(reply), "", statusHeader("503 "+err.Description), nil)
		},
	})
	return true
}

// getLast answers a direct get for the last message of a subject, the usual read of a key-value bucket. It runs on the
// requester's goroutine if the loop is idle, and allocates nothing. It returns false if the loop has to answer.
func (d *directGets) getLast(subj []byte, m *wire.Msg, b *sublist.Batch) bool {
	p := d.p
	if len(m.Reply) == 0 || !p.Assignment().Config.AllowDirect || !servesLevel(m) || !p.inbox.borrowLoop(b.Origin) {
		return false
	}
	p.checkpointer.lastWork, p.out.pub.Now = p.now(), b.Now
	p.loop.contain(func() {
		rd := d.responder()
		rd.Last(m.Reply, subj)
	})
	// The answer is flushed together with everything else that the requester's batch causes.
	b.Touched = append(b.Touched, p.out.pub.Touched...)
	clear(p.out.pub.Touched)
	p.out.pub.Touched, p.out.pub.Slow, p.out.pub.SlowBy = p.out.pub.Touched[:0], nil, 0
	p.inbox.returnLoop()
	return true
}

// servesLevel reports whether this server supports the API level that a message requires.
func servesLevel(m *wire.Msg) bool {
	return m.Header == 0 || jsapi.ServesLevel(wire.Field(m.Body[:m.Header], jsapi.HdrRequiredAPILevel))
}
