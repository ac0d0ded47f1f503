//go:build !race

package server_test

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/short"
)

// stranger is a client that has sent incomplete data.
type stranger struct {
	name        string
	secure      bool
	route       bool                  // connects to the cluster's port
	text        string                // is sent in two parts
	then        func(*testkit.Client) // is called after that
	least, most int64                 // in bytes; a result below least would be implausible
}

func strangers(t *testing.T, ca *testkit.Authority) []stranger {
	// This is the maximum that is accepted: the arguments have 4,096 bytes, and a CR may follow.
	begun := "CONNECT" + strings.Repeat(" ", 55) + `{"user":"a","pass":"`
	begun += strings.Repeat("p", 4097+62-len(begun))
	return []stranger{
		{name: "in clear", text: begun, least: 2000, most: 16 << 10},
		{name: "a route in clear", route: true, text: "CONNECT {" + strings.Repeat(" ", 8<<10-9), least: 8000, most: 16 << 10},
		// The maximum that is accepted before the end of the handshake.
		{name: "half a hello", secure: true, text: "\x16\x03\x01\x40\x00\x01\x00\x7f\xf7\x03\x03" + strings.Repeat("h", 16378) +
			"\x16\x03\x01\x40\x00" + strings.Repeat("h", 16300), least: 2000, most: 100 << 10},
		{name: "a hello", secure: true, text: helloOf(t, ca.Client()), least: 8000, most: 24 << 10},
		{name: "TLS and no CONNECT", secure: true, then: func(c *testkit.Client) { c.Secure(ca.Client()) }, least: 4000, most: 16 << 10},
		{name: "TLS and half a CONNECT", secure: true, then: func(c *testkit.Client) {
			c.Secure(ca.Client())
			c.Send(begun)
		}, least: 8000, most: 24 << 10},
		{name: "TLS and nearly all of the longest record", secure: true, then: func(c *testkit.Client) {
			raw := c.Conn
			c.Secure(ca.Client())
			c.Conn = raw
			c.Send("\x17\x03\x03\x40\x00" + strings.Repeat("r", 16000))
		}, least: 4000, most: 44 << 10},
	}
}

// TestMemoryBeforeLogin: a thousand clients that have sent incomplete data use less than 16 KB each or, with TLS, what
// crypto/tls needs.
func TestMemoryBeforeLogin(t *testing.T) {
	short.Skip(t, "it measures the memory of 7,000 connections")
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	for _, kind := range strangers(t, ca) {
		t.Run(kind.name, func(t *testing.T) {
			var order childOrder
			withUsers(&order.Options, "a")
			order.Options.Auth.Timeout = time.Hour
			if kind.route {
				order.Options.Cluster = config.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, Username: "r", Password: "secret", AuthTimeout: time.Hour}
			}
			if kind.secure {
				withTLS(&order.Options, ca.Issue("server")).TLS.Timeout = time.Hour
			}
			each := held(t, order, kind, func(c *testkit.Client, i int) {
				// In two parts, so that the data must be buffered in between.
				at := min(1+i, len(kind.text))
				c.Send(kind.text[:at])
				c.Send(kind.text[at:])
				if kind.then != nil {
					kind.then(c)
				}
			})
			if each < kind.least {
				t.Errorf("%d bytes each: too little to be true", each)
			}
			t.Logf("%d bytes each", each)
		})
	}
}

// held returns the memory that a server uses for each of many clients that call begin and then do nothing.
func held(t *testing.T, order childOrder, kind stranger, begin func(c *testkit.Client, i int)) (each int64) {
	t.Helper()
	const many = 1000
	s := startChild(t, order)
	addr := s.addr
	if kind.route {
		addr = strings.TrimRight(s.after("Listening for route connections on "), "\"")
	}
	before := s.memory()
	for i := range many {
		begin(testkit.Dial(t, addr), i)
	}
	testkit.Eventually(t, "the server has read everything", func() bool { return unread(t, addr) == 0 })
	// The last data may still be in a large buffer for a moment.
	if !testkit.Within(testkit.Patience, func() bool {
		each = (s.memory() - before) / many
		return each < kind.most
	}) {
		t.Errorf("%d bytes for a client that is not logged in, the bound is %d", each, kind.most)
	}
	return each
}

// helloOf returns the first data that a TLS client sends.
func helloOf(t *testing.T, cfg *tls.Config) string {
	t.Helper()
	a, b := net.Pipe()
	defer func() { _, _ = a.Close(), b.Close() }()
	go func() { _ = tls.Client(a, cfg).Handshake() }() // ends with the pipe
	buf := make([]byte, 16<<10)
	n, err := b.Read(buf)
	if err != nil {
		t.Fatal(err)
	}
	return string(buf[:n])
}

// unread returns the number of bytes that the system has buffered for the server at addr.
func unread(t *testing.T, addr string) (sum int64) {
	t.Helper()
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	table, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		t.Skipf("this system does not tell how much is unread: %v", err)
	}
	const localAddress, queues = 1, 4
	own := fmt.Sprintf(":%04X", n)
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line)
		if len(f) <= queues || !strings.HasSuffix(f[localAddress], own) {
			continue
		}
		_, rx, _ := strings.Cut(f[queues], ":")
		waiting, err := strconv.ParseInt(rx, 16, 64)
		if err != nil {
			t.Fatal(err)
		}
		sum += waiting
	}
	return sum
}
