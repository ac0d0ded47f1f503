package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"dunlin/internal/ops/config"
	"dunlin/internal/ops/dev"
	"dunlin/server"
)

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

func parseDevFlags(args []string) (*dev.Options, error) {
	f := &dev.Options{Args: args, StartServer: startServer}
	set := newFlags()
	set.IntVar(&f.Nodes, "nodes", 3, "")
	set.IntVar(&f.Clusters, "clusters", 1, "")
	set.IntVar(&f.Rate, "rate", 1000, "")
	set.BoolVar(&f.Demo, "demo", false, "")
	set.BoolVar(&f.Leaf, "leaf", false, "")
	set.BoolVar(&f.Logs, "logs", false, "")
	set.BoolVar(&f.JSON, "json", false, "")
	for _, name := range []string{"p", "port"} {
		set.IntVar(&f.Port, name, dev.FirstClient, "")
	}
	for _, name := range []string{"a", "addr"} {
		set.StringVar(&f.Host, name, "127.0.0.1", "")
	}
	for _, name := range []string{"sd", "store_dir"} {
		set.StringVar(&f.Store, name, "", "")
	}
	for _, name := range []string{"D", "debug"} {
		set.BoolVar(&f.Debug, name, false, "")
	}
	for _, name := range []string{"V", "trace"} {
		set.BoolVar(&f.Trace, name, false, "")
	}
	if err := parseFlags(set, "dev", args); err != nil {
		return nil, err
	}
	chosen := map[string]bool{}
	set.Visit(func(one *flag.Flag) { chosen[one.Name] = true })
	f.Demo = f.Demo || (f.Clusters > 1 || f.Leaf) && !chosen["demo"]
	if f.Leaf && (chosen["nodes"] || chosen["clusters"] || f.Store != "") {
		return nil, errors.New("--leaf starts one hub and one leaf node without streams; leave out --nodes, --clusters and --store_dir")
	}
	if f.Leaf {
		f.Nodes = 2
	}
	switch {
	case set.NArg() > 0:
		return nil, fmt.Errorf("unexpected word %q after dunlin dev; dunlin dev --help lists the flags", set.Arg(0))
	case f.Nodes < 1 || f.Nodes > dev.NodesMax:
		return nil, fmt.Errorf("--nodes is %d; expected 1 to %d", f.Nodes, dev.NodesMax)
	case f.Clusters < 1 || f.Clusters*f.Nodes > dev.NodesMax:
		return nil, fmt.Errorf("--clusters is %d with %d nodes each; expected 1 cluster or more, and at most %d nodes in all", f.Clusters, f.Nodes, dev.NodesMax)
	case f.Store != "" && f.Clusters > 1:
		return nil, errors.New("--store_dir is for streams, which several clusters do not have yet; leave out --clusters")
	case f.Rate < 0:
		return nil, fmt.Errorf("--rate is %d; expected 0, for as many as possible, or more", f.Rate)
	case f.Port < -1 || f.Port > 65535:
		return nil, fmt.Errorf("--port is %d; expected 1 to 65535, or -1 for any free port", f.Port)
	}
	var err error
	if f.Clusters == 1 && !f.Leaf {
		f.Store, err = devStore(f.Store, f.Nodes)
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
	return dev.Run(interrupted, stop, f, stdin, stdout, stderr)
}

// runDevProcess runs one node for another dunlin dev. The first argument says which; the flags of dunlin dev follow.
func runDevProcess(args []string, stdin, stdout, stderr *os.File) error {
	signal.Ignore(syscall.SIGINT) // Ctrl-C is for the parent
	if len(args) == 0 {
		return errors.New("dunlin dev starts this command")
	}
	f, err := parseDevFlags(args[1:])
	if err != nil {
		return err
	}
	return dev.RunNode(f, args[0], stdin, stdout, stderr)
}

func startServer(o *config.Options, log *slog.Logger) (dev.Server, error) {
	s, err := server.New(o, server.WithLogger(log))
	if err != nil {
		return nil, err
	}
	return s, s.Start()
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
