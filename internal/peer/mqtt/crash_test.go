package mqtt_test

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/simnet"
	"dunlin/server"
)

const simulatedConfig = `
server_name: n%[1]d
listen: "127.0.0.%[1]d:4222"
jetstream {store_dir: %[2]q, max_mem: 1GB, max_file: 1GB}
mqtt {listen: "127.0.0.%[1]d:1883"}
cluster {name: C, listen: "127.0.0.%[1]d:6222", compression: off, pool_size: 1,
	routes: ["nats://127.0.0.1:6222", "nats://127.0.0.2:6222", "nats://127.0.0.3:6222"]}
`

// startSimulated starts the server with a number from 1 to 3 on a simulated network and disk.
func startSimulated(t *testing.T, network *simnet.Network, number byte, settings ...string) *simnet.Host {
	dir := t.TempDir()
	file := filepath.Join(dir, "server.conf")
	if err := os.WriteFile(file, append(fmt.Appendf(nil, simulatedConfig, number, dir), strings.Join(settings, "\n")...), 0o600); err != nil {
		t.Fatal(err)
	}
	host, fs := network.Host(netip.AddrFrom4([4]byte{127, 0, 0, number})), disk.NewMem()
	s := testkit.Must[*server.Server](t)(server.New(testkit.Must[*server.Options](t)(server.LoadOptions(file)),
		server.WithLogger(slog.New(slog.DiscardHandler)), server.Simulated(host, func(o *jetstream.Options) {
			o.FS, o.Dir, o.SegmentBytes = fs, "js", 64<<10
			o.Journal = journal.Options{FileSize: 512 << 10, Total: 16 << 20, Long: 2 << 20, Batch: 128 << 10, Part: 32 << 10}
		})))
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Shutdown)
	return host
}

// TestSessionOfLostServer: a server that crashes does not report its clients as offline. Their messages wait all the
// same, however long it takes the others to notice, and all other messages are removed again afterwards.
func TestSessionOfLostServer(t *testing.T) {
	for name, crash := range map[string]func(*simnet.Host){"kill": (*simnet.Host).Kill, "power": (*simnet.Host).PowerOff} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { loseServer(t, crash) })
		})
	}
}

func loseServer(t *testing.T, crash func(*simnet.Host)) {
	var network simnet.Network
	startSimulated(t, &network, 1)
	startSimulated(t, &network, 2)
	victim := startSimulated(t, &network, 3)
	clients := network.Host(netip.MustParseAddr("127.0.0.9"))
	connect := func(number int, id string, present int) *testkit.MQTT {
		nc := testkit.Must[net.Conn](t)(clients.Dial(t.Context(), fmt.Sprintf("127.0.0.%d:1883", number)))
		m := testkit.MQTTOn(t, nc)
		m.Send(0x10, "MQTT", 4, keepSession, 0, 0, id)
		m.Want(0x20, present, 0)
		return m
	}
	time.Sleep(10 * time.Second)
	p, lamp := connect(1, "sensor", 0), connect(3, "lamp", 0)
	lamp.Send(0x82, 0, 1, "home/lamp", 1)
	lamp.Want(0x90, 0, 1, 1)
	time.Sleep(20 * time.Second)

	crash(victim)
	time.Sleep(8 * time.Second) // the streams may need new leaders
	for _, topic := range []string{"unwanted", "home/lamp"} {
		p.Send(0x32, topic, 0, 1, []byte("on"))
		p.Want(0x40, 0, 1)
	}
	time.Sleep(3 * time.Minute)
	p.Send(0x82, 0, 2, "$SYS/broker/store/messages/count", 0)
	p.Want(0x90, 0, 2, 0)
	if got := p.Read(); got[len(got)-1] != '1' {
		t.Errorf("got %q, expected that only the message for the session is left", got)
	}
	receive(t, connect(2, "lamp", 1), "on")
}

// simulated is a cluster of three servers on a simulated network. It only works in a synctest bubble.
type simulated struct {
	t       *testing.T
	network simnet.Network
	servers []*simnet.Host
	clients *simnet.Host
}

func simulate(t *testing.T, settings ...string) *simulated {
	c := &simulated{t: t}
	for number := range byte(3) {
		c.servers = append(c.servers, startSimulated(t, &c.network, number+1, settings...))
	}
	c.clients = c.network.Host(netip.MustParseAddr("127.0.0.9"))
	time.Sleep(10 * time.Second)
	return c
}

// connect sends a CONNECT with parts to the server with a number, and expects that it is accepted.
func (c *simulated) connect(number int, parts ...any) *testkit.MQTT {
	c.t.Helper()
	m := testkit.MQTTOn(c.t, testkit.Must[net.Conn](c.t)(c.clients.Dial(c.t.Context(), fmt.Sprintf("127.0.0.%d:1883", number))))
	m.Send(0x10, parts...)
	if got := m.Read(); got[0] != 0x20 || got[3] != 0 {
		c.t.Fatalf("the answer to CONNECT is % x", got)
	}
	return m
}

// Dial implements nats.CustomDialer.
func (c *simulated) Dial(_, address string) (net.Conn, error) {
	return c.clients.Dial(c.t.Context(), address)
}

// dial connects a NATS client to the server with a number.
func (c *simulated) dial(number int) *nats.Conn {
	nc := testkit.Must[*nats.Conn](c.t)(nats.Connect(fmt.Sprintf("127.0.0.%d:4222", number), nats.SetCustomDialer(c), nats.SkipHostLookup(), nats.NoReconnect()))
	c.t.Cleanup(nc.Close)
	return nc
}

// TestUnreleasedOfExpiredSession: an unreleased QoS 2 message lasts as long as its session, and not much longer.
func TestUnreleasedOfExpiredSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := simulate(t)
		connect := func(id string, expiry int) *testkit.MQTT {
			return c.connect(1, "MQTT", 5, keepSession, 0, 0, properties(0x11, 0, 0, expiry, 1), id)
		}
		for id, expiry := range map[string]int{"brief": 0, "lasting": 255} {
			m := connect(id, expiry)
			m.Send(0x34, "lamp", 0, 1, 0, []byte("on"))
			m.Want(0x50, 0, 1)
			m.Close()
		}
		time.Sleep(12 * time.Minute)
		brief, lasting := connect("brief", 0), connect("lasting", 255)
		brief.Send(0x62, 0, 1)
		brief.Want(0x70, 0, 1, 0x92)
		lasting.Send(0x62, 0, 1)
		lasting.Want(0x70, 0, 1)
	})
}
