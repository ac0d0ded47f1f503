package server_test

import (
	"fmt"
	"testing"
	"time"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// dunlinRoute returns a connection from another Dunlin server to n. place says what it is for.
func dunlinRoute(t *testing.T, n *testkit.Server, place string) *testkit.Client {
	t.Helper()
	p := testkit.Open(t, n.ClusterAddr().String())
	p.Send(`CONNECT {"echo":true,"headers":true,"name":"NDUNLIN","cluster":"C","lnoc":true,"ln":true}`+"\r\n"+
		`INFO {"server_id":"NDUNLIN","server_name":"other","version":"2.15.2","proto":3,"host":"127.0.0.1","port":1,"headers":true,`+
		`"max_payload":1048576,"cluster":"C","compression":"off","lnoc":true,"dunlin":"1.0",%s} `+"\r\nPING\r\n", place)
	for p.Line() != "PONG" {
	}
	return p
}

// TestClusterAccountPicksConnection: the actions of an account's clients reach another server in their original order,
// because they all use the same connection. Other accounts use other connections.
func TestClusterAccountPicksConnection(t *testing.T) {
	n := form(t, 1, func(_ int, o *server.Options) { withUsers(withAccounts(o, "A", "orders"), "a/A", "o/orders") })
	var pool []*testkit.Client
	for i := range 3 {
		pool = append(pool, dunlinRoute(t, n[0], fmt.Sprintf(`"route_pool_size":3,"route_pool_idx":%d`, i)))
	}
	first, last := pool[0], pool[2] // in a pool of three, the two accounts use these
	first.Send("RS+ A svc\r\n")
	last.Send("RS+ orders svc\r\n")
	knows(t, n[0], 2)
	var clients []*testkit.Client
	for range 4 {
		clients = append(clients, testkit.Join(t, n[0].Address(), as("a")))
	}
	other := testkit.Join(t, n[0].Address(), as("o"))
	for i := range 100 {
		x, y := clients[i%4], clients[(i+1)%4]
		x.Send("SUB inbox.%d %d\r\n", i, i)
		x.Sync()
		y.Send("PUB svc inbox.%d 0\r\n\r\n", i)
		y.Sync()
		first.Want(fmt.Sprintf("RS+ A inbox.%d", i), fmt.Sprintf("RMSG A svc inbox.%d 0", i), "")
	}
	other.Send("PUB svc 0\r\n\r\n")
	last.Want("RMSG orders svc 0", "")
}

// TestClusterUnpinnedIsRemembered: an account that temporarily had its own connection returns to the pool. What the
// other server announces there must not be ignored as outdated.
func TestClusterUnpinnedIsRemembered(t *testing.T) {
	t.Parallel()
	n := form(t, 1, func(_ int, o *server.Options) {
		withUsers(withAccounts(o, "A"), "a/A")
		o.Cluster.Accounts, o.Cluster.PingInterval = []string{"A"}, time.Second
	})
	pool := dunlinRoute(t, n[0], `"route_pool_size":1`)
	own := dunlinRoute(t, n[0], `"route_pool_size":1,"route_account":"A"`)
	own.SeePings = true
	for range 2 { // after the first PONG, everything has been announced here, after the second one also there
		pool.Sync()
		pool.Sync() // everything requested has been answered
		for own.Line() != "PING" {
		}
		own.Send("PONG\r\n")
		own.Sync()
	}
	pool.Send("RS+ A x\r\n")
	pool.Sync()
	knows(t, n[0], 1)
}
