package mqtt_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
)

// TestMQTTSessionsRefused: while the stream of sessions takes no records, as with a full disk, clients come back to their sessions. What has to be
// stored is stored later, and then the consumers of groups learn what the clients have.
func TestMQTTSessionsRefused(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"client comes back", "session ends"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := testkit.StartMQTT(t, nil)
			connect := func(present byte) *testkit.MQTT {
				m := testkit.OpenMQTT(t, s.MQTTAddr())
				m.Send(0x10, "MQTT", 5, 0, 0, 0, 5, 0x11, 0, 0, 0, 100, "a")
				if got := m.Read(); got[0] != 0x20 || got[2] != present || got[3] != 0 {
					t.Fatalf("the answer to CONNECT is % x", got)
				}
				return m
			}
			a := connect(0)
			a.Send(0x82, 0, 1, 0, "$share/g/jobs", 2)
			a.Want(0x90, 0, 1, 0, 2)
			p := testkit.JoinMQTT(t, s.MQTTAddr(), "p")
			p.Send(0x34, "jobs", 0, 1, []byte("x"))
			p.Want(0x50, 0, 1)
			p.Send(0x62, 0, 1)
			p.Want(0x70, 0, 1)
			id := a.Read()[8:10]

			nc := testkit.Must[*nats.Conn](t)(nats.Connect(s.ClientURL()))
			defer nc.Close()
			js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
			sessions := testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "$MQTT_sess"))
			limit := func(size int32) {
				c := sessions.CachedInfo().Config
				c.MaxMsgSize = size
				testkit.Must[jetstream.Stream](t)(js.UpdateStream(t.Context(), c))
			}
			limit(1)
			if name == "client comes back" {
				a.Close()
				a = connect(1)
				a.Want(0x3c, "jobs", id, 0, []byte("x"))
			}
			a.Send(0x50, id)
			a.Sync()
			if name == "session ends" {
				a.Send(0xe0, 0, 5, 0x11, 0, 0, 0, 0)
				a.Closed()
			}
			limit(-1)
			if name == "client comes back" {
				testkit.Eventually(t, "the session is stored", func() bool {
					m, err := sessions.GetLastMsgForSubject(t.Context(), "$MQTT.sess.*")
					return err == nil && strings.Contains(string(m.Data), `"received":true`)
				})
			}
			messages := testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "$MQTT_msgs"))
			testkit.Eventually(t, "the consumer knows that the client has the message", func() bool {
				open := 0
				for c := range messages.ListConsumers(t.Context()).Info() {
					open += c.NumAckPending
				}
				return open == 0
			})
		})
	}
}
