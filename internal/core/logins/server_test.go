package logins_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/server"
)

const wrongLogin = "CONNECT {\"verbose\":false,\"server_id\":\"N1\",\"name\":\"edge\",\"user\":\"ada\",\"pass\":\"wrong\"}\r\n"

// guess tries to log in count times with a wrong password.
func guess(t *testing.T, s *testkit.Server, count int) {
	t.Helper()
	for range count {
		c := testkit.Dial(t, s.Address())
		c.Send(wrongLogin)
		c.Want("-ERR 'Authorization Violation'")
		c.Rest()
	}
}

// TestRefusedLoginsSlowDown: after many refusals, further ones for the same address are delayed at every port, while
// logins with the correct password still work.
func TestRefusedLoginsSlowDown(t *testing.T) {
	testkit.NothingLeft(t)
	s := testkit.Start(t, &server.Options{
		Auth:      server.Auth{Users: []*server.User{{Name: "ada", Password: "right"}}},
		WebSocket: server.WebSocket{Host: "127.0.0.1", Port: -1, NoTLS: true}, MQTT: server.MQTT{Host: "127.0.0.1", Port: -1},
		LeafNodes: server.LeafNodes{Host: "127.0.0.1", Port: -1}, JetStream: true, StoreDir: t.TempDir(),
	})
	guess(t, s, 10)
	const least = 100 * time.Millisecond
	for name, try := range map[string]func(t *testing.T){
		"client": func(t *testing.T) { guess(t, s, 1) },
		"leaf node": func(t *testing.T) {
			c := testkit.Dial(t, s.LeafNodeAddr().String())
			c.Send(wrongLogin)
			c.Want("-ERR 'Authorization Violation'")
			c.Rest()
		},
		"WebSocket": func(t *testing.T) {
			if _, err := nats.Connect(s.WebSocketURL(), nats.UserInfo("ada", "wrong")); !errors.Is(err, nats.ErrAuthorization) {
				t.Errorf("the client is told %v", err)
			}
		},
		"MQTT": func(t *testing.T) {
			m := testkit.OpenMQTT(t, s.MQTTAddr())
			m.Send(0x10, "MQTT", 4, 0xc2, 0, 0, "m", "ada", "wrong")
			m.Want(0x20, 0, 5)
			m.Closed()
		},
	} {
		t.Run(name, func(t *testing.T) {
			start := time.Now()
			try(t)
			if d := time.Since(start); d < least {
				t.Errorf("the answer came after %v", d)
			}
			testkit.Join(t, s.Address(), `"user":"ada","pass":"right"`)
		})
	}
}

// TestRefusedLoginsDoNotHoldUpLameDuck: if all remaining clients were refused, the server does not wait for them.
func TestRefusedLoginsDoNotHoldUpLameDuck(t *testing.T) {
	testkit.NothingLeft(t)
	s := testkit.Start(t, &server.Options{
		Auth: server.Auth{Username: "ada", Password: "right"}, HTTPPort: -1, LameDuckGracePeriod: time.Hour, LameDuckDuration: 2 * time.Hour,
	})
	guess(t, s, 15)
	c := testkit.Dial(t, s.Address())
	c.Send(wrongLogin)
	testkit.Eventually(t, "the login is refused", func() bool { return strings.Contains(s.Text(t, "/metrics"), "dunlin_refused_logins_total 16\n") })
	done := make(chan struct{})
	go func() { defer close(done); s.LameDuckShutdown() }()
	select {
	case <-done:
	case <-time.After(testkit.Patience):
		t.Error("the server still waits")
		s.Shutdown()
	}
	c.Rest()
}
