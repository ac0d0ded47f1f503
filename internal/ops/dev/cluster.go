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

// cluster holds the nodes of dunlin dev. They run in this process or, if the user can manage them, each in its own.
type cluster struct {
	opts        *Options
	ink         output.Ink
	screen      *Screen
	choosePorts func(host string, want Ports) (Ports, error)
	logLevel    slog.LevelVar // the lowest level that is shown
	ports       []Ports
	nodes       []Server
	launch      func(node int) (Server, error) // starts a node, by default in this process
}

// Server is a running node.
type Server interface {
	ClientURL() string
	WebSocketURL() string
	Shutdown()
}

func newCluster(opts *Options, i output.Ink, screen *Screen) *cluster {
	c := &cluster{opts: opts, ink: i, screen: screen, choosePorts: Choose}
	c.launch = c.startInProcess
	c.logLevel.Set(slog.LevelWarn)
	if opts.Logs || opts.Debug || opts.Trace {
		c.logLevel.Set(loglevel.Trace)
	}
	return c
}

func (c *cluster) start() error {
	for i := range c.opts.Clusters * c.opts.Nodes {
		want := c.preferredPorts(i)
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

// preferredPorts returns the ports that a node should have, if they are free. 0 means any port.
func (c *cluster) preferredPorts(i int) Ports {
	if c.opts.Port <= 0 {
		return Ports{}
	}
	return Ports{
		Client: c.opts.Port + i, Cluster: FirstCluster + i, Monitor: FirstMonitor + i, Gateway: FirstGateway + i,
		MQTT: FirstMQTT + i, WebSocket: FirstWebSocket + i,
	}
}

func (c *cluster) startNode(i int, want Ports) error {
	ports, err := c.choosePorts(c.opts.Host, want)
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

// startInProcess starts a node in this process.
func (c *cluster) startInProcess(i int) (Server, error) {
	return c.opts.StartServer(c.serverOptions(i), logging.To(c.screen, logging.Prefixed{
		Prefix: c.paintNode(i, c.name(i)+" |") + " ", Colour: c.ink.On, Debug: c.opts.Debug, Trace: c.opts.Trace,
		Least: &c.logLevel,
	}))
}

// name returns the name of node i. All names have the same length, so that log lines are aligned.
func (c *cluster) name(i int) string {
	if c.opts.Leaf {
		return [...]string{"core", "edge"}[i]
	}
	letter := "n"
	if c.opts.Clusters > 1 {
		letter, i = c.clusterName(i), i%c.opts.Nodes
	}
	return fmt.Sprintf("%s%0*d", letter, len(strconv.Itoa(c.opts.Nodes)), i+1)
}

// clusterName is the name of the cluster that node i belongs to, if there are several.
func (c *cluster) clusterName(i int) string { return string(rune('a' + i/c.opts.Nodes)) }

// nodeColours are the colours of the nodes. Log levels have other colours.
var nodeColours = []string{"36", "35", "34", "33", "32", "96", "95", "94"}

func (c *cluster) paintNode(i int, s string) string {
	return c.ink.Paint(nodeColours[i%len(nodeColours)], s)
}

// serverOptions configures one node. Each node dials only those that started before it: dialling one that has not
// started yet would fill the log with failed attempts.
func (c *cluster) serverOptions(i int) *config.Options {
	o, ports := config.New(), c.ports[i]
	o.ServerName = c.name(i)
	o.Host, o.Port, o.HTTPPort = c.opts.Host, ports.Client, ports.Monitor
	o.WebSocket = config.WebSocket{Host: c.opts.Host, Port: ports.WebSocket, NoTLS: true}
	o.AnonymousDashboard = true
	o.Debug, o.Trace = c.opts.Debug, c.opts.Trace
	o.ReconnectErrorReports = 60 // a node that was stopped on purpose should not fill the screen
	if c.isLocalOnly() {
		o.Accounts = []*config.Account{{Name: config.DefaultSystemAccount}}
		o.Auth.Users = []*authn.User{{Name: adminUser, Password: adminPasswordHash, Account: config.DefaultSystemAccount}}
	}
	if o.JetStream, o.StoreDir = c.opts.Store != "", c.opts.Store; o.JetStream && c.opts.Nodes > 1 {
		o.StoreDir = filepath.Join(o.StoreDir, o.ServerName)
	}
	if o.JetStream {
		o.MQTT = config.MQTT{Host: c.opts.Host, Port: ports.MQTT}
	}
	if c.opts.Leaf {
		if i == 0 {
			o.LeafNodes.Host, o.LeafNodes.Port = c.opts.Host, ports.Gateway
		} else {
			o.LeafNodes.Remotes = []*config.RemoteLeaf{{URLs: []*url.URL{{Scheme: "nats-leaf", Host: c.address(c.ports[0].Gateway)}}}}
		}
		return o
	}
	name := "dev"
	if c.opts.Clusters > 1 {
		name = c.clusterName(i)
		o.Gateway = config.Gateway{Name: name, Host: c.opts.Host, Port: ports.Gateway}
	}
	if c.opts.Nodes > 1 {
		o.Cluster.Name, o.Cluster.Host, o.Cluster.Port = name, c.opts.Host, ports.Cluster
	}
	for other, p := range c.ports {
		switch {
		case other == i:
		case c.opts.Clusters == 1 || other/c.opts.Nodes == i/c.opts.Nodes:
			o.Cluster.Routes = append(o.Cluster.Routes, &url.URL{Scheme: "nats", Host: c.address(p.Cluster)})
		case other%c.opts.Nodes == 0: // one server is enough to find its cluster
			o.Gateway.Remotes = append(o.Gateway.Remotes, &config.RemoteGateway{
				Name: c.clusterName(other), URLs: []*url.URL{{Scheme: "nats", Host: c.address(p.Gateway)}},
			})
		}
	}
	return o
}

// The user of the system account, who exists only if no other machine can reach the nodes.
const (
	adminUser         = "admin"
	adminPasswordHash = "$2a$04$HAJAj9Q7MnYVGBtZVBDtH.yEN53G1giSwy3e642QgblD7DUaj4.lG"
)

// isLocalOnly reports whether only programs on this machine can reach the nodes.
func (c *cluster) isLocalOnly() bool {
	ip := net.ParseIP(c.opts.Host)
	return c.opts.Host == "localhost" || ip != nil && ip.IsLoopback()
}

// address returns the host:port at which this machine reaches a port of a node.
func (c *cluster) address(port int) string {
	host := c.opts.Host
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// Report is the JSON for a running cluster.
type Report struct {
	Store string     `json:"store,omitempty"`
	Nodes []nodeURLs `json:"nodes"`
}

// nodeURLs are the addresses of a node.
type nodeURLs struct {
	Name       string `json:"name"`
	Clients    string `json:"clients"`
	Servers    string `json:"servers,omitempty"`
	Monitoring string `json:"monitoring"`
	Devices    string `json:"devices,omitempty"`
	Browsers   string `json:"browsers"`
}

func (c *cluster) report() *Report {
	r := &Report{Store: c.opts.Store}
	for i, p := range c.ports {
		u := nodeURLs{Name: c.name(i), Clients: c.nodes[i].ClientURL(), Monitoring: "http://" + c.address(p.Monitor), Browsers: c.nodes[i].WebSocketURL()}
		switch {
		case c.opts.Leaf && i == 0:
			u.Servers = "nats-leaf://" + c.address(p.Gateway)
		case !c.opts.Leaf && c.opts.Nodes > 1:
			u.Servers = "nats://" + c.address(p.Cluster)
		}
		if c.opts.Store != "" {
			u.Devices = "mqtt://" + c.address(p.MQTT)
		}
		r.Nodes = append(r.Nodes, u)
	}
	return r
}

// formatTable lays out a heading and one row per node. A column named "state" is coloured by its content.
func (c *cluster) formatTable(rows [][]string) string {
	return Table(rows, func(row, column int, text string) string {
		switch {
		case row == 0:
			return c.ink.Heading(text)
		case column == 0:
			return c.paintNode(row-1, text)
		case rows[0][column] == "state":
			return c.ink.Paint(cmp.Or(stateColours[text], "33"), text)
		}
		return text
	})
}

// printAddresses prints the addresses of the nodes, and starts the demo if the user asked for it.
func (c *cluster) printAddresses(demo *task.Group) error {
	rows := [][]string{{"node", "clients", "other servers", "monitoring", "devices", "browsers"}}
	for _, u := range c.report().Nodes {
		rows = append(rows, []string{u.Name, u.Clients, cmp.Or(u.Servers, "-"), u.Monitoring, cmp.Or(u.Devices, "-"), u.Browsers})
	}
	table := c.formatTable(rows)
	more := "Ctrl-C stops them all; --demo shows traffic, --logs what the servers log."
	if c.opts.Demo {
		more = "Ctrl-C stops them all; --logs shows what the servers log."
	}
	if c.opts.Store != "" {
		more = "Streams are stored in " + c.ink.Value(c.opts.Store) + "\n" + more
	}
	if !c.opts.Demo {
		steps := FirstSteps(c.nodes[0].ClientURL(), c.ink)
		if c.opts.Store != "" {
			steps += "\n" + c.streamSteps()
		}
		more = steps + "\n" + more
	}
	if c.isLocalOnly() && !c.opts.Demo {
		more = fmt.Sprintf("All servers at a glance, and many other commands for operators:\n\n    %s\n\n%s", c.ink.Flag("nats -s "+c.nodes[0].ClientURL()+" --user "+adminUser+" --password "+adminUser+" server list"), more)
	}
	more = c.portNotes() + fmt.Sprintf("Dashboard: %s\n\n", c.ink.Value("http://"+c.address(c.ports[0].Monitor)+"/ui/")) + more
	if _, err := fmt.Fprintf(c.screen, "\n%s\n%s\n\n", table, more); err != nil || !c.opts.Demo {
		return err
	}
	return c.startDemo(demo, nil)
}

// startDemo connects clients to all nodes except those for which off returns true.
func (c *cluster) startDemo(demo *task.Group, off func(node int) bool) error {
	var targets []Target
	for i, p := range c.ports {
		if off == nil || !off(i) {
			targets = append(targets, Target{Name: c.name(i), Address: c.address(p.Client)})
		}
	}
	return StartDemo(demo, c.screen, targets, c.opts.Rate, c.replicas())
}

// replicas returns the usual number of replicas for a stream on this many nodes, 0 without streams.
func (c *cluster) replicas() int {
	switch {
	case c.opts.Store == "":
		return 0
	case c.opts.Nodes < 3: // with two, neither could fail
		return 1
	}
	return 3
}

// streamSteps returns commands that create a stream and store a message.
func (c *cluster) streamSteps() string {
	title, replicas := "A stream, with the nats command:", ""
	if c.replicas() == 3 {
		title, replicas = "A stream that three nodes keep, with the nats command:", " --replicas 3"
	}
	nats := "nats -s " + c.nodes[0].ClientURL()
	return fmt.Sprintf("%s\n\n    %s\n    %s\n", title, c.ink.Flag(nats+" stream add NEWS --subjects 'news.>'"+replicas+" --defaults"),
		c.ink.Flag(nats+" publish --jetstream news.today hello"))
}

// portNotes names the client ports that other programs use, and their replacements. Without this, a user could connect
// to the usual port and reach another server.
func (c *cluster) portNotes() string {
	var b strings.Builder
	for i, p := range c.ports {
		if want := c.opts.Port + i; c.opts.Port > 0 && p.Client != want {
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
func (c *cluster) shutdown() {
	if c.logLevel.Level() == slog.LevelWarn {
		c.logLevel.Set(loglevel.Fatal) // warnings about lost peers are expected now
	}
	group := task.NewGroup("shutdown")
	for _, node := range c.nodes {
		group.Go("node", func(context.Context) { node.Shutdown() })
	}
	group.Wait()
}
