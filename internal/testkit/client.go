package testkit

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Plain is the CONNECT of a client that does not want +OK, without credentials.
const Plain = `"verbose":false,"pedantic":false,"headers":true,"no_responders":true,"protocol":1`

// Client is a client for the raw protocol. If an operation fails, so does the test.
type Client struct {
	net.Conn
	t  testing.TB
	in *bufio.Reader
	// Info is the last INFO received, without the verb. A server may send one at any time, so the other methods skip
	// them. Only ReadInfo waits for one.
	Info string
	// SeePings makes the methods return PING like other lines. By default, it is answered and skipped.
	SeePings bool
}

// Dial connects to addr and reads INFO. The connection is closed at the end of the test.
func Dial(t testing.TB, addr string) *Client {
	t.Helper()
	c := Open(t, addr)
	c.ReadInfo()
	return c
}

// Open connects to addr without reading anything.
func Open(t testing.TB, addr string) *Client {
	t.Helper()
	nc, err := net.DialTimeout("tcp", addr, Patience)
	if err != nil {
		t.Fatalf("connecting: %v", err)
	}
	return On(t, nc)
}

// On returns a client for an existing connection.
func On(t testing.TB, nc net.Conn) *Client {
	t.Cleanup(func() { _ = nc.Close() })
	return &Client{Conn: nc, t: t, in: bufio.NewReaderSize(nc, 4096)}
}

// Join dials, logs in with Plain and fields, and waits for the response.
func Join(t testing.TB, addr, fields string) *Client {
	t.Helper()
	c := Dial(t, addr)
	c.Login(fields)
	return c
}

// Login sends a CONNECT and waits for the response. The CONNECT consists of Plain and fields, which are members of a
// JSON object and override Plain.
func (c *Client) Login(fields string) {
	c.t.Helper()
	if fields != "" {
		fields = "," + fields
	}
	c.Send("CONNECT {%s%s}\r\n", Plain, fields)
	if before := c.Sync(); len(before) > 0 {
		c.t.Fatalf("the answer to CONNECT was %q", before)
	}
	if strings.Contains(fields, `"protocol":0`) {
		return
	}
	c.ReadInfo()
}

// Secure starts TLS as a client.
func (c *Client) Secure(cfg *tls.Config) {
	c.t.Helper()
	tc := tls.Client(c.Conn, cfg)
	if err := tc.Handshake(); err != nil {
		c.t.Fatalf("TLS handshake: %v", err)
	}
	c.Conn = tc
	c.in = bufio.NewReaderSize(tc, 4096)
}

// ReadInfo reads a line, which must be INFO.
func (c *Client) ReadInfo() {
	c.t.Helper()
	if line, err := c.next(true); err != nil || !strings.HasPrefix(line, "INFO ") {
		c.t.Fatalf("read %q (%v), want INFO", line, err)
	}
}

// Field returns a field of Info, or nil if it is missing.
func (c *Client) Field(name string) any {
	c.t.Helper()
	var all map[string]any
	if err := json.Unmarshal([]byte(c.Info), &all); err != nil {
		c.t.Fatalf("INFO %s: %v", c.Info, err)
	}
	return all[name]
}

// Send formats and sends data.
func (c *Client) Send(format string, args ...any) {
	c.t.Helper()
	if len(args) > 0 {
		format = fmt.Sprintf(format, args...)
	}
	if err := c.TrySend([]byte(format)); err != nil {
		c.t.Fatalf("sending %.60q: %v", format, err)
	}
}

// TrySend sends p. The server may have closed the connection.
func (c *Client) TrySend(p []byte) error {
	if err := c.SetWriteDeadline(time.Now().Add(Patience)); err != nil {
		return err
	}
	_, err := c.Write(p)
	return err
}

// Line reads a line and returns it without the line end.
func (c *Client) Line() string {
	c.t.Helper()
	line, err := c.next(false)
	if err != nil {
		c.t.Fatalf("reading a line: %v (after %q)", err, line)
	}
	return line
}

// next reads a line. It skips INFO unless info is set.
func (c *Client) next(info bool) (string, error) {
	if err := c.SetReadDeadline(time.Now().Add(Patience)); err != nil {
		return "", err
	}
	for {
		read, err := c.in.ReadString('\n')
		line := strings.TrimRight(read, "\r\n")
		if err != nil {
			return line, err
		}
		if text, ok := strings.CutPrefix(line, "INFO "); ok {
			if c.Info = text; !info {
				continue
			}
		}
		if line != "PING" || c.SeePings {
			return line, nil
		}
		// If this fails, the next read returns an error.
		_ = c.TrySend([]byte("PONG\r\n"))
	}
}

// Want reads as many lines as there are arguments, and compares them.
func (c *Client) Want(lines ...string) {
	c.t.Helper()
	for _, want := range lines {
		if got := c.Line(); got != want {
			c.t.Fatalf("read %q, want %q", got, want)
		}
	}
}

// Sync waits until the server has processed everything sent so far. It returns the lines received in the meantime.
func (c *Client) Sync() (before []string) {
	c.t.Helper()
	c.Send("PING\r\n")
	for {
		switch line := c.Line(); line {
		case "PONG":
			return before
		default:
			before = append(before, line)
		}
	}
}

// Reached publishes to subject until a message arrives at to, and returns when all further ones have arrived too. They
// cannot get mixed up with what the test sends next.
func (c *Client) Reached(to *Client, subject string) {
	c.t.Helper()
	sent, got := 0, 0
	Eventually(c.t, subject+" reaches the other client", func() bool {
		if got == 0 {
			sent++
			body := strconv.Itoa(sent)
			c.Send("PUB %s %d\r\n%s\r\n", subject, len(body), body)
			c.Sync()
		}
		for _, line := range to.Sync() {
			if n, err := strconv.Atoi(line); err == nil {
				got = n
			}
		}
		return got == sent
	})
}

// Rest reads until the server closes the connection, and returns the lines before that. The test fails if the server
// does not close it.
func (c *Client) Rest() (lines []string) {
	c.t.Helper()
	for {
		line, err := c.next(false)
		if err == nil {
			lines = append(lines, line)
			continue
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			c.t.Fatalf("the server does not close the connection; it sent %q", lines)
		}
		if line != "" {
			lines = append(lines, line)
		}
		return lines
	}
}

// Discard reads and drops everything until the connection ends. It may run in its own goroutine.
func (c *Client) Discard() {
	if c.SetReadDeadline(time.Time{}) == nil {
		_, _ = io.Copy(io.Discard, c.in)
	}
}

// Local returns the address of this end, as in the server's log.
func (c *Client) Local() string { return c.LocalAddr().String() }

// JoinAs connects with headers and "no responders", as a user whose password is the same as its name.
func JoinAs(t *testing.T, s *Server, user string) *Client {
	t.Helper()
	return Join(t, s.Address(), `"verbose":false,"headers":true,"no_responders":true,"user":"`+user+`","pass":"`+user+`"`)
}
