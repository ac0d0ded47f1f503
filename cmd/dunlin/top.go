package main

import (
	"os"
	"time"

	"dunlin/internal/ops/remote"
	"dunlin/internal/ops/top"
)

var topCommand = subcommand{
	name:  "top",
	short: "Watch all servers and their busiest clients",
	usage: []string{"[flags] [<url>]"},
	about: `Shows the servers of a system and their busiest connections, until Ctrl-C ends it. It asks the monitoring port of one
server, by default ` + remote.DefaultMonitor + `. Without a terminal it prints once.
`,
	flags: []section{{"Flags", append([]flagHelp{
		{"--sort", "<order>", "Connections with the most of this come first: bytes (a second, the\ndefault), msgs (a second), pending, subs or rtt"},
		{"-n", "<number>", "How many connections to show (default: 20)"},
		{"--every", "<duration>", "How often to update (default: 2s)"},
		{"--json", "", "Print the figures once, as JSON"},
	}, tlsHelp...)}},
	json: []flagHelp{
		{"time", "", "When the servers were asked"},
		{"silent", "", "Names of known servers that did not answer"},
		{"servers[].name", "", "Name of a server; figures per second are averages since the last update"},
		{"servers[].cluster", "", "Its cluster"},
		{"servers[].fault", "", "Why it is not healthy"},
		{"servers[].msgs_in", "", "Messages a second from clients"},
		{"servers[].msgs_out", "", "Messages a second to clients"},
		{"servers[].bytes_in", "", "Bytes a second from clients"},
		{"servers[].bytes_out", "", "Bytes a second to clients"},
		{"servers[].connections", "", "Clients that are connected"},
		{"servers[].subscriptions", "", "Their subscriptions"},
		{"servers[].slow_consumers", "", "Clients that were disconnected because they read too slowly"},
		{"servers[].cpu", "", "Processor use in per cent; 100 is one core"},
		{"servers[].memory", "", "Memory in bytes"},
		{"servers[].start", "", "When it started"},
		{"connections[].server", "", "Name of the server that a client is connected to"},
		{"connections[].cid", "", "Number of the connection on that server"},
		{"connections[].name", "", "Name that the client gave itself"},
		{"connections[].address", "", "Its address and port"},
		{"connections[].account", "", "Its account"},
		{"connections[].user", "", "Its user"},
		{"connections[].msgs_in", "", "Messages a second from it"},
		{"connections[].msgs_out", "", "Messages a second to it"},
		{"connections[].bytes_in", "", "Bytes a second from it"},
		{"connections[].bytes_out", "", "Bytes a second to it"},
		{"connections[].pending", "", "Bytes that it has not read yet"},
		{"connections[].subscriptions", "", "Its subscriptions"},
		{"connections[].rtt", "", "Round-trip time, such as 1.2ms"},
	},
	run: runTop,
}

// runTop shows the activity of the servers of a system.
func runTop(args []string, _, stdout, _ *os.File) error {
	set := newFlags()
	var o top.Options
	var to tlsFlags
	set.StringVar(&o.Sort, "sort", "bytes", "")
	set.IntVar(&o.Limit, "n", 20, "")
	set.DurationVar(&o.Every, "every", 2*time.Second, "")
	set.BoolVar(&o.JSON, "json", false, "")
	to.add(set)
	if err := parseFlags(set, "top", args); err != nil {
		return err
	}
	if err := o.Check(); err != nil {
		return err
	}
	monitor, err := to.monitor(set)
	if err != nil {
		return err
	}
	ctx, stop := interruptContext()
	defer stop()
	return top.Run(ctx, monitor, &o, stdout)
}
