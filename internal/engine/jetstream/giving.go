package jetstream

import (
	"sync"

	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// giving is how the servers of a cluster answer direct gets of a stream. The leader does that. While there is none, the
// others receive them as one queue group, so that clients wait for the next leader instead of getting an error. A
// former leader continues for a moment, until all servers know the next one. A follower first asks the leader what has
// been committed, once for all gets that have arrived in the meantime, and applies that. The client therefore sees
// everything that was acknowledged before its request.
//
// In the same way, every server could answer the clients near it. But the question costs more than passing a small
// message on to the leader and its answer back, for the leader as well.
type giving struct {
	mu      sync.Mutex
	subs    []*sublist.Sub
	over    bool  // the stream has ended here
	gathers *gets // to be answered after the next question
}

// gets are waiting direct gets, with their text.
type gets struct {
	list []get
	text []byte
}

type get struct{ subject, reply, header, body span }

var someGets = sync.Pool{New: func() any { return new(gets) }}

const getsKept = 64 << 10 // bytes of text that a list keeps for the next one

func (g *gets) put(text []byte) span {
	from := uint32(len(g.text))
	g.text = append(g.text, text...)
	return span{from, uint32(len(g.text))}
}

func (g *gets) at(s span) []byte { return g.text[s.from:s.to] }

func (g *gets) add(m *wire.Msg) {
	g.list = append(g.list, get{g.put(m.Subject), g.put(m.Reply), g.put(m.Body[:m.Header]), g.put(m.Body[m.Header:])})
}

// size is how much they count towards directWaiting while they wait.
func (g *gets) size() int64 { return int64(len(g.text) + directSize*len(g.list)) }

func (g *gets) free() {
	if cap(g.text) <= getsKept {
		g.list, g.text = g.list[:0], g.text[:0]
		someGets.Put(g)
	}
}

// directGroup is the queue group of all servers that answer direct gets.
const directGroup = "_sys_"

// giveDirect makes the leader answer direct gets, if the stream's configuration allows them.
func (s *Stream) giveDirect() {
	if allowed := s.engine.shared != nil && s.entry.Load().Config.AllowDirect; !allowed || s.leads.Load() {
		s.giving.set(s, allowed)
	}
}

// giveMeanwhile makes a follower accept direct gets for as long as there is no leader. It is called periodically.
func (s *Stream) giveMeanwhile() {
	if log := s.log.Load(); log != nil && !s.leads.Load() {
		s.giving.set(s, s.entry.Load().Config.AllowDirect && log.Leader() == 0)
	}
}

// set subscribes or unsubscribes.
func (g *giving) set(s *Stream, on bool) {
	g.mu.Lock()
	old := g.subs
	if on = on && !g.over; on == (old != nil) {
		g.mu.Unlock()
		return
	}
	g.subs = nil
	for _, sub := range old {
		s.tenant.account.Unsubscribe(sub)
	}
	if on {
		to := "$JS.API.DIRECT.GET." + s.name
		for _, subj := range append(s.engine.addresses(to), s.engine.addresses(to+".>")...) {
			sub := sublist.NewSub((*directSink)(s), []byte(subj), []byte(directGroup), nil)
			g.subs = append(g.subs, sub)
			s.tenant.account.Subscribe(sub)
		}
	}
	g.mu.Unlock()
	s.tenant.account.Tell(false)
}

// stop ends it permanently.
func (g *giving) stop(s *Stream) {
	g.mu.Lock()
	g.over = true
	g.mu.Unlock()
	g.set(s, false)
}

// directSink receives direct gets for a stream.
type directSink Stream

func (d *directSink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	s := (*Stream)(d)
	for i := range run {
		m := &run[i]
		if len(m.Reply) == 0 || s.leads.Load() && s.giveLast(m, b) || s.gather(m, b) {
			taken++
		}
	}
	return taken
}

// giveLast is getLast for a subject that has not been parsed yet.
func (s *Stream) giveLast(m *wire.Msg, b *sublist.Batch) bool {
	_, subj, ok := jsapi.ParseDirectLast(m.Subject)
	return ok && len(m.Body) == m.Header && s.getLast(subj, m, b)
}

// gather keeps a direct get for the loop. It returns false if too many are waiting.
func (s *Stream) gather(m *wire.Msg, b *sublist.Batch) bool {
	if s.asked.Load() > directWaiting {
		return false
	}
	if s.leads.Load() {
		g := someGets.Get().(*gets)
		g.add(m)
		s.asked.Add(g.size())
		s.enqueue(b.Origin, s.giveAll(g))
		return true
	}
	g := &s.giving
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.gathers == nil {
		g.gathers = someGets.Get().(*gets)
		b.Touched = append(b.Touched, (*directSink)(s))
	}
	before := g.gathers.size()
	g.gathers.add(m)
	s.asked.Add(g.gathers.size() - before)
	return true
}

// Flush implements sublist.Flusher: a client has sent everything for now.
func (d *directSink) Flush() {
	s := (*Stream)(d)
	s.giving.mu.Lock()
	g := s.giving.gathers
	s.giving.gathers = nil
	s.giving.mu.Unlock()
	if g != nil {
		s.giveLatest(g)
	}
}

// giveLatest answers once this server has everything that is committed now.
func (s *Stream) giveLatest(g *gets) {
	log := s.log.Load()
	if log == nil {
		s.Do(func() { s.passOn(g) })
		return
	}
	log.Read(func(ok bool) {
		if !ok {
			s.Do(func() { s.passOn(g) })
			return
		}
		o := s.giveAll(g)
		o.anywhere = true
		s.enqueue(nil, o)
	})
}

// giveAll answers them from the loop.
func (s *Stream) giveAll(g *gets) op {
	return op{
		run: func() {
			for i := range g.list {
				s.give(g, &g.list[i])
			}
			s.asked.Add(-g.size())
			g.free()
		},
		refuse: func(err *jsapi.Error) {
			if err == jsapi.ErrClusterNotAvail && s.ended == nil { // another server leads now
				s.giveLatest(g)
			} else {
				s.passOn(g)
			}
		},
	}
}

func (s *Stream) give(g *gets, one *get) {
	reply, header, body := g.at(one.reply), g.at(one.header), g.at(one.body)
	if !jsapi.ServesLevel(wire.Field(header, jsapi.HdrRequiredAPILevel)) {
		s.answerStatus(reply, jsapi.StatusRequiredLevel)
		return
	}
	if _, subj, ok := jsapi.ParseDirectLast(g.at(one.subject)); ok && len(body) == 0 {
		m, ok, err := s.replica.Store.Load(s.replica.Store.LastOf(subj))
		s.answerWith(reply, &m, ok, err, false)
		return
	}
	to, ok := jsapi.ParseAddress(string(g.at(one.subject)))
	if !ok {
		return
	}
	q, status := jsapi.ParseDirectGet(&to, body)
	if status != "" {
		s.answerStatus(reply, status)
		return
	}
	s.direct(reply, &q)
}

// passOn passes direct gets to another server that has the stream, because this one is too far behind, or has damaged
// files. Without a leader, no server can answer. It runs in the loop.
func (s *Stream) passOn(g *gets) {
	defer g.free()
	s.asked.Add(-g.size())
	log := s.log.Load()
	leaderless := s.ended == nil && (log == nil || log.Leader() == 0)
	if !leaderless {
		s.giving.set(s, false)
	}
	for i := range g.list {
		one := &g.list[i]
		if subject := string(g.at(one.subject)); !leaderless && s.tenant.listens(subject) {
			s.tenant.client.Request(subject, string(g.at(one.reply)), g.at(one.header), g.at(one.body))
		} else {
			s.tenant.client.Publish(string(g.at(one.reply)), "", statusHeader("503 "+jsapi.ErrClusterNotAvail.Description), nil)
		}
	}
}

// mirrorSink receives direct gets for the stream that this one mirrors, if no server here has that stream.
type mirrorSink Stream

func (d *mirrorSink) Deliver(run []wire.Msg, sub *sublist.Sub, b *sublist.Batch) int {
	s := (*Stream)(d)
	t, m, config := s.tenant, s.engine.meta(), s.entry.Load().Config
	if !config.MirrorDirect || config.Mirror == nil || t.stream([]byte(config.Mirror.Name)) != nil || m != nil && m.named(t.account.Name, config.Mirror.Name) != nil {
		return 0
	}
	return (*directSink)(s).Deliver(run, sub, b)
}
