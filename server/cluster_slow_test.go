package server_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/core/perm"
	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/server"
)

const slowHello = `CONNECT {"echo":true,"headers":true,"name":"NSLOW","cluster":"C","lnoc":true,"ln":true}` + "\r\n" +
	`INFO {"server_id":"NSLOW","server_name":"slow","version":"2.15.2","proto":3,"host":"127.0.0.1","port":1,"headers":true,"max_payload":1048576,"cluster":"C","compression":"off"} ` + "\r\n" +
	"RS+ $G flood.*\r\nPING\r\n"

// slowPeer returns a server at n's route port that subscribes to flood.*. It has received a PONG, and only reads when
// told to.
func slowPeer(t *testing.T, n *testkit.Server) *testkit.Client {
	t.Helper()
	p := testkit.Open(t, n.ClusterAddr().String())
	p.Send(slowHello)
	for p.Line() != "PONG" {
	}
	return p
}

// pour publishes count messages of 1 KiB in a goroutine. The result is closed when the server has received all of them.
func pour(t *testing.T, n *testkit.Server, count int) <-chan struct{} {
	t.Helper()
	pub := testkit.Join(t, n.Address(), "")
	done := make(chan struct{})
	go func() {
		defer close(done)
		body := strings.Repeat("x", 1024)
		for i := range count {
			if err := pub.TrySend(fmt.Appendf(nil, "PUB flood.%d %d\r\n%s\r\n", i, len(body), body)); err != nil {
				t.Errorf("publishing: %v", err)
				return
			}
		}
		pub.Sync()
	}()
	return done
}

func behind(t *testing.T, s *testkit.Server) (bytes int64) {
	for _, r := range routesOf(t, s) {
		bytes = max(bytes, int64(r.PendingBytes))
	}
	return bytes
}

// TestClusterSlowRoute: a server that stops reading delays clients that publish to it, but nobody else. When it
// continues, it gets everything.
func TestClusterSlowRoute(t *testing.T) {
	n := form(t, 2, func(_ int, o *server.Options) { o.MaxPending = 1 << 20 })
	n.settled(t, defaultRoutes)
	peer := slowPeer(t, n[0])
	const count = 32 << 10 // 32 MiB, more than all buffers on the way
	done := pour(t, n[0], count)
	testkit.Eventually(t, "the route is behind", func() bool { return behind(t, n[0]) > 2<<20 })

	here, there, pub := testkit.Join(t, n[0].Address(), ""), testkit.Join(t, n[1].Address(), ""), testkit.Join(t, n[0].Address(), "")
	here.Send("SUB other 1\r\n")
	here.Sync()
	there.Send("SUB other 1\r\n")
	there.Sync()
	knows(t, n[0], 2)
	for i := range 50 {
		body := fmt.Sprint(i)
		pub.Send("PUB other %d\r\n%s\r\n", len(body), body)
		for _, c := range []*testkit.Client{here, there} {
			c.Want(fmt.Sprint("MSG other 1 ", len(body)), body)
		}
	}
	select {
	case <-done:
		t.Error("the publisher was not held up")
	default:
	}
	for i := 0; i < count; {
		line := peer.Line()
		if !strings.HasPrefix(line, "RMSG ") {
			continue
		}
		if want := fmt.Sprintf("RMSG $G flood.%d 1024", i); strings.TrimSpace(line) != want {
			t.Fatalf("read %q, want %q", line, want)
		}
		peer.Line()
		i++
	}
	<-done
	if n[0].Log.Count("Slow Consumer") != 0 {
		t.Errorf("the route was cut off: %q", n[0].Log.Lines())
	}
}

// TestClusterFrozenRoute: the connection to a server that never reads again is closed, and its publishers continue.
func TestClusterFrozenRoute(t *testing.T) {
	t.Parallel()
	n := form(t, 1, func(_ int, o *server.Options) { o.MaxPending, o.MaxPayload = 256<<10, 4096 })
	slowPeer(t, n[0])
	done := pour(t, n[0], 32<<10)
	n[0].Log.Wait(t, "Slow Consumer Detected")
	<-done
	testkit.Eventually(t, "no route is left", func() bool { return n[0].NumRoutes() == 0 })
}

// want subscribes to count subjects. They are so long that they fill the system's buffers for a socket.
func want(t *testing.T, n *testkit.Server, count int) *testkit.Client {
	t.Helper()
	c := testkit.Join(t, n.Address(), "")
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, "SUB a.%0100d %d\r\n", i, i)
		if b.Len() > 64<<10 || i == count-1 {
			c.Send("%s", b.String())
			b.Reset()
		}
	}
	return c
}

// TestClusterSlowInterest: a reload announces all subscriptions to a server that reads slowly. The memory for its queue
// is limited, nobody else has to wait, and everything is announced in the end. It is not disconnected because of PINGs
// and PONGs that are waiting in the queue.
func TestClusterSlowInterest(t *testing.T) {
	const count, bound = 150_000, 64 << 10
	const ping, unanswered = 10 * time.Millisecond, 1 << 20
	only := func(subject string) *config.RoutePermissions {
		return &config.RoutePermissions{Import: &perm.Subjects{Allow: []string{subject}}}
	}
	n := form(t, 1, func(_ int, o *server.Options) {
		o.MaxPending, o.MaxPayload, o.Cluster.Permissions = bound, 4096, only("none")
		o.Cluster.PingInterval, o.Cluster.MaxPingsOut = ping, unanswered
	})
	peer := slowPeer(t, n[0])
	want(t, n[0], count).Sync()
	o := testkit.Local(&server.Options{ServerName: "n0", HTTPHost: "127.0.0.1", HTTPPort: -1, MaxPending: bound, MaxPayload: 4096})
	o.Cluster = config.Cluster{Name: "C", Host: "127.0.0.1", Port: -1, Compression: config.Compression{Mode: config.CompressionOff}, Permissions: only("a.>")}
	o.Cluster.PingInterval, o.Cluster.MaxPingsOut = ping, unanswered
	if err := n[0].ReloadOptions(o); err != nil {
		t.Fatal(err)
	}
	const shard = count / 32 * 2 * 120 // subscriptions are announced in parts of this size
	told := map[string]bool{}
	for len(told) < count {
		line := peer.Line()
		if !strings.HasPrefix(line, "RS+ $G a.") {
			continue
		}
		if told[line] {
			t.Fatalf("%q was told twice", line)
		}
		if told[line] = true; len(told)%1000 == 0 {
			peer.Send("PING\r\n")
			if most := behind(t, n[0]); most > 4*bound+shard {
				t.Fatalf("%d bytes wait, the bound is %d", most, 4*bound)
			}
		}
	}
	c := testkit.Join(t, n[0].Address(), "")
	c.Send("SUB a.last 1\r\n")
	c.Sync()
	for !strings.HasPrefix(peer.Line(), "RS+ $G a.last") {
	}
}

// TestClusterFrozenInterest: a client that subscribes to many subjects waits for a server that does not read, but not
// for ever.
func TestClusterFrozenInterest(t *testing.T) {
	t.Parallel()
	n := form(t, 1, func(_ int, o *server.Options) { o.MaxPending, o.MaxPayload = 64<<10, 4096 })
	slowPeer(t, n[0])
	c := want(t, n[0], 150_000)
	n[0].Log.Wait(t, "Slow Consumer Detected")
	c.Sync()
	testkit.Eventually(t, "no route is left", func() bool { return n[0].NumRoutes() == 0 })
}

// formWithStreams returns the only server of a cluster, with MQTT, once streams can be created there.
func formWithStreams(t *testing.T, pending int64, payload int32) *testkit.Server {
	t.Helper()
	n := form(t, 1, func(_ int, o *server.Options) {
		o.MaxPending, o.MaxPayload, o.JetStream, o.StoreDir = pending, payload, true, t.TempDir()
		o.MQTT = server.MQTT{Host: "127.0.0.1", Port: -1}
	})[0]
	js := testkit.Must[nats.JetStreamContext](t)(testkit.Connect(t, n).JetStream(nats.MaxWait(testkit.Patience)))
	testkit.Eventually(t, "a stream can be created", func() bool {
		_, err := js.AddStream(&nats.StreamConfig{Name: "FIRST"})
		return err == nil
	})
	return n
}

// TestSlowRouteAndStreams: a stream cannot wait for a server that does not read. What it republishes does not make the
// queue grow without bound, and its consumer continues without a gap when there is room again.
func TestSlowRouteAndStreams(t *testing.T) {
	t.Parallel()
	const pending, size, count = 256 << 10, 64 << 10, 512 // 32 MiB, more than all buffers on the way
	n := formWithStreams(t, pending, 2*size)
	js := testkit.Must[nats.JetStreamContext](t)(testkit.Connect(t, n).JetStream(nats.MaxWait(testkit.Patience)))
	testkit.Must[*nats.StreamInfo](t)(js.AddStream(&nats.StreamConfig{
		Name: "S", Subjects: []string{"in"}, RePublish: &nats.RePublish{Source: "in", Destination: "flood.copy"},
	}))
	peer := slowPeer(t, n)
	peer.Send("RS+ $G push\r\nPING\r\n")
	for peer.Line() != "PONG" {
	}
	testkit.Must[*nats.ConsumerInfo](t)(js.AddConsumer("S", &nats.ConsumerConfig{Durable: "c", DeliverSubject: "push", AckPolicy: nats.AckNonePolicy}))
	for range count {
		testkit.Must[*nats.PubAck](t)(js.Publish("in", bytes.Repeat([]byte("x"), size)))
	}
	n.Log.Wait(t, "is too slow; dropping messages")
	if got := behind(t, n); got > 6*pending {
		t.Errorf("%d bytes are queued for the route, with a max_pending of %d", got, pending)
	}
	for seq := 1; seq <= count; {
		if line := peer.Line(); strings.HasPrefix(line, "RMSG") && strings.Contains(line, "$JS.ACK.") {
			if !strings.Contains(line, fmt.Sprintf(".c.1.%d.%d.", seq, seq)) {
				t.Fatalf("read %q, want the first delivery of message %d", line, seq)
			}
			seq++
		}
	}
}

// TestSlowRouteAndMQTT: the other server only looks for missing QoS 1 messages after a new connection. So a route
// either carries all of them, or is closed.
func TestSlowRouteAndMQTT(t *testing.T) {
	t.Parallel()
	const pending, size, count = 256 << 10, 64 << 10, 512 // 32 MiB, more than all buffers on the way
	n := formWithStreams(t, pending, 2*size)
	pub := testkit.JoinMQTT(t, n.MQTTAddr(), "pub")
	peer := slowPeer(t, n)
	peer.Send("RS+ $G $MQTT.sub.q\r\nPING\r\n")
	for peer.Line() != "PONG" {
	}
	for range count {
		pub.Send(0x32, "q", 0, 1, bytes.Repeat([]byte("x"), size))
		pub.Want(0x40, 0, 1)
	}
	if err := peer.Conn.SetReadDeadline(time.Now().Add(testkit.Patience)); err != nil {
		t.Fatal(err)
	}
	if got, err := io.CopyN(io.Discard, peer.Conn, size*count); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the route is still open, and has carried %d of %d messages", got/size, count)
	}
}
