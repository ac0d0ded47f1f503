package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"dunlin/internal/base/figure"
	"dunlin/internal/ops/logging"
	"dunlin/internal/ops/output"
)

// Command is what the flags of dunlin bench ask for.
type Command struct {
	Bench     Bench
	Scenarios []*Scenario // empty for all that can be played
	PlotFile  string
	JSON      bool
}

// Run plays the scenarios and prints the results. When ctx is done, it prints the results so far.
func (c *Command) Run(ctx context.Context, stdout, stderr *os.File) (err error) {
	if len(c.Scenarios) == 0 {
		if err := c.selectScenarios(ctx, stderr); err != nil {
			return err
		}
	}
	bar := output.NewProgressBar(stderr)
	c.Bench.Progress = func(scenario string, done, rate float64) {
		bar.Show(uint64(done*1000), 1000, fmt.Sprintf("%s: %s messages/s", scenario, figure.Short(rate)))
	}
	table := &resultTable{to: stdout, ink: output.InkFor(stdout), servers: c.Bench.Servers, narrow: isNarrow(stdout)}
	var results []*Result
	for _, s := range c.Scenarios {
		if ctx.Err() != nil {
			break
		}
		var r *Result
		r, err = c.Bench.Play(ctx, s)
		bar.Clear()
		if err != nil {
			break
		}
		if r == nil { // interrupted before the first message
			continue
		}
		results = append(results, r)
		if !c.JSON {
			table.printRow(r)
		}
	}
	if !c.JSON && len(results) == 1 {
		table.printHistogram(results[0])
	}
	if c.JSON && len(results) > 0 {
		err = errors.Join(err, output.WriteJSON(stdout, c.Bench.Report(results)))
	}
	if c.PlotFile != "" && len(results) > 0 {
		err = errors.Join(err, os.WriteFile(c.PlotFile, []byte(c.Bench.Plot(results)), 0o644))
	}
	return err
}

// isNarrow reports whether a terminal has no room for whole tables.
func isNarrow(f *os.File) bool {
	columns, _ := logging.Size(f)
	return columns > 0 && columns < 72
}

// selectScenarios chooses every scenario that the servers can play.
func (c *Command) selectScenarios(ctx context.Context, stderr io.Writer) error {
	obstacle, err := c.Bench.HasStreams(ctx)
	if err != nil {
		return err
	}
	for i := range Scenarios {
		if s := &Scenarios[i]; obstacle == "" || !s.Streams {
			c.Scenarios = append(c.Scenarios, s)
		}
	}
	if obstacle != "" && ctx.Err() == nil {
		fmt.Fprintf(stderr, "dunlin: note: the scenarios with streams are left out: %s\n", output.Printable(obstacle))
	}
	return nil
}

// resultTable prints results as they arrive.
type resultTable struct {
	to      io.Writer
	ink     output.Ink
	servers []Server
	narrow  bool // there is room only for the most important columns
	rows    int
}

func (t *resultTable) formatRow(label string, cells ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-12s", label)
	for n, cell := range cells {
		if !t.narrow || n == 0 || n == 2 || n == 4 {
			fmt.Fprintf(&b, "%9s", cell)
		}
	}
	return b.String()
}

func (t *resultTable) printRow(r *Result) {
	if t.rows++; t.rows == 1 {
		if len(t.servers) > 1 {
			fmt.Fprintf(t.to, "A is %s, B is %s\n\n", output.Printable(t.servers[0].Address()), output.Printable(t.servers[1].Address()))
		}
		fmt.Fprintln(t.to, t.ink.Heading(t.formatRow("SCENARIO", "MSGS/s", "BYTES/s", "P50", "P90", "P99", "P99.9", "MAX")))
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
		for _, p := range Percentiles {
			if f.Latency == nil {
				cells = append(cells, "-")
			} else {
				cells = append(cells, figure.Duration(f.Latency.Percentile(p)))
			}
		}
		fmt.Fprintln(t.to, t.formatRow(label, cells...))
		label = ""
	}
	if r.Ratio > 0 {
		fmt.Fprintln(t.to, t.ink.Value(t.formatRow("       A / B", fmt.Sprintf("%.2fx", r.Ratio))))
	}
}

// printHistogram draws the latencies of a result.
func (t *resultTable) printHistogram(r *Result) {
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
