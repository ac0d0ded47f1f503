package auditreport

import (
	"strings"
	"testing"

	"dunlin/internal/core/audit"
	"dunlin/internal/ops/dashboard"
	"dunlin/internal/ops/output"
)

// TestAuditText: long lists are shortened, and names are escaped for the terminal.
func TestAuditText(t *testing.T) {
	f := audit.Finding{Check: "c", Severity: audit.Warning, Finding: "Streams", Reason: "Why.", Remedy: "How.", Places: []string{"a\x1b[2Jb"}}
	for range placesMax + 4 {
		f.Places = append(f.Places, "ORDERS")
	}
	text := formatReport(&dashboard.Report{Servers: []string{"a", "b"}, Checks: 2, Findings: []audit.Finding{f}}, output.Ink{})
	for _, want := range []string{"warning   Streams\n          - a?[2Jb\n", "... and 5 more", "          Why.\n          What to do: How.\n", "2 checks of 2 servers: 1 found something.\n"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	if err := findingsError([]audit.Finding{f}); err == nil || err.Error() != "the audit has 0 critical findings and 1 warning" {
		t.Error(err)
	}
	f.Severity = audit.Note
	if err := findingsError([]audit.Finding{f}); err != nil {
		t.Errorf("a note is an error: %v", err)
	}
}
