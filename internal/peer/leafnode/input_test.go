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
		"no name at all":               "CONNECT {}\r\n",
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
