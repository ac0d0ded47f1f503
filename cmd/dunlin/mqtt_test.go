package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/server"
)

func runMQTTCommand(t *testing.T, args ...string) (string, error) {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	failed := dispatch(append([]string{"mqtt"}, args...), out, out)
	text, err := os.ReadFile(out.Name())
	if err != nil {
		t.Fatal(err)
	}
	return string(text), failed
}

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

	text, err := runMQTTCommand(t, "sessions", "--server", s.ClientURL())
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
	text, err = runMQTTCommand(t, "sessions", "--json", "--server", s.ClientURL())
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
		if text, err := runMQTTCommand(t, "remove", "--server", s.ClientURL(), "--user", "u", id); err != nil || text != "" {
			t.Errorf("removing %s: %v %s", id, err, text)
		}
	}
	lamp.Closed()
	if _, err := runMQTTCommand(t, "remove", "--server", s.ClientURL(), "--user", "u", "door"); err == nil || !strings.Contains(err.Error(), "no persistent session") {
		t.Errorf("removed again: %v", err)
	}
	join("lamp", 0)
	join("door", 0)
}

func TestMQTTCommandRefusals(t *testing.T) {
	for _, args := range []string{"", "sessions x", "remove", "remove a b", "erase", "sessions --yaml"} {
		if _, err := runMQTTCommand(t, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), "dunlin mqtt --help") {
			t.Errorf("dunlin mqtt %s: %v", args, err)
		}
	}
	if text, err := runMQTTCommand(t, "--help"); err != nil || !strings.Contains(text, "dunlin mqtt sessions") {
		t.Errorf("%v: %s", err, text)
	}
	s := testkit.Start(t, &server.Options{})
	if _, err := runMQTTCommand(t, "sessions", "--server", s.ClientURL()); err == nil || !strings.Contains(err.Error(), "no server answers for MQTT sessions") {
		t.Errorf("a server without MQTT: %v", err)
	}
}
