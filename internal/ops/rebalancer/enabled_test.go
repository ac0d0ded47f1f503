package rebalancer

import (
	"os"
	"path/filepath"
	"testing"

	"dunlin/internal/ops/config"
)

func TestClientsAreBalancedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]bool{"": false, "balance_clients: false": false, "balance_clients: true": true} {
		path := filepath.Join(t.TempDir(), "server.conf")
		text := "listen: \"127.0.0.1:-1\"\ncluster {\nname: C\nlisten: \"127.0.0.1:-1\"\n" + setting + "\n}\n"
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		o, err := config.Load(path)
		if err != nil {
			t.Fatal(err)
		}
		o.SetDefaults()
		if err := o.Validate(); err != nil {
			t.Fatal(err)
		}
		if got := Enabled(o); got != want {
			t.Errorf("with %q, the server balances clients: %v", setting, got)
		}
	}
}
