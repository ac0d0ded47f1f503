package leafnode_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// limitedHub returns a hub whose account A has limits. The user is "a".
func limitedHub(t *testing.T, limits config.Account) *testkit.Server {
	t.Helper()
	limits.Name = "A"
	return topo.StartHub(t, "H", func(o *server.Options) {
		o.Accounts = []*config.Account{&limits}
		o.Auth.Users = []*authn.User{{Name: "a", Password: "a", Account: "A"}}
	})
}

// asA returns a remote with the user "a". With center, it acts as the hub.
func asA(h *testkit.Server, center bool) *config.RemoteLeaf {
	r := topo.RemoteTo(h)
	r.Hub = center
	r.URLs[0].User = url.UserPassword("a", "a")
	return r
}

// eachWay runs a test with a remote that is a leaf node, and with one that acts as the hub. The limits of its user
// apply to both.
func eachWay(t *testing.T, test func(t *testing.T, center bool)) {
	t.Run("leaf", func(t *testing.T) { test(t, false) })
	t.Run("hub", func(t *testing.T) { test(t, true) })
}

// TestLeafPayloadLimit: messages that are too large for the user's account are not sent by the other server, and the
// connection stays open.
func TestLeafPayloadLimit(t *testing.T) { eachWay(t, testLeafPayloadLimit) }

func testLeafPayloadLimit(t *testing.T, center bool) {
	h := limitedHub(t, config.Account{MaxPayload: 100})
	l := topo.StartLeaf(t, "L", func(o *server.Options) { o.LeafNodes.Remotes = []*config.RemoteLeaf{asA(h, center)} }, h)
	up, down := testkit.Join(t, h.Address(), `"user":"a","pass":"a"`), testkit.Join(t, l.Address(), "")
	up.Send("SUB x 1\r\n")
	up.Sync()
	down.Reached(up, "x")
	for _, n := range []int{101, 100, 2} {
		down.Send("PUB x %d\r\n%s\r\n", n, strings.Repeat("a", n))
	}
	l.Log.Wait(t, `A message to "x" has 101 bytes, but the other server takes 100 at most`)
	up.Want("MSG x 1 100", strings.Repeat("a", 100), "MSG x 1 2", "aa")
	if n := h.Log.Count("Leafnode connection created"); n != 1 {
		t.Errorf("the leaf node has connected %d times", n)
	}
}

// TestLeafSubscriptionLimit: the limit for subscriptions applies to a leaf node like to a client. If it is exceeded,
// the connection stays open, and new subscriptions are accepted once others have ended.
func TestLeafSubscriptionLimit(t *testing.T) { eachWay(t, testLeafSubscriptionLimit) }

func testLeafSubscriptionLimit(t *testing.T, center bool) {
	h := limitedHub(t, config.Account{MaxSubscriptions: 20})
	l := topo.StartLeaf(t, "L", func(o *server.Options) { o.LeafNodes.Remotes = []*config.RemoteLeaf{asA(h, center)} }, h)
	up, down := testkit.Join(t, h.Address(), `"user":"a","pass":"a"`), testkit.Join(t, l.Address(), "")
	for i := range 30 {
		down.Send("SUB s.%d %d\r\n", i, i)
	}
	down.Sync()
	h.Log.Wait(t, "maximum subscriptions exceeded")
	l.Log.Wait(t, "maximum subscriptions exceeded")
	for i := range 30 {
		down.Send("UNSUB %d\r\n", i)
	}
	down.Sync()
	converse(t, up, down, "again")
	if n := h.Log.Count("Leafnode connection created"); n != 1 {
		t.Errorf("the leaf node has connected %d times", n)
	}
}

// TestLeafCountLimit: max_leafnodes applies to all connections to the port, including those that act as the hub.
func TestLeafCountLimit(t *testing.T) {
	h := limitedHub(t, config.Account{MaxLeafNodes: 1})
	topo.StartLeaf(t, "L0", func(o *server.Options) { o.LeafNodes.Remotes = []*config.RemoteLeaf{asA(h, false)} }, h)
	for i, center := range []bool{false, true} {
		r := asA(h, center)
		l := testkit.Start(t, &server.Options{ServerName: fmt.Sprint("L", i+1), LeafNodes: config.LeafNodes{Remotes: []*config.RemoteLeaf{r}}})
		testkit.Eventually(t, "it is refused", func() bool { return h.Log.Count("as many leaf nodes as max_leafnodes allows") > i })
		if l.NumLeafNodes() > 0 {
			t.Error("one leaf node too many is connected")
		}
	}
}

// TestConsumerPassesTooLargeMessage: a job that cannot cross the connection does not block the next one, and stays
// unacknowledged.
func TestConsumerPassesTooLargeMessage(t *testing.T) {
	h := limitedHub(t, config.Account{MaxPayload: 1000})
	l := topo.StartLeaf(t, "L", func(o *server.Options) {
		o.LeafNodes.Remotes, o.JetStream, o.StoreDir = []*config.RemoteLeaf{asA(h, false)}, true, t.TempDir()
	}, h)
	up, down := testkit.Join(t, h.Address(), `"user":"a","pass":"a"`), testkit.Join(t, l.Address(), "")
	up.Send("SUB x 1\r\n")
	up.Sync()
	down.Reached(up, "x")
	js := testkit.Must[nats.JetStreamContext](t)(testkit.Connect(t, l).JetStream(nats.MaxWait(testkit.Patience)))
	testkit.Must[*nats.StreamInfo](t)(js.AddStream(&nats.StreamConfig{Name: "S", Subjects: []string{"job"}}))
	for _, body := range []string{strings.Repeat("a", 1001), "next"} {
		testkit.Must[*nats.PubAck](t)(js.Publish("job", []byte(body)))
	}
	testkit.Must[*nats.ConsumerInfo](t)(js.AddConsumer("S", &nats.ConsumerConfig{Durable: "c", DeliverSubject: "x", AckPolicy: nats.AckExplicitPolicy}))
	if line, body := up.Line(), up.Line(); body != "next" {
		t.Fatalf("read %q and %q, want the second job", line, body)
	}
	if info := testkit.Must[*nats.ConsumerInfo](t)(js.ConsumerInfo("S", "c")); info.NumAckPending != 2 {
		t.Errorf("%d jobs wait for their acknowledgement, want both", info.NumAckPending)
	}
}
