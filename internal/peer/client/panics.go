package client

import (
	"context"

	"dunlin/internal/base/task"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Abandon implements conn.Reader.
func (c *Client) Abandon() {
	c.stopped = true
	if c.pub != nil {
		c.pub.Abandon()
		c.pub = nil
	}
}

// contain calls fn as the reader, outside ReadLoop. It returns false after a panic, which closes the connection.
func contain(c *Client, fn func()) bool {
	if c.group.Contain(task.Connection, c.Label, fn) == nil {
		return true
	}
	c.conn.Close(sysapi.InternalError)
	c.Abandon()
	return false
}

// translator converts messages for a client that speaks another protocol. That takes their headers apart, on the
// publisher's goroutine and under the lock of the queue. A panic there costs the subscriber, whose state may be half
// changed; its queue only has what was committed, which is whole packets.
type translator struct {
	Protocol
	client *Client
	broken bool // under the queue's lock
}

func (t *translator) Append(m *wire.Msg, s *sublist.Sub, own bool) (taken, full, over bool) {
	t.contain(func() { taken, full, over = t.Protocol.Append(m, s, own) })
	return taken, full, over
}

func (t *translator) AppendRun(run []wire.Msg, s *sublist.Sub, own bool) (taken int, ok bool) {
	t.contain(func() { taken, ok = t.Protocol.AppendRun(run, s, own) })
	return taken, ok
}

func (t *translator) contain(fn func()) {
	c := t.client
	if !t.broken && c.group.Contain(task.Connection, c.Label, fn) != nil {
		t.broken = true
		c.group.Go("close", func(context.Context) { c.conn.Close(sysapi.InternalError) }) // it needs the lock
	}
}
