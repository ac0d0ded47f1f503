package leafnode_test

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/config"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestLeafMonitoring: /varz, /accstatz and /metrics report leaf nodes and hubs, including a hub that cannot be reached.
func TestLeafMonitoring(t *testing.T) {
	monitored := func(o *server.Options) { o.HTTPHost, o.HTTPPort = "127.0.0.1", -1 }
	h := topo.StartHub(t, "H", monitored)
	l := topo.StartLeaf(t, "L", monitored, h)
	converse(t, testkit.Join(t, h.Address(), ""), testkit.Join(t, l.Address(), ""), "svc")
	var up, down sysapi.Varz
	h.Page(t, "/varz", &up)
	l.Page(t, "/varz", &down)
	if up.Leafs != 1 || up.LeafNode.Port == 0 || len(up.LeafNode.Remotes) > 0 {
		t.Errorf("the hub says %+v", up.LeafNode)
	}
	if r := down.LeafNode.Remotes; down.Leafs != 1 || len(r) != 1 || !r[0].Connected || r[0].Since.IsZero() || r[0].LocalAccount != "$G" || r[0].URLs[0] != h.LeafNodeAddr().String() {
		t.Errorf("the leaf node says %+v", r)
	}
	var stats sysapi.Accstatz
	h.Page(t, "/accstatz", &stats)
	if a := stats.Accounts[0]; a.LeafNodes != 1 || a.TotalConns != a.Conns+1 || a.Sent.Leafs.Msgs == 0 || a.Received.Leafs.Msgs == 0 {
		t.Errorf("its account has %+v", a)
	}
	at := h.LeafNodeAddr().String()
	h.Shutdown()
	testkit.Eventually(t, "the metrics say that the hub is out of reach", func() bool {
		text := l.Text(t, "/metrics")
		return strings.Contains(text, `leafnode_hub_up{account="$G",hub="`+at+`"} 0`) && strings.Contains(text, "leafnode_hub_error{")
	})
}

// TestLeafEvents: the system account gets events when leaf nodes connect and disconnect, on both sides.
func TestLeafEvents(t *testing.T) {
	observed := func(o *server.Options) {
		o.Accounts = []*server.Account{{Name: "A"}, {Name: "S"}}
		o.SystemAccount = "S"
		o.Auth.Users = []*authn.User{{Name: "s", Password: "s", Account: "S"}, {Name: "a", Password: "a", Account: "A"}}
	}
	h := topo.StartHub(t, "H", observed)
	up := testkit.Join(t, h.Address(), `"user":"s","pass":"s"`)
	up.Send("SUB $SYS.ACCOUNT.A.CONNECT 1\r\nSUB $SYS.ACCOUNT.A.DISCONNECT 2\r\nSUB $SYS.ACCOUNT.A.LEAFNODE.CONNECT 3\r\n")
	up.Sync()
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		observed(o)
		o.LeafNodes.Remotes[0].Account = "A"
		o.LeafNodes.Remotes[0].URLs[0].User = url.UserPassword("a", "a")
	}, h)
	for _, want := range [][2]string{{"MSG $SYS.ACCOUNT.A.CONNECT 1", `"name":"L"`}, {"MSG $SYS.ACCOUNT.A.LEAFNODE.CONNECT 3", `"acc":"A"`}} {
		if line, text := up.Line(), up.Line(); !strings.HasPrefix(line, want[0]) || !strings.Contains(text, want[1]) {
			t.Fatalf("got %s %s, want %q", line, text, want)
		}
	}
	down := testkit.Join(t, l.Address(), `"user":"s","pass":"s"`)
	down.Send("SUB $SYS.ACCOUNT.A.DISCONNECT 1\r\n")
	down.Sync()
	h.Shutdown()
	if line, text := down.Line(), down.Line(); !strings.HasPrefix(line, "MSG $SYS.ACCOUNT.A.DISCONNECT 1") || !strings.Contains(text, `"kind":"Leafnode"`) {
		t.Errorf("the leaf node's clients get %s %s", line, text)
	}
}

// TestHealthOfRemotes: /healthz fails without a hub only if it is asked to, and never shows credentials.
func TestHealthOfRemotes(t *testing.T) {
	h := topo.StartHub(t, "H", nil)
	at := h.LeafNodeAddr().String()
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		o.HTTPHost, o.HTTPPort, o.LeafNodes.Remotes[0].URLs[0].User = "127.0.0.1", -1, url.User("token")
		o.LeafNodes.Remotes = append(o.LeafNodes.Remotes, &config.RemoteLeaf{URLs: []*url.URL{{Scheme: "nats", Host: "127.0.0.1:1"}}, Disabled: true})
	}, h)
	const path = "/healthz?js-server-only=1&leaf-remotes-connected=1"
	health := func(path string) (code int, page sysapi.Healthz) {
		resp := testkit.Must[*http.Response](t)(http.Get("http://" + l.MonitorAddr().String() + path))
		defer func() { _ = resp.Body.Close() }()
		if err := json.NewDecoder(resp.Body).Decode(&page); err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, page
	}
	testkit.Eventually(t, "it is healthy", func() bool { code, _ := health(path); return code == http.StatusOK })
	h.Shutdown()
	testkit.Eventually(t, "it is unavailable", func() bool { code, _ := health(path); return code == http.StatusServiceUnavailable })
	want := `leafnode remote for account "$G" (urls=["nats-leaf://` + at + `"]) is not connected`
	if _, page := health(path); page.Error != want {
		t.Errorf("got %+v, want %s", page, want)
	}
	if _, page := health(path + "&details=1"); page.Status != sysapi.HealthUnavailable || len(page.Errors) != 1 || page.Errors[0].Error != want {
		t.Errorf("with details: %+v", page)
	}
	if code, page := health("/healthz"); code != http.StatusOK {
		t.Errorf("without the flag: %+v", page)
	}
}
