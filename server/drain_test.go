package server_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// slowLameDuck delays the start of lame duck mode, as a busy machine would.
type slowLameDuck struct{ testkit.Log }

func (l *slowLameDuck) Handle(ctx context.Context, r slog.Record) error {
	if strings.HasPrefix(r.Message, "Entering lame duck mode") {
		ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		<-ctx.Done()
	}
	return nil
}

// TestDrainAnswersWithItsPortsClosed: a count of zero clients means nothing while new ones can still connect.
func TestDrainAnswersWithItsPortsClosed(t *testing.T) {
	opts := testkit.Local(&server.Options{})
	s, err := server.New(opts, server.WithLogger(slog.New(new(slowLameDuck))))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Shutdown()
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	if err := s.RequestDrain(); err != nil || s.Addr() != nil {
		t.Errorf("error %v; the server still listens on %v", err, s.Addr())
	}
}
