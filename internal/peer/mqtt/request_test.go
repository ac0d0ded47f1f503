package mqtt

import (
	"errors"
	"log/slog"
	"testing"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

const (
	noLeader = "NATS/1.0 503 JetStream system temporarily unavailable\r\n\r\n"
	notFound = "NATS/1.0 404 Message Not Found\r\n\r\n"
	batchEnd = "NATS/1.0 204 EOB\r\nNats-Num-Pending: 0\r\n\r\n"
)

// hubOf is a hub whose streams answer every direct get with a status.
func hubOf(t *testing.T, status string) *accountState {
	t.Helper()
	group, acc := task.NewGroup("test"), account.New("A")
	t.Cleanup(group.Close)
	streams := local.New(acc, group, "", 1)
	streams.Subscribe("$JS.API.DIRECT.GET.>", "", func(m *local.Msg) { m.Respond([]byte(status), nil) })
	a := NewService(group, slog.New(slog.DiscardHandler), "S", Options{}).AddAccount(acc)
	a.offline["key"] = &offlineSession{acct: a}
	return a
}

// TestNoLeaderIsNotNothing: only a stream that can answer says that a session, or a message, is not there.
func TestNoLeaderIsNotNothing(t *testing.T) {
	for status, known := range map[string]bool{noLeader: false, "NATS/1.0 500 disk\r\n\r\n": false, "NATS/1.0 503\r\n\r\n": false, notFound: true, batchEnd: true} {
		a := hubOf(t, status)
		if r, err := a.findRecord(t.Context(), "key"); r != nil || (err == nil) != known {
			t.Errorf("after %q, the session is %v, %v", status, r, err)
		}
		if list, err := a.readBatch(t.Context(), messagesStream, &batchRequest{Seq: 1, Batch: 1}); len(list) > 0 || (err == nil) != known {
			t.Errorf("after %q, the messages are %v, %v", status, list, err)
		}
	}
}

// TestStatusIsNotAnAcknowledgement: a session does not count as stored if the response is only a status.
func TestStatusIsNotAnAcknowledgement(t *testing.T) {
	a := hubOf(t, noLeader)
	stream := local.New(a.account, a.service.group, "", 2)
	stream.Subscribe(sessionPrefix+">", "", func(m *local.Msg) { m.Respond([]byte(noLeader), nil) })
	if err := a.storeMessage(t.Context(), sessionPrefix+"key", nil, []byte("{}")); !errors.Is(err, errRefused) {
		t.Errorf("storing returned %v, want a refusal", err)
	}
}

// TestSearchWithoutLeader: what a session may need stays in the log until that has been searched.
func TestSearchWithoutLeader(t *testing.T) {
	for status, left := range map[string]uint64{noLeader: 7, notFound: 0} {
		a := hubOf(t, status)
		a.addOffline("key", &record{Filters: []savedFilter{{Text: "a", QoS: 1}}}, 0, 7)
		a.searchLog(t.Context())
		if got := a.offline["key"].unsearched.Load(); got != left {
			t.Errorf("after %q, the log is to be searched from %d, expected %d", status, got, left)
		}
	}
}

// TestReadOnWithoutLeader: what the client has not acknowledged stays open until the log can be read.
func TestReadOnWithoutLeader(t *testing.T) {
	for status, left := range map[string]int{noLeader: 1, notFound: 0} {
		c := &conn{reading: true}
		c.flow.Flights = []mqttsession.Flight{{Seq: 3}}
		c.flow.Connect(10)
		c.readOn(&wire.Msg{Header: len(status), Body: []byte(status)})
		if len(c.flow.Flights) != left || c.reading != (left > 0) {
			t.Errorf("after %q, %d messages are open, and reading is %v", status, len(c.flow.Flights), c.reading)
		}
	}
}

// TestPassWithoutLeader: a new subscription gets its retained messages when they can be read.
func TestPassWithoutLeader(t *testing.T) {
	for status, left := range map[string]int{noLeader: 1, notFound: 0} {
		c := &conn{subs: []*subscription{{Filter: mqttwire.Filter{Text: []byte("a"), QoS: 1}}}}
		c.enterPasses([]*replay{{Filter: "a", UpTo: 9}})
		c.passes[0].reading = true
		c.passed(1, &wire.Msg{Header: len(status), Body: []byte(status)})
		if len(c.passes) != left || left > 0 && !c.passes[0].reading {
			t.Errorf("after %q, %d subscriptions wait for retained messages", status, len(c.passes))
		}
	}
}

// TestSendOwnWithoutLeader: a message of a group that only this client can finish is lost when it is gone, and not when nobody can read it.
func TestSendOwnWithoutLeader(t *testing.T) {
	for status, left := range map[string]int{noLeader: 1, notFound: 0} {
		c := &conn{taken: map[uint16]*delivery{7: {seq: 3, qos: 2, asked: true}}}
		c.sendOwn(7, &wire.Msg{Header: len(status), Body: []byte(status)})
		if len(c.taken) != left {
			t.Errorf("after %q, %d messages are open", status, len(c.taken))
		}
	}
}
