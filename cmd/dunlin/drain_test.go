package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"dunlin/internal/ops/drain"
	"dunlin/internal/testkit"
)

// greetsAs reports whether the server with an ID accepts clients at a URL. A successful dial does not prove that: once
// a server has closed its port, a parallel test may be given the same one.
func greetsAs(url, id string) bool {
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "nats://"))
	if err != nil {
		return false
	}
	defer conn.Close()
	if conn.SetDeadline(time.Now().Add(testkit.Patience)) != nil {
		return false
	}
	info, _ := bufio.NewReader(conn).ReadString('\n')
	return strings.Contains(info, id)
}

// TestDrain: the server hands over its leaderships and keeps running until it is stopped. The tests of lame duck mode
// cover what happens to clients.
func TestDrain(t *testing.T) {
	t.Parallel()
	r, nodes := startDev(t)
	api := r.dialNode(nodes[0])
	api.send("SUB in.* 1\r\n")
	for _, name := range []string{"A", "B", "C", "D", "E", "F"} {
		body := `{"name":"` + name + `","subjects":["` + name + `"],"num_replicas":3}`
		r.until("stream "+name, func() bool {
			api.send(fmt.Sprintf("PUB $JS.API.STREAM.CREATE.%s in.%s %d\r\n%s\r\n", name, name, len(body), body))
			return api.hears(`"name":"` + name + `"`)
		})
	}
	url := func(n devNode) string { return strings.Replace(n.clients, "://", "://admin:admin@", 1) }
	id := nodes[1].varz(t).ID
	if !greetsAs(nodes[1].clients, id) {
		t.Fatal("n2 does not accept clients before it is drained")
	}
	if text, err := runCommand(t, "drain", "--server", url(nodes[0]), "n2"); err != nil || !strings.HasSuffix(text, "n2 has no clients left and leads no replicated streams. You can stop it now.\n") {
		t.Errorf("%v: %s", err, text)
	}
	if greetsAs(nodes[1].clients, id) {
		t.Error("n2 still accepts clients")
	}
	text, err := runCommand(t, "drain", "n2", "--json", "--server", url(nodes[0]))
	var last drain.Report
	if err != nil || json.Unmarshal([]byte(text), &last) != nil || last.Server != "n2" || !last.Done {
		t.Errorf("%v: %s", err, text)
	}
	for _, c := range []struct{ at, name, want string }{
		{url(nodes[0]), "nobody", "no answer within 3s"},
		{url(nodes[0]), "n1", "is connected to"},
		{nodes[0].clients, "n3", "the user must be one of the system account"},
	} {
		if text, err := runCommand(t, "drain", "--server", c.at, c.name); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("drain %s: %v, want %q\n%s", c.name, err, c.want, text)
		}
	}
	r.endsWell(nodes)
}
