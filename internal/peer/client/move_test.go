package client_test

import (
	"net"
	"strings"
	"testing"
	"time"

	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/broker"
	"dunlin/internal/peer/client"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
	"dunlin/internal/testkit"
)

// TestMovable: clients that wait for a response, or receive messages, are not moved.
func TestMovable(t *testing.T) {
	const login = "CONNECT {\"verbose\":false,\"protocol\":1,\"headers\":true}\r\nPING\r\n"
	const pulled = "PUB $JS.API.CONSUMER.MSG.NEXT.S.C r 0\r\n\r\nPUB r 0\r\n\r\n"
	for _, c := range []struct {
		name, says string
		from       time.Duration // when it may be moved, after sending this
	}{
		{"nothing yet", "", time.Hour},
		{"old library", "CONNECT {\"verbose\":false}\r\nPING\r\n", time.Hour},
		{"idle", login, 5 * time.Second},
		{"publishes", login + "PUB a 0\r\n\r\n", 5 * time.Second},
		{"unsubscribes", login + "SUB a 1\r\nUNSUB 1\r\n", 30 * time.Second},
		{"wants one message", login + "SUB a 1\r\nUNSUB 1 1\r\n", 5 * time.Second},
		{"waits for an answer", login + "PUB q r 0\r\n\r\n", 30 * time.Second},
		{"fetches", login + "SUB r 1\r\n" + pulled, 30 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := serve(t, nil, nil)
			p.ReadInfo()
			before := time.Now()
			if c.says != "" {
				p.Send("%s", c.says)
				p.Sync()
			}
			if _, ok := p.served.Movable(before.Add(c.from - time.Second)); ok {
				t.Errorf("can go after %v", c.from-time.Second)
			}
			if _, ok := p.served.Movable(time.Now().Add(c.from + time.Second)); ok != (c.from < time.Hour) {
				t.Errorf("after %v it can go: %v", c.from+time.Second, ok)
			}
		})
	}
	t.Run("kept", func(t *testing.T) {
		p := serve(t, nil, nil)
		p.Login(`"protocol":1`)
		p.served.Keep()
		if _, ok := p.served.Movable(time.Now().Add(time.Hour)); ok {
			t.Error("it can go")
		}
	})
	t.Run("answered", func(t *testing.T) {
		p := serve(t, nil, nil)
		p.ReadInfo()
		p.Send("%s", login+"SUB r 1\r\nPUB q r 0\r\n\r\n")
		p.Sync()
		before := time.Now()
		p.Send("PUB r 0\r\n\r\n") // in a separate batch, like a response from another client
		p.Sync()
		if _, ok := p.served.Movable(before.Add(4 * time.Second)); ok {
			t.Error("can go after 4s")
		}
		if _, ok := p.served.Movable(time.Now().Add(6 * time.Second)); !ok {
			t.Error("cannot go after 6s")
		}
	})
}

// TestMovableAfterADelivery: a client stays for two seconds, and as long as allow_responses lets it respond to a
// request.
func TestMovableAfterADelivery(t *testing.T) {
	for _, c := range []struct {
		name, reply string
		from        time.Duration // when it may be moved, after the message
	}{
		{"message", "", 2 * time.Second},
		{"request", "r", time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := serve(t, nil, func(cfg *client.Config) {
				auth, err := authn.New(&authn.Config{NoAuthUser: "u", Users: []*authn.User{{Name: "u", Permissions: &perm.Permissions{
					Responses: &perm.Responses{MaxMsgs: 1, Expires: time.Minute},
				}}}})
				if err != nil {
					t.Fatal(err)
				}
				cfg.Auth = auth
			})
			p.Login(`"protocol":1`)
			p.Send("SUB a 1\r\n")
			p.Sync()
			at := time.Now().Add(time.Minute)
			other := broker.New(p.host.acc, 1)
			other.Now = at.UnixNano()
			if other.Publish(&wire.Msg{Subject: []byte("a"), Reply: []byte(c.reply)}, other.Lookup([]byte("a")), false) != 1 {
				t.Fatal("the message was not delivered")
			}
			other.FlushAll()
			if _, ok := p.served.Movable(at.Add(c.from - time.Second)); ok {
				t.Errorf("can go after %v", c.from-time.Second)
			}
			if _, ok := p.served.Movable(at.Add(c.from + time.Second)); !ok {
				t.Errorf("cannot go after %v", c.from+time.Second)
			}
		})
	}
}

// TestMove: the client learns where to go, and everything that it sends until it disconnects is processed.
func TestMove(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	theirs, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	ours, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	p := serveOn(t, ours, theirs, nil, func(cfg *client.Config) { cfg.Info.ConnectURLs = []string{"a:1", "b:1", "c:1"} })
	p.Login(`"protocol":1`)
	// Move refuses until the write that answered the login has returned.
	testkit.Eventually(t, "the client is moved", func() bool { return p.served.Move([]string{"b:1"}) })
	if p.ReadInfo(); !strings.Contains(p.Info, `"connect_urls":["b:1"]`) {
		t.Errorf("the client is told %s", p.Info)
	}
	p.Send("PUB late 2\r\nok\r\n")
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	p.host.end(t, sysapi.MovedAway)
	if msgs, _ := p.served.In(); msgs != 1 {
		t.Errorf("%d messages came in; want the late one", msgs)
	}
}
