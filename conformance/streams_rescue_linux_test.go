package conformance

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const rescueConfig = `jetstream { store_dir: js, max_mem: 64MB, max_file: 256MB }
accounts { A { jetstream: enabled, users: [{user: a, password: a}] }, SYS { users: [{user: s, password: s}] } }
system_account: SYS`

// TestStreamsRescue: two of three machines are lost. The operator makes the third server continue alone, with the same
// tool as for nats-server. All acknowledged messages are still there, since every majority includes this server or
// received them from it.
func TestStreamsRescue(t *testing.T) {
	t.Parallel()
	c := serveCluster(t, "ddd", setup{node: rescueConfig, seedAll: true, user: "a:a"})
	js := streamsAt(t, c, 0)
	placesThree(t, js)
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3})
	must(t, err)
	publish := func(n int) {
		t.Helper()
		within(t, formed, fmt.Sprintf("message %d is stored", n), func() bool {
			ack, err := js.Publish(t.Context(), "s", fmt.Append(nil, n), jetstream.WithMsgID(fmt.Sprint(n)))
			return err == nil && ack.Sequence == uint64(n)
		})
	}
	for n := range 100 {
		publish(n + 1)
	}
	c.healthy()
	// A healthy replica may still lack the latest messages.
	within(t, formed, "the server that will be left has all messages", func() bool { return jszOf(t, c.nodes[0]).Messages == 100 })
	says(t, natsCLI(t, c.nodes[0], 0, asUser("s", "server", "cluster", "rescue")...), "Cluster is healthy with a leader, no rescue needed")
	for _, n := range c.nodes[1:] {
		must(t, n.Signal(syscall.SIGKILL))
		<-n.Ended()
	}
	within(t, formed, "the last server knows no leader", func() bool { return jszOf(t, c.nodes[0]).Meta.Leader == "" })
	rescueWithTool(t, c.nodes[0], "1")
	remove := func(node string, status int, parts ...string) {
		t.Helper()
		says(t, natsCLI(t, c.nodes[0], status, asUser("s", "server", "cluster", "peer-remove", "--force", node)...), parts...)
	}
	within(t, formed, "the servers have a leader", func() bool {
		_, err := js.AccountInfo(t.Context())
		return err == nil
	})
	remove("N1", 0)
	remove("N2", 1, "most replicas of these streams are lost: A > S")
	remove("N2", 0)
	publish(101)
	c.nodes[0].Stop()
	c.replace(0, 'd')
	publish(102)
}

// jszPage is a part of what one server reports about its own streams.
type jszPage struct {
	Messages int `json:"messages"`
	Meta     struct {
		Leader string `json:"leader"`
	} `json:"meta_cluster"`
}

func jszOf(t *testing.T, s *served) (page jszPage) {
	t.Helper()
	answer, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/jsz", s.HTTP))
	must(t, err)
	defer answer.Body.Close()
	must(t, json.NewDecoder(answer.Body).Decode(&page))
	return page
}

// answering is a terminal that reports the position of its cursor when a program asks for it.
type answering struct{ io.ReadWriter }

func (a answering) Read(p []byte) (int, error) {
	n, err := a.ReadWriter.Read(p)
	for range bytes.Count(p[:n], []byte("\x1b[6n")) {
		_, _ = io.WriteString(a, "\x1b[50;200R") // if it fails, the program has ended
	}
	return n, err
}

// rescueWithTool runs the operator's tool on a terminal. The tool asks how many servers are left.
func rescueWithTool(t *testing.T, s *served, left string) {
	t.Helper()
	var screen answering
	tool := watch(t, s, func(cmd *exec.Cmd) (io.Reader, error) {
		out, err := onTerminal(cmd)
		screen.ReadWriter, _ = out.(io.ReadWriter)
		return screen, err
	}, asUser("s", "server", "cluster", "rescue")...)
	tool.shows(t, "How many peers to require")
	answered := make(chan struct{})
	defer close(answered)
	go func() {
		for again := time.NewTicker(2 * time.Second); ; { // the tool loses input that arrives before it has configured the terminal
			if _, err := io.WriteString(screen, left+"\r"); err != nil {
				return // the tool has ended
			}
			select {
			case <-again.C:
			case <-answered:
				again.Stop()
				return
			}
		}
	}()
	tool.shows(t, "now requires "+left+" quorum size")
}
