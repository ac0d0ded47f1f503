package drain_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/ops/drain"
	"dunlin/internal/ops/remote"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestRun: the command reports what a server has left until that is nothing, and then names the streams that have no
// other replica. A client of the test answers in place of the server; cmd/dunlin drains a real cluster.
func TestRun(t *testing.T) {
	t.Parallel()
	s := testkit.Start(t, &server.Options{})
	nc, err := nats.Connect(s.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	replies := map[string][]string{
		"$SYS.REQ.SERVER.PING.VARZ": {`{"server":{"id":"ID2"}}`, `{"server":{"id":"` + s.ID() + `"}}`, `{"error":{"description":"no\u001b"}}`},
		"$SYS.REQ.SERVER.ID2.DRAIN": {`{"data":{"clients":2,"streams_leader":1}}`, `{"data":{"streams_single":3}}`},
	}
	if _, err := nc.Subscribe("$SYS.REQ.SERVER.>", func(m *nats.Msg) {
		_ = m.Respond([]byte(replies[m.Subject][0])) // without a reply, the command fails
		replies[m.Subject] = replies[m.Subject][1:]
	}); err != nil || nc.Flush() != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"n2 has 2 clients and leads 1 stream\nn2 has no clients left and leads no replicated streams. You can stop it now.\n3 streams will be unavailable",
		`is connected to "n2" itself`,
		`server "n2": no?.`,
	} {
		text, err := testkit.Output(t, func(out *os.File) error {
			return drain.Run(t.Context(), &remote.Login{URLs: s.ClientURL()}, "n2", false, out)
		})
		if !strings.Contains(fmt.Sprint(text, err), want) {
			t.Errorf("got %q, %v; want %q", text, err, want)
		}
	}
}
