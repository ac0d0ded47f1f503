package conformance

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dunlin/conformance/target"

	"github.com/nats-io/nats.go"
)

// An edge consists of leaf nodes and their hub. The letters are those of a composition: in "dn/n", the hub is a cluster
// of Dunlin and nats-server, and the leaf node is a nats-server.
type edge struct {
	*cluster
	leaves []*served
}

// edges are the pairs and clusters used for the tests of leaf nodes.
func edges() []composition {
	if *real || *update {
		return []composition{"n/n", "nn/nn"}
	}
	return []composition{"d/d", "d/n", "n/d", "dd/nn", "nn/dd", "dn/d", "nd/n"}
}

// serveEdge starts the servers of an edge and waits until they can all exchange messages. Leaf node i connects to
// server i of the hub, if there is one.
func serveEdge(t *testing.T, kinds composition, s setup) *edge {
	t.Helper()
	return serveEdgeAs(t, kinds, s, s.node, "")
}

// serveEdgeAs is serveEdge for leaf nodes with their own configuration, and with more keys in their remotes.
func serveEdgeAs(t *testing.T, kinds composition, s setup, leaf, remote string) *edge {
	t.Helper()
	center, far, _ := strings.Cut(string(kinds), "/")
	var ports []int
	for range center {
		port, err := target.FreePort()
		must(t, err)
		ports = append(ports, port)
	}
	_ = t.TempDir() // this folder contains the servers' folders, and must be removed after the servers have ended
	c := &cluster{t: t, setup: s}
	t.Cleanup(c.end)
	for i := range center {
		port, err := target.FreePort()
		must(t, err)
		c.ports = append(c.ports, port)
		c.setup.node = s.node + fmt.Sprintf("\nleafnodes { listen: \"127.0.0.1:%d\" }", ports[i])
		c.add(center[i])
	}
	e := &edge{cluster: c}
	for i := range far {
		port, err := target.FreePort()
		must(t, err)
		http, err := target.FreePort()
		must(t, err)
		n := &served{t: t, binary: program(t, far[i]), config: target.Config{
			Dir: t.TempDir(), Port: port, HTTP: http,
			Text: fmt.Sprintf("server_name: L%d\nlisten: \"127.0.0.1:%d\"\nhttp: \"127.0.0.1:%d\"\n%s\nleafnodes { remotes: [{ url: \"nats-leaf://127.0.0.1:%d\"\n%s }] }\n",
				i, port, http, leaf, ports[i%len(ports)], remote),
		}}
		n.start()
		e.leaves = append(e.leaves, n)
		c.nodes = append(c.nodes, n)
	}
	known(t, c.dialAll()...)
	return e
}

// Every server publishes and subscribes. Each message arrives once on each server, in order.
func TestLeafMessages(t *testing.T) {
	over(t, edges(), func(t *testing.T, kinds composition) { messages(t, serveEdge(t, kinds, setup{}).cluster) })
}

// Requests from any server to any other get a response, and fail at once if there is no responder.
func TestLeafRequests(t *testing.T) {
	over(t, edges(), func(t *testing.T, kinds composition) {
		e := serveEdge(t, kinds, setup{})
		conns := e.dialAll()
		for i, nc := range conns {
			_, err := nc.Subscribe(fmt.Sprint("service.", i), func(m *nats.Msg) { _ = m.Respond(m.Data) })
			must(t, err)
		}
		known(t, conns...)
		for i := range conns {
			old := e.dial(i, nats.UseOldRequestStyle())
			for to := range conns {
				for n := range 20 {
					text := fmt.Sprint(i, to, n)
					answer, err := old.Request(fmt.Sprint("service.", to), []byte(text), 5*time.Second)
					if err != nil || string(answer.Data) != text {
						t.Fatalf("server %d asks server %d, request %d: %v", i, to, n, err)
					}
				}
			}
			if _, err := old.Request("nobody", nil, 5*time.Second); err != nats.ErrNoResponders {
				t.Errorf("a request from server %d that nobody answers: %v", i, err)
			}
		}
	})
}
