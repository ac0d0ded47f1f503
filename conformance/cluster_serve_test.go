package conformance

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dunlin/conformance/target"

	"github.com/nats-io/nats.go"
)

// A composition lists the servers of a cluster in the order in which they start: d for Dunlin, o for its last release,
// n for nats-server. A slash starts another cluster, connected by gateways.
type composition string

// compositions are used for all cluster tests. They have three to five nodes of one kind, or of different kinds in any
// order. With -real, all are nats-server.
func compositions() []composition {
	if *real || *update {
		return []composition{"nnn", "nnnnn"}
	}
	if testing.Short() {
		return []composition{"ddd", "ndd"}
	}
	return []composition{"ddd", "ndd", "dnn", "nnd", "dnd", "ndnd", "ddnnd"}
}

// threes are the compositions with three nodes, for slow tests.
func threes() []composition {
	return slices.DeleteFunc(compositions(), func(c composition) bool { return len(c) != 3 })
}

// over runs a test for each composition.
func over(t *testing.T, compositions []composition, test func(t *testing.T, c composition)) {
	t.Helper()
	t.Parallel()
	for _, c := range compositions {
		t.Run(string(c), func(t *testing.T) {
			t.Parallel()
			test(t, c)
		})
	}
}

var reference = sync.OnceValues(func() (target.Binary, error) { return target.Reference(context.Background()) })

// program returns the server for a letter.
func program(t *testing.T, letter byte) target.Binary {
	t.Helper()
	switch letter {
	case 'd':
		return have(t, binary)
	case 'o':
		return have(t, lastRelease)
	}
	return have(t, reference)
}

// setup contains a cluster's settings that differ from the defaults.
type setup struct {
	node    string // configuration of every node
	dunlin  string // additional configuration of Dunlin's nodes
	nats    string // additional configuration of nats-server's nodes
	cluster string // of every cluster block
	seedAll bool   // every node knows all others; otherwise they all know only the first
	// errors matches [ERR] log lines that the test causes.
	errors *regexp.Regexp
	user   string // for its own test clients, as user:password
	creds  string // likewise, a credentials file for operator mode
	route  string // for the URLs of routes, as user:password@
}

// cluster is a group of connected servers.
type cluster struct {
	t        *testing.T
	setup    setup
	nodes    []*served
	ports    []int // of routes
	of       []int // cluster of each node
	gateways []int // of the first node of each cluster; empty if there is only one cluster
}

// formed limits the time in which servers must find each other on a busy machine.
const formed = 20 * time.Second

// serveCluster starts the servers of a composition and waits until all can reach each other. At the end, no server may
// have crashed or logged an error.
func serveCluster(t *testing.T, kinds composition, s setup) *cluster {
	t.Helper()
	c := &cluster{t: t, setup: s}
	if clusters := strings.Split(string(kinds), "/"); len(clusters) > 1 {
		for i, nodes := range clusters {
			port, err := target.FreePort()
			must(t, err)
			c.gateways = append(c.gateways, port)
			c.of = append(c.of, slices.Repeat([]int{i}, len(nodes))...)
		}
		kinds = composition(strings.Join(clusters, ""))
	}
	for range kinds {
		port, err := target.FreePort()
		must(t, err)
		c.ports = append(c.ports, port)
	}
	_ = t.TempDir() // this folder contains the servers' folders, and must be removed after the servers have ended
	t.Cleanup(c.end)
	for i := range kinds {
		c.add(kinds[i])
	}
	c.await(c.nodes...)
	return c
}

// add starts another node.
func (c *cluster) add(kind byte) *served {
	c.t.Helper()
	i := len(c.nodes)
	if i == len(c.ports) {
		port, err := target.FreePort()
		must(c.t, err)
		c.ports = append(c.ports, port)
	}
	port, err := target.FreePort()
	must(c.t, err)
	http, err := target.FreePort()
	must(c.t, err)
	var routes []string
	for j, p := range c.ports {
		if j != i && c.clusterOf(j) == c.clusterOf(i) && (c.setup.seedAll || j == 0 || c.clusterOf(j-1) != c.clusterOf(j)) {
			routes = append(routes, fmt.Sprintf("\"nats-route://%s127.0.0.1:%d\"", c.setup.route, p))
		}
	}
	node := c.setup.node
	switch kind {
	case 'd':
		node += "\n" + c.setup.dunlin
	case 'n':
		node += "\n" + c.setup.nats
	}
	n := &served{t: c.t, binary: program(c.t, kind), config: target.Config{
		Dir: c.t.TempDir(), Port: port, HTTP: http,
		Text: fmt.Sprintf("server_name: N%d\nlisten: \"127.0.0.1:%d\"\nhttp: \"127.0.0.1:%d\"\n%s\ncluster {\n name: C%d\n listen: \"127.0.0.1:%d\"\n %s\n routes: [%s]\n}\n%s",
			i, port, http, node, c.clusterOf(i), c.ports[i], c.setup.cluster, strings.Join(routes, ", "), c.gateway(i)),
	}}
	n.start()
	c.nodes = append(c.nodes, n)
	return n
}

// clusterOf returns the index of node i's cluster.
func (c *cluster) clusterOf(i int) int {
	if i >= len(c.of) {
		return 0
	}
	return c.of[i]
}

// gateway returns the gateway block for the configuration of node i.
func (c *cluster) gateway(i int) string {
	if len(c.gateways) == 0 {
		return ""
	}
	own := c.clusterOf(i)
	port := c.gateways[own]
	if i > 0 && c.clusterOf(i-1) == own {
		var err error
		port, err = target.FreePort()
		must(c.t, err)
	}
	var list []string
	for n, at := range c.gateways {
		list = append(list, fmt.Sprintf("{ name: C%d, url: \"nats://127.0.0.1:%d\" }", n, at))
	}
	return fmt.Sprintf("gateway {\n name: C%d\n listen: \"127.0.0.1:%d\"\n gateways: [%s]\n}\n", own, port, strings.Join(list, ", "))
}

// replace restarts a node on the same ports as another kind of server.
func (c *cluster) replace(i int, kind byte) {
	c.t.Helper()
	c.blame(i)
	c.nodes[i].binary = program(c.t, kind)
	c.nodes[i].start()
}

// away matches log lines about servers that are not running, which are correct.
var away = regexp.MustCompile(`Error (?:trying to connect to route|connecting to explicit gateway)|connection refused|connection reset by peer|broken pipe|TLS route handshake error: EOF`)

// blame makes the test fail if a node's log contains errors.
func (c *cluster) blame(i int) {
	log := c.nodes[i].Log()
	if crash := target.Crashed(log); crash != "" {
		c.t.Errorf("node %d crashed: %s\n%s", i, crash, log)
		return
	}
	count := 0
	for line := range strings.Lines(log) {
		if c.nodes[i].binary.Name == "nats-server" && strings.Contains(line, "Initiating Shutdown") {
			break // nats-server misinterprets data from connections that it is closing
		}
		if !strings.Contains(line, "[ERR]") || away.MatchString(line) || c.setup.errors != nil && c.setup.errors.MatchString(line) {
			continue
		}
		if count++; count <= 3 {
			c.t.Errorf("node %d (%s) complains: %s", i, c.nodes[i].binary.Name, strings.TrimSpace(line))
		}
	}
	if count > 3 {
		c.t.Errorf("node %d complains %d times in all", i, count)
	}
}

func (c *cluster) end() {
	for _, n := range c.nodes {
		n.Stop()
	}
	for i := range c.nodes {
		c.blame(i)
		if c.t.Failed() {
			c.t.Logf("log of node %d (%s):\n%s", i, c.nodes[i].binary.Name, tail(c.nodes[i].Log()))
		}
	}
}

// tail returns the end of a log.
func tail(log string) string {
	const most = 3000
	return log[max(0, len(log)-most):]
}

// options adds what every client of the cluster needs.
func (c *cluster) options(more []nats.Option) []nats.Option {
	var out []nats.Option
	if user, password, ok := strings.Cut(c.setup.user, ":"); ok {
		out = append(out, nats.UserInfo(user, password))
	}
	if c.setup.creds != "" {
		out = append(out, nats.UserCredentials(c.setup.creds))
	}
	return append(out, more...)
}

// dial connects a client to one node. It will not use any other.
func (c *cluster) dial(node int, more ...nats.Option) *nats.Conn {
	c.t.Helper()
	return dial(c.t, c.nodes[node], c.options(append([]nats.Option{nats.IgnoreDiscoveredServers()}, more...))...)
}

// dialAll connects a client to each node.
func (c *cluster) dialAll(more ...nats.Option) []*nats.Conn {
	c.t.Helper()
	var out []*nats.Conn
	for i := range c.nodes {
		out = append(out, c.dial(i, more...))
	}
	return out
}

// await waits until each node can send messages to every other, and every INFO lists all nodes of the cluster.
func (c *cluster) await(nodes ...*served) {
	c.t.Helper()
	var conns []*nats.Conn
	for _, n := range nodes {
		nc, err := nats.Connect(n.url(), c.options(nil)...)
		must(c.t, err)
		defer nc.Close()
		conns = append(conns, nc)
	}
	knownWithin(c.t, formed, conns...)
	for _, n := range nodes {
		own := 0
		for _, other := range nodes {
			if c.clusterOf(slices.Index(c.nodes, other)) == c.clusterOf(slices.Index(c.nodes, n)) {
				own++
			}
		}
		if own == 1 && len(c.gateways) > 0 {
			continue // it lists no nodes
		}
		within(c.t, formed, fmt.Sprintf("INFO of %s names %d servers", n.url(), own), func() bool { return len(urls(n)) >= own })
	}
}

var connectURLs = regexp.MustCompile(`"connect_urls":\[([^\]]*)\]`)

// urls returns the client addresses that a node sends to a new client.
func urls(n *served) []string {
	conn, err := net.DialTimeout("tcp", fmt.Sprintf("127.0.0.1:%d", n.Port), soon)
	if err != nil {
		return nil
	}
	defer conn.Close()
	b := make([]byte, 8192)
	if conn.SetReadDeadline(time.Now().Add(soon)) != nil {
		return nil
	}
	size, err := conn.Read(b)
	m := connectURLs.FindStringSubmatch(string(b[:size]))
	if err != nil || m == nil || m[1] == "" {
		return nil
	}
	out := strings.Split(strings.ReplaceAll(m[1], `"`, ""), ",")
	slices.Sort(out)
	return out
}

// known waits until the current subscriptions of each connection are known on the nodes of all others.
func known(t *testing.T, conns ...*nats.Conn) {
	t.Helper()
	knownWithin(t, formed, conns...)
}

func knownWithin(t *testing.T, most time.Duration, conns ...*nats.Conn) {
	t.Helper()
	for i, to := range conns {
		// The subscriptions of a connection spread in order, so one more is enough to test them all.
		mark := nats.NewInbox()
		heard := make(chan *nats.Msg, 1000)
		sub, err := to.ChanSubscribe(mark, heard)
		must(t, err)
		must(t, to.Flush())
		for j, from := range conns {
			if i == j {
				continue
			}
			word := fmt.Sprint(j)
			within(t, most, fmt.Sprintf("a message gets from connection %d to %d", j, i), func() bool {
				must(t, from.Publish(mark, []byte(word)))
				must(t, from.Flush())
				for {
					select {
					case m := <-heard:
						if string(m.Data) == word {
							return true
						}
						continue
					case <-time.After(5 * time.Millisecond):
					}
					return false
				}
			})
		}
		must(t, sub.Unsubscribe())
	}
}

// within polls a condition until it is true.
func within(t *testing.T, most time.Duration, what string, holds func() bool) {
	t.Helper()
	deadline := time.Now().Add(most)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !holds() {
		if time.Now().After(deadline) {
			t.Fatalf("%s: not within %s", what, most)
		}
		<-tick.C
	}
}

// ledger counts numbered messages from several publishers. It is safe for concurrent use.
type ledger struct {
	mu   sync.Mutex
	got  map[string]int
	last map[string]int // by publisher and reader, if the order is checked
	bad  []string
	// anyOrder: when a member leaves a queue group, messages in flight to it are delivered to another member, possibly
	// after later ones.
	anyOrder bool
}

func newLedger() *ledger { return &ledger{got: map[string]int{}, last: map[string]int{}} }

// take records a message of the form "publisher number", and checks that each reader gets a publisher's messages in
// order.
func (l *ledger) take(reader string, m *nats.Msg) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var publisher string
	var number int
	if _, err := fmt.Sscanf(string(m.Data), "%s %d", &publisher, &number); err != nil {
		l.bad = append(l.bad, fmt.Sprintf("%s got %q", reader, m.Data))
		return
	}
	l.got[string(m.Data)]++
	key := publisher + "→" + reader
	if last, ok := l.last[key]; ok && number <= last && !l.anyOrder {
		l.bad = append(l.bad, fmt.Sprintf("%s got %d of %s after %d", reader, number, publisher, last))
	}
	l.last[key] = number
}

func (l *ledger) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for _, k := range l.got {
		n += k
	}
	return n
}

// all waits for this number of messages.
func (l *ledger) all(t *testing.T, count int) {
	t.Helper()
	patience := time.NewTimer(soon)
	defer patience.Stop()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for n := l.count(); n < count; n = l.count() {
		select {
		case <-patience.C:
			t.Errorf("%d of %d deliveries came within %s", n, count, soon)
			return
		case <-tick.C:
		}
	}
}

// exactly checks that every number below count has arrived from each publisher, the given number of times and in order.
func (l *ledger) exactly(t *testing.T, publishers []string, count, times int) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, b := range l.bad {
		if t.Errorf("%s", b); i == 5 {
			t.Errorf("… and %d more", len(l.bad)-i-1)
			break
		}
	}
	lost, doubled := 0, 0
	var first []string // some of the lost messages
	for _, p := range publishers {
		for n := range count {
			switch k := l.got[fmt.Sprintf("%s %d", p, n)]; {
			case k < times:
				if lost += times - k; len(first) < 10 {
					first = append(first, fmt.Sprintf("%s %d", p, n))
				}
			case k > times:
				doubled += k - times
			}
		}
	}
	if lost > 0 || doubled > 0 {
		t.Errorf("%d messages lost (%q), %d too often, of %d publishers with %d messages each", lost, first, doubled, len(publishers), count)
	}
}
