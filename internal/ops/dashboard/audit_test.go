package dashboard_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/server"
	"dunlin/servertest"
)

// TestAuditOfACluster: each server reports the findings for all servers. One that an operator has drained is only worth a
// note.
func TestAuditOfACluster(t *testing.T) {
	t.Parallel()
	servers := servertest.RunCluster(t, nil)
	nc, err := nats.Connect(servers[0].Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := nc.JetStream()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.AddStream(&nats.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}}); err != nil {
		t.Fatal(err)
	}
	for _, s := range servers {
		awaitFindings(t, s, "", "stream-unlimited: ORDERS: 0 bytes in 0 messages", "stream-single-replica: ORDERS: only on "+leaderOf(t, js))
	}
	servers[2].Drain()
	awaitFindings(t, servers[0], "server-", "server-drained: n3: 0 connections left")
}

// awaitFindings waits until the findings that begin with prefix are exactly those in want. A cluster that has just
// started, or is busy, has others for a moment.
func awaitFindings(t *testing.T, s *server.Server, prefix string, want ...string) {
	t.Helper()
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	for end := time.Now().Add(30 * time.Second); ; <-look.C {
		got := slices.DeleteFunc(auditOf(t, s), func(f string) bool { return !strings.HasPrefix(f, prefix) })
		if slices.Equal(got, want) {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%s has found %q, want %q", s.Name(), got, want)
		}
	}
}

func leaderOf(t *testing.T, js nats.JetStreamContext) string {
	t.Helper()
	info, err := js.StreamInfo("ORDERS")
	if err != nil {
		t.Fatal(err)
	}
	return info.Cluster.Leader
}

// auditOf returns a server's findings, except that this machine's disk is nearly full. It returns nothing unless all
// three servers have responded.
func auditOf(t *testing.T, s *server.Server) (found []string) {
	t.Helper()
	answer, err := http.Get("http://" + s.MonitorAddr().String() + "/auditz")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	var report struct {
		Servers  []string
		Findings []struct {
			Check  string
			Places []string
		}
	}
	if err := json.NewDecoder(answer.Body).Decode(&report); err != nil || answer.StatusCode != http.StatusOK {
		t.Fatalf("%s: %v", answer.Status, err)
	}
	if len(report.Servers) != 3 {
		return nil
	}
	for _, f := range report.Findings {
		if f.Check != "disk-nearly-full" {
			found = append(found, f.Check+": "+f.Places[0])
		}
	}
	return found
}
