package status_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestSubszListsStreams: a stream is among the subscribers of the subjects that it stores.
func TestSubszListsStreams(t *testing.T) {
	s := testkit.Start(t, &server.Options{JetStream: true, StoreDir: t.TempDir(), HTTPHost: "127.0.0.1", HTTPPort: -1})
	testkit.Must[jetstream.Stream](t)(testkit.JetStream(t, s).CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"orders.>"}}))
	var page struct {
		List []struct{ Subject string } `json:"subscriptions_list"`
	}
	if s.Page(t, "/subsz?subs=1&test=orders.new", &page); len(page.List) != 1 || page.List[0].Subject != "orders.>" {
		t.Errorf("got %+v", page.List)
	}
}
