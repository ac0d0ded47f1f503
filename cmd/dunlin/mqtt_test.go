package main

import (
	"strings"
	"testing"

	"dunlin/internal/testkit"
	"dunlin/server"
)

func TestFlagsOfMQTT(t *testing.T) {
	s := testkit.Start(t, &server.Options{MQTT: server.MQTT{Host: "127.0.0.1", Port: -1}, JetStream: true, StoreDir: t.TempDir()})
	lamp := testkit.OpenMQTT(t, s.MQTTAddr())
	lamp.Send(0x10, "MQTT", 4, 0x80, 0, 0, "lamp", "u")
	lamp.Want(0x20, 0, 0)
	lamp.Send(0x82, 0, 1, "home", 1) // a subscription makes the server store the session
	lamp.Want(0x90, 0, 1, 1)
	for args, want := range map[string]string{"sessions": "\nlamp ", "sessions --json": `"client": "lamp"`} {
		if text, err := runCommand(t, "mqtt", append(strings.Fields(args), "--server", s.ClientURL())...); err != nil || !strings.Contains(text, want) {
			t.Errorf("%s: %v, want %q in\n%s", args, err, want, text)
		}
	}
	if text, err := runCommand(t, "mqtt", "remove", "--server", s.ClientURL(), "--user", "u", "lamp"); err != nil || text != "" {
		t.Errorf("remove: %v %s", err, text)
	}
	lamp.Closed()
}

func TestMQTTCommandRefusals(t *testing.T) {
	for _, args := range []string{"", "sessions x", "remove", "remove a b", "erase", "sessions --yaml"} {
		if _, err := runCommand(t, "mqtt", strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), "dunlin mqtt --help") {
			t.Errorf("dunlin mqtt %s: %v", args, err)
		}
	}
	if text, err := runCommand(t, "mqtt", "--help"); err != nil || !strings.Contains(text, "dunlin mqtt sessions") {
		t.Errorf("%v: %s", err, text)
	}
	s := testkit.Start(t, &server.Options{})
	if _, err := runCommand(t, "mqtt", "sessions", "--server", s.ClientURL()); err == nil || !strings.Contains(err.Error(), "no server answers for MQTT sessions") {
		t.Errorf("a server without MQTT: %v", err)
	}
}
