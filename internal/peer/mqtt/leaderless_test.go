package mqtt_test

import (
	"errors"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
	"dunlin/servertest"
)

// TestMQTTWithoutLeader: while too few servers of the cluster run, nobody can read sessions and messages. They are not taken for lost: a client is
// refused, and retained messages come later.
func TestMQTTWithoutLeader(t *testing.T) {
	t.Parallel()
	o := &server.Options{MQTT: server.MQTT{Host: "127.0.0.1", Port: -1}, StoreDir: t.TempDir()}
	n := servertest.RunCluster(t, o)
	s := &testkit.Server{Server: n[0]}
	retain(t, s, 1, 2)
	var away *testkit.MQTT
	ids := []string{"old", "older", "away"}
	for _, id := range ids {
		away = lasting(t, s, id, 0)
		away.Send(0x82, 0, 1, "q", 1)
		away.Want(0x90, 0, 1, 1)
		away.Close()
	}
	nc := testkit.Connect(t, s)
	js := testkit.Must[jetstream.JetStream](t)(jetstream.New(nc))
	sessions := testkit.Must[jetstream.Stream](t)(js.Stream(t.Context(), "$MQTT_sess"))
	for _, id := range ids {
		testkit.Eventually(t, "the session of "+id+" is stored", func() bool {
			return strings.Contains(storedSession(t, sessions, id), `"away":true`)
		})
	}
	slow := testkit.OpenMQTT(t, s.MQTTAddr())
	slow.Send(0x10, "MQTT", 5, 2, 0, 0, 3, 0x21, 0, 1, "slow") // takes one message at a time
	if got := slow.Read(); got[0] != 0x20 || got[3] != 0 {
		t.Fatalf("got % x", got)
	}
	slow.Send(0x82, 0, 1, 0, "r/+", 1)
	slow.Want(0x90, 0, 1, 0, 1)
	first := slow.Read()

	n[1].Shutdown()
	n[2].Shutdown()
	awaitNoLeader(t, nc)
	slow.Send(0x40, first[7:9])
	slow.Sync()
	connect := func() (code byte) {
		t.Helper()
		away = testkit.OpenMQTT(t, s.MQTTAddr())
		away.Send(0x10, "MQTT", 4, 0, 0, 0, "away")
		got := away.Read()
		if got[0] != 0x20 || got[3] == 0 && got[2] != 1 {
			t.Fatalf("the answer to CONNECT is % x: the session is lost", got)
		}
		return got[3]
	}
	if code := connect(); code != 3 {
		t.Errorf("the client is refused with code %d, expected 3: server unavailable", code)
	}
	clean := testkit.JoinMQTT(t, s.MQTTAddr(), "old") // its earlier session ends with this one
	clean.Send(0x82, 0, 1, "x", 0)
	clean.Want(0x90, 0, 1, 0)
	clean.Send(0x30, "x", []byte("QoS 0"))
	clean.Want(0x30, "x", []byte("QoS 0"))
	clean.Send(0x82, 0, 2, "r/1", 0)
	clean.Want(0x90, 0, 2, 0)
	old := testkit.JoinMQTT(t, s.MQTTAddr(), "older")
	old.Send(0xe0)
	old.Closed()

	startOthers(t, o, n[0])
	if got := slow.Read(); !strings.Contains(string(got), "r/1") {
		t.Errorf("got % x, expected the second retained message", got)
	}
	testkit.Eventually(t, "the client gets its session", func() bool { return connect() == 0 })
	away.Send(0x82, 0, 2, "q", 1)
	away.Want(0x90, 0, 2, 1) // sessions are stored again
	if got := clean.Read(); got[0] != 0x31 || !strings.Contains(string(got), "r/1") {
		t.Errorf("got % x, expected the retained message of the subscription with QoS 0", got)
	}
	testkit.Eventually(t, "the session that ended without a leader is removed", func() bool {
		info := testkit.Must[*jetstream.StreamInfo](t)(sessions.Info(t.Context(), jetstream.WithSubjectFilter("$MQTT.sess.*")))
		return len(info.State.Subjects) == 2
	})
	lasting(t, s, "older", 0)
	clean.Send(0xe0)
	clean.Closed()
	lasting(t, s, "old", 0)
}

// startOthers starts the second and third server of a cluster again.
func startOthers(t *testing.T, o *server.Options, first *server.Server) {
	t.Helper()
	for _, name := range []string{"n2", "n3"} {
		o := o.Clone()
		o.ServerName, o.JetStream, o.StoreDir = name, true, filepath.Join(o.StoreDir, name)
		o.Cluster = server.Cluster{Name: "test", Host: "127.0.0.1", Port: -1, Routes: []*url.URL{{Scheme: "nats", Host: first.ClusterAddr().String()}}}
		servertest.Run(t, o)
	}
}

// awaitNoLeader returns when nobody can read sessions and retained messages.
func awaitNoLeader(t *testing.T, nc *nats.Conn) {
	t.Helper()
	for _, stream := range []string{"$MQTT_sess", "$MQTT_rmsgs"} {
		testkit.Eventually(t, stream+" has no leader", func() bool {
			_, err := nc.Request("$JS.API.DIRECT.GET."+stream, []byte(`{"seq":1}`), 10*time.Second)
			return errors.Is(err, nats.ErrNoResponders) // 503
		})
	}
}
