package remote_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/ops/remote"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

func dial(t *testing.T, l *remote.Login) *remote.Conn {
	t.Helper()
	c, err := remote.Dial(t.Context(), l)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// TestLogins: every way to log in works, and every refusal names its cause.
func TestLogins(t *testing.T) {
	testkit.NothingLeft(t)
	password := testkit.Start(t, &server.Options{Auth: server.Auth{Users: []*server.User{{Name: "u", Password: "p,@/"}}}}).Address()
	token := testkit.Start(t, &server.Options{Auth: server.Auth{Token: "secret"}}).Address()
	cluster := topo.StartCluster(t, 2, func(_ int, o *server.Options) { o.Auth.Token = "secret" })[0].Address()

	operator, o := testkit.NewOperator(t, nil), new(server.Options)
	account := operator.Account("A")
	o.Operator.JWTs, o.Operator.Resolver.Type, o.Operator.Preload = []string{operator.JWT}, "memory", testkit.Preload(account)
	signed := testkit.Start(t, o).Address()

	ca := testkit.NewAuthority(t)
	own := ca.IssueFor("server", "127.0.0.1")
	mutual := &tlsconf.Options{CertFile: own.CertFile, KeyFile: own.KeyFile, CAFile: ca.File, Verify: true}
	secure := testkit.Start(t, &server.Options{TLS: mutual}).Address()
	optional := testkit.Start(t, &server.Options{TLS: mutual, AllowNonTLS: true}).Address()
	pair := ca.Issue("client")
	certified, err := remote.TLSConfig(ca.File, pair.CertFile, pair.KeyFile)
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		login   remote.Login
		failure string
	}{
		{remote.Login{URLs: "nats://u:p%2C%40%2F@" + password}, ""},
		{remote.Login{URLs: "u:wrong@" + password}, password + ": the server refuses the login: nats: Authorization Violation"},
		{remote.Login{URLs: "secret@" + token}, ""},
		{remote.Login{URLs: "wrong@" + cluster}, "the server refuses the login"},
		{remote.Login{URLs: password + ", secret@" + token}, ""},
		{remote.Login{URLs: password + "," + token}, "Violation\n" + token + ": the server refuses"},
		{remote.Login{URLs: signed, Credentials: account.User("u", nil).File()}, ""},
		{remote.Login{URLs: signed, Credentials: operator.Account("B").User("u", nil).File()}, "refuses the login"},
		{remote.Login{URLs: signed, Credentials: "missing.creds"}, "missing.creds"},
		{remote.Login{URLs: signed, Credentials: ca.File}, ca.File},
		{remote.Login{URLs: secure, TLS: certified}, ""},
		{remote.Login{URLs: "tls://" + secure, TLS: certified}, ""},
		{remote.Login{URLs: secure}, "unknown authority"},
		{remote.Login{URLs: optional}, ""},
		{remote.Login{URLs: "tls://" + optional, TLS: certified}, ""},
		{remote.Login{URLs: "tls://" + optional}, "unknown authority"},
		{remote.Login{URLs: "tls://secret@" + token, TLS: certified}, token + ": "}, // never without TLS
	} {
		conn, err := remote.Dial(t.Context(), &c.login)
		if err == nil {
			err = conn.Flush()
			conn.Close()
		}
		if (err == nil) != (c.failure == "") || !strings.Contains(fmt.Sprint(err), c.failure) {
			t.Errorf("%s with %q: %v, want %q", c.login.URLs, c.login.Credentials, err, c.failure)
		}
	}
}

// TestDialIsCancelled: Ctrl-C does not wait for a server that sends no greeting.
func TestDialIsCancelled(t *testing.T) {
	l := listen(t)
	ctx, cancel := context.WithCancel(t.Context())
	accepted := make(chan net.Conn, 1)
	go func() {
		conn, _ := l.Accept()
		accepted <- conn
		cancel()
	}()
	if _, err := remote.Dial(ctx, &remote.Login{URLs: l.Addr().String()}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	(<-accepted).Close()
}

func TestCancelledRequestIsNotSent(t *testing.T) {
	c := dial(t, &remote.Login{URLs: testkit.Start(t, &server.Options{}).Address()})
	inbox, err := c.Inbox()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(io.EOF)
	if _, err := c.Request(ctx, inbox.Subject, []byte("cancelled")); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want the cause of the cancellation", err)
	}
	if err := c.Send(inbox.Subject, "", []byte("sent")); err != nil {
		t.Fatal(err)
	}
	if m, err := c.Next(t.Context(), inbox); err != nil || string(m.Data) != "sent" {
		t.Errorf("the first message is %+v, %v", m, err)
	}
}

// TestRequestsFailWithTheirCause: none of them waits for the time limit.
func TestRequestsFailWithTheirCause(t *testing.T) {
	s := testkit.Start(t, &server.Options{MaxPayload: 1000, Auth: server.Auth{Users: []*server.User{
		{Name: "u", Password: "p", Permissions: &server.Permissions{Publish: &server.Subjects{Deny: []string{"secret"}}}},
	}}})
	login := &remote.Login{URLs: "u:p@" + s.Address()}
	c, other := dial(t, login), dial(t, login)
	if c.Info.Dunlin == "" {
		t.Errorf("Info is %+v", c.Info)
	}
	if _, err := c.Request(t.Context(), "nobody", nil); !errors.Is(err, remote.ErrNoResponders) {
		t.Errorf("without a subscriber: %v", err)
	}
	if _, err := c.Request(t.Context(), "nobody", make([]byte, 1001)); !errors.Is(err, nats.ErrMaxPayload) {
		t.Errorf("too large: %v", err)
	}
	if _, err := c.Request(t.Context(), "secret", nil); !strings.Contains(fmt.Sprint(err), `Permissions Violation for Publish to "secret"`) {
		t.Errorf("without permission: %v", err)
	}
	s.Shutdown()
	if _, err := other.Request(t.Context(), "a", nil); !strings.Contains(fmt.Sprint(err), "the connection to "+other.Host+" has ended: ") {
		t.Errorf("after a shutdown: %v", err)
	}
}
