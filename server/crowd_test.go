package server_test

import (
	"bufio"
	"net"
	"sync"
	"testing"
	"time"

	"dunlin/internal/testkit"
)

// TestBurst: thousands of simultaneous connections are all served, and two existing clients lose no messages.
func TestBurst(t *testing.T) {
	testkit.NothingLeft(t)
	many := 10_000
	if race || testing.Short() {
		many = 1_000
	}
	if allowed, err := filesAllowed(); err != nil {
		t.Logf("how many files may be open: %v", err)
	} else if free := int(allowed) - 200; many > free {
		t.Logf("only %d connections: the process may not have more open files", free)
		many = free
	}
	s := startChild(t, childOrder{})
	sub, pub := testkit.Join(t, s.addr, ""), testkit.Join(t, s.addr, "")
	sub.Send("SUB steady 1\r\n")
	sub.Sync()

	var failed []error
	var mu sync.Mutex
	conns := make([]net.Conn, many)
	var burst sync.WaitGroup
	for at := range 64 {
		burst.Go(func() {
			for i := at; i < many; i += 64 {
				nc, err := joinQuickly(s.addr)
				if err != nil {
					mu.Lock()
					failed = append(failed, err)
					mu.Unlock()
					return
				}
				conns[i] = nc
			}
		})
	}
	over := make(chan struct{})
	go func() { burst.Wait(); close(over) }()
	sent := 0
	for going := true; going; sent++ {
		select {
		case <-over:
			going = false
		default:
		}
		pub.Send("PUB steady 1\r\n.\r\n")
		sub.Want("MSG steady 1 1", ".")
	}
	for _, nc := range conns {
		if nc != nil {
			_ = nc.Close()
		}
	}
	if len(failed) > 0 {
		t.Fatalf("%d connections failed, the first with: %v", len(failed), failed[0])
	}
	if sent < 2 {
		t.Errorf("only %d messages went by meanwhile", sent)
	}
}

// joinQuickly connects, logs in and waits for the response. It uses less memory than a testkit client.
func joinQuickly(addr string) (net.Conn, error) {
	nc, err := net.DialTimeout("tcp", addr, testkit.Patience)
	if err != nil {
		return nil, err
	}
	if err := nc.SetDeadline(time.Now().Add(testkit.Patience)); err != nil {
		return nc, err
	}
	if _, err := nc.Write([]byte("CONNECT {\"verbose\":false}\r\nPING\r\n")); err != nil {
		return nc, err
	}
	in := bufio.NewReaderSize(nc, 1024)
	for {
		line, err := in.ReadString('\n')
		if err != nil || line == "PONG\r\n" {
			return nc, err
		}
	}
}

// TestOutOfFiles: if there are no file descriptors left, the server logs that, does not use excessive processor time,
// continues to serve its clients, and accepts new ones when there are descriptors again.
func TestOutOfFiles(t *testing.T) {
	testkit.NothingLeft(t)
	const files = 48
	s := startChild(t, childOrder{Files: files})
	a := testkit.Join(t, s.addr, "")
	a.Send("SUB still 1\r\n")
	a.Sync()
	start := time.Now()
	var crowd []net.Conn
	for range files * 3 { // the system accepts them, but the server cannot
		nc, err := net.DialTimeout("tcp", s.addr, testkit.Patience)
		if err != nil {
			t.Fatal(err)
		}
		crowd = append(crowd, nc)
	}
	const complaint = "Cannot accept a client"
	testkit.Eventually(t, "the server says that it cannot accept", func() bool { return s.logged(complaint) >= 3 })
	for range 100 {
		a.Send("PUB still 1\r\n.\r\n")
		a.Want("MSG still 1 1", ".")
	}
	// The pauses start at 10 ms and double, so the n-th log line appears after 10 ms × 2^n.
	if n, d := s.logged(complaint), time.Since(start); n > 5 && d < 100*time.Millisecond {
		t.Errorf("%d complaints in %v: it does not back off", n, d)
	}
	for _, nc := range crowd {
		_ = nc.Close()
	}
	b := testkit.Join(t, s.addr, "")
	b.Send("PUB still 4\r\nback\r\n")
	a.Want("MSG still 1 4", "back")
}
