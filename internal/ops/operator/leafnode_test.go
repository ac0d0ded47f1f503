package operator_test

import (
	"net/url"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestSignedLeaf: a leaf node logs in with a credentials file, and is disconnected when its JWT is revoked.
func TestSignedLeaf(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	sys, a := op.Account("SYS"), op.Account("A")
	o := testkit.OperatorOptions(op, sys, a)
	o.SystemAccount = sys.ID
	o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1
	hub := testkit.Start(t, o)
	u := a.User("edge", nil)
	edge := testkit.Start(t, &server.Options{LeafNodes: server.LeafNodes{Remotes: []*server.RemoteLeaf{{
		URLs: []*url.URL{{Scheme: "nats-leaf", Host: hub.LeafNodeAddr().String()}}, Credentials: u.File(),
	}}}})
	next := testkit.Receive(t, testkit.Connect(t, hub, a.User("x", nil).Option()), "x")
	there := testkit.Connect(t, edge)
	testkit.Eventually(t, "a message of the leaf node", func() bool {
		testkit.Publish(t, there, "x", "1")
		return next(50*time.Millisecond) == "x 1"
	})

	admin := testkit.Connect(t, hub, sys.User("admin", nil).Option())
	a.Claims.Revocations = jwt.RevocationList{u.ID: time.Now().Unix()}
	testkit.WantResponse(t, admin, "$SYS.REQ.ACCOUNT."+a.ID+".CLAIMS.UPDATE", a.JWT(), "jwt updated")
	testkit.Eventually(t, "the end of the leaf node", func() bool { return hub.NumLeafNodes() == 0 })
	hub.Log.Wait(t, "user authentication revoked", u.ID)
}

// TestSignedLeafReload: a reload with a revocation disconnects the leaf node.
func TestSignedLeafReload(t *testing.T) {
	testkit.NothingLeft(t)
	op := testkit.NewOperator(t, nil)
	a := op.Account("A")
	o := testkit.OperatorOptions(op, a)
	o.LeafNodes.Host, o.LeafNodes.Port = "127.0.0.1", -1
	hub := testkit.Start(t, o)
	u := a.User("edge", nil)
	testkit.Start(t, &server.Options{LeafNodes: server.LeafNodes{Remotes: []*server.RemoteLeaf{{
		URLs: []*url.URL{{Scheme: "nats-leaf", Host: hub.LeafNodeAddr().String()}}, Credentials: u.File(),
	}}}})
	testkit.Eventually(t, "the leaf node", func() bool { return hub.NumLeafNodes() == 1 })

	a.Claims.Revocations = jwt.RevocationList{u.ID: time.Now().Unix()}
	o = o.Clone()
	o.Operator.Preload = testkit.Preload(a)
	if err := hub.ReloadOptions(testkit.Local(o)); err != nil {
		t.Fatal(err)
	}
	hub.Log.Wait(t, "user authentication revoked", u.ID)
	testkit.Eventually(t, "the end of the leaf node", func() bool { return hub.NumLeafNodes() == 0 })
}
