package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dunlin/internal/core/audit"
	"dunlin/internal/ops/dashboard"
	"dunlin/internal/testkit"
	"dunlin/server"
)

func runAudited(t *testing.T, args ...string) (string, error) {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	failed := dispatch(append([]string{"audit"}, args...), out, out)
	text, err := os.ReadFile(out.Name())
	if err != nil {
		t.Fatal(err)
	}
	return string(text), failed
}

// TestAudit: a server that only this machine can reach has no findings; without a system account, there is no audit.
func TestAudit(t *testing.T) {
	s := testkit.Start(t, &server.Options{HTTPPort: -1, HTTPBasePath: "/mon", ServerName: "alone"})
	at := s.MonitorAddr().String() + "/mon"
	if text, err := runAudited(t, at); err != nil || !strings.HasSuffix(text, " checks of 1 server: nothing found.\n") {
		t.Errorf("%v: %s", err, text)
	}
	text, err := runAudited(t, "--json", "http://"+at+"/")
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
		if text, err := runAudited(t, strings.Fields(c.args)...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("audit %s: %v, want %q\n%s", c.args, err, c.want, text)
		}
	}
}
