package testkit

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// TryConnect connects to s only, and does not reconnect.
func TryConnect(s *Server, more ...nats.Option) (*nats.Conn, error) {
	return nats.Connect(s.ClientURL(), append(more, nats.NoReconnect(), nats.IgnoreDiscoveredServers(), nats.Timeout(Patience))...)
}

// Connect connects or fails the test.
func Connect(t *testing.T, s *Server, more ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := TryConnect(s, more...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// ConnectAs connects as a user whose password is the same as its name.
func ConnectAs(t *testing.T, s *Server, user string) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(s.ClientURL(), nats.UserInfo(user, user))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// JetStream connects to s and returns the client for its streams.
func JetStream(t *testing.T, s *Server, options ...nats.Option) jetstream.JetStream {
	t.Helper()
	nc, err := nats.Connect(s.ClientURL(), options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// WantRefused tries to connect and expects an authorization violation.
func WantRefused(t *testing.T, s *Server, why string, more ...nats.Option) {
	t.Helper()
	nc, err := TryConnect(s, more...)
	if err == nil {
		nc.Close()
	}
	if !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("%s: %v; want an authorization violation", why, err)
	}
}

// Receive subscribes, and returns a function that waits for the next message.
func Receive(t *testing.T, nc *nats.Conn, subj string) func(d time.Duration) string {
	t.Helper()
	sub, err := nc.SubscribeSync(subj)
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	return func(d time.Duration) string {
		m, err := sub.NextMsg(d)
		if err != nil {
			return err.Error()
		}
		return m.Subject + " " + string(m.Data)
	}
}

// Publish sends a message and waits until the server has it.
func Publish(t *testing.T, nc *nats.Conn, subj, text string) {
	t.Helper()
	if err := errors.Join(nc.Publish(subj, []byte(text)), nc.Flush()); err != nil {
		t.Fatal(err)
	}
}

// WantResponse sends a request, and checks that the response contains want.
func WantResponse(t *testing.T, nc *nats.Conn, subj, body, want string) {
	t.Helper()
	m, err := nc.Request(subj, []byte(body), Patience)
	if err != nil {
		t.Fatalf("%s: %v", subj, err)
	}
	if !strings.Contains(string(m.Data), want) {
		t.Errorf("%s: want %s in %s", subj, want, m.Data)
	}
}

// WatchErrors returns an option for a client, and a function that checks that the server has disconnected the client with
// an error.
func WatchErrors() (func(*testing.T, error), nats.Option) {
	errs := make(chan error, 10)
	return func(t *testing.T, want error) {
		t.Helper()
		select {
		case err := <-errs:
			if !errors.Is(err, want) {
				t.Errorf("the client gets %v, want %v", err, want)
			}
		case <-time.After(Patience):
			t.Errorf("the client is not told %v", want)
		}
	}, nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { errs <- err })
}

// Must returns a function that takes the results of a call, and fails the test if there is an error.
func Must[T any](t *testing.T) func(v T, err error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}
