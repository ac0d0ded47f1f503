package mqtt_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestQoSAcrossImport: a message that a service import takes to another account waits there for a session.
func TestQoSAcrossImport(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "server.conf")
	text := fmt.Appendf(nil, `
		jetstream {store_dir: %q}
		mqtt {listen: "127.0.0.1:-1"}
		accounts {
			A {jetstream: enabled, users: [{user: ann, password: ann}], exports: [{service: home.lamp}]}
			B {jetstream: enabled, users: [{user: admin, password: admin}], imports: [{service: {account: A, subject: home.lamp}, to: light}]}
		}`, dir)
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	s := testkit.Start(t, testkit.Must[*server.Options](t)(server.LoadOptions(file)))
	leave(subscribe(annLogin.connect(t, s, "lamp", keepSession, 0), "home/lamp", 1))
	p, _ := admin.connect5(t, s, "switch", 0x0c, 0, "light", "gone")
	publish5(p, 2, "light", "one")
	publish5(p, 4, "light", "two")
	p.Close()
	lamp := annLogin.connect(t, s, "lamp", keepSession, 1)
	for _, payload := range []string{"one", "two", "gone"} {
		expect(t, lamp, 4, payload)
	}
}

// importingAccounts has A, which exports home.>, and B. The verbs are further settings of A, and the imports of B.
const importingAccounts = `
accounts {
	A {%s users: [{user: ann, password: ann}], exports: [{service: "home.>"}]}
	B {jetstream: enabled, users: [{user: admin, password: admin}], imports: [%s]}
}`

const lampImport = `{service: {account: A, subject: home.lamp}, to: light}`

func startImporting(t *testing.T, settings, imports string) *testkit.Server {
	return testkit.StartFromConfig(t, "s", testkit.JetStreamBlock(t)+"\nmqtt {listen: \"127.0.0.1:-1\"}"+fmt.Sprintf(importingAccounts, settings, imports))
}

// TestImportsToOneAccount: the copies of a QoS 2 message under two subjects are not duplicates of each other.
func TestImportsToOneAccount(t *testing.T) {
	s := startImporting(t, "jetstream: enabled,",
		`{service: {account: A, subject: home.lamp}, to: light.on}, {service: {account: A, subject: "home.audit.*"}, to: "light.*"}`)
	lamp := subscribe(annLogin.connect(t, s, "lamp", cleanSession, 0), "home/#", 1)
	p, _ := admin.connect5(t, s, "switch", 0)
	publish5(p, 4, "light/on", "on")
	publish5(p, 4, "light/end", "end")
	for _, payload := range []string{"on", "on", "end"} {
		expect(t, lamp, 4, payload)
	}
}

// TestImportToAccountWithoutStreams: a client that watches the subjects of the log there does not hold publishers up.
func TestImportToAccountWithoutStreams(t *testing.T) {
	s := startImporting(t, "", lampImport)
	nc := testkit.Connect(t, s, nats.UserInfo("ann", "ann"))
	testkit.Must[*nats.Subscription](t)(nc.SubscribeSync("$MQTT.msgs.>"))
	testkit.Must[time.Duration](t)(nc.RTT())
	p, _ := admin.connect5(t, s, "switch", 0)
	publish5(p, 2, "light", "on")
}

// TestImportDuringElection: a message is not acknowledged before the other account's log has a leader and stores it.
func TestImportDuringElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := simulate(t, fmt.Sprintf(importingAccounts, "jetstream: enabled,", lampImport), "no_auth_user: ann")
		leave(subscribe(c.connect(1, "MQTT", 4, keepSession, 0, 0, "lamp"), "home/lamp", 1))
		var publishers []*testkit.MQTT
		for number := 1; number <= 3; number++ {
			publishers = append(publishers, c.connect(number, "MQTT", 5, cleanSession|0xc0, 0, 0, 0, fmt.Sprint(number), "admin", "admin"))
		}
		leaderIn := func(user string) int {
			nc := testkit.Must[*nats.Conn](t)(nats.Connect("127.0.0.1:4222", nats.SetCustomDialer(c), nats.SkipHostLookup(), nats.UserInfo(user, user)))
			defer nc.Close()
			js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
			return int(testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "$MQTT_msgs")).CachedInfo().Cluster.Leader[1] - '1')
		}
		for leaderIn("ann") == leaderIn("admin") { // or the publisher would wait for its own log
			if err := c.dial(1).PublishRequest("$JS.API.STREAM.LEADER.STEPDOWN.$MQTT_msgs", "ignored", nil); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second)
		}
		time.Sleep(10 * time.Second)
		victim := leaderIn("ann")
		other := (victim + 1) % 3
		c.servers[victim].Kill()
		time.Sleep(10 * time.Millisecond)
		publish5(publishers[other], 2, "light", "on")
		time.Sleep(20 * time.Second)
		receive(t, c.connect(other+1, "MQTT", 4, keepSession, 0, 0, "lamp"), "on")
	})
}

// TestRepeatedReleaseAcrossImport: the other account still recognises a QoS 2 message whose PUBREL comes again.
func TestRepeatedReleaseAcrossImport(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := simulate(t, fmt.Sprintf(importingAccounts, "jetstream: enabled,", lampImport), "no_auth_user: admin")
		lamp := subscribe(c.connect(1, "MQTT", 4, cleanSession|0xc0, 0, 0, "lamp", "ann", "ann"), "home/lamp", 1)
		p := c.connect(2, "MQTT", 4, keepSession, 0, 0, "switch")
		js := testkit.Must[jetstream.JetStream](t)(jetstream.New(c.dial(1)))
		config := testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "$MQTT_msgs")).CachedInfo().Config
		limit := func(size int32) {
			config.MaxMsgSize = size
			testkit.Must[jetstream.Stream](t)(js.UpdateStream(t.Context(), config))
		}
		limit(1) // so that the publisher gets no PUBCOMP
		p.Send(0x34, "light", 0, 1, []byte("on"))
		p.Want(0x50, 0, 1)
		p.Send(0x62, 0, 1)
		p.Closed()
		receive(t, lamp, "on")
		limit(-1)
		time.Sleep(30 * time.Second)
		p = c.connect(2, "MQTT", 4, keepSession, 0, 0, "switch")
		p.Send(0x62, 0, 1)
		p.Want(0x70, 0, 1)
		time.Sleep(time.Second)
		lamp.Sync()
	})
}
