package topology

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"dunlin/internal/base/netx"
	"dunlin/internal/base/task"
)

// Machine makes decisions without a clock or socket. E is the type of its effects.
type Machine[E any] interface {
	// Tick does what is due.
	Tick(now time.Time) []E
	// Next is when Tick has something to do; false if nothing is planned.
	Next() (time.Time, bool)
}

// Host carries out effects.
type Host[E any] interface {
	// Do carries out one effect. It is called by the loop's goroutine.
	Do(e E)
	// Admit takes over a connection that was accepted.
	Admit(nc net.Conn)
}

// dialTimeout limits each attempt, as in nats-server.
const dialTimeout = time.Second

// Shell runs a machine.
type Shell[M Machine[E], E any] struct {
	Listener
	machine M
	host    Host[E]
	group   *task.Group
	log     *slog.Logger
	calls   chan call[M, E]
}

// call is one event for the machine.
type call[M Machine[E], E any] struct {
	fn   func(m M, now time.Time) []E
	done chan struct{}
}

// New returns a shell; Run starts it.
func New[M Machine[E], E any](m M, host Host[E], group *task.Group, log *slog.Logger) *Shell[M, E] {
	return &Shell[M, E]{machine: m, host: host, group: group, log: log, calls: make(chan call[M, E])}
}

// Call makes fn report an event to the machine, and returns when its effects have been carried out. If the server is
// shutting down, it returns at once without calling fn.
func (s *Shell[M, E]) Call(fn func(m M, now time.Time) []E) {
	c := call[M, E]{fn, make(chan struct{})}
	select {
	case s.calls <- c:
		<-c.done
	case <-s.group.Context().Done():
	}
}

// Run starts the loop.
func (s *Shell[M, E]) Run() bool { return s.group.Go("topology", s.loop) }

func (s *Shell[M, E]) loop(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case c := <-s.calls:
			s.do(c.fn(s.machine, time.Now()))
			close(c.done)
		case <-timer.C:
			s.do(s.machine.Tick(time.Now()))
		case <-ctx.Done():
			return
		}
		wait := time.Hour
		if at, ok := s.machine.Next(); ok {
			wait = max(time.Until(at), 0)
		}
		timer.Reset(wait)
	}
}

func (s *Shell[M, E]) do(effects []E) {
	for _, e := range effects {
		s.host.Do(e)
	}
}

// Dial makes one attempt to connect to addr, and passes the result to then, on a separate goroutine.
func (s *Shell[M, E]) Dial(addr string, then func(nc net.Conn, err error)) {
	s.group.Go("dial", func(ctx context.Context) { then(connect(ctx, addr)) })
}

var errNoAddress = errors.New("the name has no address")

// connect resolves the name and dials one of its addresses, chosen at random.
func connect(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if net.ParseIP(host) == nil {
		ips, err := net.DefaultResolver.LookupHost(ctx, host)
		if err != nil {
			return nil, err
		}
		if len(ips) == 0 {
			return nil, errNoAddress
		}
		host = ips[rand.IntN(len(ips))]
	}
	return netx.Dial(ctx, net.JoinHostPort(host, port))
}

// Listen accepts connections of other servers at addr.
func (s *Shell[M, E]) Listen(addr string) (net.Addr, error) {
	return s.Open(s.group, addr, s.host.Admit, func(err error, pause time.Duration) {
		s.log.Error("Cannot accept connections of other servers; trying again", "error", err, "after", pause)
	})
}

// Listener is a port for other servers. Its zero value is closed.
type Listener struct {
	mu      sync.Mutex
	socket  net.Listener
	accepts chan struct{} // closed when accepting has ended
}

// Open passes the connections at addr to admit, in a goroutine of group. failed is called as by [netx.AcceptAll].
func (l *Listener) Open(group *task.Group, addr string, admit func(net.Conn), failed func(error, time.Duration)) (net.Addr, error) {
	socket, err := netx.Listen(group.Context(), addr)
	if err != nil {
		return nil, err
	}
	done := make(chan struct{})
	l.mu.Lock()
	l.socket, l.accepts = socket, done
	l.mu.Unlock()
	if !group.Go("accept", func(ctx context.Context) {
		defer close(done)
		netx.AcceptAll(ctx, socket, admit, failed)
	}) {
		close(done)
		return nil, errors.Join(net.ErrClosed, socket.Close())
	}
	return socket.Addr(), nil
}

// Addr is the address at which other servers are accepted, nil if there is none.
func (l *Listener) Addr() net.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.socket == nil {
		return nil
	}
	return l.socket.Addr()
}

// StopListening closes the listener. When it returns, no more connection is being accepted.
func (l *Listener) StopListening() error {
	l.mu.Lock()
	socket, done := l.socket, l.accepts
	l.socket = nil
	l.mu.Unlock()
	if socket == nil {
		return nil
	}
	err := socket.Close()
	<-done
	return err
}
