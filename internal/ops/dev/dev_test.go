package dev

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"dunlin/internal/base/task"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestChoose(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	port := taken.Addr().(*net.TCPAddr).Port
	got, err := Choose("127.0.0.1", Ports{Client: port, Cluster: -1, Monitor: 65536})
	if err != nil {
		t.Fatal(err)
	}
	seen := map[int]bool{port: true}
	for _, p := range []int{got.Client, got.Cluster, got.Monitor} {
		if p < 1 || p > 65535 || seen[p] {
			t.Errorf("got %+v; %d is taken", got, port)
		}
		seen[p] = true
	}
	// Those are free now, unless another program has just taken them. Then try the next ones.
	for tries := 0; ; tries++ {
		if again, err := Choose("127.0.0.1", got); err != nil {
			t.Fatal(err)
		} else if again == got {
			break
		} else if got = again; tries == 20 {
			t.Error("free ports are not taken though they are wanted")
			break
		}
	}
	if _, err := Choose("192.0.2.1", Ports{}); err == nil || !strings.Contains(err.Error(), "192.0.2.1") {
		t.Errorf("ports of another machine: %v", err)
	}
}

// terminal contains what a user would see.
type terminal struct {
	lines []string
	line  string
}

func (s *terminal) Write(b []byte) (int, error) {
	text := strings.NewReplacer(wrapOff, "", wrapOn, "").Replace(string(b))
	for text != "" {
		switch {
		case strings.HasPrefix(text, clearLine):
			s.line, text = "", text[len(clearLine):]
		case text[0] == '\n':
			s.lines = append(s.lines, s.line)
			s.line, text = "", text[1:]
		default:
			s.line += text[:1]
			text = text[1:]
		}
	}
	return len(b), nil
}

func TestScreen(t *testing.T) {
	on := new(terminal)
	s := NewScreen(on, true)
	do := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(text string) {
		t.Helper()
		n, err := io.WriteString(s, text)
		if do(err); n != len(text) {
			t.Errorf("%d bytes written of %d", n, len(text))
		}
	}
	want := func(lines, last string) {
		t.Helper()
		if got := strings.Join(on.lines, "|"); got != lines || on.line != last {
			t.Errorf("the screen shows %q and %q, want %q and %q", got, on.line, lines, last)
		}
	}
	write("a\n")
	want("a", "")
	do(s.Status("live 1"))
	want("a", "live 1")
	write("b\nc\n")
	want("a|b|c", "live 1")
	do(s.Status("live"))
	want("a|b|c", "live")
	do(s.Status(""))
	want("a|b|c", "")
	write("d\n")
	want("a|b|c|d", "")

	var plain bytes.Buffer
	s = NewScreen(&plain, false)
	write("a\n")
	do(s.Status("live 1"))
	write("b\n")
	do(s.Status("live 2"))
	do(s.Status(""))
	if plain.String() != "a\nlive 1\nb\nlive 2\n" {
		t.Errorf("without a terminal: %q", plain.String())
	}
}

func TestTable(t *testing.T) {
	rows := [][]string{{"node", "where"}, {"n1", "é"}, {"longer than that", "x"}}
	want := "node               where\nn1                 é\nlonger than that   x\n"
	if got := Table(rows, nil); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	painted := Table(rows, func(_, _ int, text string) string { return "<" + text + ">" })
	if got := strings.NewReplacer("<", "", ">", "").Replace(painted); got != want || !strings.Contains(painted, "<n1> ") {
		t.Errorf("with colours\n%s", painted)
	}
}

// echo is a server that sends every published message to its subscriber.
type echo struct{ net.Listener }

// newEcho sends greeting on each connection, and serves clients that send CONNECT. It ends with the test.
func newEcho(t *testing.T, greeting string) *echo {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	e := &echo{l}
	group := task.NewGroup("echo")
	t.Cleanup(group.Close)
	t.Cleanup(func() { l.Close() })
	// Senders and receivers of lines stop at over, because a publisher may still be served when the listener closes.
	lines, over := make(chan string, 1000), make(chan struct{})
	serve := func(conn net.Conn) {
		defer conn.Close()
		if _, err := io.WriteString(conn, greeting); err != nil {
			return
		}
		for r := bufio.NewReader(conn); ; {
			line, err := r.ReadString('\n')
			if err != nil {
				return
			}
			switch words := strings.Fields(line); {
			case line == "PING\r\n":
				_, err = io.WriteString(conn, "PONG\r\n")
			case words[0] == "SUB":
				for err == nil {
					select {
					case payload := <-lines:
						_, err = fmt.Fprintf(conn, "MSG %s 1 %d\r\n%s\r\n", words[1], len(payload), payload)
					case <-over:
						return
					}
				}
			case words[0] == "PUB":
				payload, _ := r.ReadString('\n')
				select {
				case lines <- strings.TrimRight(payload, "\r\n"):
				default:
				}
			}
			if err != nil {
				return
			}
		}
	}
	group.Go("accept", func(context.Context) {
		defer close(over)
		var conns []net.Conn
		for {
			conn, err := l.Accept()
			if err != nil {
				break
			}
			conns = append(conns, conn)
			group.Go("serve", func(context.Context) { serve(conn) })
		}
		for _, c := range conns {
			c.Close()
		}
	})
	return e
}

func TestDemoAgainstAServerThatEchoes(t *testing.T) {
	e := newEcho(t, "INFO {\"max_payload\":1000}\r\n")
	group := task.NewGroup("demo")
	defer group.Close()
	shown := make(chan string, 100)
	screen := NewScreen(lines(shown), false)
	if err := StartDemo(group, screen, []Target{{"n1", e.Addr().String()}}, 2000, 0); err != nil {
		t.Fatal(err)
	}
	deadline := time.After(20 * time.Second)
	for {
		select {
		case line := <-shown:
			var in, out float64
			if n, err := fmt.Sscanf(strings.ReplaceAll(line, "k", ""), "messages a second | n1 in %f out %f", &in, &out); n == 2 && err == nil && in > 0 && out > 0 {
				return
			}
		case <-deadline:
			t.Fatal("no figures")
		}
	}
}

// lines passes on each Write.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	select {
	case l <- string(b):
	default:
	}
	return len(b), nil
}

func TestDemoWithoutAServer(t *testing.T) {
	for greeting, want := range map[string]string{
		"HTTP/1.1 400 Bad Request\r\n":                  "does not answer like a NATS server",
		"PING\r\n":                                      "does not answer like a NATS server",
		"-ERR 'maximum connections exceeded'\r\n":       "maximum connections exceeded",
		"INFO {}\r\n-ERR 'Authorization Violation'\r\n": "Authorization Violation",
	} {
		e := newEcho(t, greeting)
		group := task.NewGroup("demo")
		err := StartDemo(group, NewScreen(io.Discard, false), []Target{{"n1", e.Addr().String()}}, 1, 0)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "n1") {
			t.Errorf("%q: %v, want %q", greeting, err, want)
		}
		if n := group.Count(); n != 0 {
			t.Errorf("%d parts of the demo are left", n)
		}
		group.Close()
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	var op *net.OpError
	group := task.NewGroup("demo")
	defer group.Close()
	if err := StartDemo(group, NewScreen(io.Discard, false), []Target{{"n1", l.Addr().String()}}, 1, 0); !errors.As(err, &op) {
		t.Errorf("nobody listens: %v", err)
	}
}

func TestDemoSaysWhenANodeHasGone(t *testing.T) {
	e := newEcho(t, "INFO {\"max_payload\":1000}\r\n")
	group := task.NewGroup("demo")
	defer group.Close()
	shown := make(chan string, 100)
	if err := StartDemo(group, NewScreen(lines(shown), false), []Target{{"n1", e.Addr().String()}}, 100, 0); err != nil {
		t.Fatal(err)
	}
	if err := e.Close(); err != nil { // this also closes its connections
		t.Fatal(err)
	}
	deadline := time.After(20 * time.Second)
	for {
		select {
		case line := <-shown:
			if strings.HasPrefix(line, "demo | the ") && strings.Contains(line, " on n1 has failed: ") {
				return
			}
		case <-deadline:
			t.Fatal("nothing is said")
		}
	}
}

func TestAmounts(t *testing.T) {
	for v, want := range map[float64]string{0: "    0 ", 999: "  999 ", 1000: "  1.0k", 12_345: " 12.3k", 99_999: "  100k", 1_234_567: " 1.23M"} {
		if got := amount(v); got != want {
			t.Errorf("%v is %q, want %q", v, got, want)
		}
	}
}
