package migrate

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/ops/logging"
	"dunlin/internal/ops/output"
)

// Command is what the flags of dunlin migrate ask for.
type Command struct {
	Options Options // Command.Run sets the callbacks
	DryRun  bool
	Switch  bool // switch over without asking
	JSON    bool
}

// Report is the JSON for all streams.
type Report struct {
	Streams []StreamReport `json:"streams"`
}

// StreamReport is the JSON for one stream.
type StreamReport struct {
	Name      string `json:"name"`
	State     string `json:"state"`
	Messages  uint64 `json:"messages"`
	Bytes     uint64 `json:"bytes"`
	Consumers int    `json:"consumers"`
}

// Run migrates, shows the progress, and asks the user when to switch over.
func (c *Command) Run(ctx context.Context, stdin, stdout, stderr *os.File) (err error) {
	bar, o, moved := output.NewProgressBar(stderr), &c.Options, 0
	text := io.Writer(stdout)
	if c.JSON {
		text = io.Discard
	}
	var planned []*Stream
	o.Planned = func(streams []*Stream) bool {
		planned = streams
		err = printPlan(text, streams)
		return err == nil && !c.DryRun
	}
	o.Progress = func(s *Stream, done, all uint64) {
		bar.Show(done, all, fmt.Sprintf("%s: %.0f %%", s.Name, 100*float64(done)/float64(all)))
	}
	o.CaughtUp = func(ctx context.Context) bool {
		bar.Clear()
		return c.confirmSwitch(ctx, planned, text, stdin)
	}
	o.Moved = func(s *Stream) {
		bar.Clear()
		moved++
		fmt.Fprintf(text, "Moved %s: %d messages, %d consumers\n", s.Name, s.State.Msgs, s.Consumers)
	}
	failed := Run(ctx, o)
	bar.Clear()
	if c.JSON && planned != nil {
		err = errors.Join(err, output.WriteJSON(stdout, newReport(planned)))
	}
	if failed != nil {
		if planned != nil && !c.DryRun {
			failed = fmt.Errorf("%w\nThe same command continues the migration", failed)
		}
		return failed
	}
	if moved > 0 {
		fmt.Fprintln(text, "All streams have moved. Connect the remaining clients to the new side.")
		fmt.Fprint(text, mqttNote(planned))
	}
	return err
}

// mqttNote says what becomes of the streams of nats-server's MQTT clients, if there are any.
func mqttNote(streams []*Stream) string {
	if !slices.ContainsFunc(streams, func(s *Stream) bool { return s.Name == mqttstore.MessagesStream && !mqttstore.IsUsable(s.newConfig) }) {
		return ""
	}
	return "Dunlin converts the MQTT sessions, their waiting messages and the retained messages when the first MQTT client connects.\n"
}

// confirmSwitch decides whether to switch over, now that both sides have the same messages.
func (c *Command) confirmSwitch(ctx context.Context, planned []*Stream, text io.Writer, stdin *os.File) bool {
	mirrored, later := 0, 0
	for _, s := range planned {
		if s.Mirrors {
			mirrored++
		} else if s.Stage != Moved {
			later++
		}
	}
	if mirrored > 0 {
		fmt.Fprintf(text, "Both sides have the same messages in %d streams, and the new one keeps up.\n", mirrored)
	}
	if later > 0 {
		fmt.Fprintf(text, "%d streams are copied when they switch over.\n", later)
	}
	if c.Switch || mirrored+later == 0 {
		return true
	}
	if c.JSON || !logging.IsTerminal(stdin) {
		fmt.Fprintln(text, "Run the same command with --switch to switch over.")
		return false
	}
	fmt.Fprint(text, "Press Enter to switch over, or Ctrl+C to continue another time. ")
	return awaitEnter(ctx, stdin)
}

func newReport(streams []*Stream) *Report {
	report := &Report{Streams: []StreamReport{}}
	for _, s := range streams {
		report.Streams = append(report.Streams, StreamReport{s.Name, s.Stage.String(), s.State.Msgs, s.State.Bytes, s.Consumers})
	}
	return report
}

// awaitEnter waits for the Enter key.
func awaitEnter(ctx context.Context, stdin *os.File) bool {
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

func printPlan(to io.Writer, streams []*Stream) error {
	t := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "STREAM\tMESSAGES\tBYTES\tCONSUMERS\tCOPIED\tSTATE")
	for _, s := range streams {
		copied := "when it switches over"
		if s.Mirrors {
			copied = "before"
		}
		if s.Stage == Moved {
			copied = "yes"
		}
		fmt.Fprintf(t, "%s\t%d\t%d\t%d\t%s\t%s\n", s.Name, s.State.Msgs, s.State.Bytes, s.Consumers, copied, s.Stage)
	}
	return t.Flush()
}
