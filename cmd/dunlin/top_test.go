package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dunlin/internal/ops/top"
	"dunlin/internal/testkit"
	"dunlin/server"
)

func runTopped(t *testing.T, args ...string) (string, error) {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	failed := dispatch(append([]string{"top", "--every", "100ms"}, args...), out, out)
	text, err := os.ReadFile(out.Name())
	if err != nil {
		t.Fatal(err)
	}
	return string(text), failed
}

func TestTop(t *testing.T) {
	s := testkit.Start(t, &server.Options{HTTPPort: -1, ServerName: "alone"})
	testkit.Join(t, s.Address(), `"name":"pump \u001b[2J 7"`)
	at := s.MonitorAddr().String()
	text, err := runTopped(t, at)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"1 server, all healthy, at ", "\nalone ", "\npump ?[2J 7  alone "} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	text, err = runTopped(t, "--json", "--sort", "subs", "-n", "5", at)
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
		if text, err := runTopped(t, strings.Fields(c.args)...); err == nil || !strings.Contains(err.Error(), c.want) {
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
