package topo

import (
	"io"
	"net"
	"sync"
	"testing"
)

// Relay forwards connections to a port, and can interrupt all of them.
type Relay struct {
	net.Listener
	mu     sync.Mutex
	target string
	conns  []net.Conn
	near   []net.Conn    // those that have dialled the relay
	orphan bool          // the end of these connections is not passed on
	stuck  chan struct{} // unless nil, nothing is sent to the target until it is closed
	mute   chan struct{} // the same for data from the target
}

// delayed reads from a connection only while its gate is nil.
type delayed struct {
	net.Conn
	r    *Relay
	gate *chan struct{}
}

func (h delayed) Read(p []byte) (int, error) {
	h.wait()
	n, err := h.Conn.Read(p)
	if n > 0 { // the gate may have been closed during the read
		h.wait()
	}
	return n, err
}

func (h delayed) wait() {
	h.r.mu.Lock()
	stuck := *h.gate
	h.r.mu.Unlock()
	if stuck != nil {
		<-stuck
	}
}

// NewRelay starts a relay without a target.
func NewRelay(t *testing.T) *Relay {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &Relay{Listener: l}
	var all sync.WaitGroup
	all.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() { r.serve(in) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		r.Cut()
		all.Wait()
	})
	return r
}

func (r *Relay) serve(in net.Conn) {
	r.mu.Lock()
	target := r.target
	r.conns, r.near = append(r.conns, in), append(r.near, in)
	r.mu.Unlock()
	if target == "" {
		return // until it is interrupted
	}
	out, err := net.Dial("tcp", target)
	if err != nil {
		_ = in.Close()
		return
	}
	r.mu.Lock()
	r.conns = append(r.conns, out)
	r.mu.Unlock()
	var both sync.WaitGroup
	for _, way := range [][2]net.Conn{{in, delayed{out, r, &r.mute}}, {out, delayed{in, r, &r.stuck}}} {
		both.Go(func() {
			_, _ = io.Copy(way[0], way[1]) // ends with either side
			r.mu.Lock()
			orphan := r.orphan
			r.mu.Unlock()
			if !orphan {
				_, _ = way[0].Close(), way[1].Close()
			}
		})
	}
	both.Wait()
}

// Aim sets the target.
func (r *Relay) Aim(at net.Addr) {
	r.mu.Lock()
	r.target = at.String()
	r.mu.Unlock()
	r.Cut() // for connections that came too early
}

// Cut closes all connections. New ones are still accepted.
func (r *Relay) Cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		_ = c.Close()
	}
	r.conns = nil
}

// LoseDialers closes the connections of servers that have dialled the relay. The target does not notice, and nothing can
// connect again.
func (r *Relay) LoseDialers() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.orphan = true
	for _, c := range r.near {
		_ = c.Close()
	}
	_ = r.Close()
}

// Hold stops all traffic without closing connections. Release resumes it.
func (r *Relay) Hold() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stuck, r.mute = make(chan struct{}), make(chan struct{})
}

// Release resumes the traffic after Hold.
func (r *Relay) Release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.stuck)
	close(r.mute)
	r.stuck, r.mute = nil, nil
}

// Port returns the port at which the relay listens.
func (r *Relay) Port() int { return r.Addr().(*net.TCPAddr).Port }

// StallTarget stops the traffic to the target until resume is called. The other direction continues.
func (r *Relay) StallTarget() (resume func()) {
	stuck := make(chan struct{})
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stuck = stuck
	return func() { close(stuck) }
}
