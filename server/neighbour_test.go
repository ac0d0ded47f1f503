package server_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"dunlin/internal/core/perm"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// stuck is a log handler that blocks on the first line about a publish violation until pass is closed.
type stuck struct {
	testkit.Log
	once     sync.Once
	at, pass chan struct{}
}

func (l *stuck) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "Publish Violation") {
		l.once.Do(func() { close(l.at); <-l.pass })
	}
	return nil
}

// TestNobodyWaitsForAnothersBatch: if the messages of one client take the server long, they do not delay those of
// others to the same subscriber.
func TestNobodyWaitsForAnothersBatch(t *testing.T) {
	t.Parallel()
	log := &stuck{at: make(chan struct{}), pass: make(chan struct{})}
	o := withUsers(testkit.Local(nil), "slow", "quick")
	o.Auth.Users[0].Permissions = &perm.Permissions{Publish: &perm.Subjects{Deny: []string{"no"}}}
	s, err := server.New(o, server.WithLogger(slog.New(log)))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Shutdown)
	defer close(log.pass)
	addr := s.Addr().String()
	sub, slow, quick := testkit.Join(t, addr, as("quick")), testkit.Join(t, addr, as("slow")), testkit.Join(t, addr, as("quick"))
	sub.SeePings = true
	sub.Want("PING") // the next PING, which would flush waiting messages, comes after two minutes
	sub.Send("PONG\r\nSUB x 1\r\n")
	sub.Sync()
	slow.Send("PUB x 1\r\n1\r\nPUB no 0\r\n\r\n")
	<-log.at
	for began := time.Now(); time.Since(began) < 10*time.Millisecond; { // otherwise its message would be delivered in the same batch
		quick.Sync()
	}
	quick.Send("PUB x 1\r\n2\r\n")
	sub.Want("MSG x 1 1", "1", "MSG x 1 1", "2")
}
