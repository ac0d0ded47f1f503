package mqtt_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

const willFlag = 4

// TestWillAfterReload: the will of a client that has been silent since a reload has the new permissions.
func TestWillAfterReload(t *testing.T) {
	t.Parallel()
	s := startLimited(t, nil, nil)
	m, _ := annLogin.connect5(t, s.Server, "lamp", willFlag, 0, "state", "gone")
	m.Send(0x30, "state", 0, []byte("here"))
	m.Sync()
	s.limit(denying("state"))
	m.Close()
	s.Log.Wait(t, `Publish Violation - Subject "state"`)
}

// TestDelayedWillHasCurrentRights: they are those of the time when it is due, for the subject after the mappings.
func TestDelayedWillHasCurrentRights(t *testing.T) {
	for name, c := range map[string]struct {
		topic  string
		change func(o *server.Options)
		want   string
	}{
		"allowed":                    {"alias/open", func(*server.Options) {}, "state.open gone"},
		"mapped to a denied subject": {"alias/secret", func(*server.Options) {}, ""},
		"denied meanwhile":           {"state/open", func(o *server.Options) { o.Auth.Users[1].Permissions = denying("state.*") }, ""},
		"removed meanwhile":          {"state/open", func(o *server.Options) { o.Auth.Users = o.Auth.Users[:1] }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startLimited(t, denying("state.secret"), func(o *server.Options) {
				o.Mappings = []server.Mapping{{Source: "alias.*", Destinations: []server.Destination{{Subject: "state.$1", Weight: 100}}}}
			})
			states := testkit.Receive(t, testkit.Connect(t, s.Server, nats.UserInfo("admin", "admin")), "state.*")
			m, _ := annLogin.connect5(t, s.Server, "lamp", willFlag, properties(0x18, 0, 0, 0, 2), c.topic, "gone")
			hangUp(t, m)
			s.reload(c.change)
			if c.want == "" {
				s.Log.Wait(t, "its will was not published")
			} else if got := states(testkit.Patience); got != c.want {
				t.Errorf("got %q, expected %q", got, c.want)
			}
		})
	}
}

// TestWillPrecedesNextConnection: the will of a device that reboots does not overtake its "online", although only the
// will goes through the log.
func TestWillPrecedesNextConnection(t *testing.T) {
	s := testkit.StartMQTT(t, nil)
	dashboard := subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "dashboard"), "plug", 1)
	for boot := range 10 {
		m := testkit.OpenMQTT(t, s.MQTTAddr())
		m.Send(0x10, "MQTT", 4, 0x2e, 0, 0, "plug", "plug", "offline")
		m.Send(0x31, "plug", []byte("online"))
		if boot > 0 {
			expect(t, dashboard, 4, "offline")
		}
		expect(t, dashboard, 4, "online")
	}
	expect(t, subscribe(testkit.JoinMQTT(t, s.MQTTAddr(), "late"), "plug", 1), 4, "online")
}

// TestWillIsRepeated: a will that no stream has taken is stored later, unless its client is back by then.
func TestWillIsRepeated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := simulate(t)
		dashboard := c.connect(1, "MQTT", 4, keepSession, 0, 0, "dashboard")
		subscribe(dashboard, "plugs/+", 1)
		nc := c.dial(1)
		js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
		config := testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "$MQTT_msgs")).CachedInfo().Config
		limit := func(size int32) {
			config.MaxMsgSize = size
			testkit.Must[jetstream.Stream](t)(js.UpdateStream(t.Context(), config))
		}
		limit(1)
		c.connect(2, "MQTT", 4, 0x0e, 0, 0, "back", "plugs/back", "back").Close()
		c.connect(2, "MQTT", 5, 0x0c, 0, 0, properties(0x11, 0, 0, 1, 0), "gone", properties(0x18, 0, 0, 0, 1), "plugs/gone", "gone").Close()
		time.Sleep(3 * time.Second)
		c.connect(3, "MQTT", 4, cleanSession, 0, 0, "back")
		time.Sleep(10 * time.Second)
		limit(-1)
		dashboard.Send(0x40, idOf(expect(t, dashboard, 4, "gone")))
		time.Sleep(20 * time.Second)
		dashboard.Sync()
	})
}
