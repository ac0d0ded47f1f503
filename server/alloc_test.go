//go:build !race

package server_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"dunlin/internal/core/perm"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/short"
	"dunlin/server"
)

// TestNoAllocationPerMessage sends up to 200,000 messages through the complete server, including sockets, and counts the
// allocations of the process. The two ends only use buffers that were created before.
func TestNoAllocationPerMessage(t *testing.T) {
	msgs := short.Count(200_000)
	body := strings.Repeat("x", 128)
	users := func(p *perm.Permissions) *server.Options {
		o := withUsers(&server.Options{}, "a")
		o.Auth.Users[0].Permissions = p
		return o
	}
	traced := users(nil)
	traced.Accounts = []*server.Account{{Name: "A", TraceDest: "way"}}
	traced.Auth.Users[0].Account = "A"
	const plain, header = "HPUB hot 25 27\r\nNATS/1.0\r\nTrace-Id: 1\r\n\r\nhi\r\n", "HMSG hot 1 25 27\r\nNATS/1.0\r\nTrace-Id: 1\r\n\r\nhi\r\n"
	one := "PUB hot 128\r\n" + body + "\r\n"
	for _, c := range []struct {
		name      string
		opts      *server.Options
		login     string
		subscribe string
		many      int // subscribers
		send      string
		deliver   string
	}{
		{"publish only", nil, "", "SUB other 1\r\n", 1, one, ""},
		{"1 to 1", nil, "", "SUB hot 1\r\n", 1, one, "MSG hot 1 128\r\n" + body + "\r\n"},
		{"1 to 10", nil, "", "SUB hot 1\r\n", 10, one, "MSG hot 1 128\r\n" + body + "\r\n"},
		{"wildcard", nil, "", "SUB h*.> 1\r\nSUB *.x 2\r\n", 1, "PUB a.x 128\r\n" + body + "\r\n", "MSG a.x 2 128\r\n" + body + "\r\n"},
		{"queue of one", nil, "", "SUB hot q 1\r\n", 1, one, "MSG hot 1 128\r\n" + body + "\r\n"},
		{"header", nil, "", "SUB hot 1\r\n", 1, "HPUB hot 12 14\r\nNATS/1.0\r\n\r\nhi\r\n", "HMSG hot 1 12 14\r\nNATS/1.0\r\n\r\nhi\r\n"},
		{"header that asks for no trace", traced, as("a"), "SUB hot 1\r\n", 1, plain, header},
		{"16 KiB", nil, "", "SUB hot 1\r\n", 1, "PUB hot 16384\r\n" + strings.Repeat(body, 128) + "\r\n", "MSG hot 1 16384\r\n" + strings.Repeat(body, 128) + "\r\n"},
		{"permissions", users(&perm.Permissions{
			Publish: &perm.Subjects{Allow: []string{"hot", "warm.>"}, Deny: []string{"cold"}}, Subscribe: &perm.Subjects{Allow: []string{">"}, Deny: []string{"secret.*"}},
		}), as("a"), "SUB > 1\r\n", 1, one, "MSG hot 1 128\r\n" + body + "\r\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := testkit.StartLogging(t, c.opts, slog.LevelError)
			pub := testkit.Join(t, s.Address(), c.login)
			var subs []*testkit.Client
			for range c.many {
				sub := testkit.Join(t, s.Address(), c.login)
				sub.Send("%s", c.subscribe)
				sub.Sync()
				subs = append(subs, sub)
			}
			count := msgs
			if len(c.send) > 1000 {
				count /= 10
			}
			f := newFlow(t, pub, subs, c.send, c.deliver)
			f.run(count / 10) // fill pools and caches
			noAllocation(t, "message", 0.01, func() float64 { return f.run(count) })
		})
	}
}

// TestNoAllocationPerRequest sends one request at a time, to which another client responds.
func TestNoAllocationPerRequest(t *testing.T) {
	s := testkit.StartLogging(t, nil, slog.LevelError)
	asks, answers := testkit.Join(t, s.Address(), ""), testkit.Join(t, s.Address(), "")
	answers.Send("SUB service 1\r\n")
	answers.Sync()
	asks.Send("SUB inbox.* 1\r\n")
	asks.Sync()
	rounds := short.Count(20_000)
	question, answer := []byte("PUB service inbox.7 5\r\nhello\r\n"), []byte("PUB inbox.7 5\r\nworld\r\n")
	go func() { // until the connection is closed
		buf := make([]byte, len("MSG service 1 inbox.7 5\r\nhello\r\n"))
		for {
			if _, err := readFull(answers.Conn, buf); err != nil {
				return
			}
			if _, err := answers.Write(answer); err != nil {
				return
			}
		}
	}()
	buf := make([]byte, len("MSG inbox.7 1 5\r\nworld\r\n"))
	ask := func(n int) {
		for _, c := range []*testkit.Client{asks, answers} {
			if err := c.SetDeadline(time.Now().Add(3 * testkit.Patience)); err != nil {
				t.Fatal(err)
			}
		}
		for range n {
			if _, err := asks.Write(question); err != nil {
				t.Fatal(err)
			}
			if _, err := readFull(asks.Conn, buf); err != nil {
				t.Fatal(err)
			}
		}
	}
	ask(rounds / 10)
	noAllocation(t, "round trip", 0.01, func() float64 { return mallocs(func() { ask(rounds) }) / float64(rounds) })
}

// noAllocation fails if each thing costs more allocations than limit, which covers other activity of the process. A
// busy machine leaves more time for that, so a second and a third measurement are also accepted.
func noAllocation(t *testing.T, thing string, limit float64, measure func() float64) {
	t.Helper()
	var got []float64
	for range 3 {
		got = append(got, measure())
		if got[len(got)-1] <= limit {
			return
		}
	}
	t.Errorf("allocations a %s: %.4f", thing, got)
}

func mallocs(what func()) float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	what()
	runtime.ReadMemStats(&after)
	return float64(after.Mallocs - before.Mallocs)
}

func readFull(c net.Conn, p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var m int
		m, err = c.Read(p[n:])
		n += m
	}
	return n, err
}

// flow consists of a publisher and its subscribers, which count bytes and store nothing.
type flow struct {
	t       *testing.T
	pub     *testkit.Client
	subs    []*testkit.Client
	batch   []byte // of the given number of messages
	per     int
	deliver int // size of a delivery in bytes
	ready   []chan int
	done    chan error
}

func newFlow(t *testing.T, pub *testkit.Client, subs []*testkit.Client, send, deliver string) *flow {
	f := &flow{t: t, pub: pub, subs: subs, deliver: len(deliver), done: make(chan error, len(subs))}
	f.per = max(1, 64<<10/len(send))
	f.batch = []byte(strings.Repeat(send, f.per))
	for _, sub := range subs {
		ready := make(chan int, 1)
		f.ready = append(f.ready, ready)
		go f.read(sub, ready)
		t.Cleanup(func() { close(ready) })
	}
	return f
}

func (f *flow) read(sub *testkit.Client, ready chan int) {
	buf, ping := make([]byte, 256<<10), []byte("PING\r\n")
	for left := range ready {
		var err error
		for left > 0 && err == nil {
			var n int
			n, err = sub.Read(buf)
			n -= len(ping) * bytes.Count(buf[:n], ping) // on a busy machine, the server sends some
			if n > left {
				err = fmt.Errorf("%d bytes too many", n-left)
			}
			left -= n
		}
		f.done <- err
	}
}

// run sends at least n messages, and returns the number of allocations for each.
func (f *flow) run(n int) float64 {
	f.t.Helper()
	batches := (n + f.per - 1) / f.per
	deadline := time.Now().Add(3 * testkit.Patience)
	for _, c := range append([]*testkit.Client{f.pub}, f.subs...) {
		if err := c.SetDeadline(deadline); err != nil {
			f.t.Fatal(err)
		}
	}
	pong := make([]byte, len("PONG\r\n"))
	ping := []byte("PING\r\n")
	const window = 8 // batches in flight; slow readers are not the subject of this test
	got := mallocs(func() {
		for batches > 0 {
			now := min(batches, window)
			batches -= now
			for _, r := range f.ready {
				r <- now * f.per * f.deliver
			}
			for range now {
				if _, err := f.pub.Write(f.batch); err != nil {
					f.t.Fatal(err)
				}
			}
			if _, err := f.pub.Write(ping); err != nil {
				f.t.Fatal(err)
			}
			for pong[1] = 0; pong[1] != 'O'; { // a PING from the server may arrive first
				if _, err := readFull(f.pub.Conn, pong); err != nil || pong[0] != 'P' {
					f.t.Fatalf("%q %v", pong, err)
				}
			}
			for range f.ready {
				if err := <-f.done; err != nil {
					f.t.Fatal(err)
				}
			}
		}
	})
	return got / float64((n+f.per-1)/f.per*f.per)
}
