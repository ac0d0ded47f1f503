package gateway_test

import (
	"testing"
	"time"

	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestGatewayMessages sends a message and a request between two clusters of one server each.
func TestGatewayMessages(t *testing.T) {
	u := topo.StartSupercluster(t, 2, 1, nil)
	u.WaitForGateways(t)
	a, b := testkit.Join(t, u[0][0].Address(), ""), testkit.Join(t, u[1][0].Address(), "")
	b.Send("SUB svc 1\r\n")
	b.Sync()
	a.Reached(b, "svc")
	a.Send("SUB inbox.x 7\r\nPUB svc inbox.x 3\r\nask\r\n")
	b.Want("MSG svc 1 inbox.x 3", "ask")
	b.Send("PUB inbox.x 3\r\nyes\r\n")
	a.Want("MSG inbox.x 7 3", "yes")
}

// TestGatewayz checks what monitoring reports about other clusters.
func TestGatewayz(t *testing.T) {
	u := topo.StartSupercluster(t, 2, 1, func(_, _ int, o *server.Options) { o.HTTPHost, o.HTTPPort = "127.0.0.1", -1 })
	u.WaitForGateways(t)
	b := testkit.Join(t, u[1][0].Address(), "")
	b.Send("SUB a 1\r\nSUB q g 2\r\n")
	b.Sync()
	var page sysapi.Gatewayz
	testkit.Eventually(t, "A shows what B wants", func() bool {
		u[0][0].Page(t, "/gatewayz?acc_name=$G&subs=1&gw_name=B", &page)
		out := page.Outbound["B"]
		return out != nil && len(out.Accounts) == 1 && out.Accounts[0].NumSubs == 2
	})
	out := page.Outbound["B"]
	if a := out.Accounts[0]; a.NumQueueSubs != 1 || len(a.Subs) != 2 || a.InterestMode != sysapi.ModeInterestOnly {
		t.Errorf("the account is shown as %+v", a)
	}
	if page.Name != "A" || out.Configured || out.Connection.Name != u[1][0].ID() || len(page.Inbound["B"]) != 1 {
		t.Errorf("A shows %+v, to B %+v", page, out)
	}
	var none sysapi.Gatewayz
	if u[0][0].Page(t, "/gatewayz?gw_name=C", &none); len(none.Outbound)+len(none.Inbound) > 0 {
		t.Errorf("a cluster that is not there: %+v", none)
	}
	var v sysapi.Varz
	if u[1][0].Page(t, "/varz", &v); v.Gateway.Name != "B" || len(v.Gateway.Gateways) != 1 || len(v.Gateway.Gateways[0].URLs) != 1 {
		t.Errorf("/varz has %+v", v.Gateway)
	}
}

// TestGatewayPings: the gateway block decides when a silent cluster is closed. The server's own settings would take
// hours.
func TestGatewayPings(t *testing.T) {
	t.Parallel()
	r := topo.NewRelay(t)
	u := topo.StartSupercluster(t, 2, 1, func(c, _ int, o *server.Options) {
		if c == 0 {
			o.MaxPingsOut, o.Gateway.PingInterval, o.Gateway.MaxPingsOut = 1000, 100*time.Millisecond, 5
		} else {
			o.Gateway.Advertise = r.Addr().String()
		}
	})
	r.Aim(u[1][0].GatewayAddr())
	u.WaitForGateways(t)
	r.Hold()
	defer r.Release()
	u[0][0].Log.Wait(t, "Stale Client Connection")
}
