package route

import (
	"context"
	"sync/atomic"

	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// Link is the receiving end of another server's interest in one account.
type Link struct {
	account string
	owner   atomic.Pointer[account.Account] // nil until the other server has used the account
	// conn carries the account; nil while no connection may carry messages.
	conn atomic.Pointer[Conn]
}

var (
	_ sublist.GroupSink = (*Link)(nil)
	_ broker.Witness    = (*Link)(nil)
)

// Identify implements broker.Witness.
func (l *Link) Identify(*sublist.Sub) (who broker.Identity) {
	c := l.conn.Load()
	if c == nil {
		return who
	}
	who.ID = c.ID
	if info := c.remote.Load(); info != nil {
		who.Name, who.Traces = info.ServerName, info.Traces()
	}
	return who
}

// Deliver implements sublist.Sink.
func (l *Link) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	c := l.conn.Load()
	if c == nil {
		return 0
	}
	name := l.nameOn(c)
	names, fits := namesLen(name, b), false // fits: the previous message did
	rights, may := c.rights(), true
	c.Lock()
	for i := range run {
		if c.Closing() {
			break
		}
		m := &run[i]
		if !b.Waits && c.overflows(m, b) {
			continue
		}
		if rights.some {
			if i == 0 || !m.Again {
				may = rights.let(m.Subject, nil)
			}
			if !may {
				continue
			}
		}
		if !fits || !m.Again || len(m.Reply) > 0 {
			if _, fits = c.Fits(m, names, nil); !fits {
				continue
			}
		}
		before := c.Reserve(routewire.MsgSize(name, m, b.Via, nil) + routewire.OriginSize(b.Edge))
		after := c.appendMsg(before, name, m, b, nil)
		if taken++; len(m.Reply) > 0 {
			l.noteRequest(c, m, b)
		}
		c.CountOut(1, int64(len(m.Body)))
		if full, _ := c.Commit(after, len(after)-len(before)); full {
			c.Unlock()
			c.Flush()
			c.Lock()
		}
	}
	if taken > 0 {
		c.Pledge(b, c)
	}
	c.Unlock()
	return taken
}

// DeliverQueues implements sublist.PeerSink.
func (l *Link) DeliverQueues(m *wire.Msg, _ *sublist.Sub, queues []string, b *sublist.Batch) bool {
	c := l.conn.Load()
	return c != nil && l.deliverOne(c, m, queues, false, b)
}

// DeliverGroups implements sublist.GroupSink. Only Dunlin servers support that.
func (l *Link) DeliverGroups(m *wire.Msg, _ *sublist.Sub, queues []string, b *sublist.Batch) bool {
	c := l.conn.Load()
	return c != nil && c.knowsGroups() && l.deliverOne(c, m, queues, true, b)
}

// namesLen is how many bytes the account, the origin and the reply prefix add to a line.
func namesLen(account string, b *sublist.Batch) int { return len(account) + len(b.Edge) + len(b.Via) }

// deliverOne sends m for queues. Clients choose their names. Those that do not fit into its line are sent in further
// lines, if the other server can read them.
func (l *Link) deliverOne(c *Conn, m *wire.Msg, queues []string, alone bool, b *sublist.Batch) bool {
	names := namesLen(l.nameOn(c), b)
	if !c.knowsGroups() {
		queues, ok := c.Trim(m, names, queues)
		return ok && l.deliverLine(c, m, queues, alone, b)
	}
	n, ok := c.Fits(m, names, queues)
	if !ok || !l.deliverLine(c, m, queues[:n], alone, b) {
		return false
	}
	for queues = queues[n:]; len(queues) > 0; queues = queues[n:] {
		if n, ok = c.Fits(m, names, queues); !ok || !l.deliverLine(c, m, queues[:n], true, b) {
			break // it is closing, and also loses what it was given before; or these are denied
		}
	}
	return true
}

// knowsGroups reports whether the other server can read messages for queue groups only, as Dunlin does.
func (c *Conn) knowsGroups() bool {
	info := c.remote.Load()
	return info != nil && info.Dunlin != ""
}

func (l *Link) deliverLine(c *Conn, m *wire.Msg, queues []string, alone bool, b *sublist.Batch) bool {
	if rights := c.rights(); rights.some && !rights.let(m.Subject, queues) || c.silence.isStaleGet(l.account, m) {
		return false
	}
	name := l.nameOn(c)
	size := routewire.MsgSize(name, m, b.Via, queues) + routewire.OriginSize(b.Edge)
	c.Lock()
	if c.Closing() || !b.Waits && c.overflows(m, b) {
		c.Unlock()
		return false
	}
	before := c.Reserve(size)
	var after []byte
	if alone {
		after = routewire.AppendGroups(before, name, m, b.Via, queues)
	} else {
		after = c.appendMsg(before, name, m, b, queues)
	}
	if len(m.Reply) > 0 {
		l.noteRequest(c, m, b)
	}
	c.CountOut(1, int64(len(m.Body)))
	full, _ := c.Commit(after, len(after)-len(before))
	c.Pledge(b, c)
	c.Unlock()
	if full {
		c.Flush()
	}
	return true
}

// nameOn is the name of the account on c, empty if c carries only this account.
func (l *Link) nameOn(c *Conn) string {
	if c.own {
		return ""
	}
	return l.account
}

// appendMsg writes m for the groups in queues, or for plain interest alone.
func (c *Conn) appendMsg(dst []byte, account string, m *wire.Msg, b *sublist.Batch, queues []string) []byte {
	if m.Header > 0 && !c.peerHeaders {
		m = routewire.WithoutHeader(m)
	}
	if b.Edge != nil && c.peerLeaves && subject.Fits(b.Edge) { // the leaf node chose the name
		return routewire.AppendFromLeaf(dst, b.Edge, account, m, b.Via, queues)
	}
	return routewire.AppendMsg(dst, account, m, b.Via, queues)
}

// overflows reports whether the queue has no room for a publisher that cannot wait, and records that. Such a publisher
// has a reserve above the limit, because clients keep a busy queue close to it. The caller holds the queue's lock,
// which overflows may release.
func (c *Conn) overflows(m *wire.Msg, b *sublist.Batch) bool {
	limit := c.Limits().MaxPending
	return c.Pending() > limit+limit/4 && c.overflow.Refuse(&c.Conn, m, b, func() string { return "The other server" })
}

// HoldBack implements sublist.Slow. A client also waits while the queue is over its limit, since the alternative is to
// lose the route. Streams and connections of other servers do not wait; see overflows. Otherwise one slow server would
// stop a stream, and two could wait for each other to read until both are disconnected.
func (c *Conn) HoldBack(ctx context.Context, by int64, brief bool) (late bool) {
	late = c.Conn.HoldBack(ctx, by, brief)
	if !brief {
		c.Overrun()
	}
	return late
}
