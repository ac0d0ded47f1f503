package mqtt_test

import (
	"testing"

	"github.com/nats-io/nats.go"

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
