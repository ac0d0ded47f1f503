package jetstream

import (
	"context"
	"hash/maphash"
	"strconv"
	"sync"
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// While the leader of a stream is changing, each server may receive calls about the stream when it is not the leader.
// The last leader keeps them, as do others where that can do no harm, and the new leader executes them. Servers that do
// not become the leader send them again, marked, and the leader drops those that it has already received.

const (
	turnLook     = 10 * time.Millisecond
	resendWindow = 2 * leaderWait // for that long after an election, calls may be repeated
)

// hdrResent marks a repeated call, and says how often it was repeated: the leader may change once more.
const (
	hdrResent = "Dunlin-Again"
	resendMax = 3
)

// idempotent are the calls that may be executed twice: the last leader may have done so before it ended.
var idempotent = map[jsapi.Call]bool{
	jsapi.StreamInfoCall: true, jsapi.MsgGet: true, jsapi.ConsumerInfoCall: true, jsapi.ConsumerNames: true, jsapi.ConsumerList: true,
	jsapi.AccountInfo: true, jsapi.StreamNames: true, jsapi.StreamList: true,
}

// waits reports whether a call should wait for the next leader if there is none. A call that requests another leader
// should not.
func waits(to *jsapi.Address, reply int, header []byte) bool {
	switch to.Call {
	case jsapi.ConsumerNext, jsapi.DirectGet, jsapi.StreamStepDown, jsapi.ConsumerStepDown:
		return false
	}
	return reply > 0 && ofStream(to) && wire.Field(header, hdrRevision) == nil
}

// holdForLeader keeps a call about a stream whose leader is changing.
func (s *Service) holdForLeader(to *jsapi.Address, m *wire.Msg, b *sublist.Batch) bool {
	header := m.Body[:m.Header]
	if !waits(to, len(m.Reply), header) {
		return false
	}
	p := s.Partition([]byte(to.Stream))
	if p == nil || p.Log() == nil {
		return false
	}
	who := b.Origin
	last := false
	switch _, server := who.(sublist.PeerSink); {
	case p.LedLast(), idempotent[to.Call] && wire.Field(header, hdrResent) == nil:
		if p.LedElsewhere() && !p.Log().Between() {
			return false // that leader has received the call, too
		}
		last = !idempotent[to.Call]
	case p.LedElsewhere(), server && wire.Field(header, hdrResent) == nil:
		return false
	}
	return s.Client.Take(func(m *local.Msg) {
		r := &request{svc: s, to: to, who: who, msg: m}
		r.again, r.last = r.start, last
		if !s.admit() {
			r.fail(jsapi.ErrClusterNotAvail)
			return
		}
		r.awaitTurn(p)
	}, m)
}

// LedLast reports whether this server was the last one to lead the stream before the current or the next leader.
func (p *Partition) LedLast() bool {
	led := p.ledIn.Load()
	return led > 0 && p.Log().Term() <= led+1
}

// LedElsewhere reports whether another server leads a replicated stream, as far as this server knows.
func (p *Partition) LedElsewhere() bool {
	at := p.Assignment().Locations()[p.Log().Leader()]
	return at != 0 && at != p.env.Net.Self && p.env.Net.up(at)
}

// awaitTurn executes the call when this server leads the stream, or sends it again when another one does.
func (r *request) awaitTurn(p *Partition) {
	if r.until.IsZero() {
		r.until = time.Now().Add(leaderWait)
	}
	r.later(func(ctx context.Context) {
		ctx, cancel := context.WithDeadline(ctx, r.until)
		defer cancel()
		look := time.NewTicker(turnLook)
		defer look.Stop()
		for {
			select {
			case <-ctx.Done():
				r.fail(jsapi.ErrClusterNotAvail) // a client that already has an answer ignores this one
				return
			case <-look.C:
			}
			elsewhere, here := p.LedElsewhere(), p.IsLeader()
			switch {
			case r.last && (here || elsewhere && !p.LedLast()): // the leader in between has handled the call
				r.svc.counts.open.Add(-1)
				return
			case elsewhere:
				r.resend()
				return
			case here:
				r.again()
				return
			}
		}
	})
}

func (r *request) resend() {
	r.svc.counts.open.Add(-1)
	times, _ := strconv.Atoi(string(wire.Field(r.msg.Header, hdrResent))) // 0 if there is none
	if times < resendMax {
		r.svc.Client.Request(r.msg.Subject, r.msg.Reply, wire.SetField(nil, r.msg.Header, hdrResent, strconv.AppendInt(nil, int64(times+1), 10)), r.msg.Payload)
	}
}

// arrivedCalls are the calls that new leaders on this server have received, by the hash of their subjects and the time
// of the election. Each is remembered for at least resendWindow.
type arrivedCalls struct {
	mu          sync.Mutex
	list, older map[uint64]arrived
	rotated     time.Time // when list became older
}

// arrived says how a call arrived: from the client, and as a repetition.
type arrived struct{ first, again bool }

// arrivedMax limits their number, which takes about 2 MB. Further calls are executed twice if they arrive twice.
const arrivedMax = 1 << 17

var arrivedSeed = maphash.MakeSeed()

// repeats reports whether a leader, which has led since a Unix time in ns, has already received a call. Clients may use
// the same reply subject for several calls, so a second call from the client counts as a repetition only once, and only
// if the call must not be executed twice.
func (c *arrivedCalls) repeats(since int64, call jsapi.Call, m *local.Msg) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); now.Sub(c.rotated) > resendWindow {
		c.list, c.older, c.rotated = nil, c.list, now
	}
	if m.Reply == "" || time.Since(time.Unix(0, since)) > resendWindow {
		return false
	}
	key, again := maphash.Comparable(arrivedSeed, [2]string{m.Subject, m.Reply})+uint64(since), wire.Field(m.Header, hdrResent) != nil
	old, had := c.list[key]
	if !had {
		old, had = c.older[key]
	}
	if c.list == nil {
		c.list = map[uint64]arrived{}
	}
	if had || len(c.list) < arrivedMax {
		c.list[key] = arrived{first: old.first || !again, again: old.again || again}
	}
	if again {
		return had
	}
	return old.again && !old.first && !idempotent[call]
}
