package server_test

import (
	"regexp"
	"testing"

	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/servertest"
)

// TestRefusalsOfReplicatedStreams: every replica refuses the message, but only the leader answers the client and counts
// it.
func TestRefusalsOfReplicatedStreams(t *testing.T) {
	t.Parallel()
	servers := servertest.RunCluster(t, nil)
	nc, err := nats.Connect(servers[0].Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := nc.JetStream()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.AddStream(&nats.StreamConfig{Name: "FULL", Subjects: []string{"full"}, MaxMsgs: 1, Discard: nats.DiscardNew, Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	for i := range 4 {
		if _, err := js.Publish("full", nil); (err != nil) != (i > 0) {
			t.Errorf("publish %d: %v", i, err)
		}
	}
	var counted []string
	for _, s := range servers {
		text := (&testkit.Server{Server: s}).Text(t, "/metrics")
		for _, m := range regexp.MustCompile(`(?m)^dunlin_stream_refused_messages_total\{.*\} (.*)$`).FindAllStringSubmatch(text, -1) {
			counted = append(counted, m[1])
		}
	}
	if len(counted) != 1 || counted[0] != "3" {
		t.Errorf("the servers count %q refused messages, want 3 on one of them", counted)
	}
}
