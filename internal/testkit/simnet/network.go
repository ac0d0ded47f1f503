package simnet

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// Network connects hosts. Its zero value has none, and no delay.
type Network struct {
	mu        sync.Mutex
	listeners map[netip.AddrPort]*listener
	conns     map[*conn]bool
	paths     map[[2]netip.Addr]*path
	lastPort  uint16
}

// path is the way from one address to another.
type path struct {
	delay   time.Duration
	stalled bool
}

func (n *Network) path(from, to netip.Addr) *path {
	if n.paths == nil {
		n.paths, n.listeners, n.conns = map[[2]netip.Addr]*path{}, map[netip.AddrPort]*listener{}, map[*conn]bool{}
	}
	key := [2]netip.Addr{from, to}
	if n.paths[key] == nil {
		n.paths[key] = new(path)
	}
	return n.paths[key]
}

// SetDelay sets how long data takes between two addresses, in each direction.
func (n *Network) SetDelay(a, b netip.Addr, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.path(a, b).delay, n.path(b, a).delay = delay, delay
}

// Stall holds back everything that one address sends to another, including the end of a connection.
func (n *Network) Stall(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.path(from, to).stalled = true
}

// Resume ends all stalls. What they have held back arrives.
func (n *Network) Resume() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.paths {
		p.stalled = false
	}
	for c := range n.conns {
		c.in.wake()
	}
}

// Reset ends the connections between two addresses at once. Data that is on its way is lost.
func (n *Network) Reset(a, b netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.local.Addr() == a && c.remote.Addr() == b || c.local.Addr() == b && c.remote.Addr() == a {
			c.in.reset()
			c.out.reset()
		}
	}
}

// Host is a process on the machine with an address. It implements netx.Network.
type Host struct {
	n    *Network
	addr netip.Addr
	dead bool
}

// Host starts a process at an address.
func (n *Network) Host(addr netip.Addr) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.path(addr, addr)
	return &Host{n: n, addr: addr}
}

// Kill ends the process, and the system closes its sockets.
func (h *Host) Kill() { h.end(true) }

// PowerOff ends the process. The other ends of its connections are not told.
func (h *Host) PowerOff() { h.end(false) }

func (h *Host) end(tell bool) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	h.dead = true
	for _, l := range h.n.listeners {
		if l.host == h {
			l.close()
		}
	}
	for c := range h.n.conns {
		if c.host == h {
			c.close(tell || c.remote.Addr() == h.addr)
		}
	}
}

func (h *Host) nextPort() netip.AddrPort {
	h.n.lastPort = max(h.n.lastPort+1, 32768)
	return netip.AddrPortFrom(h.addr, h.n.lastPort)
}

// Listen ignores the host in address.
func (h *Host) Listen(address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	if at = netip.AddrPortFrom(h.addr, at.Port()); at.Port() == 0 {
		at = h.nextPort()
	}
	if h.dead || h.n.listeners[at] != nil {
		return nil, syscall.EADDRINUSE
	}
	l := &listener{host: h, addr: at, waiting: make(chan *conn, 128), closed: make(chan struct{})}
	h.n.listeners[at] = l
	return l, nil
}

// Dial takes a round trip, and waits while the path is stalled.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	for {
		h.n.mu.Lock()
		out, back := *h.n.path(h.addr, to.Addr()), *h.n.path(to.Addr(), h.addr)
		h.n.mu.Unlock()
		wait := out.delay + back.delay
		if out.stalled || back.stalled {
			wait = 250 * time.Millisecond
		}
		if wait > 0 {
			select {
			case <-time.After(wait):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		if !out.stalled && !back.stalled {
			return h.connect(to)
		}
	}
}

func (h *Host) connect(to netip.AddrPort) (net.Conn, error) {
	n := h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[to]
	if h.dead || l == nil || len(l.waiting) == cap(l.waiting) {
		return nil, syscall.ECONNREFUSED
	}
	from, out, back := h.nextPort(), newPipe(n.path(h.addr, to.Addr())), newPipe(n.path(to.Addr(), h.addr))
	near := &conn{host: h, local: from, remote: to, in: back, out: out}
	far := &conn{host: l.host, local: to, remote: from, in: out, out: back}
	n.conns[near], n.conns[far] = true, true
	l.waiting <- far
	return near, nil
}

type listener struct {
	host    *Host
	addr    netip.AddrPort
	waiting chan *conn
	closed  chan struct{}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.waiting:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Close() error {
	l.host.n.mu.Lock()
	defer l.host.n.mu.Unlock()
	l.close()
	for {
		select {
		case c := <-l.waiting:
			c.close(true)
		default:
			return nil
		}
	}
}

func (l *listener) close() {
	if l.host.n.listeners[l.addr] == l {
		delete(l.host.n.listeners, l.addr)
		close(l.closed)
	}
}
