package main

import (
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// keyboard is a terminal that a test types on.
type keyboard struct {
	t      *testing.T
	screen *os.File
	shown  string // since the last key
}

// until reads the program's output until it matches pattern, and returns the groups.
func (k *keyboard) until(pattern string) []string {
	k.t.Helper()
	want := regexp.MustCompile(pattern)
	buf := make([]byte, 4096)
	for {
		if m := want.FindStringSubmatch(k.shown); m != nil {
			return m[1:]
		}
		n, err := k.screen.Read(buf)
		if err != nil {
			k.t.Fatalf("the program has ended without %q:\n%s", pattern, k.shown)
		}
		k.shown += string(buf[:n])
	}
}

func (k *keyboard) types(line string) {
	k.shown = ""
	if _, err := k.screen.WriteString(line + "\r"); err != nil {
		k.t.Fatal(err)
	}
}

// TestDevObeysCommands stops, freezes, restarts and adds servers in a running cluster.
func TestDevObeysCommands(t *testing.T) {
	t.Parallel()
	screen, tty := openTerminal(t)
	cmd := command("dev", "-p", "-1", "--nodes", "2")
	cmd.Env = append(cmd.Env, "TERM=xterm", "NO_COLOR=1", "XDG_DATA_HOME="+t.TempDir())
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	tty.Close()
	k := &keyboard{t: t, screen: screen}
	row := func(name, state string) string {
		return fmt.Sprintf(`\n\x1b\[\?7l%s +%s +\S+ +\S+ +\S+ +\S+ +nats://(\S+?)\x1b`, name, state)
	}
	address := k.until(row("n2", "running"))[0]
	answers := func() bool {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return false
		}
		return conn.Close() == nil
	}
	if !answers() {
		t.Errorf("n2 runs, and does not listen on %s", address)
	}
	nc, err := nats.Connect(address)
	if err != nil {
		t.Fatal(err)
	}
	js, err := nc.JetStream()
	if err != nil {
		t.Fatal(err)
	}
	for failed := true; failed; { // a new cluster has to elect a leader first
		_, err = js.AddStream(&nats.StreamConfig{Name: "S", Replicas: 2}, nats.MaxWait(500*time.Millisecond))
		failed = err != nil && t.Context().Err() == nil
	}
	nc.Close()
	k.until(`running +\d+ +\S+ +\S+ +1 +nats://`)
	k.types("stop n2")
	if k.until(row("n2", "stopped")); answers() {
		t.Error("n2 is stopped, and listens")
	}
	k.types("stop 2")
	k.until("stop n2: it is stopped already")
	k.types("restart 2")
	if k.until(row("n2", "running")); !answers() {
		t.Error("n2 does not listen after its restart")
	}
	k.types("f n1")
	k.until(row("n1", "frozen"))
	k.types("cont n1")
	k.until(row("n1", "running"))
	k.types("add")
	k.until(row("n3", "running"))
	k.types("add")
	k.until("can get up to 3")
	k.types("stop")
	k.until("name one server, such as stop n1")
	k.types("explode")
	k.until("There is no command explode, only:")
	k.types("quit")
	for buf := make([]byte, 4096); ; {
		n, err := screen.Read(buf)
		if err != nil {
			break
		}
		k.shown += string(buf[:n])
	}
	if err := cmd.Wait(); err != nil || strings.Contains(k.shown, "panic") || answers() {
		t.Errorf("%v, n2 listens: %v\n%s", err, answers(), k.shown)
	}
}
