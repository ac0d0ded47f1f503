package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"dunlin/internal/base/figure"
	"dunlin/internal/ops/bench"
	"dunlin/internal/ops/logging"
	"dunlin/internal/ops/output"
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

// benchFlags are the flags of "dunlin bench".
type benchFlags struct {
	bench     bench.Bench
	scenarios []*bench.Scenario // empty for all that can be played
	plot      string
	asJSON    bool
}

func parseBenchFlags(args []string) (*benchFlags, error) {
	f, set := new(benchFlags), newFlags()
	b := &f.bench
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
	set.StringVar(&f.plot, "plot", "", "")
	set.BoolVar(&f.asJSON, "json", false, "")
	to.add(set)
	if err := parseFlags(set, "bench", args); err != nil {
		return nil, err
	}
	for _, name := range set.Args() {
		i := slices.IndexFunc(bench.Scenarios, func(s bench.Scenario) bool { return s.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no scenario %q; dunlin bench --help lists them", name)
		}
		f.scenarios = append(f.scenarios, &bench.Scenarios[i])
	}
	login, err := to.login("")
	if err != nil {
		return nil, err
	}
	b.Servers = []bench.Server{{URLs: login.URLs, Credentials: login.Credentials, TLS: login.TLS}}
	if compare.TLS = login.TLS; compare.URLs != "" {
		b.Servers = append(b.Servers, compare)
	}
	if b.Rounds == 0 {
		b.Rounds = 2*len(b.Servers) - 1
	}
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
	if len(f.scenarios) == 0 {
		if err := f.all(interrupted, stderr); err != nil {
			return err
		}
	}
	bar := output.NewProgressBar(stderr)
	f.bench.Progress = func(scenario string, done, rate float64) {
		bar.Show(uint64(done*1000), 1000, fmt.Sprintf("%s: %s messages/s", scenario, figure.Short(rate)))
	}
	table := &benchTable{to: stdout, ink: output.InkFor(stdout), servers: f.bench.Servers, narrow: narrow(stdout)}
	var results []*bench.Result
	for _, s := range f.scenarios {
		if interrupted.Err() != nil {
			break
		}
		var r *bench.Result
		r, err = f.bench.Play(interrupted, s)
		bar.Clear()
		if err != nil {
			break
		}
		if r == nil { // interrupted before the first message
			continue
		}
		results = append(results, r)
		if !f.asJSON {
			table.row(r)
		}
	}
	if !f.asJSON && len(results) == 1 {
		table.histogram(results[0])
	}
	if f.asJSON && len(results) > 0 {
		err = errors.Join(err, output.WriteJSON(stdout, f.bench.Report(results)))
	}
	if f.plot != "" && len(results) > 0 {
		err = errors.Join(err, os.WriteFile(f.plot, []byte(f.bench.Plot(results)), 0o644))
	}
	return err
}

// narrow reports whether a terminal has no room for whole tables.
func narrow(f *os.File) bool {
	columns, _ := logging.Size(f)
	return columns > 0 && columns < 72
}

// all chooses every scenario that the servers can play.
func (f *benchFlags) all(ctx context.Context, stderr io.Writer) error {
	obstacle, err := f.bench.HasStreams(ctx)
	if err != nil {
		return err
	}
	for i := range bench.Scenarios {
		if s := &bench.Scenarios[i]; obstacle == "" || !s.Streams {
			f.scenarios = append(f.scenarios, s)
		}
	}
	if obstacle != "" && ctx.Err() == nil {
		fmt.Fprintf(stderr, "%s: note: the scenarios with streams are left out: %s\n", program, output.Printable(obstacle))
	}
	return nil
}

// benchTable prints results as they arrive.
type benchTable struct {
	to      io.Writer
	ink     output.Ink
	servers []bench.Server
	narrow  bool // there is room only for the most important columns
	rows    int
}

func (t *benchTable) line(label string, cells ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-12s", label)
	for n, cell := range cells {
		if !t.narrow || n == 0 || n == 2 || n == 4 {
			fmt.Fprintf(&b, "%9s", cell)
		}
	}
	return b.String()
}

func (t *benchTable) row(r *bench.Result) {
	if t.rows++; t.rows == 1 {
		if len(t.servers) > 1 {
			fmt.Fprintf(t.to, "A is %s, B is %s\n\n", output.Printable(t.servers[0].Address()), output.Printable(t.servers[1].Address()))
		}
		fmt.Fprintln(t.to, t.ink.Heading(t.line("SCENARIO", "MSGS/s", "BYTES/s", "P50", "P90", "P99", "P99.9", "MAX")))
	}
	label := r.Scenario
	for n, f := range r.Servers {
		if f.Messages == 0 {
			continue
		}
		if len(t.servers) > 1 {
			label = fmt.Sprintf("%-11s%c", label, 'A'+n)
		}
		cells := []string{figure.Short(f.Rate()), figure.Short(f.Rate()*float64(f.Bytes)/float64(max(f.Messages, 1))) + "B"}
		for _, p := range bench.Percentiles {
			if f.Latency == nil {
				cells = append(cells, "-")
			} else {
				cells = append(cells, figure.Duration(f.Latency.Percentile(p)))
			}
		}
		fmt.Fprintln(t.to, t.line(label, cells...))
		label = ""
	}
	if r.Ratio > 0 {
		fmt.Fprintln(t.to, t.ink.Value(t.line("       A / B", fmt.Sprintf("%.2fx", r.Ratio))))
	}
}

// histogram draws the latencies of a result.
func (t *benchTable) histogram(r *bench.Result) {
	for n, f := range r.Servers {
		if f.Latency == nil {
			continue
		}
		title := "Latency"
		if len(r.Servers) > 1 {
			title = fmt.Sprintf("Latency of %c", 'A'+n)
		}
		fmt.Fprintf(t.to, "\n%s\n", t.ink.Heading(title))
		width := 50.0
		if t.narrow {
			width = 15
		}
		all := 0.0
		bars := f.Latency.Bars()
		for _, b := range bars {
			all += float64(b.Count)
		}
		for _, b := range bars {
			share := float64(b.Count) / all
			full := strings.Repeat("#", int(share*width+0.5))
			fmt.Fprintf(t.to, "  up to %6s %5.1f %% %s\n", figure.Duration(time.Duration(b.UpTo*1000)), 100*share, t.ink.Flag(full))
		}
	}
}
