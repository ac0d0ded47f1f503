package main

import (
	"encoding/json"
	"strings"
	"testing"

	"dunlin/internal/ops/top"
	"dunlin/internal/testkit"
	"dunlin/server"
)

func TestFlagsOfTop(t *testing.T) {
	s := testkit.Start(t, &server.Options{HTTPPort: -1, ServerName: "alone"})
	testkit.Join(t, s.Address(), `"name":"pump \u001b[2J 7"`)
	at := s.MonitorAddr().String()
	text, err := runCommand(t, "top", "--every", "100ms", "--json", "--sort", "subs", "-n", "5", at)
	var v top.View
	if err != nil || json.Unmarshal([]byte(text), &v) != nil || len(v.Servers) != 1 || v.Servers[0].Name != "alone" || len(v.Connections) != 1 {
		t.Errorf("%v: %s", err, text)
	}
	for _, c := range []struct{ args, want string }{
		{"--sort luck", `cannot sort connections by "luck"`},
		{"--every 1ms", "at least 100ms"},
		{"--yaml", "dunlin top --help lists the flags"},
		{"http://" + at + "/elsewhere", "does not exist"},
	} {
		if text, err := runCommand(t, "top", strings.Fields(c.args)...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("top %s: %v, want %q\n%s", c.args, err, c.want, text)
		}
	}
}

func TestTopOnATerminal(t *testing.T) {
	s := testkit.Start(t, &server.Options{HTTPPort: -1, ServerName: "alone"})
	const clear = "\x1b[H\x1b[2J"
	if shown := onATerminal(t, clear, "top", s.MonitorAddr().String()); !strings.Contains(shown, "\x1b[32mall healthy\x1b[0m") || !strings.Contains(shown, "alone") {
		t.Errorf("the terminal shows %q", shown)
	}
}
