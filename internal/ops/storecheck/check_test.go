package storecheck_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/ops/storecheck"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestRun: the directory comes from the configuration, and damage is an error. cmd/dunlin checks and repairs the
// stores of earlier versions.
func TestRun(t *testing.T) {
	dir := t.TempDir()
	s := testkit.Start(t, &server.Options{JetStream: true, StoreDir: dir})
	nc, err := nats.Connect(s.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	for _, m := range [][2]string{{"$JS.API.STREAM.CREATE.ORDERS", `{"name":"ORDERS"}`}, {"ORDERS", "first order"}, {"ORDERS", "second"}, {"ORDERS", "third"}} {
		if _, err := nc.Request(m[0], []byte(m[1]), testkit.Patience); err != nil {
			t.Fatal(err)
		}
	}
	s.Shutdown()
	o := &storecheck.Options{ConfigFile: filepath.Join(t.TempDir(), "dunlin.conf")}
	if err := os.WriteFile(o.ConfigFile, fmt.Appendf(nil, "jetstream { store_dir: %q }", dir), 0o600); err != nil {
		t.Fatal(err)
	}
	check := func(out *os.File) error { return storecheck.Run(t.Context(), o, out, out) }
	if text, err := testkit.Output(t, check); err != nil || !regexp.MustCompile(`\n\$G +ORDERS .* ok\n`).MatchString(text) {
		t.Errorf("%v\n%s", err, text)
	}
	journals, err := filepath.Glob(filepath.Join(dir, "streams/journal/*.journal"))
	if err != nil || len(journals) == 0 {
		t.Fatalf("no journal: %v", err)
	}
	stored, err := os.ReadFile(journals[0])
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(journals[0], bytes.Replace(stored, []byte("first order"), []byte("First order"), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	if text, err := testkit.Output(t, check); !strings.Contains(fmt.Sprint(err), "some data is damaged") || !strings.Contains(text, journals[0]) {
		t.Errorf("a changed byte in the journal: %v\n%s", err, text)
	}
}
