package broker

import (
	"runtime"
	"slices"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// Publisher is what one publishing connection carries along.
type Publisher struct {
	sublist.Batch
	// MayControl lets the next messages reach control subjects. It is set for messages whose sender's permissions have
	// been checked, and for the server's own requests.
	MayControl bool
	// Observer, if not nil, learns where service imports take the next messages.
	Observer ImportObserver

	account *account.Account
	cache   sublist.Cache
	rnd     uint64
	mapped  []byte

	// A run is what goes to the same subscribers without anything in between:
	// handing it over at once spares each subscriber's lock, which costs as much
	// as a small message, and keeps its queue in the cache.
	run    []wire.Msg
	filled int          // entries of run that were used since the last flush
	runFor *sublist.Hit // the run's; nil if it has several subjects: then all of it is for sole
	sole   *sublist.Sub // the only one that wants it; nil if there are more
	last   *sublist.Hit // of the message before, if it was gathered
	end    *sublist.Hit // of the last one in run
	one    [1]wire.Msg
	to     []byte // where the message in one goes, if that is not its own subject
	away   outward

	// chosen are the servers with a member that was picked for the message in one.
	chosen []chosen

	// Cluster is this server's, whose mappings hold. Own is the publisher's connection, if it
	// is one that can receive.
	Cluster   string
	Own       sublist.Flusher
	across    []*crossing // the accounts that messages went on to
	crossings int         // accounts that lie behind
	from      *Publisher  // in the account from which its messages come; nil if they come from Origin
	asked     bool        // its message is a request that came by an import
	answers   bool        // its message answers a request of this account
	shared    Detail      // what that import shares of the requester
	back      []byte
	trace     *trace // of the message in one; nil, as a rule

	rights  Rights // see rightsOfSender
	marked  []byte // the last request whose reply subject got a mark
	inboxes inboxes
}

// runMax bounds a run: 32 messages of 128 bytes are read and written within
// the first-level cache.
const runMax = 32

// New makes a publisher into acc. seed should differ between publishers.
func New(acc *account.Account, seed uint64) *Publisher {
	return &Publisher{account: acc, rnd: seed*0x9E3779B97F4A7C15 | 1}
}

// Bind turns to another account.
func (p *Publisher) Bind(acc *account.Account) {
	p.account, p.inboxes = acc, inboxes{}
	p.cache.Reset(&acc.Subs)
}

// Forget drops what is remembered of subjects: permissions have changed.
func (p *Publisher) Forget() {
	p.cache.Forget()
	p.inboxes = inboxes{}
}

// next is xorshift64*: good enough to spread messages over the members of a
// group, and private to the publisher.
func (p *Publisher) next() uint64 {
	p.rnd ^= p.rnd >> 12
	p.rnd ^= p.rnd << 25
	p.rnd ^= p.rnd >> 27
	return p.rnd * 0x2545F4914F6CDD1D
}

// Publish delivers m, whose subject hit is for, and returns how many
// subscribers took it. With later it may gather messages that go to the same
// subscribers and deliver them together, in the same order, when something else
// comes (Settle): then it returns 0.
func (p *Publisher) Publish(m *wire.Msg, hit *sublist.Hit, later bool) (delivered int) {
	if mayWait(m) && p.hold(m, hit) {
		return 1
	}
	if later && hit.Distinct && hit.Lasting && !m.Copied && len(hit.Across) == 0 && (len(hit.Groups) == 0 || !p.Kind.Local()) {
		p.gather(m, hit)
		return 0
	}
	p.Settle()
	p.one[0] = *m
	if s := hit.Return; s != nil && forward.Reaches(p.Kind, forward.Return) && p.give(s) > 0 {
		return 1
	}
	for _, s := range hit.Plain {
		delivered += p.give(s)
	}
	if len(hit.Across) > 0 {
		delivered += p.cross(hit.Across)
	}
	if p.Kind.Local() || p.from != nil { // else another server has named the groups
		for i := range hit.Groups {
			delivered += p.choose(&hit.Groups[i])
		}
	} else if !p.spreads() && len(hit.Edges) == 0 {
		return delivered
	}
	return delivered + p.deliverPeers(hit)
}

// PublishTo publishes m to those who listen on another subject, which hit is for. They see
// m's own.
func (p *Publisher) PublishTo(to []byte, m *wire.Msg, hit *sublist.Hit) (delivered int) {
	p.SetAddress(to)
	delivered = p.Publish(m, hit, false)
	p.SetAddress(nil)
	return delivered
}

// SetAddress has the next message go to those who listen on the subject to, which its hit is then
// for. With nil it comes after that message.
func (p *Publisher) SetAddress(to []byte) {
	p.to, p.away.ready = to, false
	if cap(p.away.tail) > tailKept {
		p.away = outward{}
	}
}

// outward is a message as other servers are sent it that has an address.
type outward struct {
	run         [1]wire.Msg
	ready       bool
	reply, tail []byte
}

// forServers is the message in p.one as other servers get it.
func (p *Publisher) forServers() []wire.Msg {
	if p.to == nil {
		return p.one[:]
	}
	if o, m := &p.away, &p.one[0]; !o.ready {
		o.reply = o.reply[:0]
		if len(m.Reply) > 0 {
			o.reply = jsapi.AppendSeen(o.reply, m.Reply, m.Subject)
		}
		o.tail = o.run[0].Compose(o.tail, p.to, o.reply, m.Body[:m.Header], m.Body[m.Header:])
		o.run[0].Copied, o.ready = true, true
	}
	return p.away.run[:]
}

// give delivers the message in p.one to s.
func (p *Publisher) give(s *sublist.Sub) int {
	if (p.asked || p.answers) && s.Kind == forward.Stream {
		return 0 // a request is for the service, and an answer for the requester, not for importers of streams
	}
	if p.trace != nil {
		return p.trace.give(p, s)
	}
	if !s.Kind.Local() {
		return s.Sink.Deliver(p.forServers(), s, &p.Batch)
	}
	return s.Sink.Deliver(p.one[:], s, &p.Batch)
}

// gather puts m into the run, after what is in it was delivered if that is for others.
func (p *Publisher) gather(m *wire.Msg, hit *sublist.Hit) {
	p.last = hit
	if !wanted(hit) {
		return
	}
	if sole := p.only(hit); len(p.run) == 0 || sole == nil && hit != p.runFor || sole != p.sole {
		p.Settle()
		p.runFor, p.sole, p.last = hit, sole, hit
	} else if hit != p.runFor {
		// Hits may be filled again while the run waits, and then want what is not theirs.
		p.runFor = nil
	}
	p.run = append(p.run, *m)
	p.run[len(p.run)-1].Again = hit == p.end
	p.end = hit
	if len(p.run) == runMax {
		p.Settle()
	}
}

// wanted reports whether anybody gets what hit is for by plain interest.
func wanted(hit *sublist.Hit) bool {
	return len(hit.Plain) > 0 || len(hit.Peers) > 0 || len(hit.Beyond) > 0 || len(hit.Edges) > 0
}

// only is the subscription that alone gets what hit is for, nil if there are others.
func (p *Publisher) only(hit *sublist.Hit) *sublist.Sub {
	peers, beyond := p.elsewhere(hit)
	switch {
	case len(hit.Plain)+len(peers)+len(beyond) != 1 || len(hit.Edges) > 0:
		return nil
	case len(hit.Plain) == 1:
		return hit.Plain[0]
	case len(peers) == 1:
		return peers[0]
	}
	return beyond[0]
}

// elsewhere are the servers of the cluster, and the other clusters, that messages of this publisher
// go to for plain interest.
func (p *Publisher) elsewhere(hit *sublist.Hit) (peers, beyond []*sublist.Sub) {
	if p.spreads() {
		peers = hit.Peers
	}
	if forward.Reaches(p.Kind, forward.Gateway) {
		beyond = hit.Beyond
	}
	return peers, beyond
}

// MayRepeat reports whether the last message was gathered for a subscriber, so that Repeat can publish another one.
func (p *Publisher) MayRepeat() bool { return p.last != nil && wanted(p.last) }

// Repeat publishes m, which has the subject of the last message, without a lookup. MayRepeat must be true.
func (p *Publisher) Repeat(m *wire.Msg) {
	p.run = append(p.run, *m)
	p.run[len(p.run)-1].Again = true
	if len(p.run) == runMax {
		p.Settle()
	}
}

// Repeats publishes the messages at the front of buf that repeat the subject of the last
// one, which was gathered, without a lookup for each: a run of them at most,
// so that a client that subscribes meanwhile does not wait for the end of the batch. It returns how many bytes
// of buf they take, how many they are and how much they carry. With limited, it stops at a header that needs a Check.
func (p *Publisher) Repeats(from *wire.Parser, buf []byte, limited bool) (used, msgs, carried int) {
	hit := p.last
	if hit == nil {
		return 0, 0, 0
	}
	wanted := wanted(hit)
	m := &from.Msg
	for msgs < runMax {
		if wanted {
			p.run = slices.Grow(p.run, 1)[:len(p.run)+1]
			m = &p.run[len(p.run)-1]
		}
		n := from.Repeat(buf[used:], m)
		if n == 0 || limited && m.Header > 0 && mayNameSubjects(m.Body[:m.Header]) {
			if wanted {
				p.run = p.run[:len(p.run)-1]
			}
			break
		}
		m.Again = wanted
		used += n
		msgs++
		carried += len(m.Body)
		if len(p.run) == runMax {
			p.Settle()
			break
		}
	}
	return used, msgs, carried
}

// spreads reports whether messages of this publisher go to other servers of the cluster.
func (p *Publisher) spreads() bool { return forward.Reaches(p.Kind, forward.Route) }

// reaches reports whether messages of this publisher go to the leaf node or hub of s.
func (p *Publisher) reaches(s *sublist.Sub) bool {
	return s.Sink != p.Origin && (forward.Reaches(p.Kind, s.Kind) || bridges(p, s))
}

// Settle delivers what Publish has gathered. It comes before anything but
// another message: a client that publishes and then unsubscribes, pings or is closed
// finds everything in order.
func (p *Publisher) Settle() {
	hit, sole := p.runFor, p.sole
	p.runFor, p.sole, p.last, p.end = nil, nil, nil, nil
	if len(p.run) == 0 {
		return
	}
	if hit == nil {
		sole.Sink.Deliver(p.run, sole, &p.Batch)
	} else {
		for _, s := range hit.Plain {
			s.Sink.Deliver(p.run, s, &p.Batch)
		}
		peers, beyond := p.elsewhere(hit)
		for _, s := range peers {
			s.Sink.Deliver(p.run, s, &p.Batch)
		}
		for _, s := range beyond {
			s.Sink.Deliver(p.run, s, &p.Batch)
		}
		for _, s := range hit.Edges {
			if p.reaches(s) {
				s.Sink.Deliver(p.run, s, &p.Batch)
			}
		}
	}
	p.filled = max(p.filled, len(p.run))
	p.run = p.run[:0]
}

// Remap gives m the subject that the account's mappings choose. It comes before
// everything else: permissions are for the mapped subject, and no responders
// names it. A rule may have destinations for this server's cluster only; "" is none.
// mapped tells that there was a rule for it, wanted is false if that lets the message go.
func (p *Publisher) Remap(m *wire.Msg, cluster string) (mapped, wanted bool) {
	t := p.account.Mappings()
	if t == nil {
		return false, true
	}
	out, ok := t.Map(p.mapped[:0], m.Subject, p.next(), cluster)
	if !ok {
		return false, true
	}
	p.mapped = out
	m.Subject = out
	m.Copied = true
	if p.trace != nil {
		p.trace.mapped(out)
	}
	return true, len(out) > 0
}

// Remaps reports whether the account has a mapping for a subject. Then each message is asked
// for: even if one stays as it is, that may have been the draw.
func (p *Publisher) Remaps(subj []byte) bool { return p.account.Mappings().Meets(subj) }

// yieldBelow is the size of a batch, in bytes of payload, from which on its writes are
// large enough by themselves. Were other readers let run first, each would leave
// queues of that size behind, and nothing of all that stays in the cache.
const yieldBelow = 32 << 10

// EndBatch is FlushAll for a batch that has brought so many bytes of payload. If they
// are few it lets other readers run that are ready, so that what they add goes
// out with the same write: 27 to 20 µs of CPU a round trip with 50 requestors. What only
// the publisher itself gets, an answer of a stream, does not wait for that.
func (p *Publisher) EndBatch(brought int64) (flushed int) {
	p.Settle()
	if n := len(p.Touched); brought < yieldBelow && n > 0 && (n > 1 || p.Touched[0] != p.Own) {
		runtime.Gosched()
	}
	return p.FlushAll()
}

// FlushAll flushes every sink that was touched once, and returns how many there were.
func (p *Publisher) FlushAll() (flushed int) {
	p.Settle()
	// Messages point into the reader's buffer, which an idle connection must not hold.
	clear(p.run[:p.filled])
	p.filled, p.one[0] = 0, wire.Msg{}
	return KeepPromises(&p.Batch)
}

// KeepPromises flushes what b's publisher has touched, and returns how many sinks that
// were. Whoever makes it wait in the middle of a batch does this before: others append to the
// same queues and leave the flush to it.
func KeepPromises(b *sublist.Batch) (flushed int) {
	if flushed = len(b.Touched); flushed == 0 {
		return 0
	}
	for i, f := range b.Touched {
		f.Flush()
		b.Touched[i] = nil
	}
	if b.Touched = b.Touched[:0]; cap(b.Touched) > 4096 {
		b.Touched = nil
	}
	return flushed
}
