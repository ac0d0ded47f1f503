package leafnode

import (
	"slices"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// A request from another cluster of a nats-server contains the way back in its reply subject, because the requester's
// interest may not be known here yet. Clients see the reply subject without it, and the hub gets the reply with it.

// ways are the reply subjects of such requests. They belong to the reader.
type ways struct{ queue []way }

type way struct {
	sub   *sublist.Sub
	until int64
}

// Limits on a connection's ways. After wayFor, the requester's interest is known.
const (
	wayFor  = int64(5 * time.Second)
	waysMax = 1 << 16
)

// await makes the reply to a request go back as reply says.
func (c *Conn) await(reply []byte) {
	w := &c.ways
	w.expire(c.account, c.Now())
	via, subj := reply[:routewire.ViaLen], reply[routewire.ViaLen:]
	if len(w.queue) == waysMax || !subject.ValidLiteral(subj) || c.remote == nil && c.othersWant(subj) {
		return
	}
	one := way{sub: sublist.NewReturn(&wayBack{outlet{c}, string(via)}, subj, via), until: c.Now() + wayFor}
	w.queue = append(w.queue, one)
	c.account.Subs.Insert(one.sub)
}

// othersWant reports whether anybody but the other side is interested in subj. A way back takes messages away from all
// other subscribers, and no permission allows a leaf node to do that.
func (c *Conn) othersWant(subj []byte) bool {
	var found sublist.Result
	c.account.Subs.Match(subj, &found)
	elsewhere := slices.ContainsFunc(found.Edges, func(s *sublist.Sub) bool { return s.Sink != sublist.Sink(c.in.Sink()) })
	return elsewhere || len(found.Plain)+len(found.Groups)+len(found.Peers)+len(found.Across) > 0
}

func (w *ways) expire(acc *account.Account, now int64) {
	n := 0
	for n < len(w.queue) && w.queue[n].until <= now {
		acc.Subs.Remove(w.queue[n].sub)
		n++
	}
	clear(w.queue[:n])
	w.queue = w.queue[n:] // append moves the rest now and then; moving it here would copy everything for each request
}

func (w *ways) close(acc *account.Account) {
	for _, one := range w.queue {
		acc.Subs.Remove(one.sub)
	}
	w.queue = nil
}

// wayBack sends replies to the hub, preceded by the way that they have to take there.
type wayBack struct {
	outlet
	via string
}

// Deliver implements sublist.Sink.
func (w *wayBack) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	c := w.conn
	c.Lock()
	defer c.Unlock()
	for i := range run {
		m := run[i]
		if !c.rights.Load().lets(m.Subject, nil) && !w.isAnswer(m.Subject, b.Now) {
			continue
		}
		m.Subject = append([]byte(w.via), m.Subject...)
		if w.append(&m, nil, b) {
			taken++
		}
	}
	return taken
}
