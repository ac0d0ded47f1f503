package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/ops/dashboard"
	"dunlin/internal/ops/dev"
	"dunlin/internal/proto/sysapi"
)

// devNode is one row of the table that dunlin dev prints.
type devNode struct{ name, clients, cluster, monitor, devices, browsers string }

// startDev runs dunlin dev on free ports until it has printed its table.
func startDev(t *testing.T, args ...string) (*running, []devNode) {
	t.Helper()
	r := launch(t, t.TempDir(), append([]string{"dev", "-p", "-1", "--logs"}, args...)...)
	header := r.await(" other servers ")
	var nodes []devNode
	for {
		line := r.await("")
		if line == "" {
			break
		}
		words := strings.Fields(line)
		if len(words) != 6 {
			t.Fatalf("no row of the table: %q", line)
		}
		// The columns are aligned with their titles.
		for i, title := range []string{"node", "clients", "other servers", "monitoring", "devices", "browsers"} {
			if at := strings.Index(header, title); !strings.HasPrefix(line[at:], words[i]) {
				t.Errorf("%q does not stand under %q in\n%s\n%s", words[i], title, header, line)
			}
		}
		nodes = append(nodes, devNode{words[0], words[1], words[2], words[3], words[4], words[5]})
	}
	r.await("Ctrl-C stops them all")
	return r, nodes
}

func (n *devNode) varz(t *testing.T) (v sysapi.Varz) {
	t.Helper()
	answer, err := http.Get(n.monitor + "/varz")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if err := json.NewDecoder(answer.Body).Decode(&v); err != nil {
		t.Fatal(err)
	}
	return v
}

// dialNode connects a client to a node.
func (r *running) dialNode(n devNode) *client {
	r.t.Helper()
	r.ports.NATS = []string{n.clients}
	return r.dial()
}

// endsWell stops the program with Ctrl-C and checks how it ended.
func (r *running) endsWell(nodes []devNode) {
	r.t.Helper()
	r.signal(syscall.SIGINT)
	if code := r.exit(); code != 0 {
		r.t.Errorf("exit code %d", code)
	}
	for _, n := range nodes {
		if !slices.ContainsFunc(r.log(), func(line string) bool {
			return strings.HasPrefix(line, n.name+" | ") && strings.HasSuffix(line, "[INF] Server Exiting..")
		}) {
			r.t.Errorf("%s did not end in order", n.name)
		}
	}
	for _, line := range r.log() {
		if strings.Contains(line, "\x1b") {
			r.t.Errorf("colours or cursor movements, and no terminal: %q", line)
		}
	}
}

// TestDevIsQuiet: without --logs, it prints only the table and the next steps.
func TestDevIsQuiet(t *testing.T) {
	r := launch(t, t.TempDir(), "dev", "-p", "-1", "--nodes", "2")
	r.await("Ctrl-C stops them all")
	r.signal(syscall.SIGINT)
	if code := r.exit(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	for _, line := range r.log() {
		if strings.Contains(line, "[INF]") { // a node may log that the connection to another one was cut off
			t.Errorf("a server logs %q", line)
		}
	}
}

// TestDevNamesThePortThatItTook: the usual port belongs to another server. Anyone who follows the first steps would
// connect to that one.
func TestDevNamesThePortThatItTook(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	taken := other.Addr().(*net.TCPAddr).Port
	r := launch(t, t.TempDir(), "dev", "--nodes", "1", "-p", strconv.Itoa(taken))
	r.await("node ")
	row := strings.Fields(r.await("n1 "))
	port := strings.TrimPrefix(row[1], "nats://127.0.0.1:")
	r.await(fmt.Sprintf("another program uses port %d; n1 has port %s instead.", taken, port))
	r.await("nats -s nats://127.0.0.1:" + port + " subscribe hello")
	r.dialNode(devNode{clients: row[1]}).ping()
}

func TestDevWithOneNode(t *testing.T) {
	r, nodes := startDev(t, "--nodes", "1")
	if len(nodes) != 1 || nodes[0].name != "n1" || nodes[0].cluster != "-" {
		t.Fatalf("got %v", nodes)
	}
	c := r.dialNode(nodes[0])
	c.send("SUB a 1\r\nPUB a 5\r\nhello\r\n")
	c.await("MSG a 1 5")
	if v := nodes[0].varz(t); v.Name != "n1" || v.Cluster.Port != 0 {
		t.Errorf("%s, cluster %+v", v.Name, v.Cluster)
	}
	answer, err := http.Get(nodes[0].monitor + "/ui/nats")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	var door dashboard.LoginPolicy
	if err := json.NewDecoder(answer.Body).Decode(&door); err != nil || !door.Anonymous {
		t.Errorf("the dashboard asks for credentials, which nobody has: %+v, %v", door, err)
	}
	r.endsWell(nodes)
	c.awaitEnd()
}

// TestDevKeepsStreams: the nodes store streams, print where, and find them at the next start.
func TestDevKeepsStreams(t *testing.T) {
	t.Parallel()
	t.Run("one node", func(t *testing.T) { keepsStreams(t, "--nodes", "1") })
	t.Run("three nodes", func(t *testing.T) { keepsStreams(t) })
}

func keepsStreams(t *testing.T, args ...string) {
	dir := t.TempDir()
	for _, want := range []uint64{1, 2} {
		r, nodes := startDev(t, append(args, "-sd", dir)...)
		if !slices.Contains(r.log(), "Streams are stored in "+dir) {
			t.Errorf("the folder is not named in %q", r.log())
		}
		nc, err := nats.Connect(nodes[0].clients)
		if err != nil {
			t.Fatal(err)
		}
		js, err := jetstream.New(nc)
		if err != nil {
			t.Fatal(err)
		}
		config := jetstream.StreamConfig{Name: "NOTES", Subjects: []string{"notes"}, Replicas: len(nodes)}
		r.until("a stream", func() bool { // a new cluster has to elect a leader first
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			_, err = js.CreateStream(ctx, config)
			return err == nil
		})
		if ack, err := js.Publish(t.Context(), "notes", nil, jetstream.WithRetryAttempts(20)); err != nil || ack.Sequence != want {
			t.Errorf("got %+v, %v; want sequence %d", ack, err, want)
		}
		nc.Close()
		r.endsWell(nodes)
		for _, line := range r.log() {
			if strings.Contains(line, "the journal is closed") {
				t.Errorf("the end of a server is taken for a fault: %s", line)
			}
		}
	}
}

func TestDevWithThreeNodes(t *testing.T) {
	r, nodes := startDev(t)
	if len(nodes) != 3 {
		t.Fatalf("%d nodes", len(nodes))
	}
	var all []string
	for _, n := range nodes {
		u, err := url.Parse(n.cluster)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, u.Host)
	}
	for i, n := range nodes {
		if want := fmt.Sprintf("n%d", i+1); n.name != want {
			t.Errorf("node %d is called %s", i+1, n.name)
		}
		v := n.varz(t)
		if v.Name != n.name || v.Cluster.Name != "dev" || net.JoinHostPort(v.Cluster.Host, strconv.Itoa(v.Cluster.Port)) != all[i] || !slices.Equal(v.Cluster.URLs, all[:i]) {
			t.Errorf("%s says %s and %+v; want the address %s and the routes %v", n.name, v.Name, v.Cluster, all[i], all[:i])
		}
	}

	// A message published on one node arrives on each.
	for _, from := range nodes {
		for _, to := range nodes {
			c, p := r.dialNode(to), r.dialNode(from)
			subject := "from." + from.name + ".to." + to.name
			c.send("SUB " + subject + " 1\r\n")
			c.ping()
			r.until(subject, func() bool {
				p.send("PUB " + subject + " 2\r\nhi\r\n")
				p.ping()
				return c.hears("MSG " + subject + " 1 2")
			})
		}
	}
	operator := r.dialNode(nodes[0])
	operator.send(`CONNECT {"user":"admin","pass":"admin"}` + "\r\nSUB _INBOX.1 1\r\n")
	r.until("all servers answer the operator", func() bool {
		operator.send("PUB $SYS.REQ.SERVER.PING _INBOX.1 0\r\n\r\n")
		return operator.hears(`"name":"n3"`)
	})
	r.endsWell(nodes)
	for _, line := range r.log() {
		if strings.Contains(line, "[ERR]") || strings.Contains(line, "[WRN]") {
			t.Errorf("in a cluster where all is well: %s", line)
		}
	}
}

// hears reports whether a line with the text arrives before the response to a PING.
func (c *client) hears(text string) bool {
	c.t.Helper()
	c.send("PING\r\n")
	if err := c.SetReadDeadline(time.Now().Add(patience)); err != nil {
		c.t.Fatal(err)
	}
	for found := false; ; {
		line, err := c.r.ReadString('\n')
		if err != nil {
			c.t.Fatalf("waiting for PONG: %v", err)
		}
		if found = found || strings.Contains(line, text); strings.HasPrefix(line, "PONG") {
			return found
		}
	}
}

// awaitDemo waits for a second in which the demo on a node has sent 1,000 messages and received 2,000, give or take 50,
// and returns that line. Rates just below 1,000 are not rounded to 1.0k.
func (r *running) awaitDemo(node string) (line string) {
	r.t.Helper()
	figures := regexp.MustCompile(node + ` in +(9[5-9]\d |1\.0k) out +2\.0k`)
	r.until("the expected rates on "+node, func() bool {
		log := r.log()
		at := slices.IndexFunc(log, figures.MatchString)
		if at >= 0 {
			line = log[at]
		}
		return at >= 0
	})
	return line
}

func TestDevWithClusters(t *testing.T) {
	r, nodes := startDev(t, "--clusters", "2", "--nodes", "1")
	if len(nodes) != 2 || nodes[0].name != "a1" || nodes[1].name != "b1" {
		t.Fatalf("the nodes are %v", nodes)
	}
	// Each subscriber of the demo receives the messages of both publishers.
	r.awaitDemo("a1")
}

func TestDevWithLeafNode(t *testing.T) {
	r, nodes := startDev(t, "--leaf")
	if len(nodes) != 2 || nodes[0].name != "core" || nodes[1].name != "edge" {
		t.Fatalf("the nodes are %v", nodes)
	}
	if line := r.awaitDemo("core"); !strings.Contains(line, " | edge in ") {
		t.Errorf("no figures of the leaf node in %q", line)
	}
	if v := nodes[0].varz(t); v.Leafs != 1 {
		t.Errorf("the hub has %d leaf nodes", v.Leafs)
	}
}

func TestDevDemo(t *testing.T) {
	r, nodes := startDev(t, "--nodes", "2", "--demo", "--rate", "500")
	// There is one publisher with a rate of 500 and one subscriber for all messages on each node, and one for a stream.
	figures := regexp.MustCompile(`^messages a second \| n1 in +([0-9.]+)k? +out +([0-9.]+)k? +\| n2 in +([0-9.]+)k? +out +([0-9.]+)k? +\| stored +([0-9.]+)`)
	r.until("figures of all nodes", func() bool {
		return slices.ContainsFunc(r.log(), func(line string) bool {
			m := figures.FindStringSubmatch(line)
			return m != nil && !slices.Contains(m[1:], "0")
		})
	})
	if v := nodes[0].varz(t); v.Connections != 3 || v.InMsgs == 0 || v.OutMsgs == 0 {
		t.Errorf("%d connections, %d messages in, %d out", v.Connections, v.InMsgs, v.OutMsgs)
	}
	r.endsWell(nodes)
	for _, line := range r.log() {
		if strings.HasPrefix(line, "demo |") {
			t.Errorf("the demo complains: %s", line)
		}
	}
}

// On a terminal, each node has a colour, and the figures stay on the last line.
func TestDevOnATerminal(t *testing.T) {
	shown := onATerminal(t, "\x1b[2K\x1b[?7lmessages a second", "dev", "--nodes", "2", "--demo", "--logs", "-p", "-1")
	for _, want := range []string{
		"\x1b[36mn1 |\x1b[0m ", "\x1b[35mn2 |\x1b[0m ", "[\x1b[32mINF\x1b[0m] Server is ready", "\x1b[1mclients\x1b[0m",
		"\x1b[36mn1\x1b[0m     nats://127.0.0.1:", "Server Exiting..",
	} {
		if !strings.Contains(shown, want) {
			t.Errorf("the terminal shows\n%s\nwithout %q", shown, want)
		}
	}
	// When the demo ends, its line is removed before anything else is written.
	last := shown[strings.LastIndex(shown, "messages a second"):]
	if line, _, _ := strings.Cut(last, "\n"); !strings.Contains(line, "\x1b[2K") {
		t.Errorf("the live line is left behind: %q", line)
	}
}

func TestDevTakesAnotherPortForOneThatIsTaken(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	port := taken.Addr().(*net.TCPAddr).Port
	r, nodes := startDev(t, "--nodes", "1", "-p", strconv.Itoa(port))
	if nodes[0].clients == "nats://"+taken.Addr().String() {
		t.Errorf("got %v", nodes)
	}
	r.dialNode(nodes[0])
	r.endsWell(nodes)
}

// TestDevInJSON: a program can read the addresses and use them at once.
func TestDevInJSON(t *testing.T) {
	cmd := command("dev", "--json", "--nodes", "2", "-p", "-1", "--logs")
	cmd.Env = append(cmd.Env, "XDG_DATA_HOME="+t.TempDir())
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var got dev.Report
	if err := json.NewDecoder(stdout).Decode(&got); err != nil || len(got.Nodes) != 2 || got.Nodes[1].Name != "n2" || got.Store == "" {
		t.Fatalf("%v: %+v", err, got)
	}
	nc, err := nats.Connect(got.Nodes[1].Clients)
	if err != nil {
		t.Fatal(err)
	}
	nc.Close()
	if err := cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if more, err := io.ReadAll(stdout); err != nil || strings.TrimSpace(string(more)) != "" {
		t.Errorf("%v, and it prints more: %q", err, more)
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

func TestMistakesOfDev(t *testing.T) {
	for _, c := range []struct{ args, want string }{
		{"--nodes 0", "--nodes is 0; expected 1 to 16"},
		{"--nodes 17", "--nodes is 17; expected 1 to 16"},
		{"--nodes x", `"x" for flag -nodes: expected a number`},
		{"--rate -1", "--rate is -1"},
		{"-sd x --clusters 2", "--store_dir is for streams, which several clusters do not have yet"},
		{"--leaf --nodes 3", "--leaf starts one hub and one leaf node"},
		{"-p 65536", "--port is 65536"},
		{"--foo", "-foo"},
		{"now", `unexpected word "now"`},
		{"-a 192.0.2.1 --nodes 1", "no port is free on 192.0.2.1"},
	} {
		stdout, stderr, code := once(t, append([]string{"dev"}, strings.Fields(c.args)...)...)
		if code != 1 || stdout != "" || strings.Count(stderr, "\n") != 1 || !strings.HasPrefix(stderr, "dunlin: ") || !strings.Contains(stderr, c.want) {
			t.Errorf("%s: %q, %q, exit code %d; want one line with %q", c.args, stdout, stderr, code, c.want)
		}
	}
}
