package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"

	"dunlin/internal/base/loglevel"
	"dunlin/internal/base/task"
	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/logging"
	"dunlin/internal/ops/output"
)

// devCluster is the nodes of a cluster. They run in this process or, if the user can manage them, each in its own.
type devCluster struct {
	flags  *Options
	ink    output.Ink
	screen *Screen
	choose func(host string, want Ports) (Ports, error)
	least  slog.LevelVar // the lowest level that is shown
	ports  []Ports
	nodes  []Server
	launch func(node int) (Server, error) // starts a node, by default in this process
}

// Server is a running node.
type Server interface {
	ClientURL() string
	WebSocketURL() string
	Shutdown()
}

func newDevCluster(f *Options, i output.Ink, screen *Screen) *devCluster {
	c := &devCluster{flags: f, ink: i, screen: screen, choose: Choose}
	c.launch = c.run
	c.least.Set(slog.LevelWarn)
	if f.Logs || f.Debug || f.Trace {
		c.least.Set(loglevel.Trace)
	}
	return c
}

func (c *devCluster) start() error {
	for i := range c.flags.Clusters * c.flags.Nodes {
		want := c.wanted(i)
		err := c.startNode(i, want)
		var taken *net.OpError
		for tries := 1; tries < 5 && errors.As(err, &taken) && taken.Op == "listen"; tries++ {
			// Another program took a port between our choosing it and the start.
			err = c.startNode(i, want)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", c.name(i), err)
		}
	}
	return nil
}

// wanted returns the ports that a node should have, if they are free. 0 means any port.
func (c *devCluster) wanted(i int) Ports {
	if c.flags.Port <= 0 {
		return Ports{}
	}
	return Ports{
		Client: c.flags.Port + i, Cluster: FirstCluster + i, Monitor: FirstMonitor + i, Gateway: FirstGateway + i,
		MQTT: FirstMQTT + i, WebSocket: FirstWebSocket + i,
	}
}

func (c *devCluster) startNode(i int, want Ports) error {
	ports, err := c.choose(c.flags.Host, want)
	if err != nil {
		return err
	}
	c.ports = append(c.ports, ports)
	node, err := c.launch(i)
	if err != nil {
		c.ports = c.ports[:i]
		return err
	}
	c.nodes = append(c.nodes, node)
	return nil
}

// run starts a node in this process.
func (c *devCluster) run(i int) (Server, error) {
	return c.flags.StartServer(c.options(i), logging.To(c.screen, logging.Prefixed{
		Prefix: c.paint(i, c.name(i)+" |") + " ", Colour: c.ink.On, Debug: c.flags.Debug, Trace: c.flags.Trace,
		Least: &c.least,
	}))
}

// name has the same length for all nodes, so that their log lines are aligned.
func (c *devCluster) name(i int) string {
	if c.flags.Leaf {
		return [...]string{"core", "edge"}[i]
	}
	letter := "n"
	if c.flags.Clusters > 1 {
		letter, i = c.cluster(i), i%c.flags.Nodes
	}
	return fmt.Sprintf("%s%0*d", letter, len(strconv.Itoa(c.flags.Nodes)), i+1)
}

// cluster is the name of the cluster that node i belongs to, if there are several.
func (c *devCluster) cluster(i int) string { return string(rune('a' + i/c.flags.Nodes)) }

// devColours are the colours of the nodes. The levels use others.
var devColours = []string{"36", "35", "34", "33", "32", "96", "95", "94"}

func (c *devCluster) paint(i int, s string) string {
	return c.ink.Paint(devColours[i%len(devColours)], s)
}

// options configures one node. Each node dials only those that started before it: dialling one that has not started yet
// would fill the log with failed attempts.
func (c *devCluster) options(i int) *config.Options {
	o, ports := config.New(), c.ports[i]
	o.ServerName = c.name(i)
	o.Host, o.Port, o.HTTPPort = c.flags.Host, ports.Client, ports.Monitor
	o.WebSocket = config.WebSocket{Host: c.flags.Host, Port: ports.WebSocket, NoTLS: true}
	o.AnonymousDashboard = true
	o.Debug, o.Trace = c.flags.Debug, c.flags.Trace
	o.ReconnectErrorReports = 60 // a node that was stopped on purpose should not fill the screen
	if c.private() {
		o.Accounts = []*config.Account{{Name: config.DefaultSystemAccount}}
		o.Auth.Users = []*authn.User{{Name: admin, Password: adminHashed, Account: config.DefaultSystemAccount}}
	}
	if o.JetStream, o.StoreDir = c.flags.Store != "", c.flags.Store; o.JetStream && c.flags.Nodes > 1 {
		o.StoreDir = filepath.Join(o.StoreDir, o.ServerName)
	}
	if o.JetStream {
		o.MQTT = config.MQTT{Host: c.flags.Host, Port: ports.MQTT}
	}
	if c.flags.Leaf {
		if i == 0 {
			o.LeafNodes.Host, o.LeafNodes.Port = c.flags.Host, ports.Gateway
		} else {
			o.LeafNodes.Remotes = []*config.RemoteLeaf{{URLs: []*url.URL{{Scheme: "nats-leaf", Host: c.address(c.ports[0].Gateway)}}}}
		}
		return o
	}
	name := "dev"
	if c.flags.Clusters > 1 {
		name = c.cluster(i)
		o.Gateway = config.Gateway{Name: name, Host: c.flags.Host, Port: ports.Gateway}
	}
	if c.flags.Nodes > 1 {
		o.Cluster.Name, o.Cluster.Host, o.Cluster.Port = name, c.flags.Host, ports.Cluster
	}
	for other, p := range c.ports {
		switch {
		case other == i:
		case c.flags.Clusters == 1 || other/c.flags.Nodes == i/c.flags.Nodes:
			o.Cluster.Routes = append(o.Cluster.Routes, &url.URL{Scheme: "nats", Host: c.address(p.Cluster)})
		case other%c.flags.Nodes == 0: // one server is enough to find its cluster
			o.Gateway.Remotes = append(o.Gateway.Remotes, &config.RemoteGateway{
				Name: c.cluster(other), URLs: []*url.URL{{Scheme: "nats", Host: c.address(p.Gateway)}},
			})
		}
	}
	return o
}

// The user who may manage the nodes, if they are private.
const (
	admin       = "admin"
	adminHashed = "$2a$04$HAJAj9Q7MnYVGBtZVBDtH.yEN53G1giSwy3e642QgblD7DUaj4.lG"
)

// private reports whether only programs on this machine can reach the nodes.
func (c *devCluster) private() bool {
	ip := net.ParseIP(c.flags.Host)
	return c.flags.Host == "localhost" || ip != nil && ip.IsLoopback()
}

// address is where this machine can reach a port of the nodes.
func (c *devCluster) address(port int) string {
	host := c.flags.Host
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// Report is the JSON for a running cluster.
type Report struct {
	Store string    `json:"store,omitempty"`
	Nodes []devURLs `json:"nodes"`
}

// devURLs are the addresses of a node.
type devURLs struct {
	Name       string `json:"name"`
	Clients    string `json:"clients"`
	Servers    string `json:"servers,omitempty"`
	Monitoring string `json:"monitoring"`
	Devices    string `json:"devices,omitempty"`
	Browsers   string `json:"browsers"`
}

func (c *devCluster) report() *Report {
	r := &Report{Store: c.flags.Store}
	for i, p := range c.ports {
		u := devURLs{Name: c.name(i), Clients: c.nodes[i].ClientURL(), Monitoring: "http://" + c.address(p.Monitor), Browsers: c.nodes[i].WebSocketURL()}
		switch {
		case c.flags.Leaf && i == 0:
			u.Servers = "nats-leaf://" + c.address(p.Gateway)
		case !c.flags.Leaf && c.flags.Nodes > 1:
			u.Servers = "nats://" + c.address(p.Cluster)
		}
		if c.flags.Store != "" {
			u.Devices = "mqtt://" + c.address(p.MQTT)
		}
		r.Nodes = append(r.Nodes, u)
	}
	return r
}

// table lays out a heading and one row per node. A column named "state" is coloured by its content.
func (c *devCluster) table(rows [][]string) string {
	return Table(rows, func(row, column int, text string) string {
		switch {
		case row == 0:
			return c.ink.Heading(text)
		case column == 0:
			return c.paint(row-1, text)
		case rows[0][column] == "state":
			return c.ink.Paint(cmp.Or(devStateColours[text], "33"), text)
		}
		return text
	})
}

// show prints the addresses of the nodes, and starts the demo if the user asked for it.
func (c *devCluster) show(demo *task.Group) error {
	rows := [][]string{{"node", "clients", "other servers", "monitoring", "devices", "browsers"}}
	for _, u := range c.report().Nodes {
		rows = append(rows, []string{u.Name, u.Clients, cmp.Or(u.Servers, "-"), u.Monitoring, cmp.Or(u.Devices, "-"), u.Browsers})
	}
	table := c.table(rows)
	more := "Ctrl-C stops them all; --demo shows traffic, --logs what the servers log."
	if c.flags.Demo {
		more = "Ctrl-C stops them all; --logs shows what the servers log."
	}
	if c.flags.Store != "" {
		more = "Streams are stored in " + c.ink.Value(c.flags.Store) + "\n" + more
	}
	if !c.flags.Demo {
		steps := FirstSteps(c.nodes[0].ClientURL(), c.ink)
		if c.flags.Store != "" {
			steps += "\n" + c.streamSteps()
		}
		more = steps + "\n" + more
	}
	if c.private() && !c.flags.Demo {
		more = fmt.Sprintf("All servers at a glance, and many other commands for operators:\n\n    %s\n\n%s", c.ink.Flag("nats -s "+c.nodes[0].ClientURL()+" --user "+admin+" --password "+admin+" server list"), more)
	}
	more = c.elsewhere() + fmt.Sprintf("Dashboard: %s\n\n", c.ink.Value("http://"+c.address(c.ports[0].Monitor)+"/ui/")) + more
	if _, err := fmt.Fprintf(c.screen, "\n%s\n%s\n\n", table, more); err != nil || !c.flags.Demo {
		return err
	}
	return c.startDemo(demo, nil)
}

// startDemo connects clients to all nodes except those that are off.
func (c *devCluster) startDemo(demo *task.Group, off func(node int) bool) error {
	var targets []Target
	for i, p := range c.ports {
		if off == nil || !off(i) {
			targets = append(targets, Target{Name: c.name(i), Address: c.address(p.Client)})
		}
	}
	return StartDemo(demo, c.screen, targets, c.flags.Rate, c.replicas())
}

// replicas is the usual number of replicas for a stream on this many nodes, 0 without streams.
func (c *devCluster) replicas() int {
	switch {
	case c.flags.Store == "":
		return 0
	case c.flags.Nodes < 3: // with two, neither could fail
		return 1
	}
	return 3
}

// streamSteps returns commands that create a stream and store a message.
func (c *devCluster) streamSteps() string {
	title, replicas := "A stream, with the nats command:", ""
	if c.replicas() == 3 {
		title, replicas = "A stream that three nodes keep, with the nats command:", " --replicas 3"
	}
	nats := "nats -s " + c.nodes[0].ClientURL()
	return fmt.Sprintf("%s\n\n    %s\n    %s\n", title, c.ink.Flag(nats+" stream add NEWS --subjects 'news.>'"+replicas+" --defaults"),
		c.ink.Flag(nats+" publish --jetstream news.today hello"))
}

// elsewhere names the client ports that other programs use, and their replacements. Without this, a user could connect
// to the usual port and reach another server.
func (c *devCluster) elsewhere() string {
	var b strings.Builder
	for i, p := range c.ports {
		if want := c.flags.Port + i; c.flags.Port > 0 && p.Client != want {
			fmt.Fprintf(&b, "%s another program uses port %d; %s has port %d instead.\n", c.ink.Heading("Note:"), want, c.name(i), p.Client)
		}
	}
	if b.Len() > 0 {
		b.WriteByte('\n')
	}
	return b.String()
}

// shutdown stops all nodes at the same time. If they stopped one by one, the rest would try to reconnect to those that
// have gone.
func (c *devCluster) shutdown() {
	if c.least.Level() == slog.LevelWarn {
		c.least.Set(loglevel.Fatal) // while all servers stop, they are bound to lose each other
	}
	group := task.NewGroup("shutdown")
	for _, node := range c.nodes {
		group.Go("node", func(context.Context) { node.Shutdown() })
	}
	group.Wait()
}
