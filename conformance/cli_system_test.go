package conformance

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
)

// withSystem has one user in an ordinary account, and one in the system account.
const withSystem = `accounts { A { users: [{user: a, password: a}], limits { max_connections: 4 } }, SYS { users: [{user: s, password: s}] } }
system_account: SYS`

// refusals match the log lines of servers that have refused a login on purpose.
var refusals = regexp.MustCompile(`authentication error|maximum account active connections exceeded`)

// mixtures are clusters in which Dunlin sends requests to nats-server, and vice versa.
func mixtures() []composition {
	if *real || *update {
		return []composition{"nnn"}
	}
	return []composition{"ddd", "dnd", "ndn"}
}

// asUser makes the tool log in.
func asUser(user string, args ...string) []string {
	return append([]string{"--user=" + user, "--password=" + user}, args...)
}

// systemCommands are requests of the tool to servers, with parts of the expected output and the exit status. These are
// the same for a cluster of three nats-servers.
var systemCommands = []struct {
	args   string
	status int
	says   []string
}{
	{"server list", 0, []string{"N0", "N1", "N2", "2.15.3", "Cluster Overview"}},
	{"server ping 3", 0, []string{"N0", "N1", "N2", "3 replies"}},
	{"server ping 4", 0, []string{"Missing 1 server(s)"}},
	{"server info N1", 0, []string{"Server information for N1", "Maximum Payload: 1.0 MiB", "Connections:"}},
	{"server info nobody", 1, []string{"no results received"}},
	{"server report connections", 0, []string{"Connections out of", "SYS"}},
	{"server report accounts", 0, []string{"SYS"}},
	{"server report routes", 0, []string{"N0", "N1", "N2"}},
	{"server report health", 0, []string{"N0", "N1", "N2", "ok"}},
	{"server report mem", 0, []string{"N0", "N1", "N2"}},
	{"server report gateways", 0, nil},
	{"server report leafnodes", 0, nil},
	{"server request variables --name=N1 1", 0, []string{`"server_name":"N1"`, `"system_account":"SYS"`}},
	{"server request connections --filter-account=SYS 3", 0, []string{`"name":"N2"`, `"account":"SYS"`}},
	{"server request connections --filter-state=closed --name=N0 1", 0, []string{`"reason":"Client Closed"`}},
	{"server request subscriptions --detail 3", 0, []string{`"num_subscriptions"`}},
	{"server request accounts 3", 0, []string{`"system_account":"SYS"`}},
	{"server request accounts --account=A --name=N1 1", 0, []string{`"account_name":"A"`, `"subject":"$SYS.REQ.USER.A.INFO"`}},
	{"server request routes 3", 0, []string{`"remote_name":"N0"`, `"remote_name":"N1"`, `"remote_name":"N2"`}},
	{"server request gateways 3", 0, []string{`"outbound_gateways":{}`}},
	{"server request leafnodes 3", 0, []string{`"leafs":[]`}},
	{"server request jetstream 3", 0, []string{`"disabled":true`}},
	{"server request jetstream-health 3", 0, []string{`"status":"ok"`}},
	{"server request raft", 0, []string{`"name":"N2"`}},
	{"server request ipqueue", 0, []string{`"name":"N2"`}},
	{"server account info A", 0, []string{"Account information for account A", "$SYS.REQ.ACCOUNT.A.CONNZ"}},
	{"server account info nobody", 1, nil},
	{"server check connection", 0, []string{"OK"}},
	{"server check server --name=N2 --uptime-warn=1d --uptime-critical=1d", 2, []string{"CRITICAL"}},
	{"server check server --name=N1 --conn-warn=100 --conn-critical=200", 0, []string{"OK"}},
	{"server check request --subject=$SYS.REQ.USER.INFO --response-critical=5s", 0, []string{"OK"}},
}

func TestCLISystemAccount(t *testing.T) {
	over(t, mixtures(), func(t *testing.T, kinds composition) {
		c := serveCluster(t, kinds, setup{node: withSystem, user: "a:a"})
		for _, n := range c.nodes {
			says(t, natsCLI(t, n, 0, asUser("a", "account", "info")...), "User: a", "Account: A (A)")
			says(t, natsCLI(t, n, 0, asUser("a", "account", "report", "connections")...), "Top 1 Connections out of 1")
			says(t, natsCLI(t, n, 0, asUser("a", "account", "report", "statistics")...), "Server Statistics")
		}
		for _, cmd := range systemCommands {
			t.Run(cmd.args, func(t *testing.T) {
				t.Parallel() // they spend most of their time waiting
				says(t, natsCLI(t, c.nodes[0], cmd.status, asUser("s", strings.Fields(cmd.args)...)...), cmd.says...)
			})
		}
	})
}

// running is an instance of the tool that keeps running during a test.
type running struct {
	mu  sync.Mutex
	out bytes.Buffer
}

func (r *running) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.out.Write(p)
}

// shows waits until the tool has printed all parts.
func (r *running) shows(t *testing.T, parts ...string) {
	t.Helper()
	for _, part := range parts {
		eventually(t, fmt.Sprintf("%q in the output of the tool", part), func() bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			return strings.Contains(r.out.String(), part)
		})
	}
}

// watch starts the tool, which runs until the test ends. start may give it a terminal.
func watch(t *testing.T, s *served, start func(*exec.Cmd) (io.Reader, error), args ...string) *running {
	t.Helper()
	tool := have(t, cli)
	ctx, cancel := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, tool.Path, append([]string{"--no-context", "-s", s.url()}, args...)...)
	cmd.Env = append(cmd.Environ(), "HOME="+t.TempDir(), "XDG_CONFIG_HOME="+t.TempDir(), "NO_COLOR=1", "TERM=xterm")
	out, err := start(cmd)
	must(t, err)
	r, ended := new(running), make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(r, out) // until the tool has ended
	}()
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // it was killed
		<-ended
		if t.Failed() {
			t.Logf("nats %s:\n%s", strings.Join(args, " "), tail(r.out.String()))
		}
	})
	return r
}

func piped(cmd *exec.Cmd) (io.Reader, error) {
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	return out, cmd.Start()
}

func TestCLIEvents(t *testing.T) {
	over(t, mixtures(), func(t *testing.T, kinds composition) {
		c := serveCluster(t, kinds, setup{node: withSystem, user: "a:a", errors: refusals})
		events := watch(t, c.nodes[0], piped, asUser("s", "events", "--all")...)
		events.shows(t, "Listening for Authentication Errors")
		for i, n := range c.nodes {
			// The first client may publish before the servers know about the subscribers.
			name := fmt.Sprint("client of node ", i)
			eventually(t, "the event of "+name, func() bool {
				dial(t, n, nats.UserInfo("a", "a"), nats.Name(name)).Close()
				events.mu.Lock()
				defer events.mu.Unlock()
				return strings.Contains(events.out.String(), name)
			})
			if _, err := nats.Connect(n.url(), nats.UserInfo("a", "wrong"), nats.Name(name+" refused")); err == nil {
				t.Error("a wrong password was taken")
			}
			events.shows(t, name+" refused")
		}
		events.shows(t, "Client Connection", "Client Disconnection", "Reason: Client Closed", "Reason: Authentication Failure")
	})
}

// max_connections of an account applies to the whole cluster, also together with nats-server.
func TestClusterMaxConnections(t *testing.T) {
	over(t, mixtures(), func(t *testing.T, kinds composition) {
		c := serveCluster(t, kinds, setup{node: withSystem, user: "a:a", errors: refusals})
		conns := c.dialAll()
		conns = append(conns, c.dial(0))
		refused := func(node int) bool {
			nc, err := nats.Connect(c.nodes[node].url(), nats.UserInfo("a", "a"), nats.IgnoreDiscoveredServers(), nats.NoReconnect())
			if err == nil {
				nc.Close()
			}
			return err != nil
		}
		for i := range c.nodes {
			eventually(t, fmt.Sprintf("node %d has counted all", i), func() bool { return refused(i) })
		}
		conns[0].Close()
		for i := range c.nodes {
			eventually(t, fmt.Sprintf("node %d has room for one again", i), func() bool { return !refused(i) })
		}
	})
}

// A reload is requested through the system account, from another node.
func TestCLIServerConfigReload(t *testing.T) {
	t.Parallel()
	c := serveCluster(t, mixtures()[0], setup{node: withSystem, user: "a:a"})
	id := serverID(t, c.nodes[2])
	must(t, c.nodes[2].WriteConfig(strings.Replace(c.nodes[2].config.Text, "server_name", "max_payload: 2048\nserver_name", 1)))
	natsCLI(t, c.nodes[0], 0, asUser("s", "server", "config", "reload", id, "--force")...)
	eventually(t, "the new limit", func() bool { return dial(t, c.nodes[2], nats.UserInfo("a", "a")).MaxPayload() == 2048 })
}

func serverID(t *testing.T, s *served) string {
	t.Helper()
	return dial(t, s, nats.UserInfo("a", "a")).ConnectedServerId()
}
