package main

import (
	"encoding/json"
	"strings"
	"testing"

	"dunlin/internal/core/audit"
	"dunlin/internal/ops/dashboard"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestAudit: a server that only this machine can reach has no findings; without a system account, there is no audit.
func TestAudit(t *testing.T) {
	s := testkit.Start(t, &server.Options{HTTPPort: -1, HTTPBasePath: "/mon", ServerName: "alone"})
	at := s.MonitorAddr().String() + "/mon"
	if text, err := runCommand(t, "audit", at); err != nil || !strings.HasSuffix(text, " checks of 1 server: nothing found.\n") {
		t.Errorf("%v: %s", err, text)
	}
	text, err := runCommand(t, "audit", "--json", "http://"+at+"/")
	var r dashboard.Report
	if err != nil || json.Unmarshal([]byte(text), &r) != nil || len(r.Servers) != 1 || r.Servers[0] != "alone" || r.Checks != audit.Checks() || r.Findings == nil {
		t.Errorf("%v: %s", err, text)
	}
	for _, c := range []struct{ args, want string }{
		{s.MonitorAddr().String(), "does not exist"}, // without the base path
		{"file:///etc", "is not the address of a monitoring port"},
		{"--yaml", "dunlin audit --help lists the flags"},
		{"a b", `unexpected word "b"`},
	} {
		if text, err := runCommand(t, "audit", strings.Fields(c.args)...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("audit %s: %v, want %q\n%s", c.args, err, c.want, text)
		}
	}
}
