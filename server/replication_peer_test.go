package server_test

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"dunlin/internal/testkit"
)

// fellow is a replication connection on which the test imitates another server.
type fellow struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

const fellowNode = 9

// joinReplication connects to s like a server that replicates streams.
func joinReplication(t *testing.T, s *testkit.Server) *fellow {
	t.Helper()
	nc, err := net.Dial("tcp", s.ClusterAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	f := &fellow{nc, t, bufio.NewReader(nc)}
	f.send(`CONNECT {"name":"NF","cluster":"C"}` + "\r\n" +
		`INFO {"server_id":"NF","server_name":"f","version":"2.15.2","cluster":"C","compression":"off","dunlin":"9","dunlin_replicates":true,"route_account":"$REPLICATION"}` + "\r\n")
	f.hello()
	return f
}

func (f *fellow) send(text string) {
	f.t.Helper()
	if _, err := io.WriteString(f, text); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fellow) message(kind, body string) {
	f.t.Helper()
	f.send(fmt.Sprintf("RMSG %s %d\r\n%s\r\n", kind, len(body), body))
}

func (f *fellow) hello() {
	f.t.Helper()
	f.message("h", fmt.Sprintf(`{"node":%d,"start":1,"id":"NF"}`, fellowNode))
}

// read returns the next message that is not a hello.
func (f *fellow) read() (kind string, body []byte) {
	f.t.Helper()
	if err := f.SetReadDeadline(time.Now().Add(testkit.Patience)); err != nil {
		f.t.Fatal(err)
	}
	for {
		line, err := f.in.ReadString('\n')
		if err != nil {
			f.t.Fatal(err)
		}
		words := strings.Fields(line)
		if words[0] != "RMSG" {
			continue
		}
		size, err := strconv.Atoi(words[2])
		if err != nil {
			f.t.Fatal(err)
		}
		body = make([]byte, size+2)
		if _, err := io.ReadFull(f.in, body); err != nil {
			f.t.Fatal(err)
		}
		if words[1] != "h" {
			return words[1], body[:size]
		}
	}
}

func (r *replica) sees(t *testing.T, events ...string) {
	t.Helper()
	want := strings.Join(events, ", ")
	testkit.Eventually(t, "the events are "+want, func() bool { return strings.Join(r.events(), ", ") == want })
}

// talk sends hello messages until the test ends.
func (f *fellow) talk() {
	t := time.NewTicker(200 * time.Millisecond)
	over := make(chan struct{})
	f.t.Cleanup(func() { close(over) })
	go func() {
		defer t.Stop()
		for {
			select {
			case <-over:
				return
			case <-t.C:
				f.hello()
			}
		}
	}()
}

// TestReplicationSlowServer: if a server does not read, its frames are queued up to a limit, and dropped beyond that.
// It is not disconnected. A small frame of another lane is sent between the pieces of large ones.
func TestReplicationSlowServer(t *testing.T) {
	r := replicate(form(t, 1, nil)[0], 1)
	f := joinReplication(t, r.Server)
	f.talk()
	r.sees(t, "up 9")
	const size = 10 << 20
	const smalls = 1000
	sent := 0
	for ; r.net.Send(fellowNode, 1, pattern(size, sent)); sent++ {
		for i := 0; sent == 2 && i < smalls; i++ {
			if !r.net.Send(fellowNode, 2, fmt.Append(nil, i)) {
				t.Fatal("a small frame is lost although little waits")
			}
		}
		if sent == 100 {
			t.Fatal("a gigabyte waits for a server that does not read")
		}
	}
	if sent < 4 {
		t.Errorf("frames are lost after %d times 10 MiB", sent)
	}
	if !r.net.Send(fellowNode, 3, []byte("last")) {
		t.Error("there is no space for a small frame behind large ones")
	}
	var next []byte
	small := 0
	for frames := 0; frames < sent; {
		kind, body := f.read()
		if kind == "f" {
			if string(body) == fmt.Sprint(small) && frames < 3 {
				small++
			}
			continue
		}
		if lane, at := binary.LittleEndian.Uint64(body), binary.LittleEndian.Uint32(body[12:]); kind != "p" || lane != 1 || int(at) != len(next) {
			t.Fatalf("read %s of %d bytes, lane %d, position %d", kind, len(body), lane, at)
		}
		if next = append(next, body[16:]...); len(next) == size {
			if !bytes.Equal(next, pattern(size, frames)) {
				t.Fatalf("frame %d is damaged", frames)
			}
			next = nil
			frames++
		}
	}
	if small != smalls {
		t.Errorf("of %d small frames, %d came in order before the large ones", smalls, small)
	}
	r.sees(t, "up 9")
	if r.Log.Count("Slow Consumer") > 0 {
		t.Error("the server was treated as a slow consumer")
	}
}

// TestReplicationSilentServer: if a server sends nothing, it is reported as down. After that, its connection is closed,
// because a new one may work.
func TestReplicationSilentServer(t *testing.T) {
	t.Parallel()
	r := replicate(form(t, 1, nil)[0], 1)
	f := joinReplication(t, r.Server)
	r.sees(t, "up 9", "down 9")
	if r.net.Send(fellowNode, 1, []byte("x")) {
		t.Error("a frame is sent to a server that is down")
	}
	if _, err := io.Copy(io.Discard, f); err != nil {
		t.Error(err)
	}
	joinReplication(t, r.Server).talk()
	testkit.Eventually(t, "it is up again", func() bool { return r.net.Send(fellowNode, 1, []byte("x")) })
}

// TestReplicationReconnects: a server is not reported as down just because its replication connection has failed and is
// restored. It is down when no other connection is left.
func TestReplicationReconnects(t *testing.T) {
	r := replicate(form(t, 1, nil)[0], 1)
	other := testkit.Open(t, r.ClusterAddr().String())
	other.Send(`CONNECT {"name":"NF","cluster":"C"}` + "\r\n" +
		`INFO {"server_id":"NF","server_name":"f","version":"2.15.2","cluster":"C","compression":"off","dunlin":"9"}` + "\r\nPING\r\n")
	for other.Line() != "PONG" {
	}
	f := joinReplication(t, r.Server)
	r.sees(t, "up 9")
	_ = f.Close()
	f = joinReplication(t, r.Server)
	r.sees(t, "up 9", "up 9")
	_ = f.Close()
	_ = other.Close()
	r.sees(t, "up 9", "up 9", "down 9")
}

// TestReplicationInvalid: invalid data from another server ends only its own connection.
func TestReplicationInvalid(t *testing.T) {
	r := replicate(form(t, 1, nil)[0], 1)
	for name, send := range map[string]func(f *fellow){
		"another number": func(f *fellow) { f.message("h", `{"node":10,"start":1}`) },
		"no JSON":        func(f *fellow) { f.message("h", `{`) },
		"a lost piece":   func(f *fellow) { f.message("p", strings.Repeat("x", 100)) },
	} {
		before := len(r.events())
		f := joinReplication(t, r.Server)
		testkit.Eventually(t, "it is up", func() bool { return len(r.events()) == before+1 })
		send(f)
		testkit.Eventually(t, "after "+name+" it is down", func() bool { return len(r.events()) == before+2 })
		if _, err := io.Copy(io.Discard, f); err != nil {
			t.Errorf("after %s: %v", name, err)
		}
	}
	f := joinReplication(t, r.Server)
	f.message("new", "a later version says more")
	f.message("f", "frame")
	testkit.Eventually(t, "the frame arrives", func() bool { return len(r.got(fellowNode)) == 1 })
}

// TestReplicationAnnounced: when a server starts to replicate streams, it tells other Dunlin servers, but not
// nats-server.
func TestReplicationAnnounced(t *testing.T) {
	n := form(t, 1, nil)
	others := map[string]*testkit.Client{"nats": nil, "dunlin": nil}
	for name := range others {
		c := testkit.Open(t, n[0].ClusterAddr().String())
		c.Send(`CONNECT {"name":"N`+name+`","cluster":"C"}`+"\r\n"+
			`INFO {"server_id":"N%s","server_name":"%[1]s","version":"2.15.2","%[1]s":"1.0","cluster":"C","compression":"off"} `+"\r\nPING\r\n", name)
		for c.Line() != "PONG" {
		}
		c.Info, others[name] = "", c
	}
	replicate(n[0], 1)
	for name, c := range others {
		c.Sync()
		if told := strings.Contains(c.Info, `"dunlin_replicates":true`); told != (name == "dunlin") {
			t.Errorf("%s gets %q", name, c.Info)
		}
	}
}
