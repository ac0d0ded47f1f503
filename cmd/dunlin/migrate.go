package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"text/tabwriter"

	"dunlin/internal/base/task"
	"dunlin/internal/ops/logging"
	"dunlin/internal/ops/migrate"
	"dunlin/internal/ops/output"
	"dunlin/internal/ops/remote"
)

var migrateCommand = subcommand{
	name:  "migrate",
	short: "Move the streams of an account here from other servers",
	usage: []string{"--from <url> --to <url> [flags]"},
	about: `Moves all streams of an account, with their consumers, from one server or cluster to another while clients work.
It copies the streams, keeps the copies up to date, and switches over when you say so. After an interruption, run the
same command again. The old side keeps its messages.
`,
	flags: []section{{"Flags", append([]flagHelp{
		{"--from", "<url,url>", "Servers that have the streams, nats://user:password@host:4222"},
		{"--to", "<url,url>", "Servers that get them"},
		{"--dry-run", "", "List the streams, and change nothing"},
		{"--switch", "", "Switch over without asking, as soon as both sides are equal"},
		{"--json", "", "Print JSON at the end instead of text, and ask nothing"},
		{"--replicas", "<number>", "Replicas of the new streams (default: as many as before; 1 if the new\nserver is not in a cluster)"},
		{"--from-creds", "<file>", "Credentials for the old side"},
		{"--to-creds", "<file>", "Credentials for the new side"},
	}, askHelp...)}},
	json: []flagHelp{
		{"streams[].name", "", "Name of a stream"},
		{"streams[].state", "", "to move, interrupted or moved"},
		{"streams[].messages", "", "Its messages, on the new side if it has moved"},
		{"streams[].bytes", "", "Their size in bytes"},
		{"streams[].consumers", "", "Its consumers"},
	},
	run: runMigrate,
}

// migrateFlags are the flags of "dunlin migrate".
type migrateFlags struct {
	options       migrate.Options
	dryRun, moves bool
	asJSON        bool
}

// migrateReport is the JSON for all streams.
type migrateReport struct {
	Streams []migratedStream `json:"streams"`
}

type migratedStream struct {
	Name      string `json:"name"`
	State     string `json:"state"`
	Messages  uint64 `json:"messages"`
	Bytes     uint64 `json:"bytes"`
	Consumers int    `json:"consumers"`
}

func parseMigrateFlags(args []string) (*migrateFlags, error) {
	f, set := new(migrateFlags), newFlags()
	o, to := &f.options, askFlags{}
	o.From.Name, o.To.Name = "dunlin migrate", "dunlin migrate"
	set.StringVar(&o.From.URLs, "from", "", "")
	set.StringVar(&o.To.URLs, "to", "", "")
	set.BoolVar(&f.dryRun, "dry-run", false, "")
	set.BoolVar(&f.moves, "switch", false, "")
	set.BoolVar(&f.asJSON, "json", false, "")
	set.IntVar(&o.Replicas, "replicas", 0, "")
	set.StringVar(&o.From.Credentials, "from-creds", "", "")
	set.StringVar(&o.To.Credentials, "to-creds", "", "")
	to.add(set)
	if err := parseFlags(set, "migrate", args); err != nil {
		return nil, err
	}
	switch {
	case set.NArg() > 0:
		return nil, fmt.Errorf("unexpected word %q; dunlin migrate --help lists the flags", set.Arg(0))
	case o.From.URLs == "" || o.To.URLs == "":
		return nil, errors.New("dunlin migrate needs --from and --to, such as --from nats://old:4222 --to nats://new:4222")
	}
	config, err := remote.TLSConfig(to.ca, to.cert, to.key)
	o.From.TLS, o.To.TLS = config, config
	return f, err
}

// runMigrate moves streams from one server or cluster to another.
func runMigrate(args []string, stdin, stdout, stderr *os.File) error {
	f, err := parseMigrateFlags(args)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	bar, o, moved := output.NewProgressBar(stderr), &f.options, 0
	text := io.Writer(stdout)
	if f.asJSON {
		text = io.Discard
	}
	var planned []*migrate.Stream
	o.Planned = func(streams []*migrate.Stream) bool {
		planned = streams
		err = printPlan(text, streams)
		return err == nil && !f.dryRun
	}
	o.Progress = func(s *migrate.Stream, done, all uint64) {
		bar.Show(done, all, fmt.Sprintf("%s: %.0f %%", s.Name, 100*float64(done)/float64(all)))
	}
	o.Equal = func(ctx context.Context) bool {
		bar.Clear()
		return f.switches(ctx, planned, text, stdin)
	}
	o.Moved = func(s *migrate.Stream) {
		bar.Clear()
		moved++
		fmt.Fprintf(text, "Moved %s: %d messages, %d consumers\n", s.Name, s.State.Msgs, s.Consumers)
	}
	failed := migrate.Run(ctx, o)
	bar.Clear()
	if f.asJSON && planned != nil {
		err = errors.Join(err, output.WriteJSON(stdout, reportOf(planned)))
	}
	if failed != nil {
		if planned != nil && !f.dryRun {
			failed = fmt.Errorf("%w\nThe same command continues the migration", failed)
		}
		return failed
	}
	if moved > 0 {
		fmt.Fprintln(text, "All streams have moved. Connect the remaining clients to the new side.")
	}
	return err
}

// switches decides whether to switch over, now that both sides have the same messages.
func (f *migrateFlags) switches(ctx context.Context, planned []*migrate.Stream, text io.Writer, stdin *os.File) bool {
	mirrored, later := 0, 0
	for _, s := range planned {
		if s.Mirrors {
			mirrored++
		} else if s.Stage != migrate.Moved {
			later++
		}
	}
	if mirrored > 0 {
		fmt.Fprintf(text, "Both sides have the same messages in %d streams, and the new one keeps up.\n", mirrored)
	}
	if later > 0 {
		fmt.Fprintf(text, "%d streams are copied when they switch over.\n", later)
	}
	if f.moves || mirrored+later == 0 {
		return true
	}
	if f.asJSON || !logging.IsTerminal(stdin) {
		fmt.Fprintln(text, "Run the same command with --switch to switch over.")
		return false
	}
	fmt.Fprint(text, "Press Enter to switch over, or Ctrl+C to continue another time. ")
	return enter(ctx, stdin)
}

func reportOf(streams []*migrate.Stream) *migrateReport {
	report := &migrateReport{Streams: []migratedStream{}}
	for _, s := range streams {
		report.Streams = append(report.Streams, migratedStream{s.Name, s.Stage.String(), s.State.Msgs, s.State.Bytes, s.Consumers})
	}
	return report
}

// enter waits for the Enter key.
func enter(ctx context.Context, stdin *os.File) bool {
	pressed := make(chan bool, 1)
	task.NewGroup("stdin").Go("reader", func(context.Context) { // ends with the program: nothing interrupts the read
		_, err := bufio.NewReader(stdin).ReadString('\n')
		pressed <- err == nil
	})
	select {
	case ok := <-pressed:
		return ok
	case <-ctx.Done():
		return false
	}
}

func printPlan(to io.Writer, streams []*migrate.Stream) error {
	t := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "STREAM\tMESSAGES\tBYTES\tCONSUMERS\tCOPIED\tSTATE")
	for _, s := range streams {
		copied := "when it switches over"
		if s.Mirrors {
			copied = "before"
		}
		if s.Stage == migrate.Moved {
			copied = "yes"
		}
		fmt.Fprintf(t, "%s\t%d\t%d\t%d\t%s\t%s\n", s.Name, s.State.Msgs, s.State.Bytes, s.Consumers, copied, s.Stage)
	}
	return t.Flush()
}
