package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"dunlin/internal/ops/bench"
)

var benchCommand = subcommand{
	name:  "bench",
	short: "Measure a server, or compare two",
	usage: []string{"[flags] [<scenario> ...]"},
	about: `Measures any NATS server with the official Go client. By default it runs every scenario that the server supports, one
after the other. The clients use this machine's processors, so run it on a different machine from the server to see the
server's full speed.

The scenarios with streams write to the server's disk: up to 1 GiB, which is deleted at the end of each.

Latency is the time from sending a message to its arrival, or to the reply. Without --rate it includes waiting in
queues, because clients send as much as they can. Ctrl-C stops and prints the figures so far.

Dunlin acknowledges a stored message when it is on disk. nats-server does so only with sync_interval: always, which a
fair comparison needs.
`,
	flags: []section{{"Scenarios", benchScenarios()}, {"Flags", append([]flagHelp{
		{"--clients", "<number>", "Number of clients in the scenarios above (default: 4)"},
		{"--size", "<bytes>", "Size of a message (default: 128)"},
		{"--duration", "<duration>", "How long to run each scenario (default: 3s)"},
		{"--messages", "<number>", "End each scenario after this many messages instead"},
		{"--rate", "<number>", "Messages a second that each client sends (default: as many as it can).\njs-consume ignores it"},
		{"--replicas", "<number>", "Replicas of streams (default: 1)"},
		{"--compare", "<url,url>", "Run the same on this server, in turns, and print the ratio"},
		{"--compare-creds", "<file>", "Credentials for that server"},
		{"--rounds", "<number>", "How often to run each scenario on each server (default: 1, with --compare: 3)"},
		{"--plot", "<file>", "Plot the figures in this file, as SVG"},
		{"--json", "", "Print JSON instead of a table"},
	}, loginHelp...)}},
	json: []flagHelp{
		{"clients", "", "Clients of each scenario"},
		{"size", "", "Bytes of a message"},
		{"rate", "", "Limit for the messages a second from each client, if there was one"},
		{"replicas", "", "Replicas of streams"},
		{"scenarios[].scenario", "", "Name of the scenario"},
		{"scenarios[].ratio", "", "With --compare: rate of the first server, divided by that of the second"},
		{"scenarios[].servers[].server", "", "Address of a server"},
		{"scenarios[].servers[].messages", "", "Messages that arrived; with several subscribers, each counts"},
		{"scenarios[].servers[].seconds", "", "How long that took"},
		{"scenarios[].servers[].msgs_per_second", "", "Messages a second"},
		{"scenarios[].servers[].bytes_per_second", "", "Their payloads"},
		{"scenarios[].servers[].latency_us", "", "Microseconds: p50, p90, p99, p99.9 and max"},
		{"scenarios[].servers[].histogram[].up_to_us", "", "Upper end of a step of the histogram, in microseconds"},
		{"scenarios[].servers[].histogram[].count", "", "Messages in this step"},
	},
	words: benchNames(),
	run:   runBench,
}

func benchScenarios() []flagHelp {
	var list []flagHelp
	for _, s := range bench.Scenarios {
		list = append(list, flagHelp{names: s.Name, text: s.Text})
	}
	return list
}

func benchNames() []string {
	var names []string
	for _, s := range bench.Scenarios {
		names = append(names, s.Name)
	}
	return names
}

func parseBenchFlags(args []string) (*bench.Command, error) {
	f, set := new(bench.Command), newFlags()
	b := &f.Bench
	var to loginFlags
	var compare bench.Server
	set.IntVar(&b.Load.Clients, "clients", 4, "")
	set.IntVar(&b.Load.Size, "size", 128, "")
	set.DurationVar(&b.Load.Duration, "duration", 0, "")
	set.Int64Var(&b.Load.Messages, "messages", 0, "")
	set.IntVar(&b.Load.Rate, "rate", 0, "")
	set.IntVar(&b.Load.Replicas, "replicas", 1, "")
	set.StringVar(&compare.URLs, "compare", "", "")
	set.StringVar(&compare.Credentials, "compare-creds", "", "")
	set.IntVar(&b.Rounds, "rounds", 0, "")
	set.StringVar(&f.PlotFile, "plot", "", "")
	set.BoolVar(&f.JSON, "json", false, "")
	to.add(set)
	if err := parseFlags(set, "bench", args); err != nil {
		return nil, err
	}
	for _, name := range set.Args() {
		i := slices.IndexFunc(bench.Scenarios, func(s bench.Scenario) bool { return s.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no scenario %q; dunlin bench --help lists them", name)
		}
		f.Scenarios = append(f.Scenarios, &bench.Scenarios[i])
	}
	login, err := to.login("")
	if err != nil {
		return nil, err
	}
	b.Servers = []bench.Server{{URLs: login.URLs, Credentials: login.Credentials, TLS: login.TLS}}
	if compare.TLS = login.TLS; compare.URLs != "" {
		b.Servers = append(b.Servers, compare)
	}
	b.Rounds = cmp.Or(b.Rounds, 2*len(b.Servers)-1)
	if b.Load.Messages == 0 && b.Load.Duration == 0 {
		b.Load.Duration = 3 * time.Second
	}
	return f, b.Check()
}

// runBench plays scenarios and prints the results.
func runBench(args []string, _, stdout, stderr *os.File) error {
	f, err := parseBenchFlags(args)
	if err != nil {
		return err
	}
	closed := context.Background()
	if !signal.Ignored(syscall.SIGHUP) { // as nohup does
		var ignore context.CancelFunc
		closed, ignore = signal.NotifyContext(closed, syscall.SIGHUP) // a closed terminal may send more than one
		defer ignore()
	}
	interrupted, stop := signal.NotifyContext(closed, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(interrupted, stop) // a second Ctrl-C ends the program at once
	return f.Run(interrupted, stdout, stderr)
}
