package conn_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit/short"
)

// TestEndRightBehindData: the peer's last data and its end may both arrive before anybody reads. The reader must not
// wait for the end again.
func TestEndRightBehindData(t *testing.T) {
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			e, peer := open(t, kind, roomy)
			sent := make(chan error, 1)
			go func() {
				_, err := peer.Write([]byte("PUB last 2\r\nok\r\n"))
				_ = peer.Close()
				sent <- err
			}()
			if kind == "tcp" || kind == "unix" || kind == "tls" {
				within(t, "sending", sent)
				waitForEnd(t, e.NetConn())
			}
			var got bytes.Buffer
			e.start(consumerFunc(func(buf []byte) (int, int, bool) { got.Write(buf); return len(buf), 0, true }))
			if err := within(t, "the end of reading", e.read); !errors.Is(err, io.EOF) {
				t.Errorf("reading ended with %v, want io.EOF", err)
			}
			within(t, "Finish", e.done)
			if got.String() != "PUB last 2\r\nok\r\n" {
				t.Errorf("read %q", got.String())
			}
		})
	}
}

// waitForEnd returns when the peer's end has reached nc's socket, and the runtime's poller has had time to report it.
func waitForEnd(t *testing.T, nc net.Conn) {
	t.Helper()
	rc, err := nc.(syscall.Conn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	const pollRDHUP = 0x2000
	for until := time.Now().Add(patience); ; {
		var hup bool
		if err := rc.Control(func(fd uintptr) { hup = polled(fd, pollRDHUP) }); err != nil {
			t.Fatal(err)
		}
		if hup {
			break
		}
		if time.Now().After(until) {
			t.Fatal("the peer's end did not arrive")
		}
	}
	<-time.After(5 * time.Millisecond) // nothing shows when the poller has seen it; if this is too short, the test can only miss an error
}

// TestSocketServesOnAfterABacklog: the write deadline that is set while the socket is full must be removed afterwards.
func TestSocketServesOnAfterABacklog(t *testing.T) {
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			// PolicyRetry is used because, on a busy machine, this test may not read for longer than the deadline.
			const deadline = 200 * time.Millisecond
			e, peer := open(t, kind, *conn.NewLimits(64<<20, deadline, conn.PolicyRetry))
			e.start(ignore)
			backlog := make([]byte, 5<<20)
			begun := time.Now()
			e.Send(backlog)
			if _, err := io.ReadFull(peer, backlog); err != nil {
				t.Fatalf("the backlog did not arrive: %v", err)
			}
			<-time.After(time.Until(begun.Add(2 * deadline)))
			for i := range 3 {
				word := fmt.Appendf(nil, "PING %d\r\n", i)
				e.Send(word)
				got := make([]byte, len(word))
				if err := peer.SetReadDeadline(time.Now().Add(patience)); err != nil {
					t.Fatal(err)
				}
				if _, err := io.ReadFull(peer, got); err != nil || !bytes.Equal(got, word) {
					t.Fatalf("after the backlog: read %q, %v; connection ended for %v", got, err, e.ClosedFor())
				}
			}
		})
	}
}

// TestPeerSeesThatTheEndIsMeant: over TLS, a closing message is sent after all other data.
func TestPeerSeesThatTheEndIsMeant(t *testing.T) {
	for _, how := range []string{"Close", "CloseWith", "consumer", "pipe Close", "pipe CloseWith", "pipe consumer"} {
		t.Run(how, func(t *testing.T) {
			how, piped := strings.CutPrefix(how, "pipe ")
			a, b := net.Pipe()
			if !piped {
				a, b = dial(t, "tcp", "127.0.0.1:0")
			}
			e := wrap(t, a, roomy)
			rec := &recorder{Conn: b}
			// In TLS 1.2, the type of a record is visible from outside. The Go client alone is not sufficient, because
			// it also accepts an end between two records.
			peer := handshake(t, e, rec, &tls.Config{MaxVersion: tls.VersionTLS12})
			t.Cleanup(func() { _ = peer.Close() })
			stop := make(chan struct{})
			e.start(consumerFunc(func(buf []byte) (int, int, bool) { close(stop); return len(buf), 0, false }))
			want := ""
			switch how {
			case "Close":
				e.Close(sysapi.ServerShutdown)
			case "CloseWith":
				want = "-ERR 'bye'\r\n"
				e.CloseWith(sysapi.ServerShutdown, []byte(want))
			default:
				if _, err := peer.Write([]byte("QUIT")); err != nil {
					t.Fatal(err)
				}
				within(t, "reading", stop)
			}
			got, err := io.ReadAll(peer)
			if err != nil || string(got) != want {
				t.Errorf("the peer read %q and then %v, want %q and a clean end", got, err, want)
			}
			const alert = 21
			if last := rec.lastRecord(t); last != alert {
				t.Errorf("the last record is of type %d, want an alert (%d): close_notify", last, alert)
			}
			within(t, "Finish", e.done)
		})
	}
}

// recorder stores everything that is read through it.
type recorder struct {
	net.Conn
	got []byte
}

func (r *recorder) Read(p []byte) (int, error) {
	n, err := r.Conn.Read(p)
	r.got = append(r.got, p[:n]...)
	return n, err
}

// lastRecord returns the type of the last TLS record.
func (r *recorder) lastRecord(t *testing.T) (last byte) {
	t.Helper()
	for b := r.got; len(b) > 0; {
		if len(b) < 5 || len(b) < 5+int(b[3])<<8+int(b[4]) {
			t.Fatalf("a record is cut: %d bytes", len(b))
		}
		last, b = b[0], b[5+int(b[3])<<8+int(b[4]):]
	}
	return last
}

// TestLastWordsWhileAnotherFlushes: CloseWith is called while another goroutine is writing. The last message is still
// sent, and the connection ends.
func TestLastWordsWhileAnotherFlushes(t *testing.T) {
	a, b := dial(t, "tcp", "127.0.0.1:0")
	t.Cleanup(func() { _ = b.Close() })
	gate := &gated{TCPConn: a.(*net.TCPConn), at: make(chan struct{}), pass: make(chan struct{})}
	e := wrap(t, gate, roomy)
	e.start(ignore)
	go e.Send([]byte("first "))
	within(t, "flushing", gate.at)
	e.CloseWith(sysapi.StaleConnection, []byte("last"))
	close(gate.pass)
	if err := b.SetReadDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(b)
	if err != nil || string(got) != "first last" {
		t.Errorf("the peer read %q and then %v, want %q and the end", got, err, "first last")
	}
	within(t, "Finish", e.done)
	if r := e.ClosedFor(); r != sysapi.StaleConnection {
		t.Errorf("closed for %v", r)
	}
}

// gated is a TCP connection whose first write is blocked.
type gated struct {
	*net.TCPConn
	at, pass chan struct{}
	once     sync.Once
}

func (g *gated) SyscallConn() (syscall.RawConn, error) {
	rc, err := g.TCPConn.SyscallConn()
	return &gatedRaw{rc, g}, err
}

type gatedRaw struct {
	syscall.RawConn
	g *gated
}

func (g *gated) wait() { g.once.Do(func() { close(g.at); <-g.pass }) }

func (g *gated) Write(p []byte) (int, error) {
	g.wait()
	return g.TCPConn.Write(p)
}

func (r *gatedRaw) Write(f func(fd uintptr) bool) error {
	r.g.wait()
	return r.RawConn.Write(f)
}

// TestFinishDoesNotWaitForAStalledPeer: whatever the writer is doing when the connection is closed, nothing waits for a
// peer that does not read.
func TestFinishDoesNotWaitForAStalledPeer(t *testing.T) {
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			for range short.Count(20) {
				e, peer := open(t, kind, *conn.NewLimits(4<<20, time.Hour, conn.PolicyClose))
				small(t, e.NetConn(), peer)
				e.start(ignore)
				e.Send(make([]byte, 1<<20))
				e.Close(sysapi.SlowConsumerPendingBytes)
				within(t, "Finish", e.done)
				e.group.Close()
				if err := peer.Close(); kind == "tcp" && err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// takes reads step bytes at every tick, and finally returns the total.
func takes(nc net.Conn, step int, every time.Duration) <-chan int {
	total := make(chan int, 1)
	go func() {
		tick := time.NewTicker(every)
		defer tick.Stop()
		buf, sum := make([]byte, step), 0
		for {
			n, err := io.ReadFull(nc, buf)
			if sum += n; err != nil {
				total <- sum
				return
			}
			<-tick.C
		}
	}()
	return total
}

// TestTheRestGoesOutThoughTheWriterWasBusy: the last message is added while the writer is busy, and the peer needs
// longer than lingerMax for the queue.
func TestTheRestGoesOutThoughTheWriterWasBusy(t *testing.T) {
	const size = 3 << 20
	e, peer := open(t, "tcp", *conn.NewLimits(64<<20, 10*time.Second, conn.PolicyClose))
	small(t, e.NetConn(), peer)
	e.start(ignore)
	e.Send(make([]byte, size)) // far more than fits into the sockets' buffers
	came := takes(peer, 128<<10, 60*time.Millisecond)
	e.CloseWith(sysapi.ServerShutdown, []byte("bye"))
	if n := within(t, "the end", came); n != size+3 {
		t.Errorf("%d of %d bytes came although the peer was taking them", n, size+3)
	}
}

// TestLastWordsHaveAnEnd: if a peer keeps reading slowly, the connection waits for it until the write deadline at most.
func TestLastWordsHaveAnEnd(t *testing.T) {
	const size = 8 << 20
	e, peer := open(t, "tcp", *conn.NewLimits(64<<20, time.Second, conn.PolicyClose))
	small(t, e.NetConn(), peer)
	e.start(ignore)
	e.append(make([]byte, size))
	came := takes(peer, 64<<10, 100*time.Millisecond) // twelve seconds for everything
	e.CloseWith(sysapi.ServerShutdown, []byte("bye"))
	within(t, "Finish", e.done)
	if n := within(t, "the end", came); n >= size {
		t.Error("all of it went out, long after the write deadline")
	}
}

// TestNothingIsCarriedOutAfterTheLastWords: after a peer has been disconnected, its messages are not processed, even
// while the rest of the queue is still being sent.
func TestNothingIsCarriedOutAfterTheLastWords(t *testing.T) {
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			e, peer := open(t, kind, *conn.NewLimits(64<<20, 10*time.Second, conn.PolicyClose))
			small(t, e.NetConn(), peer)
			var over atomic.Bool
			var after atomic.Int64
			e.start(consumerFunc(func(buf []byte) (int, int, bool) {
				if over.Load() {
					after.Add(int64(len(buf)))
				}
				return len(buf), 0, true
			}))
			e.append(make([]byte, 4<<20))
			e.CloseWith(sysapi.AuthenticationViolation, []byte("bye"))
			over.Store(true)
			go func() {
				for {
					if _, err := peer.Write([]byte("PUB a 1\r\nx\r\n")); err != nil {
						return // it has disconnected
					}
				}
			}()
			takes(peer, 1<<20, 100*time.Millisecond)
			within(t, "Finish", e.done)
			if n := after.Load(); n > 0 {
				t.Errorf("%d bytes were carried out", n)
			}
		})
	}
}

// held is a TCP connection on which only flushes wait at a gate.
type held struct {
	*net.TCPConn
	gate *gated
}

func (h *held) SyscallConn() (syscall.RawConn, error) {
	rc, err := h.TCPConn.SyscallConn()
	return &gatedRaw{rc, h.gate}, err
}

// TestLastWordsDuringTheHandshake: if a client is refused before TLS has started, it is not accepted, and the last
// message is sent unencrypted.
func TestLastWordsDuringTheHandshake(t *testing.T) {
	a, b := dial(t, "tcp", "127.0.0.1:0")
	gate := &gated{at: make(chan struct{}), pass: make(chan struct{})}
	e := wrap(t, &held{a.(*net.TCPConn), gate}, roomy)
	said := make(chan bool, 1)
	go func() { said <- e.CloseWith(sysapi.ServerShutdown, []byte("last")) }()
	within(t, "flushing", gate.at)
	client, shaken := tls.Client(b, &tls.Config{InsecureSkipVerify: true}), make(chan error, 1)
	go func() { shaken <- client.Handshake() }()
	if err := e.StartTLS(tls.Server, serverTLS(), patience, nil); !errors.Is(err, net.ErrClosed) {
		t.Errorf("TLS began: %v", err)
	}
	close(gate.pass)
	within(t, "CloseWith", said)
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	within(t, "the client", shaken)
}

// TestLastOfAPeerThatIsGone: if a peer has disconnected, data can no longer be sent to it, but everything it sent
// before is still processed.
func TestLastOfAPeerThatIsGone(t *testing.T) {
	for _, kind := range []string{"tcp", "unix", "tls"} {
		t.Run(kind, func(t *testing.T) {
			e, peer := open(t, kind, roomy)
			const sent = 20_000 // the socket accepts this although nobody reads yet
			if _, err := peer.Write(make([]byte, sent)); err != nil {
				t.Fatal(err)
			}
			e.Close(sysapi.WriteError) // as after a failed write
			got := 0
			e.start(consumerFunc(func(buf []byte) (int, int, bool) {
				got += len(buf)
				return len(buf), 0, true
			}))
			within(t, "Finish", e.done)
			if got != sent {
				t.Errorf("%d bytes were carried out, want %d", got, sent)
			}
		})
	}
}
