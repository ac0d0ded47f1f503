package servertest_test

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/server"
	"dunlin/servertest"
)

func TestRun(t *testing.T) {
	var url string
	t.Run("a test", func(t *testing.T) {
		url = servertest.Run(t, nil).ClientURL()
		other := servertest.Run(t, &server.Options{Auth: server.Auth{Token: "t"}})
		for _, to := range []string{url, "nats://t@" + other.Addr().String()} {
			nc, err := nats.Connect(to)
			if err != nil {
				t.Fatal(err)
			}
			nc.Close()
		}
	})
	if nc, err := nats.Connect(url); err == nil {
		nc.Close()
		t.Error("the server has outlived its test")
	}
}

// TestStreams: each server has its own folder, so there is no data from other tests.
func TestStreams(t *testing.T) {
	for range 2 {
		nc, err := nats.Connect(servertest.Run(t, &server.Options{JetStream: true}).ClientURL())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		js, err := jetstream.New(nc)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
			t.Fatal(err)
		}
		if ack, err := js.Publish(t.Context(), "s", nil); err != nil || ack.Sequence != 1 {
			t.Errorf("got %+v, %v; want sequence 1", ack, err)
		}
	}
}

// TestRunCluster: a stream still exists after one of its three servers has stopped.
func TestRunCluster(t *testing.T) {
	t.Parallel()
	servers := servertest.RunCluster(t, nil)
	nc, err := nats.Connect(servers[2].ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	for want := uint64(1); want <= 2; want++ {
		if ack, err := js.Publish(t.Context(), "s", nil, jetstream.WithRetryAttempts(100)); err != nil || ack.Sequence != want {
			t.Errorf("got %+v, %v; want sequence %d", ack, err, want)
		}
		servers[0].Shutdown()
	}
}
