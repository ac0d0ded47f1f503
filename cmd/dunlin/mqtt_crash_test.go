package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/short"
)

// TestKilledMQTT kills servers with SIGKILL at any step of QoS 1 and 2: one that is alone, one of three, and all three at once. What a publisher
// has an acknowledgement for arrives, and with QoS 2 once.
func TestKilledMQTT(t *testing.T) {
	for _, servers := range []int{1, 3} {
		t.Run(fmt.Sprint(servers), func(t *testing.T) {
			f := &mqttFleet{t: t, dir: t.TempDir(), servers: make([]*running, servers), at: make([]atomic.Pointer[string], servers)}
			for n := range servers {
				f.start(n)
			}
			f.healthy()
			f.play()
		})
	}
}

// mqttFleet are servers that crash, and their clients.
type mqttFleet struct {
	t       *testing.T
	dir     string
	servers []*running
	at      []atomic.Pointer[string] // for MQTT
	steps   atomic.Int64             // packets that clients have got
	dials   atomic.Int64             // clients dial the servers in turn
	over    atomic.Bool

	mu  sync.Mutex
	got map[string]int // how often the subscriber has taken each payload
	log []string       // what happened to messages with QoS 2, shown after a failure
}

// note tells what happens to a message. Under mu.
func (f *mqttFleet) note(format string, args ...any) {
	f.log = append(f.log, time.Now().Format("05.000000 ")+fmt.Sprintf(format, args...))
}

// about are the notes that name a payload or a packet id.
func (f *mqttFleet) about(payload string) (text string) {
	id := ""
	for _, line := range f.log {
		if at := strings.Index(line, "got "+payload+" with "); at >= 0 {
			id = line[at+len("got "+payload+" with "):]
		}
	}
	for _, line := range f.log {
		if strings.Contains(line, " "+payload+" ") || strings.HasSuffix(line, " with "+id) || strings.Contains(line, "killed") || strings.Contains(line, "connected") {
			text += "\n" + line
		}
	}
	return text
}

func (f *mqttFleet) start(n int) {
	args := []string{"-n", fmt.Sprint("N", n+1), "-m", "-1", "-js", "-sd", filepath.Join(f.dir, fmt.Sprint("n", n+1))}
	replicas := 1
	if len(f.servers) > 1 {
		replicas = 3
		args = append(args, "--cluster_name", "c", "--cluster", "nats://127.0.0.1:-1")
		for i, s := range f.servers {
			if s != nil && i != n {
				args = append(args, "--routes", s.ports.Cluster[0])
				break
			}
		}
	}
	conf := write(f.t, filepath.Join(f.t.TempDir(), "conf"), fmt.Sprintf("mqtt { listen: \"127.0.0.1:-1\", stream_replicas: %d }\n", replicas))
	r := start(f.t, f.t.TempDir(), append(args, "-c", conf)...)
	f.servers[n] = r
	_, at, _ := strings.Cut(r.await("Listening for MQTT clients on "), "Listening for MQTT clients on ")
	at = strings.TrimSpace(at)
	f.at[n].Store(&at)
}

func (f *mqttFleet) healthy() {
	for _, s := range f.servers {
		s.until("health", func() bool {
			answer, err := http.Get(s.ports.Monitoring[0] + "/healthz")
			return err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
		})
	}
}

// kill ends servers at once and starts them again.
func (f *mqttFleet) kill(list ...int) {
	f.mu.Lock()
	f.note("servers %v are killed", list)
	f.mu.Unlock()
	for _, n := range list {
		f.servers[n].signal(syscall.SIGKILL)
	}
	for _, n := range list {
		f.servers[n].exit()
		f.servers[n] = nil
	}
	for _, n := range list {
		f.start(n)
	}
	f.healthy()
}

func (f *mqttFleet) play() {
	const publishers = 4
	crashes := max(3, short.Count(6)) // the third one kills all servers
	f.got = make(map[string]int)
	promised := make([]int, publishers) // messages that are acknowledged
	subscribed := make(chan struct{})
	var clients, publishing sync.WaitGroup
	sub := &mqttDevice{fleet: f, id: "sub"}
	clients.Go(func() { sub.subscribe(subscribed) })
	defer clients.Wait()
	defer sub.end()
	<-subscribed
	for p := range publishers {
		publishing.Go(func() { promised[p] = (&mqttDevice{fleet: f, id: fmt.Sprint("pub", p)}).publish(p) })
	}
	r := rand.New(rand.NewPCG(seedOfCrashes(f.t), 0))
	for n := range crashes {
		next := f.steps.Load() + 50 + r.Int64N(200)
		testkit.Eventually(f.t, "messages flow", func() bool { return f.steps.Load() >= next })
		if all := n%3 == 2; all && len(f.servers) == 3 {
			f.kill(0, 1, 2)
		} else {
			f.kill(n % len(f.servers))
		}
	}
	f.over.Store(true)
	publishing.Wait()
	defer func() { // before the subscriber ends
		f.mu.Lock()
		defer f.mu.Unlock()
		for p, count := range promised {
			var missing []int
			for i := range count {
				if f.got[payloadOf(p, i)] == 0 {
					missing = append(missing, i)
				}
			}
			if len(missing) > 0 {
				f.t.Errorf("of %d messages from publisher %d, %v are missing:%s", count, p, missing, f.about(payloadOf(p, missing[0])))
			}
		}
	}()
	testkit.Eventually(f.t, "all messages arrive", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		for p, count := range promised {
			for i := range count {
				if f.got[payloadOf(p, i)] == 0 {
					return false
				}
			}
		}
		return true
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	for payload, n := range f.got {
		if qosOf(payload) == 2 && n != 1 {
			f.t.Errorf("%s has arrived %d times:%s", payload, n, f.about(payload))
		}
	}
	f.t.Logf("%d messages in %d steps", len(f.got), f.steps.Load())
}

func payloadOf(p, i int) string { return fmt.Sprintf("%d-%d-%d", 1+i%2, p, i) }

func qosOf(payload string) int { return int(payload[0] - '0') }

// mqttDevice is a client with a persistent session that connects again as often as it has to.
type mqttDevice struct {
	fleet *mqttFleet
	id    string
	keeps bool // the server must have the session

	mu    sync.Mutex
	conn  net.Conn
	ended bool
}

func (d *mqttDevice) end() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ended = true; d.conn != nil {
		_ = d.conn.Close()
	}
}

// connect returns a new connection to any server, nil after the end.
func (d *mqttDevice) connect() (conn net.Conn) {
	lost := false
	if !testkit.Within(3*patience, func() bool {
		d.mu.Lock()
		ended := d.ended
		d.mu.Unlock()
		if ended {
			return true
		}
		n := int(d.fleet.dials.Add(1)) % len(d.fleet.at)
		nc, err := net.Dial("tcp", *d.fleet.at[n].Load())
		if err != nil {
			return false
		}
		if err = d.greet(nc); errors.Is(err, errSessionLost) {
			lost = true
		} else if err != nil {
			_ = nc.Close()
			return false
		}
		d.fleet.mu.Lock()
		d.fleet.note("%s is connected to server %d", d.id, n)
		d.fleet.mu.Unlock()
		d.mu.Lock()
		defer d.mu.Unlock()
		if conn, d.conn = nc, nc; d.ended {
			_ = nc.Close()
		}
		return true
	}) {
		d.fleet.t.Errorf("%s cannot connect", d.id)
	}
	if lost {
		d.fleet.t.Errorf("the session of %s was lost", d.id)
	}
	return conn
}

var errSessionLost = errors.New("the session was lost")

func (d *mqttDevice) greet(nc net.Conn) error {
	if err := nc.SetDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	if _, err := nc.Write(testkit.Packet(0x10, "MQTT", 4, 0, 0, 0, d.id)); err != nil {
		return err
	}
	head, body, err := nextPacket(nc)
	switch {
	case err != nil:
		return err
	case head != 0x20 || body[1] != 0:
		return fmt.Errorf("refused: %x % x", head, body)
	case body[0] == 0 && d.keeps:
		return errSessionLost
	}
	return nc.SetDeadline(time.Time{})
}

func nextPacket(r io.Reader) (head byte, body []byte, err error) {
	var b [2]byte // all packets of this test are short
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return 0, nil, err
	}
	body = make([]byte, b[1])
	_, err = io.ReadFull(r, body)
	return b[0], body, err
}

// publish publishes one message after the other until the fleet is over, and returns how many were acknowledged.
func (d *mqttDevice) publish(p int) (count int) {
	conn := d.connect()
	for ; conn != nil && !d.fleet.over.Load(); count++ {
		payload, id, dup, received := payloadOf(p, count), []byte{byte((count + 1) >> 8), byte(count + 1)}, 0, false
		qos := qosOf(payload)
		for done := false; !done && conn != nil; {
			out, want := testkit.Packet(0x30|dup|qos<<1, "q/x", id, []byte(payload)), byte(0x40)
			if qos == 2 {
				want = 0x50
			}
			if received {
				out, want = testkit.Packet(0x62, id), 0x70
			}
			if qos == 2 {
				d.fleet.mu.Lock()
				d.fleet.note("%s sends % x of %s .", d.id, out[:1], payload)
				d.fleet.mu.Unlock()
			}
			_, err := conn.Write(out)
			dup = 8
			for head := byte(0); err == nil && head != want; {
				head, _, err = nextPacket(conn)
			}
			if err != nil {
				conn = d.connect()
				continue
			}
			d.fleet.steps.Add(1)
			done = want != 0x50
			received, d.keeps = want == 0x50, d.keeps || want == 0x50
		}
	}
	d.end()
	return count
}

// subscribe counts what comes, until the end.
func (d *mqttDevice) subscribe(subscribed chan<- struct{}) {
	open := make(map[uint16]bool) // packet ids with QoS 2 that the server has not released
	for conn := d.connect(); conn != nil; {
		if !d.keeps {
			if _, err := conn.Write(testkit.Packet(0x82, 0, 1, "q/#", 2)); err != nil {
				break
			}
		}
		head, body, err := nextPacket(conn)
		if err == nil {
			d.fleet.steps.Add(1)
			switch head >> 4 {
			case 9:
				d.keeps = true
				close(subscribed)
			case 3:
				_, err = conn.Write(d.take(head, body, open))
			case 6:
				delete(open, number16(body))
				d.fleet.mu.Lock()
				d.fleet.note("sub is released from one with %d", number16(body))
				d.fleet.mu.Unlock()
				_, err = conn.Write(testkit.Packet(0x70, body))
			}
		}
		if err != nil {
			conn = d.connect()
		}
	}
}

// take counts a message and returns the answer to it.
func (d *mqttDevice) take(head byte, body []byte, open map[uint16]bool) []byte {
	topic := 2 + int(number16(body))
	id, payload := body[topic:topic+2], string(body[topic+2:])
	f, n := d.fleet, number16(id)
	f.mu.Lock()
	defer f.mu.Unlock()
	if head>>1&3 == 1 {
		f.got[payload]++
		return testkit.Packet(0x40, id)
	}
	f.note("sub has got %s with %d", payload, n)
	if !open[n] {
		f.got[payload]++
	}
	open[n] = true
	return testkit.Packet(0x50, id)
}

func number16(b []byte) uint16 { return uint16(b[0])<<8 | uint16(b[1]) }
