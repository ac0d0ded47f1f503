package mqtt_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestMQTTSharedQoS1: each message goes to one member, and what that does not acknowledge to another one.
func TestMQTTSharedQoS1(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	p := testkit.JoinMQTT(t, s.MQTTAddr(), "p")
	publish := func(n int) {
		for i := range n {
			p.Send(0x32, "jobs/1", 0, 1+i, []byte{byte(i)})
			p.Want(0x40, 0, 1+i)
		}
	}
	join := func(id string) *testkit.MQTT {
		m := testkit.JoinMQTT(t, s.MQTTAddr(), id)
		m.Send(0x82, 0, 1, "$share/g/jobs/+", 1)
		m.Want(0x90, 0, 1, 1)
		return m
	}
	a := join("a")
	publish(3)
	for range 3 {
		a.Read()
	}
	b := join("b")
	a.Close()
	seen := map[byte]bool{}
	for range 3 {
		got := b.Read()
		seen[got[len(got)-1]] = true
		b.Send(0x40, got[10:12])
	}
	if len(seen) != 3 {
		t.Errorf("the other member got %v", seen)
	}
	b.Sync()
	b.Close()
	c := join("c")
	c.Sync()
	publish(1)
	if got := c.Read(); got[len(got)-1] != 0 {
		t.Errorf("got % x after everything was acknowledged", got)
	}
}

// TestMQTTSharedQoS2: an exchange that has begun stays with its member.
func TestMQTTSharedQoS2(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	a := lasting(t, s, "a", 0)
	a.Send(0x82, 0, 1, "$share/g/jobs", 2)
	a.Want(0x90, 0, 1, 2)
	p := testkit.JoinMQTT(t, s.MQTTAddr(), "p")
	p.Send(0x34, "jobs", 0, 1, []byte("x"))
	p.Want(0x50, 0, 1)
	p.Send(0x62, 0, 1)
	p.Want(0x70, 0, 1)
	first := a.Read()
	id := first[8:10]
	for range 2 { // the client goes again without having acknowledged it
		a.Close()
		a = lasting(t, s, "a", 1)
		a.Want(0x3c, "jobs", id, []byte("x"))
	}
	a.Send(0x50, id)
	a.Want(0x62, id)
	nc := testkit.Must[*nats.Conn](t)(nats.Connect(s.ClientURL()))
	defer nc.Close()
	js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
	sessions := testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "$MQTT_sess"))
	if m := testkit.Must[*jetstream.RawStreamMsg](t)(sessions.GetLastMsgForSubject(t.Context(), "$MQTT.sess.*")); !strings.Contains(string(m.Data), `"received":true`) {
		t.Errorf("the session is stored as %s: after a crash, the client would wait for PUBREL", m.Data)
	}
	a.Close()
	a = lasting(t, s, "a", 1)
	a.Want(0x62, id)
	a.Send(0x70, id)
	a.Sync()
}

// TestMQTTSharedGivenUp: a message that the client cannot get any more when it comes back takes no place of another one, and its session
// forgets it.
func TestMQTTSharedGivenUp(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		packetMax int
		denied    []string
	}{"too large": {packetMax: 60}, "denied": {200, []string{"jobs.large"}}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			start := func(denied []string) *testkit.Server {
				return testkit.StartMQTT(t, func(o *server.Options) {
					o.StoreDir = dir
					o.Auth.Users = []*server.User{{Name: "u", Password: "p", Permissions: &server.Permissions{Subscribe: &server.Subjects{Deny: denied}}}}
				})
			}
			connect := func(s *testkit.Server, id string, packetMax int) *testkit.MQTT {
				m := testkit.OpenMQTT(t, s.MQTTAddr()) // it takes one message at a time
				m.Send(0x10, "MQTT", 5, 0xc0, 0, 0, 13, 0x11, 0, 0, 0, 100, 0x21, 0, 1, 0x27, 0, 0, 0, packetMax, id, "u", "p")
				if got := m.Read(); got[0] != 0x20 || got[3] != 0 {
					t.Fatalf("the answer to CONNECT is % x", got)
				}
				return m
			}
			publish := func(s *testkit.Server, topic string, size int) {
				p := connect(s, "p", 200)
				p.Send(0x34, topic, 0, 1, 0, make([]byte, size))
				p.Read()
				p.Send(0x62, 0, 1)
				p.Read()
				p.Close()
			}
			s := start(nil)
			a := connect(s, "a", 200)
			a.Send(0x82, 0, 1, 0, "$share/g/jobs/+", 2)
			a.Want(0x90, 0, 1, 0, 2)
			publish(s, "jobs/large", 100)
			if got := a.Read(); !strings.Contains(string(got), "jobs/large") {
				t.Fatalf("got % x", got)
			}
			a.Close()
			s.Shutdown()

			s = start(c.denied)
			a = connect(s, "a", c.packetMax)
			publish(s, "jobs/small", 1)
			got := a.Read()
			if !strings.Contains(string(got), "jobs/small") {
				t.Fatalf("got % x, expected the small message", got)
			}
			id := got[14:16]
			a.Send(0x50, id)
			a.Want(0x62, id)
			a.Send(0x70, id)
			nc := testkit.Must[*nats.Conn](t)(nats.Connect(s.ClientURL(), nats.UserInfo("u", "p")))
			defer nc.Close()
			js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
			sessions := testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "$MQTT_sess"))
			testkit.Eventually(t, "the session is stored without the large message", func() bool {
				record := storedSession(t, sessions, "a")
				return record != "" && !strings.Contains(record, `"own"`)
			})
		})
	}
}
