package auditreport

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"dunlin/internal/core/audit"
	"dunlin/internal/ops/dashboard"
	"dunlin/internal/ops/output"
	"dunlin/internal/ops/remote"
)

const placesMax = 10 // per finding, in text

// Run prints the findings of an audit. It returns an error if one of them needs action.
func Run(ctx context.Context, monitor *remote.Monitor, asJSON bool, stdout *os.File) (err error) {
	report := new(dashboard.Report)
	if err := monitor.Get(ctx, "audit", "auditz", nil, report); err != nil {
		return err
	}
	if asJSON {
		err = output.WriteJSON(stdout, report)
	} else {
		_, err = io.WriteString(stdout, formatReport(report, output.InkFor(stdout)))
	}
	return cmp.Or(err, findingsError(report.Findings))
}

var severityColours = map[audit.Severity]string{audit.Critical: "1;31", audit.Warning: "1;33", audit.Note: "1;36"}

func formatReport(r *dashboard.Report, i output.Ink) string {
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

// findingsError returns an error if a finding needs action.
func findingsError(found []audit.Finding) error {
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
