package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"dunlin/internal/core/audit"
	"dunlin/internal/ops/dashboard"
	"dunlin/internal/ops/output"
	"dunlin/internal/ops/remote"
)

var auditCommand = subcommand{
	name:  "audit",
	short: "Find what is wrong on all servers, and what to do about it",
	usage: []string{"[flags] [<url>]"},
	about: `Finds problems on all servers, present and approaching, and says how to solve them. It asks the monitoring port of one
server, by default ` + remote.DefaultMonitor + `, and changes nothing.
The exit code is 1 after a critical finding or a warning.
`,
	flags: []section{{"Flags", append([]flagHelp{
		{"--json", "", "Print JSON instead of text"},
	}, askHelp...)}},
	json: []flagHelp{
		{"now", "", "When the servers were asked"},
		{"servers", "", "Names of those that answered"},
		{"checks", "", "How many checks were made"},
		{"findings[].check", "", "Name of the check, the same in all versions"},
		{"findings[].severity", "", "critical, warning or note"},
		{"findings[].finding", "", "What is wrong"},
		{"findings[].places", "", "Where: servers, streams, accounts and so on"},
		{"findings[].reason", "", "Why it matters"},
		{"findings[].remedy", "", "What to do"},
	},
	run: runAudit,
}

const placesMax = 10 // per finding, in text

// runAudit prints the findings of an audit of a running system.
func runAudit(args []string, _, stdout, _ *os.File) error {
	set := newFlags()
	var asJSON bool
	var to askFlags
	set.BoolVar(&asJSON, "json", false, "")
	to.add(set)
	if err := parseFlags(set, "audit", args); err != nil {
		return err
	}
	port, err := to.port(set)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	report := new(dashboard.Report)
	if err := port.Get(ctx, "audit", "auditz", nil, report); err != nil {
		return err
	}
	if asJSON {
		err = output.WriteJSON(stdout, report)
	} else {
		_, err = io.WriteString(stdout, auditText(report, output.InkFor(stdout)))
	}
	return cmp.Or(err, auditFailed(report.Findings))
}

var severityColours = map[audit.Severity]string{audit.Critical: "1;31", audit.Warning: "1;33", audit.Note: "1;36"}

func auditText(r *dashboard.Report, i output.Ink) string {
	var b strings.Builder
	for _, f := range r.Findings {
		fmt.Fprintf(&b, "%s  %s\n", i.Paint(severityColours[f.Severity], fmt.Sprintf("%-8s", output.Printable(string(f.Severity)))), i.Heading(output.Printable(f.Finding)))
		for n, place := range f.Places {
			if n == placesMax {
				fmt.Fprintf(&b, "          ... and %d more; --json lists all\n", len(f.Places)-n)
				break
			}
			fmt.Fprintf(&b, "          - %s\n", output.Printable(place))
		}
		fmt.Fprintf(&b, "          %s\n          %s %s\n\n", output.Printable(f.Reason), i.Flag("What to do:"), output.Printable(f.Remedy))
	}
	found := "nothing found"
	if n := len(r.Findings); n > 0 {
		found = fmt.Sprintf("%d found something", n)
	}
	fmt.Fprintf(&b, "%d checks of %s: %s.\n", r.Checks, output.Count(len(r.Servers), "server"), found)
	return b.String()
}

// auditFailed returns an error if a finding needs action.
func auditFailed(found []audit.Finding) error {
	critical, warnings := 0, 0
	for _, f := range found {
		switch f.Severity {
		case audit.Critical:
			critical++
		case audit.Warning:
			warnings++
		}
	}
	if critical+warnings == 0 {
		return nil
	}
	return fmt.Errorf("the audit has %s and %s", output.Count(critical, "critical finding"), output.Count(warnings, "warning"))
}
