package mqttadmin_test

import (
	"encoding/json"
	"strings"
	"testing"

	"dunlin/internal/ops/mqttadmin"
	"dunlin/internal/ops/remote"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestMQTTSessions: sessions are listed, also by a server that no MQTT client has connected to yet, and removed with or without their client.
func TestMQTTSessions(t *testing.T) {
	options := &server.Options{MQTT: server.MQTT{Host: "127.0.0.1", Port: -1}, JetStream: true, StoreDir: t.TempDir()}
	s := testkit.Start(t, options)
	join := func(id string, present int) *testkit.MQTT {
		m := testkit.OpenMQTT(t, s.MQTTAddr())
		m.Send(0x10, "MQTT", 4, 0x80, 0, 0, id, "u")
		m.Want(0x20, present, 0)
		return m
	}
	for _, id := range []string{"lamp", "door"} {
		m := join(id, 0)
		m.Send(0x82, 0, 1, "home/"+id, 1)
		m.Want(0x90, 0, 1, 1)
		m.Send(0xe0)
		m.Closed()
	}
	s.Shutdown()
	s = testkit.Start(t, options)
	c, err := remote.Dial(t.Context(), &remote.Login{URLs: s.ClientURL()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	sessions := func(asJSON bool) (string, error) {
		var out strings.Builder
		err := mqttadmin.PrintSessions(t.Context(), c, asJSON, &out)
		return out.String(), err
	}

	text, err := sessions(false)
	lines := strings.Split(text, "\n")
	if err != nil || len(lines) != 4 {
		t.Fatalf("%v\n%s", err, text)
	}
	for i, id := range []string{"door", "lamp"} {
		if line := lines[1+i]; !strings.HasPrefix(line, id+" ") || !strings.HasSuffix(line, " home/"+id+" (QoS 1)") {
			t.Fatalf("row %d is not the session of %s:\n%s", 1+i, id, text)
		}
	}
	lamp := join("lamp", 1)
	text, err = sessions(true)
	var list []sysapi.MQTTSession
	if err != nil || json.Unmarshal([]byte(text), &list) != nil || len(list) != 2 {
		t.Fatalf("%v\n%s", err, text)
	}
	for _, one := range list {
		if there := one.Client == "lamp"; one.Connected != there || one.User != "u" || (one.Left == nil) != there || one.Expires != nil {
			t.Errorf("listed as %+v", one)
		}
	}
	for _, id := range []string{"lamp", "door"} {
		if err := mqttadmin.RemoveSession(t.Context(), c, id, "u"); err != nil {
			t.Errorf("removing %s: %v", id, err)
		}
	}
	lamp.Closed()
	if err := mqttadmin.RemoveSession(t.Context(), c, "door", "u"); err == nil || !strings.Contains(err.Error(), "no persistent session") {
		t.Errorf("removed again: %v", err)
	}
	join("lamp", 0)
	join("door", 0)
}
