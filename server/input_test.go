package server_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// badInput is something that no client should send, with the expected result.
type badInput struct {
	send   string
	answer []string // before the connection closes
	reason string   // in /connz?state=closed; "": the connection stays open
	raw    bool     // sent instead of CONNECT
}

const (
	unknownOp   = "-ERR 'Unknown Protocol Operation'"
	controlLine = "-ERR 'maximum control line exceeded'"
	tooLarge    = "-ERR 'Maximum Payload Violation'"

	protocol = "Protocol Violation"
	longLine = "Maximum Control Line Exceeded"
	payload  = "Maximum Message Payload Exceeded"
)

var badInputs = map[string]badInput{
	"unknown verb":     {send: "FOO\r\n", answer: []string{unknownOp}, reason: protocol},
	"bare newline":     {send: "\n", answer: []string{unknownOp}, reason: protocol},
	"bare newlines":    {send: "\r\n\r\n\r\n", answer: []string{unknownOp}, reason: protocol},
	"half a verb":      {send: "PU\r\n", answer: []string{unknownOp}, reason: protocol},
	"blank first":      {send: " PING\r\n", answer: []string{unknownOp}, reason: protocol},
	"zero bytes":       {send: "\x00\x01\x02\r\n", answer: []string{unknownOp}, reason: protocol},
	"HTTP":             {send: "GET / HTTP/1.1\r\nHost: x\r\n\r\n", answer: []string{unknownOp}, reason: protocol, raw: true},
	"TLS in clear":     {send: "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", answer: []string{unknownOp}, reason: protocol, raw: true},
	"a server's words": {send: "RS+ $G foo\r\n", answer: []string{unknownOp}, reason: protocol},

	"no size":         {send: "PUB foo\r\n", reason: protocol},
	"negative size":   {send: "PUB foo -1\r\n\r\n", reason: protocol},
	"size of words":   {send: "PUB foo abc\r\n", reason: protocol},
	"size overflows":  {send: "PUB foo 99999999999999999999\r\n", reason: protocol},
	"size wraps":      {send: "PUB foo 4294967297\r\n", reason: protocol},
	"size with sign":  {send: "PUB foo +3\r\nabc\r\n", reason: protocol},
	"size too large":  {send: "PUB foo 999999999\r\n", answer: []string{tooLarge}, reason: payload},
	"size one over":   {send: "PUB foo 1048577\r\n", answer: []string{tooLarge}, reason: payload},
	"too many words":  {send: "PUB a b c 1\r\nx\r\n", reason: protocol},
	"payload short":   {send: "PUB foo 5\r\nhi\r\nPING\r\n", answer: []string{unknownOp}, reason: protocol},
	"payload long":    {send: "PUB foo 2\r\nhiya\r\n", answer: []string{unknownOp}, reason: protocol},
	"header negative": {send: "HPUB foo -1 5\r\nhello\r\n", reason: protocol},
	"header beyond":   {send: "HPUB foo 10 5\r\nhello\r\n", reason: protocol},
	"header overflow": {send: "HPUB foo 99999999999 99999999999\r\n", reason: protocol},
	"header no size":  {send: "HPUB foo 12\r\n", reason: protocol},
	"header too long": {send: "HPUB foo 12 1048577\r\n", answer: []string{tooLarge}, reason: payload},

	"sub no sid":     {send: "SUB foo\r\n", reason: protocol},
	"sub too much":   {send: "SUB foo q 1 x\r\n", reason: protocol},
	"unsub too much": {send: "UNSUB 1 2 3\r\n", reason: protocol},
	"sub bare":       {send: "SUB\r\n", answer: []string{unknownOp}, reason: protocol},
	"peer error":     {send: "-ERR 'x'\r\n", reason: "Parse Error"},

	"long line":          {send: "SUB " + strings.Repeat("a", 5000) + " 1\r\n", answer: []string{controlLine}, reason: longLine},
	"line of 10 MB":      {send: "SUB " + strings.Repeat("a", 10<<20) + " 1\r\n", answer: []string{controlLine}, reason: longLine},
	"endless line":       {send: "PUB " + strings.Repeat("a", 10<<20), answer: []string{controlLine}, reason: longLine},
	"10 MB of no verb":   {send: strings.Repeat("z", 10<<20), answer: []string{unknownOp}, reason: protocol, raw: true},
	"second CONNECT bad": {send: "CONNECT {\r\n", reason: protocol},

	"CONNECT nothing":   {send: "CONNECT\r\n", reason: protocol, raw: true},
	"CONNECT no object": {send: "CONNECT 17\r\n", reason: protocol, raw: true},
	"CONNECT two":       {send: "CONNECT {}{}\r\n", reason: protocol, raw: true},
	"CONNECT wrong":     {send: `CONNECT {"protocol":"one"}` + "\r\n", reason: protocol, raw: true},
	"CONNECT overflow":  {send: `CONNECT {"protocol":1e400}` + "\r\n", reason: protocol, raw: true},
	"CONNECT deep":      {send: `CONNECT {"x":` + strings.Repeat("[", 4000) + "\r\n", reason: protocol, raw: true},
	"CONNECT deep, whole": {
		send: `CONNECT {"x":` + strings.Repeat("[", 2000) + strings.Repeat("]", 2000) + "}\r\n", reason: "", raw: true,
	},
	"CONNECT huge":     {send: `CONNECT {"name":"` + strings.Repeat("n", 1<<20) + `"}` + "\r\n", answer: []string{controlLine}, reason: longLine, raw: true},
	"CONNECT protocol": {send: `CONNECT {"protocol":7}` + "\r\n", answer: []string{"-ERR 'invalid client protocol'"}, reason: "Bad Client Protocol Version", raw: true},

	"empty token":      {send: "SUB a..b 1\r\n", answer: []string{"-ERR 'Invalid Subject'"}},
	"dot at the end":   {send: "SUB a. 1\r\n", answer: []string{"-ERR 'Invalid Subject'"}},
	"rest not at end":  {send: "SUB a.>.b 1\r\n", answer: []string{"-ERR 'Invalid Subject'"}},
	"invalid UTF-8":    {send: "SUB \xff\xfe 1\r\nPUB \xff\xfe 1\r\nx\r\n", answer: []string{"MSG \xff\xfe 1 1", "x"}},
	"many tokens":      {send: "SUB " + strings.Repeat("a.", 1500) + "a 1\r\nPUB " + strings.Repeat("a.", 1500) + "a 1\r\nx\r\n", answer: []string{"MSG " + strings.Repeat("a.", 1500) + "a 1 1", "x"}},
	"many wildcards":   {send: "SUB " + strings.Repeat("*.", 1500) + "> 1\r\nPUB " + strings.Repeat("a.", 1501) + "a 1\r\nx\r\n", answer: []string{"MSG " + strings.Repeat("a.", 1501) + "a 1 1", "x"}},
	"unsub unknown":    {send: "UNSUB 77 18446744073709551616\r\n"},
	"control letters":  {send: "SUB a\x01b 1\r\nPUB a\x01b 1\r\nx\r\n", answer: []string{"MSG a\x01b 1 1", "x"}},
	"publish to wild":  {send: "PUB a.* 1\r\nx\r\nPUB > 1\r\nx\r\n"},
	"publish to empty": {send: "PUB a..b 1\r\nx\r\nPUB . 1\r\nx\r\n"},
}

// TestBadInput sends each input, and checks the response, the reason, and the log line for closed connections. Another
// client must not notice anything.
func TestBadInput(t *testing.T) {
	testkit.NothingLeft(t)
	s := testkit.Start(t, &server.Options{HTTPHost: "127.0.0.1", HTTPPort: -1})
	bystander := testkit.Join(t, s.Address(), "")
	bystander.Send("SUB ping.me 1\r\n")
	bystander.Sync()
	for name, in := range badInputs {
		t.Run(name, func(t *testing.T) {
			c := testkit.Dial(t, s.Address())
			if !in.raw {
				c.Login("")
			}
			id := uint64(c.Field("client_id").(float64))
			go func() { _ = c.TrySend([]byte(in.send)) }() // the connection may be closed before everything is sent
			if in.reason == "" {
				c.Want(in.answer...)
				if got := c.Sync(); len(got) > 0 && !in.raw {
					t.Errorf("then came %q", got)
				}
			} else {
				wantRest(t, c, in.answer...)
				checkClosed(t, s, id, in.reason)
				s.Log.Wait(t, fmt.Sprintf("cid:%d", id), "Client connection closed: "+in.reason)
				if n := s.Log.Count("ERR 127.0.0.1:", fmt.Sprintf("cid:%d ", id)); n != 1 && in.reason != "Bad Client Protocol Version" {
					t.Errorf("%d lines of log complain about it", n)
				}
			}
			_ = c.Close()
			bystander.Send("PUB ping.me 1\r\n!\r\n")
			bystander.Want("MSG ping.me 1 1", "!")
		})
	}
	if got := bystander.Sync(); len(got) > 0 {
		t.Errorf("the bystander got %q", got)
	}
}

// checkClosed waits until connection id is listed as closed, and compares the reason.
func checkClosed(t *testing.T, s *testkit.Server, id uint64, reason string) {
	t.Helper()
	var got string
	testkit.Eventually(t, "the connection stands among the closed", func() bool {
		for _, c := range closedConns(t, s) {
			if c.Cid == id {
				got = c.Reason
				return true
			}
		}
		return false
	})
	if got != reason {
		t.Errorf("closed for %q, want %q", got, reason)
	}
}

// TestSlowLoris: a client that starts but does not complete its login is disconnected when the time for authentication
// is over, however it tries to appear active.
func TestSlowLoris(t *testing.T) {
	testkit.NothingLeft(t)
	opts := withUsers(&server.Options{HTTPHost: "127.0.0.1", HTTPPort: -1}, "a")
	opts.Auth.Timeout = 300 * time.Millisecond
	s := testkit.Start(t, opts)
	for name, every := range map[string]string{"silent": "", "byte by byte": `CONNECT {"user":"a","pass":"a","name":"` + strings.Repeat("n", 3000)} {
		c := testkit.Dial(t, s.Address())
		start := time.Now()
		stop := make(chan struct{})
		go func() {
			tick := time.NewTicker(10 * time.Millisecond)
			defer tick.Stop()
			for i := 0; i < len(every); i++ {
				if c.TrySend([]byte{every[i]}) != nil {
					return
				}
				select {
				case <-tick.C:
				case <-stop:
					return
				}
			}
		}()
		wantRest(t, c, "-ERR 'Authentication Timeout'")
		close(stop)
		if d := time.Since(start); d < 200*time.Millisecond {
			t.Errorf("%s: closed after %v already", name, d)
		}
		checkClosed(t, s, uint64(c.Field("client_id").(float64)), "Authentication Timeout")
	}
	testkit.Join(t, s.Address(), as("a"))
}

// TestTLSGarbage: anything except a handshake ends the connection, an incomplete handshake ends at its time-out, and
// neither keeps others from connecting.
func TestTLSGarbage(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	opts := withTLS(&server.Options{HTTPHost: "127.0.0.1", HTTPPort: -1}, ca.Issue("server"))
	opts.TLS.Timeout = 300 * time.Millisecond
	s := testkit.Start(t, opts)
	hello := "\x16\x03\x01\x00\xf8\x01\x00\x00\xf4\x03\x03" // the rest of it is not sent
	for name, send := range map[string]string{
		"not TLS":       "CONNECT {}\r\nPING\r\n",
		"random":        strings.Repeat("\x16\xff\x00\x80garbage", 100),
		"half a hello":  hello,
		"nothing":       "",
		"huge record":   "\x16\x03\x01\xff\xff" + strings.Repeat("x", 70000),
		"only an alert": "\x15\x03\x01\x00\x02\x02\x28",
	} {
		t.Run(name, func(t *testing.T) {
			c := testkit.Dial(t, s.Address())
			go func() { _ = c.TrySend([]byte(send)) }()
			c.Rest() // there may be an alert first
			id := uint64(c.Field("client_id").(float64))
			checkClosed(t, s, id, "TLS Handshake Failure")
			if n := s.Log.Count(fmt.Sprintf("cid:%d - TLS handshake error", id)); n != 1 {
				t.Errorf("%d lines of log tell of it", n)
			}
		})
	}
	patient := withTLS(&server.Options{HTTPHost: "127.0.0.1", HTTPPort: -1}, ca.Issue("server")) // a real handshake may take longer
	patient.TLS.Timeout = testkit.Patience
	s = testkit.Start(t, patient)
	c := testkit.Dial(t, s.Address())
	c.Secure(ca.Client())
	c.Login("")
	c.Send("garbage within\r\n")
	wantRest(t, c, unknownOp)
	checkClosed(t, s, uint64(c.Field("client_id").(float64)), protocol)
}

// TestClearTextIsNotReset: a client without TLS, where it is required, sees a regular end of the connection instead of
// a reset, because the server has read everything.
func TestClearTextIsNotReset(t *testing.T) {
	testkit.NothingLeft(t)
	s := testkit.Start(t, withTLS(&server.Options{}, testkit.NewAuthority(t).Issue("server")))
	c := testkit.Dial(t, s.Address())
	c.Send("CONNECT {}\r\n%s", strings.Repeat("PING\r\n", 100))
	if _, err := io.Copy(io.Discard, c.Conn); err != nil {
		t.Error(err)
	}
}

// TestLateWithinARecord: a client that is in the middle of a TLS record at the login time-out can still read the error,
// because the server has read everything.
func TestLateWithinARecord(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	opts := withTLS(withUsers(&server.Options{}, "a"), ca.Issue("server"))
	opts.Auth.Timeout = time.Second
	s := testkit.Start(t, opts)
	for _, part := range []int{5, 1000, 16000} {
		c := testkit.Dial(t, s.Address())
		raw := c.Conn
		c.Secure(ca.Client())
		if _, err := raw.Write(append([]byte{0x17, 3, 3, 0x40, 0}, make([]byte, 16000)...)[:part]); err != nil {
			t.Fatal(err)
		}
		wantRest(t, c, "-ERR 'Authentication Timeout'")
		if _, err := raw.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("%d bytes of a record, and the connection ended with: %v", part, err)
		}
	}
}

// TestLoginInPieces: however a TLS client splits its data into records, and the network splits these, the login
// succeeds. Meanwhile, the server does not block.
func TestLoginInPieces(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	s := testkit.Start(t, withTLS(withUsers(&server.Options{}, "a"), ca.Issue("server")))
	login := fmt.Sprintf("CONNECT {%s,%q:%q}\r\nPING\r\n", as("a"), "name", strings.Repeat("n", 3000))
	behind := strings.Repeat("PUB x 0\r\n\r\n", 1000) + "PING\r\n"
	for _, record := range []int{1, 40, 1500, len(login)} {
		for _, segment := range []int{1, 100, 1 << 20} {
			if record == 1 && segment == 1 {
				continue // this would need 70,000 system calls
			}
			c := testkit.Dial(t, s.Address())
			c.Conn = testkit.InPieces{Conn: c.Conn, Size: segment}
			c.Secure(ca.Client())
			rest := login
			for len(rest) > record {
				c.Send("%s", rest[:record])
				rest = rest[record:]
			}
			c.Send("%s", rest+behind)
			c.Want("+OK", "PONG")
			for range 1000 {
				c.Want("+OK")
			}
			c.Want("PONG")
		}
	}
}

// TestLargeFirstMessage: if no login is needed, a TLS client may start with a message of any size.
func TestLargeFirstMessage(t *testing.T) {
	testkit.NothingLeft(t)
	ca := testkit.NewAuthority(t)
	s := testkit.Start(t, withTLS(&server.Options{}, ca.Issue("server")))
	for _, size := range []int{10, 5000, 20_000, 500_000} {
		c := testkit.Dial(t, s.Address())
		c.Secure(ca.Client())
		c.Send("PUB x %d\r\n%s\r\nPING\r\n", size, strings.Repeat("m", size))
		c.Want("+OK", "PONG")
	}
}

// TestNeverReads: a subscriber that does not read is disconnected when its queue exceeds max_pending. Another
// subscriber of the same subject misses nothing.
func TestNeverReads(t *testing.T) {
	testkit.NothingLeft(t)
	s := testkit.Start(t, &server.Options{HTTPHost: "127.0.0.1", HTTPPort: -1, MaxPending: 2 << 20, MaxPayload: 1 << 20, WriteDeadline: time.Hour})
	stuck, good, pub := testkit.Join(t, s.Address(), ""), testkit.Join(t, s.Address(), ""), testkit.Join(t, s.Address(), "")
	stuck.Send("SUB flood 1\r\n")
	stuck.Sync()
	id := uint64(stuck.Field("client_id").(float64))
	good.Send("SUB flood 1\r\n")
	good.Sync()
	body := strings.Repeat("x", 8<<10)
	for range 50 {
		flood(pub, 64*8209)
		for range 64 {
			good.Want("MSG flood 1 8192", body)
		}
	}
	checkClosed(t, s, id, "Slow Consumer (Pending Bytes)")
	s.Log.Wait(t, fmt.Sprintf("cid:%d", id), "Slow Consumer Detected: MaxPending of 2097152 Exceeded")
	if v := varz(t, s); v.SlowConsumers != 1 || v.SlowConsumerStats.Clients != 1 {
		t.Errorf("varz counts %d slow consumers", v.SlowConsumers)
	} else if v.StalledClients == 0 {
		t.Error("varz counts nobody who was held back")
	}
	s.Log.Wait(t, fmt.Sprintf("cid:%v - Timed out of fast producer stall", pub.Field("client_id")))
}
