package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/ops/migrate"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// migrationSides starts two servers. The first has the stream ORDERS with three messages.
func migrationSides(t *testing.T) (from, to *testkit.Server) {
	t.Helper()
	from = testkit.Start(t, &server.Options{JetStream: true, StoreDir: t.TempDir()})
	nc, err := nats.Connect(from.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if _, err := nc.Request("$JS.API.STREAM.CREATE.ORDERS", []byte(`{"name":"ORDERS","subjects":["orders"]}`), patience); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := nc.Request("orders", []byte("order"), patience); err != nil {
			t.Fatal(err)
		}
	}
	return from, testkit.Start(t, &server.Options{JetStream: true, StoreDir: t.TempDir()})
}

// TestMigrateOnTerminal: the user sees the progress, and presses Enter to switch over.
func TestMigrateOnTerminal(t *testing.T) {
	screen, tty := openTerminal(t)
	from, to := migrationSides(t)
	ended := make(chan error, 1)
	go func() {
		ended <- runMigrate([]string{"--from", from.ClientURL(), "--to", to.ClientURL()}, tty, tty, tty)
	}()
	seen, buf := "", make([]byte, 1000)
	read := func(until string) {
		for !strings.Contains(seen, until) {
			n, err := screen.Read(buf)
			if err != nil {
				t.Fatalf("%v, after %q", err, seen)
			}
			seen += string(buf[:n])
		}
	}
	read("Press Enter")
	if _, err := screen.WriteString("\n"); err != nil {
		t.Fatal(err)
	}
	read("All streams have moved")
	if err := <-ended; err != nil || !strings.Contains(seen, "] ORDERS: ") || !strings.Contains(seen, "Moved ORDERS: 3 messages") {
		t.Errorf("%v, and the terminal shows %q", err, seen)
	}
}

// TestMigrateInJSON: a program gets the final state of the streams, and switches over with a flag.
func TestMigrateInJSON(t *testing.T) {
	from, to := migrationSides(t)
	for _, c := range []struct{ flag, state string }{{"--dry-run", "to move"}, {"--switch=false", "to move"}, {"--switch", "moved"}} {
		stdout, stderr, code := once(t, "migrate", "--json", c.flag, "--from", from.ClientURL(), "--to", to.ClientURL())
		var got migrate.Report
		err := json.Unmarshal([]byte(stdout), &got)
		want := []migrate.StreamReport{{Name: "ORDERS", State: c.state, Messages: 3, Bytes: got.Streams[0].Bytes}}
		if err != nil || code != 0 || stderr != "" || !slices.Equal(got.Streams, want) || want[0].Bytes == 0 {
			t.Errorf("%s: %v, %q, exit code %d, %s", c.flag, err, stderr, code, stdout)
		}
	}
}
