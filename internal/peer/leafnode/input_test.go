package leafnode_test

import (
	"strings"
	"testing"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// TestLeafInput: whatever a leaf node sends, before or after its login, it can at most end its own connection.
func TestLeafInput(t *testing.T) {
	testkit.NothingLeft(t)
	h := topo.StartHub(t, "H", func(o *server.Options) { o.MaxControlLine = 4096 })
	const connect = "CONNECT {\"server_id\":\"N1\",\"name\":\"raw\",\"cluster\":\"raw\",\"headers\":true}\r\n"
	ends := map[string]string{
		"a message before the login":   "LMSG a 1\r\nx\r\n",
		"interest before the login":    "LS+ a\r\n",
		"what is not JSON":             "CONNECT {\r\n",
		"other types than expected":    "CONNECT {\"server_id\":1,\"deny_pub\":\"a\"}\r\n",
		"a client":                     "CONNECT {\"lang\":\"go\",\"verbose\":false}\r\n",
		"a line without end":           "CONNECT " + strings.Repeat("x", 1<<20),
		"denied subjects that are not": "CONNECT {\"server_id\":\"N1\",\"deny_pub\":[\"a..b\",\" \"]}\r\n",
		"a cluster name with blanks":   "CONNECT {\"server_id\":\"N1\",\"cluster\":\"a b\\r\\nRS+ x\"}\r\n",
		"a cluster name without end":   "CONNECT {\"server_id\":\"N1\",\"cluster\":\"" + strings.Repeat("x", 300) + "\"}\r\n",
		"compression, and then none":   "INFO {\"compression\":\"s2_fast\"}\r\n" + connect + "PING\r\n",
		"a route's lines":              connect + "RS+ $G a\r\n",
		"a negative size":              connect + "LMSG a -1\r\n",
		"a size beyond everything":     connect + "LMSG a 99999999999999999999\r\n",
		"more header than message":     connect + "HMSG a 9 2\r\nxx\r\n",
		"a message without subject":    connect + "LMSG 1\r\nx\r\n",
	}
	for what, text := range ends {
		t.Run(what, func(t *testing.T) {
			c := testkit.Dial(t, h.LeafNodeAddr().String())
			_ = c.TrySend([]byte(text)) // the server may stop reading
			c.Rest()
		})
	}
	to := testkit.Join(t, h.Address(), "")
	to.Send("SUB first 1\r\n")
	to.Sync()
	c := testkit.Dial(t, h.LeafNodeAddr().String())
	c.Send(connect + "LMSG first 2\r\nhi\r\n") // in one write
	to.Want("MSG first 1 2", "hi")
	c = testkit.Dial(t, h.LeafNodeAddr().String())
	c.Send(connect + "LS+ a..b\r\nLS+ > q 99999999999\r\nLS- never\r\nLS+ ok\r\nLS+ ok\r\n")
	c.Sync()
	from := testkit.Join(t, h.Address(), "")
	from.Send("PUB ok 1\r\nx\r\n")
	from.Sync()
	for line := c.Line(); !strings.HasPrefix(line, "LMSG ok"); line = c.Line() {
	}
}

// TestLeafWithoutNames: a leaf node need not name its cluster, itself or its account. Two such connections are two leaf
// nodes, on every server of the hub.
func TestLeafWithoutNames(t *testing.T) {
	for _, connect := range []string{`{}`, `{"name":"edge"}`, `{"server_id":"N1"}`} {
		h := hubs(t, 2, nil)
		var leaves [2]*testkit.Client
		for i := range leaves {
			leaves[i] = testkit.Dial(t, h[0].LeafNodeAddr().String())
			leaves[i].Send("CONNECT %s\r\nLS+ to.%d\r\n", connect, i)
			leaves[i].Sync()
		}
		from := testkit.Join(t, h[1].Address(), "")
		from.Reached(leaves[0], "to.0")
		from.Reached(leaves[1], "to.1")
		if !strings.Contains(connect, "server_id") {
			leaves[0].Send("LMSG to.1 1\r\nx\r\n")
			leaves[1].Want("LMSG to.1 1", "x")
		}
	}
}
