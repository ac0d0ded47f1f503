package client_test

import (
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/peer/client"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
)

const connectLine = "CONNECT {\"verbose\":false}\r\n"

func TestAuthTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		p := serve(t, []string{"a"}, nil)
		p.ReadInfo()
		p.Want("-ERR 'Authentication Timeout'")
		if d := time.Since(start); d != 2*time.Second {
			t.Errorf("after %v", d)
		}
		p.Rest()
		p.host.end(t, sysapi.AuthenticationTimeout)
	})
}

// TestAuthInTime: a login at the last moment is accepted, and cancels the time-out.
func TestAuthInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, []string{"a"}, nil)
		p.ReadInfo()
		time.Sleep(1999 * time.Millisecond)
		p.Send("CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"a\"}\r\nPING\r\n")
		p.Want("PONG")
		time.Sleep(time.Second)
		p.Send("PING\r\n")
		p.Want("PONG")
		if p.host.failed.Load() != 0 {
			t.Error("a failed login was counted")
		}
	})
}

func TestWrongPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		p := serve(t, []string{"a"}, nil)
		p.ReadInfo()
		p.Send("CONNECT {\"user\":\"a\",\"pass\":\"b\"}\r\n")
		p.Want("-ERR 'Authorization Violation'")
		p.Rest()
		p.host.end(t, sysapi.AuthenticationViolation)
		if p.host.failed.Load() != 1 || time.Since(start) > time.Second {
			t.Errorf("%d failed logins in %v", p.host.failed.Load(), time.Since(start))
		}
	})
}

// TestFirstPing: the first PING is sent two seconds after CONNECT, or up to a fifth later, and measures the round trip.
// Until then, the time from INFO to CONNECT is used instead.
func TestFirstPing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, nil, nil)
		p.ReadInfo()
		time.Sleep(time.Second)
		p.Send(connectLine)
		start := time.Now()
		p.Want("PING")
		if d := time.Since(start); d < 2*time.Second || d > 2400*time.Millisecond {
			t.Errorf("the first PING came after %v", d)
		}
		if rtt := p.served.Describe().RTT; rtt != time.Second {
			t.Errorf("a round trip of %v before the first is over, want what CONNECT took", rtt)
		}
		time.Sleep(30 * time.Millisecond)
		p.Send("PONG\r\n")
		synctest.Wait()
		if rtt := p.served.Describe().RTT; rtt != 30*time.Millisecond {
			t.Errorf("round trip %v", rtt)
		}
		// An unexpected PONG has no effect.
		time.Sleep(time.Second)
		p.Send("PONG\r\n")
		synctest.Wait()
		if rtt := p.served.Describe().RTT; rtt != 30*time.Millisecond {
			t.Errorf("round trip %v after a stray PONG", rtt)
		}
	})
}

// TestSlowHandshake: a client that is slow to send CONNECT reads PONG first. nats.go takes anything else for a failure,
// and connects again without closing the socket. A client that never sends anything is still found to be stale.
func TestSlowHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pings := func(c *client.Config) { c.PingInterval, c.MaxPingsOut = 10*time.Second, 1 }
		slow, silent := serve(t, nil, pings), serve(t, nil, pings)
		slow.ReadInfo()
		silent.ReadInfo()
		time.Sleep(9 * time.Second)
		slow.Send(connectLine + "PING\r\n")
		slow.Want("PONG")
		silent.Want("PING", "-ERR 'Stale Connection'")
	})
}

// TestIdleIsWhoOnlyPings: all client libraries send PINGs. If these counted as activity, there would be no idle
// connections.
func TestIdleIsWhoOnlyPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, nil, func(c *client.Config) { c.PingInterval = time.Hour })
		p.ReadInfo()
		p.Send(connectLine)
		synctest.Wait()
		last := p.served.Describe().LastActivity
		for _, line := range []string{"PING\r\n", "PONG\r\n", "+OK\r\n"} {
			time.Sleep(time.Second)
			p.Send(line)
			synctest.Wait()
			if at := p.served.Describe().LastActivity; !at.Equal(last) {
				t.Errorf("%q counts as activity", line)
			}
		}
		for _, line := range []string{"SUB a 1\r\n", "PUB b 0\r\n\r\n", "PING\r\nUNSUB 1\r\n", connectLine} {
			time.Sleep(time.Second)
			p.Send(line)
			synctest.Wait()
			if at := p.served.Describe().LastActivity; !at.Equal(time.Now()) {
				t.Errorf("%q does not count as activity", line)
			}
		}
	})
}

func TestShortPingInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, nil, func(c *client.Config) { c.PingInterval = time.Second })
		p.ReadInfo()
		p.Send(connectLine)
		start := time.Now()
		p.Want("PING")
		if d := time.Since(start); d < time.Second || d > 1200*time.Millisecond {
			t.Errorf("the first PING came after %v", d)
		}
	})
}

// TestStale: after the permitted number of unanswered PINGs, the connection is closed instead of sending another one.
func TestStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, nil, func(c *client.Config) { c.PingInterval, c.MaxPingsOut = 10*time.Second, 3 })
		p.ReadInfo()
		p.Send(connectLine)
		p.Want("PING")
		start := time.Now()
		p.Want("PING", "PING", "-ERR 'Stale Connection'")
		if d := time.Since(start); d != 30*time.Second {
			t.Errorf("stale %v after the first PING", d)
		}
		p.Rest()
		p.host.end(t, sysapi.StaleConnection)
		if n := p.host.stale.Load(); n != 1 {
			t.Errorf("%d stale connections counted", n)
		}
	})
}

// TestAnswersKeepAlive: a client that answers stays connected.
func TestAnswersKeepAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, nil, func(c *client.Config) { c.PingInterval, c.MaxPingsOut = 10*time.Second, 1 })
		p.ReadInfo()
		p.Send(connectLine)
		for range 20 {
			p.Want("PING")
			p.Send("PONG\r\n")
		}
	})
}

// TestTrafficSparesPings: active clients get no PINGs, except once an hour to measure the round trip.
func TestTrafficSparesPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, nil, func(c *client.Config) { c.PingInterval, c.MaxPingsOut = 10*time.Second, 2 })
		p.ReadInfo()
		p.Send(connectLine)
		p.Want("PING")
		p.Send("PONG\r\n")
		start := time.Now()
		stop := make(chan struct{})
		defer close(stop)
		go func() {
			tick := time.NewTicker(time.Second)
			defer tick.Stop()
			for {
				select {
				case <-tick.C:
					if p.TrySend([]byte("PUB nobody 0\r\n\r\n")) != nil {
						return
					}
				case <-stop:
					return
				}
			}
		}()
		// Patience is far below an hour, so the deadline is set here.
		pinged := make(chan string)
		go func() {
			b := make([]byte, 6)
			_ = p.SetReadDeadline(time.Time{})
			_, _ = p.Read(b)
			pinged <- string(b)
		}()
		if got := <-pinged; got != "PING\r\n" {
			t.Errorf("read %q", got)
		}
		if d := time.Since(start); d < time.Hour-20*time.Second || d > time.Hour+20*time.Second {
			t.Errorf("the next PING came after %v", d)
		}
	})
}

// TestPeerGone: the timers end with the connection. synctest makes the test fail if anything is left.
func TestPeerGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, users := range [][]string{nil, {"a"}} {
			p := serve(t, users, nil)
			p.ReadInfo()
			_ = p.Close()
			p.host.end(t, sysapi.ClientClosed)
		}
	})
}

// lateClose closes the client just before a deadline is removed.
type lateClose struct {
	net.Conn
	hook func()
}

func (l *lateClose) SetDeadline(d time.Time) error {
	if d.IsZero() && l.hook != nil {
		hook := l.hook
		l.hook = nil
		hook()
	}
	return l.Conn.SetDeadline(d)
}

// certified returns the TLS configuration of a server, and the authority that signed its certificate.
func certified(t *testing.T) (*testkit.Authority, *tls.Config) {
	t.Helper()
	ca := testkit.NewAuthority(t)
	pair := ca.Issue("server")
	cfg, err := tlsconf.Build(&tlsconf.Options{CertFile: pair.CertFile, KeyFile: pair.KeyFile})
	if err != nil {
		t.Fatal(err)
	}
	return ca, cfg
}

// TestClosedAsHandshakeEnds: the end of the handshake removes its deadline, but must not undo the close.
func TestClosedAsHandshakeEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, cfg := certified(t)
		ours, theirs := net.Pipe()
		late := &lateClose{Conn: ours}
		p := serveOn(t, late, theirs, nil, func(c *client.Config) { c.TLS, c.TLSTimeout = cfg, 2*time.Second })
		late.hook = func() { p.served.Close(sysapi.ServerShutdown) }
		p.ReadInfo()
		far := tls.Client(theirs, ca.Client())
		_ = far.Handshake()
		go func() { _, _ = far.Read(make([]byte, 100)) }()
		select {
		case got := <-p.host.ended:
			if got != sysapi.ServerShutdown {
				t.Errorf("ended for %q", got)
			}
		case <-time.After(time.Minute):
			t.Error("the client goes on after it was closed")
			_ = theirs.Close()
			<-p.host.ended
		}
	})
}

// TestLateHello: if TLS and the login are optional, a client has the whole TLS time-out for its first data. An earlier
// PING would arrive in the middle of its handshake.
func TestLateHello(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, cfg := certified(t)
		ours, theirs := net.Pipe()
		p := serveOn(t, ours, theirs, nil, func(c *client.Config) { c.TLS, c.TLSTimeout, c.AllowNonTLS = cfg, 10*time.Second, true })
		p.ReadInfo()
		time.Sleep(9 * time.Second)
		if err := tls.Client(theirs, ca.Client()).Handshake(); err != nil {
			t.Error(err)
		}
	})
}
