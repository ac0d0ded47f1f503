package link

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/wire"
)

// Fits is routewire.MsgFits, and logs a message that does not fit. Every message passes it before it is written to a
// connection: mappings, imports and prefixes can make a valid subject too long, and a line that the other server cannot
// read would end the connection for all accounts. The caller may hold the queue's lock.
func (c *Conn) Fits(m *wire.Msg, names int, queues []string) (fit int, ok bool) {
	if fit, ok = routewire.MsgFits(m, names, queues); !ok {
		c.Unfit("an outgoing message", m.Subject)
	}
	return fit, ok
}

// Trim is Fits for a server that needs all queue groups of a message in one line. It leaves out the groups that do not
// fit, because a second line would reach plain subscribers again.
func (c *Conn) Trim(m *wire.Msg, names int, queues []string) (fitting []string, ok bool) {
	fit, ok := c.Fits(m, names, queues)
	if ok && fit < len(queues) {
		c.Unfit("some queue groups of a message", m.Subject)
	}
	return queues[:fit], ok
}

const (
	unfitShown = 64 // bytes of the subject
	unfitEvery = time.Minute
)

// Unfit logs that something was dropped because its line is not valid between servers, at most once per unfitEvery. The
// caller may hold the queue's lock.
func (c *Conn) Unfit(what string, subj []byte) {
	now, last := time.Now().UnixNano(), c.unfitLogged.Load()
	if now-last < int64(unfitEvery) || !c.unfitLogged.CompareAndSwap(last, now) {
		return
	}
	text := fmt.Sprintf("Dropped %s on %.*q: a subject is too long or malformed, or the protocol line would exceed 64 KiB", what, unfitShown, subj)
	c.Group.Go("log", func(context.Context) { c.Say(slog.LevelWarn, text) })
}
