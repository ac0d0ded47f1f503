package server_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"dunlin/internal/ops/config"
	"dunlin/internal/proto/subject"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// States of a connection to the route port, for FuzzRouteInput.
const (
	watched = 1 << iota // the server traces, has a pool and accepts compression
	greeted             // the peer has introduced itself
)

// routeGreeting contains the peer's name three times. It must be new, because the server may not have forgotten the
// previous one yet.
const routeGreeting = `CONNECT {"echo":true,"headers":true,"name":"NPEER%[1]d","cluster":"C","lnoc":true,"ln":true}` + "\r\n" +
	`INFO {"server_id":"NPEER%[1]d","server_name":"peer%[1]d","version":"2.15.2","proto":3,"host":"127.0.0.1","port":4,"headers":true,` +
	`"max_payload":1048576,"cluster":"C","lnoc":true,"lnocu":true,"ln":true}` + "\r\nPING\r\n"

// FuzzRouteInput: whatever is sent to the route port, however it is split, and whether or not the sender is a known
// server, everything ends with the connection, and no route remains.
func FuzzRouteInput(f *testing.F) {
	var servers [2]*server.Server
	for i := range servers {
		o := &server.Options{ServerName: "n", Trace: i == watched, Debug: i == watched}
		o.Cluster = config.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, PoolSize: -1, Compression: config.Compression{Mode: config.CompressionOff}}
		if i == watched {
			o.Cluster.PoolSize, o.Cluster.Compression.Mode = 3, config.CompressionAccept
		}
		s, err := server.New(testkit.Local(o), server.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			f.Fatal(err)
		}
		if err := s.Start(); err != nil {
			f.Fatal(err)
		}
		f.Cleanup(s.Shutdown)
		servers[i] = s
	}
	for _, in := range []string{
		"RS+ $G a.b\r\nRS+ $G a.> q 3\r\nRS- $G a.b\r\nRS- $G a.> q\r\n", "LS+ leaf $G x q 1\r\nLS+ _ $G y\r\nLS- _ $G y\r\n", "RMSG $G a 1\r\nx\r\n", "RMSG $G a + r q1 q2 1\r\nx\r\n",
		"RMSG $G a | q 1\r\nx\r\n", "HMSG $G a r 12 13\r\nNATS/1.0\r\n\r\nx\r\n", "LMSG o $G a 0 1\r\nx\r\n", "RMSG $G a 1\r\nxy\r\n", "RMSG nobody a 99999999999\r\n", "PING\r\nPONG\r\n-ERR 'x'\r\n+OK\r\n",
		`INFO {"server_id":"NOTHER","server_name":"o","cluster":"C","proto":3}` + "\r\n", `INFO {"server_id":"NPEER","ldm":true,"connect_urls":["127.0.0.1:1"]}` + "\r\n",
		`INFO {"server_id":"NPEER","server_name":"peer","proto":3,"cluster":"C","route_pool_size":3,"route_pool_idx":1,"compression":"s2_fast"}` + "\r\nPING\r\n",
		"RS+ $SYS $SYS.> 1\r\n", "A+ $G\r\n", "CONNECT {}\r\n", "SUB a 1\r\n", "\xff\x06\x00\x00S2sTwO",
	} {
		for as := range byte(2 * greeted) {
			f.Add([]byte(in), uint8(5), as)
		}
	}
	peers := 0
	f.Fuzz(func(t *testing.T, in []byte, step, as uint8) {
		if low := bytes.ToLower(in); bytes.Contains(low, []byte(`"ip`)) || bytes.Contains(low, []byte(`\u`)) {
			t.Skip("it could name a server to dial")
		}
		s := servers[as&watched]
		nc, err := net.Dial("tcp", s.ClusterAddr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = nc.Close() }()
		if err := nc.SetDeadline(time.Now().Add(testkit.Patience)); err != nil {
			t.Fatal(err)
		}
		if as&greeted != 0 {
			peers++
			introduce(t, nc, peers)
		}
		ended := make(chan error, 1)
		go func() {
			_, err := io.Copy(io.Discard, nc)
			ended <- err
		}()
		for size := int(step) + 1; len(in) > 0; in = in[min(size, len(in)):] {
			if _, err := nc.Write(in[:min(size, len(in))]); err != nil {
				break // the connection has been closed
			}
		}
		_ = nc.(*net.TCPConn).CloseWrite() // fails if it has been closed
		if err := <-ended; err != nil && !strings.Contains(err.Error(), "reset") {
			t.Errorf("the server does not end the connection: %v", err)
		}
		testkit.Eventually(t, "no route is left", func() bool { return s.NumRoutes() == 0 })
	})
}

// introduce makes the server know its peer.
func introduce(t *testing.T, nc net.Conn, number int) {
	if _, err := fmt.Fprintf(nc, routeGreeting, number); err != nil {
		t.Fatal(err)
	}
	for in := bufio.NewReader(nc); ; {
		line, err := in.ReadString('\n')
		if err != nil {
			t.Fatalf("the greeting is not answered: %v", err)
		}
		if line == "PONG\r\n" {
			return
		}
	}
}

// A client's subscriptions are passed on in lines that other servers accept, with the longest subject, and whatever the
// name of the queue group.
func TestLongInterest(t *testing.T) {
	const groups = 20
	var subs []string
	for i := range groups {
		subs = append(subs, fmt.Sprintf("x %s%d", strings.Repeat("q", 3900), i))
	}
	t.Run("groups", func(t *testing.T) { hearsAcross(t, 0, append(subs, "x"), "x") })
	long := strings.Repeat("z", subject.LenMax)
	t.Run("subject", func(t *testing.T) { hearsAcross(t, 200_000, []string{long}, long) })
}

// hearsAcross subscribes to subs on one server and publishes to subj on another. Each subscription gets the message
// once, and there are no errors on the route.
func hearsAcross(t *testing.T, maxLine int32, subs []string, subj string) {
	n := form(t, 2, func(_ int, o *server.Options) { o.MaxControlLine = maxLine })
	n.settled(t, 4)
	c, p := testkit.Join(t, n[1].Address(), ""), testkit.Join(t, n[0].Address(), "")
	want := make(map[string]bool)
	for i, sub := range subs {
		c.Send("SUB %s %d\r\n", sub, i)
		want[fmt.Sprintf("MSG %s %d 1", subj, i)] = true
	}
	c.Sync()
	knows(t, n[0], len(subs))
	p.Send("PUB %s 1\r\n-\r\n", subj)
	p.Sync()
	for len(want) > 0 {
		line := c.Line()
		if line != "-" && !want[line] {
			t.Fatalf("got %.60q", line)
		}
		delete(want, line)
	}
	n.settled(t, 4)
	for _, s := range n {
		for _, l := range s.Log.Lines() {
			if strings.Contains(l, "ontrol line") {
				t.Errorf("%s: %.200s", s.Name(), l)
			}
		}
	}
}
