package oidc_test

import (
	"log/slog"
	"net/url"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/oidc"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestKeysAreRefreshed: a withdrawn key stops working although nobody has logged in since. While the issuer is down, the
// known keys remain valid.
func TestKeysAreRefreshed(t *testing.T) {
	t.Parallel()
	i := testkit.NewIssuer(t)
	synctest.Test(t, func(t *testing.T) {
		group, entry := task.NewGroup("test"), &authn.OIDC{Issuer: i.URL, Audience: "nats"}
		defer group.Close()
		var withdrawn atomic.Int64
		v := testkit.Must[*oidc.Verifier](t)(oidc.New([]*authn.OIDC{entry}, nil, oidc.Host{
			Group: group, Log: slog.New(slog.DiscardHandler), Withdrawn: func() { withdrawn.Add(1) },
		}))
		want := func(what, token string, after time.Duration, valid bool, withdrawals int64) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if n := withdrawn.Load(); n != withdrawals {
				t.Errorf("%s: %d withdrawals were reported, want %d", what, n, withdrawals)
			}
			if _, err := v.Verify(t.Context(), entry, token); (err == nil) != valid {
				t.Errorf("%s: %v, want valid: %t", what, err, valid)
			}
		}
		first := i.Token(nil)
		want("a new token", first, 0, true, 0)
		want("after a refresh", first, 6*time.Minute, true, 0)
		i.NewKey()
		second := i.Token(nil)
		want("a withdrawn key", first, 5*time.Minute, false, 1)
		i.Down.Store(true)
		i.NewKey()
		want("while the issuer is down", second, 10*time.Minute, true, 1)
		i.Down.Store(false)
		want("when it is back", second, 30*time.Second, false, 2)

		v.Retire(nil)
		synctest.Wait()
		if n := group.Count(); n > 0 {
			t.Errorf("%d goroutines remain after the issuer was removed", n)
		}
	})
}

// TestWithdrawnKeyEndsConnections: clients and leaf nodes do not stay until their tokens expire.
func TestWithdrawnKeyEndsConnections(t *testing.T) {
	t.Parallel()
	i, _, o := singleSignOn(t)
	o = o.Clone()
	o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1
	hub := testkit.Start(t, o)
	claims := map[string]any{"sub": "ann", "not": "x", "team": "RED"}
	old := testkit.Connect(t, hub, nats.Token(i.Token(claims)), nats.NoReconnect())
	bystander := testkit.Connect(t, hub, nats.UserInfo("u", "p"), nats.NoReconnect())
	testkit.Start(t, &server.Options{LeafNodes: server.LeafNodes{Remotes: []*server.RemoteLeaf{{
		URLs: []*url.URL{{Scheme: "nats-leaf", Host: hub.LeafNodeAddr().String(), User: url.UserPassword("edge", i.Token(claims))}},
	}}}})
	testkit.Eventually(t, "the leaf node is connected", func() bool { return hub.NumLeafNodes() == 1 })
	i.NewKey()
	var fresh *nats.Conn
	token := nats.Token(i.Token(claims))
	testkit.Eventually(t, "a token with the new key makes the server fetch it", func() bool {
		var err error
		fresh, err = nats.Connect(hub.ClientURL(), token, nats.NoReconnect())
		return err == nil
	})
	defer fresh.Close()
	testkit.Eventually(t, "connections with the old key are closed", func() bool { return old.IsClosed() && hub.NumLeafNodes() == 0 })
	for _, nc := range []*nats.Conn{fresh, bystander} {
		if err := nc.Flush(); err != nil {
			t.Errorf("another connection was closed: %v", err)
		}
	}
}
