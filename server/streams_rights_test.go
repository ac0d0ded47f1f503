package server_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/testkit"
	"dunlin/server"
)

// TestConsumersWriteOnlyWhereTheirCreatorMay: a client cannot use a push consumer to store messages in a stream that it
// may not publish to, or to reach other clients that it may not reach.
func TestConsumersWriteOnlyWhereTheirCreatorMay(t *testing.T) {
	api := []string{"$JS.API.>", "out.>"}
	s := testkit.Start(t, &server.Options{JetStream: true, StoreDir: t.TempDir(), Auth: server.Auth{Users: []*server.User{
		{Name: "all", Password: "p"},
		{Name: "reads", Password: "p", Permissions: &server.Permissions{Publish: &server.Subjects{Allow: api}}},
		{Name: "inbox", Password: "p", Permissions: &server.Permissions{
			Publish: &server.Subjects{Allow: api}, Subscribe: &server.Subjects{Allow: []string{"_INBOX.>"}},
		}},
	}}})
	all := testkit.JetStream(t, s, nats.UserInfo("all", "p"))
	for name, subject := range map[string]string{"S": "s.>", "LEDGER": "ledger.>"} {
		testkit.Must[jetstream.Stream](t)(all.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{subject}}))
	}
	for _, c := range []struct {
		user, to string
		allowed  bool
	}{
		{"all", "ledger.x", true}, {"reads", "ledger.x", false}, {"reads", "news.x", true}, {"reads", "out.x", true},
		{"inbox", "ledger.x", false}, {"inbox", "news.x", false}, {"inbox", "out.x", true}, {"inbox", nats.NewInbox(), true},
	} {
		js := testkit.JetStream(t, s, nats.UserInfo(c.user, "p"))
		_, err := js.CreatePushConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "c", DeliverSubject: c.to})
		if err == nil != c.allowed || err != nil && !strings.Contains(err.Error(), "permissions violation for delivery") {
			t.Errorf("%s makes a consumer that delivers to %s: %v", c.user, c.to, err)
		}
		if err == nil {
			_, err = testkit.JetStream(t, s, nats.UserInfo("inbox", "p")).UpdatePushConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "c", DeliverSubject: "ledger.y"})
			if err == nil {
				t.Errorf("the consumer of %s can be led to a stream by a client that may not publish there", c.user)
			}
			if err := all.DeleteConsumer(t.Context(), "S", "c"); err != nil {
				t.Fatal(err)
			}
		}
	}
}
