package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

func TestClientsAreBalancedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]bool{"": false, "balance_clients: false": false, "balance_clients: true": true} {
		path := filepath.Join(t.TempDir(), "server.conf")
		text := "listen: \"127.0.0.1:-1\"\ncluster {\nname: C\nlisten: \"127.0.0.1:-1\"\n" + setting + "\n}\n"
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		o, err := LoadOptions(path)
		if err != nil {
			t.Fatal(err)
		}
		s, err := New(o, WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Shutdown)
		if err := s.Start(); err != nil {
			t.Fatal(err)
		}
		if got := s.rebalances(s.opts.Load()); got != want {
			t.Errorf("with %q, the server balances clients: %v", setting, got)
		}
	}
}
