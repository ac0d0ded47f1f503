package route_test

import (
	"slices"
	"strings"
	"testing"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// olderRoute starts a hub, and connects to it like nats-server 2.9.
func olderRoute(t *testing.T) (*testkit.Server, *testkit.Client) {
	t.Helper()
	h := topo.StartHub(t, "H", func(o *server.Options) { o.Cluster = config.Cluster{Name: "C", Host: "127.0.0.1", Port: -1} })
	old := testkit.Open(t, h.ClusterAddr().String())
	old.Send(`CONNECT {"headers":true,"name":"NOLD","cluster":"C","lnoc":true}` + "\r\n" +
		`INFO {"server_id":"NOLD","server_name":"old","version":"2.9.25","proto":1,"host":"127.0.0.1","port":1,"headers":true,"max_payload":1048576,"cluster":"C","lnoc":true}` + "\r\n")
	old.Sync()
	return h, old
}

// TestOlderServerWithdraws: interest ends with LS- or RS-, whichever origin it was announced with.
func TestOlderServerWithdraws(t *testing.T) {
	h, old := olderRoute(t)
	from := testkit.Join(t, h.Address(), "")
	sent := func() int {
		old.Sync()
		from.Send("PUB a 0\r\n\r\n")
		from.Sync()
		return len(slices.DeleteFunc(old.Sync(), func(line string) bool { return !strings.HasPrefix(line, "RMSG $G a ") }))
	}
	for _, c := range [][2]string{
		{"LS+ X $G a", "LS- $G a"},
		{"LS+ X $G a", "RS- $G a"},
		{"RS+ $G a", "LS- $G a"},
		{"LS+ X $G a q 1\r\nRS+ $G a q 2\r\nLS+ Y $G a q 3", "LS- $G a q"},
	} {
		old.Send("%s\r\n", c[0])
		testkit.Eventually(t, "a message follows "+c[0], func() bool { return sent() == 1 })
		if old.Send("%s\r\n", c[1]); sent() > 0 {
			t.Errorf("%q does not end %q", c[1], c[0])
		}
	}
}

// TestOlderServerIsToldTheSum: its subscription lasts as long as a client or any leaf node is interested.
func TestOlderServerIsToldTheSum(t *testing.T) {
	h, old := olderRoute(t)
	client, leaf := testkit.Join(t, h.Address(), ""), testkit.Dial(t, h.LeafNodeAddr().String())
	leaf.Send("CONNECT {\"cluster\":\"X\"}\r\n")
	for _, step := range []struct {
		by         *testkit.Client
		line, want string
	}{
		{leaf, "LS+ a q 2", "RS+ $G a q 2"},
		{client, "SUB a q 1", "RS+ $G a q 3"},
		{client, "UNSUB 1", "RS+ $G a q 2"},
		{leaf, "LS- a q", "RS- $G a q"},
		{leaf, "LS+ $LDS.leaf", "LS+ X $G $LDS.leaf"},
		{leaf, "LS- $LDS.leaf", "RS- $G $LDS.leaf"},
	} {
		step.by.Send("%s\r\n", step.line)
		got := old.Line()
		for !strings.Contains(got, " $G ") {
			got = old.Line()
		}
		if got != step.want {
			t.Fatalf("after %q: got %q, want %q", step.line, got, step.want)
		}
	}
}
