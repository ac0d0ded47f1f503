package server_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// relayed is a supercluster in operator mode. What east sends to west arrives at relay, which has no clients.
type relayed struct {
	t                 *testing.T
	app               *testkit.Tenant
	west, relay, east *testkit.Server
}

// newRelayed starts the servers. The relay fetches JWTs from a web server, which calls fetching before it answers.
func newRelayed(t *testing.T, fetching func(*http.Request)) *relayed {
	op := testkit.NewOperator(t, nil)
	r := &relayed{t: t, app: op.Account("APP")}
	preload := testkit.Preload(r.app)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if text, ok := preload[path.Base(req.URL.Path)]; ok {
			fetching(req)
			_, _ = w.Write([]byte(text))
		}
	}))
	t.Cleanup(web.Close)
	signed := func(c, i int, o *server.Options) {
		o.Operator.JWTs, o.Operator.Resolver.Type, o.Operator.Preload = []string{op.JWT}, config.ResolverMemory, preload
		if c == 0 && i == 0 {
			o.Operator.Preload = nil
			o.Operator.Resolver.Type, o.Operator.Resolver.URL, o.Operator.Resolver.Timeout = config.ResolverURL, web.URL+"/", testkit.Patience
		}
	}
	u := topo.Supercluster{topo.StartClusterLogging(t, 1, slog.LevelDebug, topo.Supercluster{}.Member(0, 2, signed))}.Grow(t, 1, signed)
	u.WaitForGateways(t) // before west starts, so that east can only dial the relay
	u[0] = append(u[0], u[0].Start(t, 1, slog.LevelDebug, u.Member(0, 2, signed)))
	u.WaitForGateways(t)
	u[0].WaitForRoutes(t, 4)
	r.relay, r.west, r.east = u[0][0], u[0][1], u[1][0]
	return r
}

func (r *relayed) connect(s *testkit.Server) *nats.Conn {
	r.t.Helper()
	nc, err := nats.Connect(s.ClientURL(), r.app.User("u", nil).Option(), nats.NoReconnect(), nats.Timeout(testkit.Patience))
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(nc.Close)
	return nc
}

// reach subscribes at one client, and publishes at another until a message arrives.
func (r *relayed) reach(from, to *nats.Conn) *nats.Subscription {
	r.t.Helper()
	sub, err := to.SubscribeSync("news")
	if err != nil {
		r.t.Fatal(err)
	}
	testkit.Eventually(r.t, "a message from the other cluster", func() bool {
		if err := from.Publish("news", nil); err != nil {
			r.t.Fatal(err)
		}
		_, err := sub.NextMsg(10 * time.Millisecond)
		return err == nil
	})
	return sub
}

// TestAccountWithoutClientsIsRelayed: a server loads an account that only its peers use, keeps it while they have
// interest, and loads it again when their interest returns.
func TestAccountWithoutClientsIsRelayed(t *testing.T) {
	t.Parallel()
	r := newRelayed(t, func(*http.Request) {})
	west, east := r.connect(r.west), r.connect(r.east)
	sub := r.reach(east, west)
	if r.relay.SweepAccount(r.app.ID); !r.relay.AccountLoaded(r.app.ID) {
		t.Fatal("the account is unloaded while another server has interest")
	}
	if err := sub.Unsubscribe(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the account is unloaded without interest", func() bool {
		r.relay.SweepAccount(r.app.ID)
		return !r.relay.AccountLoaded(r.app.ID)
	})
	r.reach(east, west)
	testkit.Eventually(t, "the account is loaded again", func() bool { return r.relay.AccountLoaded(r.app.ID) })
}

// TestReplyWhileAccountLoads: a server passes on a reply from another cluster while it is still fetching the account.
// Interest that arrived meanwhile is announced afterwards.
func TestReplyWhileAccountLoads(t *testing.T) {
	t.Parallel()
	answer := make(chan struct{})
	r := newRelayed(t, func(req *http.Request) {
		select {
		case <-answer:
		case <-req.Context().Done():
		}
	})
	release := sync.OnceFunc(func() { close(answer) })
	defer release()
	west, east := r.connect(r.west), r.connect(r.east)
	early, err := west.SubscribeSync("early")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := east.Subscribe("service", func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil {
		t.Fatal(err)
	}
	r.reach(west, east) // so the subscription before it is known, too
	if _, err := west.Request("service", nil, testkit.Patience); err != nil {
		t.Fatal("no reply while the account loads:", err)
	}
	release()
	r.reach(east, west)
	testkit.Eventually(t, "a message for the early subscription", func() bool {
		if err := east.Publish("early", nil); err != nil {
			t.Fatal(err)
		}
		_, err := early.NextMsg(10 * time.Millisecond)
		return err == nil
	})
}
