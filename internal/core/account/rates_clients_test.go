package account_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// throttled is the part of /accstatz about an account's rate limits.
type throttled struct {
	Pauses  int           `json:"pauses"`
	Paused  time.Duration `json:"paused"`
	Refused int           `json:"refused_logins"`
}

func throttledIn(t *testing.T, s *testkit.Server, account string) throttled {
	t.Helper()
	var page struct {
		Accounts []struct {
			Account   string    `json:"acc"`
			Throttled throttled `json:"throttled"`
		} `json:"account_statz"`
	}
	s.Page(t, "/accstatz?unused=1", &page)
	for _, a := range page.Accounts {
		if a.Account == account {
			return a.Throttled
		}
	}
	t.Fatalf("/accstatz lacks %s", account)
	return throttled{}
}

// shared returns the options of a server with the accounts A, which has rate limits, and B.
func shared(limits server.RateLimits) *server.Options {
	o := &server.Options{HTTPPort: -1, Accounts: []*server.Account{{Name: "A", RateLimits: limits}, {Name: "B"}, {Name: "$SYS"}}}
	for name, account := range map[string]string{"ann": "A", "amy": "A", "bob": "B", "sys": "$SYS"} {
		o.Auth.Users = append(o.Auth.Users, &server.User{Name: name, Password: name, Account: account})
	}
	return o
}

func joins(t *testing.T, s *testkit.Server, user string) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(s.ClientURL(), nats.UserInfo(user, user))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// TestSlowedPublishers: if a client publishes too much, the server stops reading from it, and nothing is lost. A reload
// applies to it at once.
func TestSlowedPublishers(t *testing.T) {
	testkit.NothingLeft(t)
	for name, limits := range map[string]server.RateLimits{
		"messages":           {Rates: server.Rates{Messages: 1}},
		"bytes":              {Rates: server.Rates{Bytes: 10}},
		"messages of a user": {Users: server.Rates{Messages: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			const count = 3000
			s := testkit.Start(t, shared(limits))
			sys := joins(t, s, "sys")
			told, err := sys.SubscribeSync("$SYS.ACCOUNT.*.THROTTLED")
			if err = errors.Join(err, sys.Flush()); err != nil {
				t.Fatal(err)
			}
			got := make(chan *nats.Msg, count)
			amy := joins(t, s, "amy") // her own connection only receives
			if _, err := amy.ChanSubscribe("x", got); err != nil || amy.Flush() != nil {
				t.Fatal(err)
			}
			ann := joins(t, s, "ann")
			for range count {
				if err := ann.Publish("x", []byte("0123456789")); err != nil {
					t.Fatal(err)
				}
			}
			m, err := told.NextMsg(testkit.Patience)
			if err != nil {
				t.Fatal(err)
			}
			var e struct {
				Type, Acc string
				Pauses    int
			}
			if err := json.Unmarshal(m.Data, &e); err != nil || e.Acc != "A" || e.Pauses == 0 || !strings.HasSuffix(e.Type, ".account_throttled") {
				t.Errorf("the event is %s", m.Data)
			}
			if st := throttledIn(t, s, "A"); st.Pauses == 0 {
				t.Error("/accstatz counts no pause")
			}
			if !strings.Contains(s.Text(t, "/metrics"), `dunlin_account_throttled_total{account="A"} `) {
				t.Error("/metrics lacks the pauses")
			}
			if bob := joins(t, s, "bob"); bob.Publish("x", nil) != nil || bob.Flush() != nil {
				t.Error("another account is slowed down, too")
			}
			if len(got) == count {
				t.Error("everything has passed in spite of the limit")
			}
			if err := s.ReloadOptions(testkit.Local(shared(server.RateLimits{}))); err != nil {
				t.Fatal(err)
			}
			if err := ann.FlushTimeout(testkit.Patience); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, "all messages", func() bool { return len(got) == count })
		})
	}
}

// TestTooManyLogins: logins are delayed, or refused if that would take too long. Other accounts are not affected.
func TestTooManyLogins(t *testing.T) {
	testkit.NothingLeft(t)
	for name, limits := range map[string]server.RateLimits{
		"of an account": {Rates: server.Rates{Logins: 1}},
		"of a user":     {Users: server.Rates{Logins: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			s := testkit.Start(t, shared(limits))
			joins(t, s, "ann")
			var all []*testkit.Client
			for range 8 { // each would wait a second longer than the previous one
				c := testkit.Dial(t, s.Address())
				c.Send("CONNECT {%s,\"user\":\"ann\",\"pass\":\"ann\"}\r\nPING\r\n", testkit.Plain)
				all = append(all, c)
			}
			answers := make(map[string]int)
			for _, c := range all {
				answers[c.Line()]++
			}
			if in, out := answers["PONG"], answers["-ERR 'Authentication Timeout'"]; in == 0 || out == 0 || in+out != len(all) {
				t.Errorf("the clients get %v; want some to wait and others to be refused", answers)
			}
			joins(t, s, "bob")
			if throttledIn(t, s, "A").Refused == 0 {
				t.Error("no refused login is counted")
			}
		})
	}
}

// TestRatesWithoutUsers: clients without a user name share the limits of the account.
func TestRatesWithoutUsers(t *testing.T) {
	testkit.NothingLeft(t)
	limits := server.Rates{Messages: 1, Bytes: 10, Logins: 1000}
	s := testkit.Start(t, &server.Options{HTTPPort: -1, RateLimits: server.RateLimits{Rates: limits, Users: limits}})
	c := testkit.Join(t, s.Address(), "")
	testkit.Eventually(t, "a pause", func() bool {
		c.Send("PUB x 5\r\nhello\r\n")
		return throttledIn(t, s, "$G").Pauses > 0
	})
	testkit.Join(t, s.Address(), "").Sync()
}

// TestSlowedTransports: with small reads, nothing is lost on any kind of connection.
func TestSlowedTransports(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	pair := ca.Issue("node")
	secure := &server.TLS{CertFile: pair.CertFile, KeyFile: pair.KeyFile}
	o := &server.Options{TLS: secure, AllowNonTLS: true, RateLimits: server.RateLimits{Rates: server.Rates{Messages: 5000, Burst: 10 * time.Millisecond}}}
	o.WebSocket = server.WebSocket{Port: -1, TLS: secure, Compression: true}
	s := testkit.Start(t, o)
	pipe := nats.InProcessServer(s.Server)
	for name, c := range map[string]struct {
		url  string
		with []nats.Option
	}{
		"TCP": {s.Addr().String(), nil}, "TLS": {s.ClientURL(), []nats.Option{nats.Secure(ca.Client())}},
		"WebSocket": {s.WebSocketURL(), []nats.Option{nats.Secure(ca.Client()), nats.Compression(true)}}, "pipe": {"", []nats.Option{pipe}},
	} {
		t.Run(name, func(t *testing.T) {
			nc, err := nats.Connect(c.url, c.with...)
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			next := testkit.Receive(t, nc, "x")
			const count = 1000
			for i := range count {
				if err := nc.Publish("x", []byte(strings.Repeat(string(rune('a'+i%26)), i*7%3000))); err != nil {
					t.Fatal(err)
				}
			}
			for i := range count {
				if got, want := next(testkit.Patience), "x "+strings.Repeat(string(rune('a'+i%26)), i*7%3000); got != want {
					t.Fatalf("message %d has %d bytes, want %d", i, len(got), len(want))
				}
			}
		})
	}
	if s.Log.Count("rate_limits allow") == 0 {
		t.Error("nobody was slowed down")
	}
}
