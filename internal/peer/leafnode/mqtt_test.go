package leafnode_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// mqttSites starts a hub and its leaf node, both with MQTT and with the given settings, and waits until each knows the
// other's interest.
func mqttSites(t *testing.T, atHub, atEdge, remote string) [2]*testkit.Server {
	t.Helper()
	const mqtt = "\nmqtt { listen: \"127.0.0.1:-1\" }\n"
	center := testkit.StartFromConfig(t, "center", atHub+mqtt+`leafnodes { listen: "127.0.0.1:-1" }`)
	edge := testkit.StartFromConfig(t, "edge", atEdge+mqtt+fmt.Sprintf(`leafnodes { remotes: [{url: "nats://%s", %s}] }`, center.LeafNodeAddr(), remote))
	sites := [2]*testkit.Server{center, edge}
	syncSites(t, sites)
	return sites
}

// syncSites returns when everything that the sites have sent each other so far has arrived.
func syncSites(t *testing.T, sites [2]*testkit.Server) {
	t.Helper()
	for i, s := range sites {
		from, to := testkit.Join(t, s.Address(), ""), testkit.Join(t, sites[1-i].Address(), "")
		to.Send("SUB sites.sync 1\r\n")
		to.Sync()
		from.Reached(to, "sites.sync")
		to.Send("UNSUB 1\r\n")
		to.Sync()
	}
}

func jetStreamDomain(t *testing.T, domain string) string {
	return fmt.Sprintf("jetstream { store_dir: %q, domain: %s }", t.TempDir(), domain)
}

// persistentMQTT connects with a persistent session that has to be new, and subscribes to filter.
func persistentMQTT(t *testing.T, s *testkit.Server, id, filter string, qos int) *testkit.MQTT {
	t.Helper()
	m := testkit.OpenMQTT(t, s.MQTTAddr())
	m.Send(0x10, "MQTT", 4, 0, 0, 0, id)
	m.Want(0x20, 0, 0)
	m.Send(0x82, 0, 1, filter, qos)
	m.Want(0x90, 0, 1, qos)
	return m
}

// publishMQTT publishes with QoS 1 or 2, and completes the exchange.
func publishMQTT(m *testkit.MQTT, topic, payload string, qos int) {
	m.Send(0x30|qos<<1, topic, 0, 1, []byte(payload))
	if qos == 1 {
		m.Want(0x40, 0, 1)
		return
	}
	m.Want(0x50, 0, 1)
	m.Send(0x62, 0, 1)
	m.Want(0x70, 0, 1)
}

// wantMQTT expects a short message to a topic of one character, and returns its packet ID.
func wantMQTT(t *testing.T, m *testkit.MQTT, payload string) (id []byte) {
	t.Helper()
	got := m.Read()
	if len(got) < 7 || got[0]>>4 != 3 || string(got[7:]) != payload {
		t.Fatalf("got the packet %q, expected the message %q", got, payload)
	}
	return got[5:7]
}

func TestMQTTMessagesCrossLeafConnection(t *testing.T) {
	t.Parallel()
	for name, streams := range map[string]func(t *testing.T) (atHub, atEdge string){
		"domains":         func(t *testing.T) (string, string) { return jetStreamDomain(t, "center"), jetStreamDomain(t, "edge") },
		"no domains":      func(t *testing.T) (string, string) { return testkit.JetStreamBlock(t), testkit.JetStreamBlock(t) },
		"only at the hub": func(t *testing.T) (string, string) { return testkit.JetStreamBlock(t), "" },
	} {
		for qos := 1; qos <= 2; qos++ {
			t.Run(fmt.Sprint(name, ", QoS ", qos), func(t *testing.T) {
				t.Parallel()
				atHub, atEdge := streams(t)
				sites := mqttSites(t, atHub, atEdge, "")
				var readers, writers [2]*testkit.MQTT
				for i, s := range sites {
					// The sequences of the two logs differ from here on, while those of the sessions stay the same.
					writers[i] = testkit.JoinMQTT(t, s.MQTTAddr(), "writer-"+s.Name())
					publishMQTT(writers[0], "unread", "", 1)
					readers[i] = persistentMQTT(t, s, "reader-"+s.Name(), "t", qos)
				}
				syncSites(t, sites)
				for n := range 10 {
					publishMQTT(writers[n%2], "t", fmt.Sprint(n/2), qos)
					for _, r := range readers {
						wantMQTT(t, r, fmt.Sprint(n/2))
					}
				}
				syncSites(t, sites)
				for _, r := range readers {
					r.Sync() // nothing comes twice
				}
			})
		}
	}
}

func TestMQTTRetainedMessagesCrossLeafConnection(t *testing.T) {
	t.Parallel()
	sites := mqttSites(t, jetStreamDomain(t, "center"), jetStreamDomain(t, "edge"), "deny_exports: [x], deny_imports: [x]")
	var writers [2]*testkit.MQTT
	for i, s := range sites {
		writers[i] = testkit.JoinMQTT(t, s.MQTTAddr(), "writer")
	}
	syncSites(t, sites)
	retain := func(m *testkit.MQTT, topic, payload string) {
		m.Send(0x33, topic, 0, 1, []byte(payload))
		m.Want(0x40, 0, 1)
	}
	for i, s := range sites {
		retain(writers[i], "x", s.Name())
		retain(writers[i], "r", s.Name())
		syncSites(t, sites)
		retain(writers[1-i], "z", "") // once this is acknowledged, the copies before it are stored too
	}
	for _, s := range sites {
		wantMQTT(t, persistentMQTT(t, s, "shared", "r", 1), sites[1].Name())
		wantMQTT(t, persistentMQTT(t, s, "denied", "x", 1), s.Name())
	}
}

func TestMQTTSessionsStayAtTheirSite(t *testing.T) {
	t.Parallel()
	sites := mqttSites(t, jetStreamDomain(t, "center"), jetStreamDomain(t, "edge"), "")
	var devices [2]*testkit.MQTT
	for i, s := range sites {
		devices[i] = persistentMQTT(t, s, "lamp", "t", 1)
		syncSites(t, sites)
	}
	devices[0].Sync() // the same client ID at the other site has not taken the session over
}

// TestMQTTGroupAcknowledgesAtItsSite: the consumers of a shared subscription have the same name at both sites.
func TestMQTTGroupAcknowledgesAtItsSite(t *testing.T) {
	t.Parallel()
	sites := mqttSites(t, jetStreamDomain(t, "center"), jetStreamDomain(t, "edge"), "")
	var members [2]*testkit.MQTT
	for i, s := range sites {
		members[i] = persistentMQTT(t, s, "member", "$share/g/t", 1)
	}
	var spies [2]*testkit.Client
	for i, s := range sites {
		spies[i] = testkit.Join(t, s.Address(), "")
		spies[i].Send("SUB $JS.ACK.> 1\r\n")
		spies[i].Sync()
	}
	syncSites(t, sites)
	publishMQTT(testkit.JoinMQTT(t, sites[0].MQTTAddr(), "writer"), "t", "job", 1)
	wantMQTT(t, members[1], "job")
	members[0].Send(0x40, wantMQTT(t, members[0], "job"))
	if line := spies[0].Line(); !strings.HasPrefix(line, "MSG $JS.ACK.$MQTT_msgs.") {
		t.Fatalf("got %q, expected an acknowledgement", line)
	}
	syncSites(t, sites)
	if got := spies[1].Sync(); len(got) > 0 {
		t.Errorf("the acknowledgement reached the other site: %q", got)
	}
}

func TestMQTTCopyNeedsPermissionForTopic(t *testing.T) {
	t.Parallel()
	sites := mqttSites(t, jetStreamDomain(t, "center"), jetStreamDomain(t, "edge"), "deny_exports: [x], deny_imports: [x]")
	var readers, writers [2]*testkit.MQTT
	for i, s := range sites {
		readers[i], writers[i] = persistentMQTT(t, s, "reader", "+", 1), testkit.JoinMQTT(t, s.MQTTAddr(), "writer")
	}
	syncSites(t, sites)
	for i, w := range writers {
		publishMQTT(w, "x", "denied", 1)
		publishMQTT(w, "t", "allowed", 1)
		wantMQTT(t, readers[i], "denied")
		wantMQTT(t, readers[i], "allowed")
		wantMQTT(t, readers[1-i], "allowed")
	}
}

// TestMQTTAtClusterWithoutStreams: its servers reach the hub's API by the default domain, and need the responses.
func TestMQTTAtClusterWithoutStreams(t *testing.T) {
	t.Parallel()
	sites := mqttSites(t, jetStreamDomain(t, "center"), `cluster { name: E, listen: "127.0.0.1:-1" }, default_js_domain { "$G": center }`, "")
	testkit.JoinMQTT(t, sites[1].MQTTAddr(), "lamp").Sync()
}

// TestMQTTPermissionsWithoutStreamsAtTheEdge: the edge uses the hub's MQTT streams, but neither reads nor writes the
// topics that the connection denies.
func TestMQTTPermissionsWithoutStreamsAtTheEdge(t *testing.T) {
	t.Parallel()
	sites := mqttSites(t, testkit.JetStreamBlock(t), "", "deny_exports: [x], deny_imports: [x]")
	hub, edge := sites[0], sites[1]
	writer := testkit.JoinMQTT(t, hub.MQTTAddr(), "writer")
	retain := func(topic, payload string) {
		writer.Send(0x33, topic, 0, 1, []byte(payload))
		writer.Want(0x40, 0, 1)
	}
	retain("x", "denied")
	retain("t", "retained")
	reader := persistentMQTT(t, edge, "reader", "+", 1)
	reader.Send(0x40, wantMQTT(t, reader, "retained"))
	syncSites(t, sites)
	for qos := 1; qos <= 2; qos++ {
		publishMQTT(writer, "x", "denied", qos)
		publishMQTT(writer, "t", "live", qos)
		reader.Send(0x40, wantMQTT(t, reader, "live"))
	}
	reader.Send(0xe0)
	reader.Closed()
	publishMQTT(writer, "x", "denied", 1)
	publishMQTT(writer, "t", "missed", 1)
	reader = testkit.OpenMQTT(t, edge.MQTTAddr())
	reader.Send(0x10, "MQTT", 4, 0, 0, 0, "reader")
	reader.Want(0x20, 1, 0)
	wantMQTT(t, reader, "missed")

	devices := make(map[int]*testkit.MQTT) // by the first byte of what they publish: retained, QoS 1, both, QoS 2
	for _, head := range []int{0x31, 0x32, 0x33, 0x34} {
		devices[head] = testkit.JoinMQTT(t, edge.MQTTAddr(), fmt.Sprint("device", head))
	}
	spy := testkit.Join(t, hub.Address(), `"headers":true`)
	spy.Send("SUB $MQTT.*.x 1\r\nSUB $MQTT.qos2.> 2\r\n")
	spy.Sync()
	syncSites(t, sites)
	for head, device := range devices {
		device.Send(head, "x", 0, 1, []byte("denied"))
		device.Sync()
	}
	syncSites(t, sites)
	if got := strings.Join(spy.Sync(), " "); strings.Contains(got, "denied") {
		t.Errorf("the hub got %s", got)
	}
	edge.Log.Wait(t, "Cannot store an MQTT message")
}

// TestSlowLeafAndMQTT: a device at an edge without streams gets every QoS 1 message, also if the hub's queue for the leaf
// node was full on the way.
func TestSlowLeafAndMQTT(t *testing.T) {
	t.Parallel()
	const count, size = 600, 32 << 10 // more than all buffers on the way
	r := topo.NewRelay(t)
	withMQTT := func(o *server.Options) { o.MQTT = server.MQTT{Host: "127.0.0.1", Port: -1} }
	// The hub dials, because a relay can only stall the traffic to its target.
	edge := topo.StartHub(t, "edge", withMQTT)
	r.Aim(edge.LeafNodeAddr())
	hub := topo.StartLeaf(t, "hub", func(o *server.Options) {
		withMQTT(o)
		o.JetStream, o.StoreDir, o.MaxPending, o.MaxPayload = true, t.TempDir(), 256<<10, 2*size
		o.LeafNodes.Reconnect = 10 * time.Millisecond
		o.LeafNodes.Remotes[0] = &config.RemoteLeaf{
			URLs: []*url.URL{{Scheme: "nats-leaf", Host: r.Addr().String()}}, Hub: true, IgnoreDiscoveredServers: true, Compression: config.Compression{Mode: config.CompressionOff},
		}
	}, edge)
	syncSites(t, [2]*testkit.Server{hub, edge})
	sensor, device := testkit.JoinMQTT(t, hub.MQTTAddr(), "sensor"), persistentMQTT(t, edge, "device", "q", 1)
	syncSites(t, [2]*testkit.Server{hub, edge})
	payload := func(n int) string { return fmt.Sprintf("%0*d", size, n) }
	receive := func(n int) {
		got := device.Read()
		if !strings.HasSuffix(string(got), payload(n)) {
			t.Fatalf("got a message that ends in %q, want number %d", got[max(0, len(got)-8):], n)
		}
		device.Send(0x40, got[len(got)-size-2:len(got)-size])
	}
	publishMQTT(sensor, "q", payload(0), 1)
	receive(0)
	resume := r.StallTarget()
	for n := 1; n < count; n++ {
		publishMQTT(sensor, "q", payload(n), 1)
	}
	resume()
	syncSites(t, [2]*testkit.Server{hub, edge})
	publishMQTT(sensor, "q", payload(count), 1) // it must not move the session past the missing ones
	for n := 1; n <= count; n++ {
		receive(n)
	}
}

// TestMQTTAcrossHubWithoutStreams: two leaf nodes keep their own sessions and logs, and get each other's messages once.
func TestMQTTAcrossHubWithoutStreams(t *testing.T) {
	t.Parallel()
	h := topo.StartHub(t, "H", nil)
	var sites [2]*testkit.Server
	var readers [2]*testkit.MQTT
	for i := range sites {
		sites[i] = topo.StartLeaf(t, fmt.Sprint("L", i), func(o *server.Options) {
			domain(t, o.ServerName)(o)
			o.MQTT = server.MQTT{Host: "127.0.0.1", Port: -1}
		}, h)
		readers[i] = persistentMQTT(t, sites[i], "reader", "t", 1)
		if i == 0 { // the logs must not have the same sequences
			publishMQTT(testkit.JoinMQTT(t, sites[0].MQTTAddr(), "early"), "t", "early", 1)
			readers[0].Send(0x40, wantMQTT(t, readers[0], "early"))
		}
	}
	syncSites(t, sites)
	for qos := 1; qos <= 2; qos++ {
		for i, s := range sites {
			text := fmt.Sprint("QoS ", qos, " from ", i)
			publishMQTT(testkit.JoinMQTT(t, s.MQTTAddr(), text), "t", text, qos)
			for _, reader := range readers {
				reader.Send(0x40, wantMQTT(t, reader, text))
			}
		}
	}
	syncSites(t, sites)
	for _, reader := range readers {
		reader.Sync()
	}
}
