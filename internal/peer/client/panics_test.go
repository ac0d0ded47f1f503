package client_test

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/sublist"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
	"dunlin/internal/testkit"
)

// halfWriter is a protocol that panics in the middle of a packet.
type halfWriter struct {
	client.Protocol
	queue *conn.Conn
	calls int
}

func (w *halfWriter) Append(m *wire.Msg, _ *sublist.Sub, _ bool) (taken, full, over bool) {
	w.calls++
	p := append(append(w.queue.Reserve(100), "half"...), m.Body[1])
	full, over = w.queue.Commit(p, 5)
	return true, full, over
}

// A panic in the conversion for a subscriber happens under the lock of its queue, on the publisher's goroutine.
func TestPanicInAnotherProtocolCostsTheSubscriber(t *testing.T) {
	group, h := task.NewGroup("test"), new(host)
	group.ExpectPanics()
	h.cfg.Store(new(client.Config))
	var limits atomic.Pointer[conn.Limits]
	limits.Store(conn.NewLimits(1<<20, time.Second, conn.PolicyClose))
	ours, theirs := net.Pipe()
	defer theirs.Close()
	c := client.New(ours, 7, client.Standard, h, group, &limits)
	w := &halfWriter{queue: c.Queue()}
	c.Speak(w)
	sub := sublist.NewSub(c, []byte("a"), nil, nil)
	for range 2 {
		if taken := c.Deliver([]wire.Msg{{Subject: []byte("a")}}, sub, new(sublist.Batch)); taken != 0 {
			t.Errorf("%d messages were taken", taken)
		}
	}
	testkit.Eventually(t, "the subscriber is closed", func() bool { return c.ClosedFor() == sysapi.InternalError })
	if _, pending := c.Queue().Out(); pending != 0 || w.calls != 1 || group.Panics()["connection"] != 1 {
		t.Errorf("%d bytes are queued after %d calls, with the panics %v", pending, w.calls, group.Panics())
	}
	group.Close()
}
