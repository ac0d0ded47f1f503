package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dunlin/internal/ops/output"
	"dunlin/internal/proto/sysapi"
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
	var v topView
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

// TestTopDrained: a server that an operator has drained is not a fault.
func TestTopDrained(t *testing.T) {
	v := &topView{Servers: []topServer{{Name: "n1"}, {Name: "n2", Fault: sysapi.HealthLameDuck}}}
	if text := v.text(&topOptions{}, output.Ink{}); !strings.HasPrefix(text, "2 servers, 1 drained, at ") || !strings.Contains(text, "\n  n2 is drained: stop or restart it\n") {
		t.Errorf("got\n%s", text)
	}
}

// TestTopRates: the growth between two samples is shown per second, and counters start at 0 after a restart.
func TestTopRates(t *testing.T) {
	sample := func(at time.Duration, msgs, restarted int64) *topSample {
		s := &topSample{at: time.Unix(100, 0).Add(at), connections: map[connectionID]topClient{}}
		for id, in := range map[string]int64{"a": msgs, "b": restarted} {
			c := topCounts{ID: id, Name: id}
			c.Varz.Now, c.Varz.InMsgs, c.Healthz.Status = s.at, in, "ok"
			s.servers = append(s.servers, c)
			s.connections[connectionID{id, 1}] = topClient{Cid: 1, server: id, InBytes: in}
		}
		return s
	}
	before := sample(0, 1000, 5000)
	v := sample(2*time.Second, 4000, 10).since(before)
	if v.Servers[0].MsgsIn != 1500 || v.Servers[1].MsgsIn != 0 {
		t.Errorf("rates %v and %v, want 1500 and 0", v.Servers[0].MsgsIn, v.Servers[1].MsgsIn)
	}
	if v.first(&topOptions{sort: "bytes", most: 1}); len(v.Connections) != 1 || v.Connections[0].Server != "a" || v.Connections[0].BytesIn != 1500 {
		t.Errorf("the busiest connection is %+v", v.Connections)
	}
	if v = before.since(nil); v.Servers[0].MsgsIn != 0 {
		t.Errorf("a rate of %v after one sample", v.Servers[0].MsgsIn)
	}
}
