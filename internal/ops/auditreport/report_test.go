package auditreport_test

import (
	"net/url"
	"os"
	"strings"
	"testing"

	"dunlin/internal/ops/auditreport"
	"dunlin/internal/ops/remote"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestRun: a server that only this machine can reach has no findings.
func TestRun(t *testing.T) {
	s := testkit.Start(t, &server.Options{HTTPPort: -1, ServerName: "alone"})
	monitor := remote.NewMonitor(&url.URL{Scheme: "http", Host: s.MonitorAddr().String()}, nil, testkit.Patience)
	for asJSON, want := range map[bool]string{false: " checks of 1 server: nothing found.\n", true: `"findings": []`} {
		text, err := testkit.Output(t, func(out *os.File) error { return auditreport.Run(t.Context(), monitor, asJSON, out) })
		if err != nil || !strings.Contains(text, want) {
			t.Errorf("%v: no %q in %s", err, want, text)
		}
	}
}
