package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"dunlin/internal/base/task"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/dev"
	"dunlin/internal/ops/logging"
	"dunlin/internal/ops/output"
)

// devNodesMax keeps a typing mistake from overloading the machine: every node connects to every other.
const devNodesMax = 16

// devFlags is the command line after "dunlin dev".
type devFlags struct {
	clusters, nodes, rate, port int
	host                        string
	store                       string // folder for the streams, "" for none
	demo                        bool
	leaf                        bool // a hub and a leaf node instead of a cluster
	logs, debug, trace          bool
	json                        bool
}

var devCommand = subcommand{
	name:  "dev",
	short: "Start a cluster on this machine to try things out",
	usage: []string{"[flags]"},
	about: `Starts a cluster on this machine, to see it work. Its nodes are n1, n2 and so on, with several clusters a1, a2, b1 and
so on. Ctrl-C stops them all. A port that is taken is replaced by a free one: the table says which are used.

On a terminal, another table shows what the nodes do. Type a command below it to see how clients and streams take a
failure: stop n1, freeze n1 (it hangs), continue n1, restart n1, add (another node).

Streams (JetStream) are stored in a folder that is named. Start again with the same --nodes to find them; servers that
you added come back with add. Several clusters, and leaf nodes, have no streams here.
`,
	flags: []section{{"Flags", []flagHelp{
		{"--nodes", "<number>", "Number of nodes, 1 to 16 in total (default: 3)"},
		{"--clusters", "<number>", "Number of clusters of that size, connected by gateways, with the demo (default: 1)"},
		{"--leaf", "", "A hub and a server at the edge that connects to it as a leaf node, with the demo"},
		{"--demo", "", "Run publishers and subscribers on all nodes, and show what they see"},
		{"--rate", "<number>", "Messages a second from each publisher of the demo, 0 for no limit (default: 1000)"},
		{"-p, --port", "<port>", "Port for clients of the first node (default: 4222, -1: any free ports)"},
		{"-a, --addr", "<host>", "Address to listen on (default: 127.0.0.1)"},
		{"-sd, --store_dir", "<dir>", "Where the nodes keep their streams"},
		{"--json", "", "Print the addresses as JSON once all nodes are running; logs go to standard error"},
		{"--logs", "", "Show everything that the servers log, not only warnings and errors"},
		{"-D, --debug", "", "The same, with details for debugging"},
		{"-V, --trace", "", "The same, with the raw protocol"},
	}}},
	json: []flagHelp{
		{"store", "", "Folder of the streams"},
		{"nodes[].name", "", "Name of a node"},
		{"nodes[].clients", "", "URL for clients"},
		{"nodes[].servers", "", "URL for other servers"},
		{"nodes[].monitoring", "", "URL of monitoring and the dashboard"},
		{"nodes[].devices", "", "URL for MQTT clients"},
		{"nodes[].browsers", "", "URL for WebSocket clients"},
	},
	run: runDev,
}

func parseDevFlags(args []string) (*devFlags, error) {
	f := new(devFlags)
	set := newFlags()
	set.IntVar(&f.nodes, "nodes", 3, "")
	set.IntVar(&f.clusters, "clusters", 1, "")
	set.IntVar(&f.rate, "rate", 1000, "")
	set.BoolVar(&f.demo, "demo", false, "")
	set.BoolVar(&f.leaf, "leaf", false, "")
	set.BoolVar(&f.logs, "logs", false, "")
	set.BoolVar(&f.json, "json", false, "")
	for _, name := range []string{"p", "port"} {
		set.IntVar(&f.port, name, dev.FirstClient, "")
	}
	for _, name := range []string{"a", "addr"} {
		set.StringVar(&f.host, name, "127.0.0.1", "")
	}
	for _, name := range []string{"sd", "store_dir"} {
		set.StringVar(&f.store, name, "", "")
	}
	for _, name := range []string{"D", "debug"} {
		set.BoolVar(&f.debug, name, false, "")
	}
	for _, name := range []string{"V", "trace"} {
		set.BoolVar(&f.trace, name, false, "")
	}
	if err := parseFlags(set, "dev", args); err != nil {
		return nil, err
	}
	chosen := map[string]bool{}
	set.Visit(func(one *flag.Flag) { chosen[one.Name] = true })
	f.demo = f.demo || (f.clusters > 1 || f.leaf) && !chosen["demo"]
	if f.leaf && (chosen["nodes"] || chosen["clusters"] || f.store != "") {
		return nil, errors.New("--leaf starts one hub and one leaf node without streams; leave out --nodes, --clusters and --store_dir")
	}
	if f.leaf {
		f.nodes = 2
	}
	switch {
	case set.NArg() > 0:
		return nil, fmt.Errorf("unexpected word %q after dunlin dev; dunlin dev --help lists the flags", set.Arg(0))
	case f.nodes < 1 || f.nodes > devNodesMax:
		return nil, fmt.Errorf("--nodes is %d; expected 1 to %d", f.nodes, devNodesMax)
	case f.clusters < 1 || f.clusters*f.nodes > devNodesMax:
		return nil, fmt.Errorf("--clusters is %d with %d nodes each; expected 1 cluster or more, and at most %d nodes in all", f.clusters, f.nodes, devNodesMax)
	case f.store != "" && f.clusters > 1:
		return nil, errors.New("--store_dir is for streams, which several clusters do not have yet; leave out --clusters")
	case f.rate < 0:
		return nil, fmt.Errorf("--rate is %d; expected 0, for as many as possible, or more", f.rate)
	case f.port < -1 || f.port > 65535:
		return nil, fmt.Errorf("--port is %d; expected 1 to 65535, or -1 for any free port", f.port)
	}
	var err error
	if f.clusters == 1 && !f.leaf {
		f.store, err = devStore(f.store, f.nodes)
	}
	return f, err
}

// runDev runs a cluster until a signal ends it.
func runDev(args []string, stdin, stdout, stderr *os.File) error {
	f, err := parseDevFlags(args)
	if err != nil {
		return err
	}
	interrupted, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(interrupted, stop) // a second Ctrl-C ends the program at once
	if !f.json && logging.IsTerminal(stdin) && logging.IsTerminal(stdout) {
		return runDevLive(interrupted, stop, f, args, stdin, stdout)
	}
	shown := stdout
	if f.json {
		shown = stderr
	}
	c := newDevCluster(f, output.InkFor(shown), dev.NewScreen(shown, logging.IsTerminal(shown)))
	demo := task.NewGroup("demo")
	defer c.shutdown()
	defer demo.Close()
	if err := c.start(); err != nil {
		return err
	}
	if f.json {
		err = output.WriteJSON(stdout, c.report())
		if err == nil && f.demo {
			err = c.startDemo(demo, nil)
		}
	} else {
		err = c.show(demo)
	}
	if err != nil {
		return err
	}
	<-interrupted.Done()
	return nil
}

// devStore is where the nodes keep their streams. It is not the default folder, since a server may be running on the
// same machine. Unless the user names one, it depends on the number of nodes: streams need a majority of the servers
// that the folder was last used with.
func devStore(named string, nodes int) (string, error) {
	o := config.New()
	o.StoreDir = named
	dir, err := o.StreamsDir()
	if named == "" && nodes == 1 {
		dir = filepath.Join(dir, "dev")
	} else if named == "" {
		dir = filepath.Join(dir, fmt.Sprintf("dev-%d", nodes))
	}
	return dir, err
}
