package simnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// window is how many bytes may be on their way before a writer waits.
const window = 4 << 20

// pipe is one direction of a connection.
type pipe struct {
	path     *path
	packets  []packet
	bytes    int
	broken   bool // by a reset
	unread   bool // the reader has closed its end
	readable chan struct{}
	writable chan struct{}
}

// packet without data is the end of a connection.
type packet struct {
	data []byte
	due  time.Time
}

func newPipe(p *path) *pipe {
	return &pipe{path: p, readable: make(chan struct{}, 1), writable: make(chan struct{}, 1)}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (p *pipe) wake() {
	signal(p.readable)
	signal(p.writable)
}

func (p *pipe) reset() {
	p.broken, p.packets, p.bytes = true, nil, 0
	p.wake()
}

func (p *pipe) send(data []byte) {
	if p.unread {
		return
	}
	p.packets, p.bytes = append(p.packets, packet{data, time.Now().Add(p.path.delay)}), p.bytes+len(data)
	if len(p.packets) == 1 {
		signal(p.readable)
	}
}

// conn is one end of a connection. It has one reader and one writer at a time.
type conn struct {
	host          *Host
	local, remote netip.AddrPort
	in, out       *pipe

	closed                bool
	readUntil, writeUntil time.Time
}

// await releases the lock until there is a signal, or until the earlier of the times that are not zero.
func (c *conn) await(event chan struct{}, until, other time.Time) {
	c.host.n.mu.Unlock()
	defer c.host.n.mu.Lock()
	if until.IsZero() || !other.IsZero() && other.Before(until) {
		until = other
	}
	if until.IsZero() {
		<-event
		return
	}
	t := time.NewTimer(time.Until(until))
	defer t.Stop()
	select {
	case <-event:
	case <-t.C:
	}
}

func (c *conn) failure(p *pipe, deadline time.Time) error {
	switch {
	case c.closed:
		return net.ErrClosed
	case p.broken:
		return syscall.ECONNRESET
	case !deadline.IsZero() && !time.Now().Before(deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (c *conn) Read(into []byte) (n int, err error) {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	for p := c.in; ; {
		if err := c.failure(p, c.readUntil); err != nil {
			return 0, err
		}
		var due time.Time
		for len(p.packets) > 0 && !p.path.stalled && n < len(into) {
			first := &p.packets[0]
			if due = first.due; time.Now().Before(due) {
				break
			}
			if first.data == nil {
				err = io.EOF
				break
			}
			copied := copy(into[n:], first.data)
			n, p.bytes = n+copied, p.bytes-copied
			if first.data = first.data[copied:]; len(first.data) == 0 {
				*first, p.packets = packet{}, p.packets[1:]
			}
		}
		if n > 0 || len(into) == 0 {
			signal(p.writable)
			return n, nil
		}
		if err != nil {
			return 0, err
		}
		c.await(p.readable, c.readUntil, due)
	}
}

func (c *conn) Write(data []byte) (int, error) {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	for p := c.out; ; c.await(p.writable, c.writeUntil, time.Time{}) {
		if err := c.failure(p, c.writeUntil); err != nil || len(data) == 0 {
			return 0, err
		}
		if p.bytes < window || c.local.Addr() == c.remote.Addr() { // clients write while they hold a lock
			p.send(bytes.Clone(data))
			return len(data), nil
		}
	}
}

func (c *conn) Close() error {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	c.close(true)
	return nil
}

// close lets the other end read what has been written, and then the end, if tell is set.
func (c *conn) close(tell bool) {
	if c.closed {
		return
	}
	c.closed = true
	delete(c.host.n.conns, c)
	c.in.unread, c.in.packets, c.in.bytes = true, nil, 0
	if tell {
		c.out.send(nil)
	}
	c.in.wake()
	c.out.wake()
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // it cannot fail
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	c.readUntil = t
	signal(c.in.readable)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	c.writeUntil = t
	signal(c.out.writable)
	return nil
}
