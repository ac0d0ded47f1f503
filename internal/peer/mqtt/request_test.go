package mqtt

import (
	"bytes"
	"errors"
	"log/slog"
	"testing"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/peer/client"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

const (
	noLeader = "NATS/1.0 503 JetStream system temporarily unavailable\r\n\r\n"
	notFound = "NATS/1.0 404 Message Not Found\r\n\r\n"
	batchEnd = "NATS/1.0 204 EOB\r\nNats-Num-Pending: 0\r\n\r\n"
)

// accountAnswering returns an account whose streams answer every direct get with a status.
func accountAnswering(t *testing.T, status string) *accountState {
	t.Helper()
	group, acc := task.NewGroup("test"), account.New("A")
	t.Cleanup(group.Close)
	streams := local.New(acc, group, "", 1)
	streams.Subscribe("$JS.API.DIRECT.GET.>", "", func(m *local.Msg) { m.Respond([]byte(status), nil) })
	a := NewService(group, slog.New(slog.DiscardHandler), "S", Options{}).AddAccount(acc)
	a.offline["key"] = new(offlineSession)
	return a
}

// TestNoLeaderIsNotNothing: only a stream that can answer says that a session, or a message, is not there.
func TestNoLeaderIsNotNothing(t *testing.T) {
	for status, known := range map[string]bool{noLeader: false, "NATS/1.0 500 disk\r\n\r\n": false, "NATS/1.0 503\r\n\r\n": false, notFound: true, batchEnd: true} {
		a := accountAnswering(t, status)
		if r, err := a.findRecord(t.Context(), "key"); r != nil || (err == nil) != known {
			t.Errorf("after %q, the session is %v, %v", status, r, err)
		}
		if list, err := a.store.ReadBatch(t.Context(), mqttstore.MessagesStream, &mqttstore.BatchRequest{Seq: 1, Batch: 1}); len(list) > 0 || (err == nil) != known {
			t.Errorf("after %q, the messages are %v, %v", status, list, err)
		}
	}
}

// TestStatusIsNotAnAcknowledgement: a session does not count as stored if the response is only a status.
func TestStatusIsNotAnAcknowledgement(t *testing.T) {
	a := accountAnswering(t, noLeader)
	stream := local.New(a.account, a.service.group, "", 2)
	stream.Subscribe(mqttstore.SessionPrefix+">", "", func(m *local.Msg) { m.Respond([]byte(noLeader), nil) })
	if err := a.store.StoreMessage(t.Context(), mqttstore.SessionPrefix+"key", nil, []byte("{}")); !errors.Is(err, mqttstore.ErrRefused) {
		t.Errorf("storing returned %v, want a refusal", err)
	}
}

// TestSearchWithoutLeader: what a session may need stays in the log until that has been searched.
func TestSearchWithoutLeader(t *testing.T) {
	for status, left := range map[string]uint64{noLeader: 7, notFound: 0} {
		a := accountAnswering(t, status)
		a.addOffline("key", &mqttsession.Record{Filters: []mqttsession.Filter{{Text: "a", QoS: 1}}}, 0, 7)
		a.searchLog(t.Context(), 0)
		if got := a.offline["key"].unsearched.Load(); got != left {
			t.Errorf("after %q, the log is to be searched from %d, expected %d", status, got, left)
		}
	}
}

// TestSearchAfterGap: the log keeps what an offline session may have missed, and is searched for it only once.
func TestSearchAfterGap(t *testing.T) {
	a := accountAnswering(t, notFound)
	a.addOffline("key", &mqttsession.Record{Floor: 6, Filters: []mqttsession.Filter{{Text: "a", QoS: 1}}}, 0, 0)
	for _, want := range []uint64{7, 21} {
		a.markUnsearched()
		if got := a.cleaner.localFloor(); got != want {
			t.Errorf("the log is kept from %d, want %d", got, want)
		}
		a.searchLog(t.Context(), 20)
	}
}

// TestEndOfRepeatedRead: the end of a read that was given up does not end the read that has replaced it.
func TestEndOfRepeatedRead(t *testing.T) {
	log := &idleConn().log
	log.Behind, log.read = true, 2
	log.StartRead()
	if log.handleRead(1, statusMsg(notFound)); log.AdmitLive(4) {
		t.Error("a live message may overtake the messages that are being read")
	}
}

// TestNoReadWhileResuming: the log is not read before all filters of the session are in place.
func TestNoReadWhileResuming(t *testing.T) {
	c := idleConn()
	c.window, c.subs.logged, c.session.resuming, c.log.Behind = 10, 1, true, true
	if c.log.readBatch(); !c.log.Behind {
		t.Error("the log is being read")
	}
}

// idleConn returns a connection without a socket or an account.
func idleConn() *conn { return newConn(new(client.Client), nil) }

func statusMsg(status string) *wire.Msg { return &wire.Msg{Header: len(status), Body: []byte(status)} }

// TestReadWithoutLeader: what the client has not acknowledged stays open until the log can be read.
func TestReadWithoutLeader(t *testing.T) {
	for status, left := range map[string]int{noLeader: 1, notFound: 0} {
		log := &idleConn().log
		log.Flights, log.Behind = []mqttsession.Flight{{Seq: 3}}, true
		log.Connect(10, nil)
		log.StartRead()
		log.handleRead(0, statusMsg(status))
		if reading := !log.AdmitLive(4); len(log.Flights) != left || reading != (left > 0) || log.Behind {
			t.Errorf("after %q, %d messages are open, and reading is %v", status, len(log.Flights), reading)
		}
	}
}

// TestReplayWithoutLeader: a new subscription gets its retained messages when they can be read.
func TestReplayWithoutLeader(t *testing.T) {
	for status, left := range map[string]int{noLeader: 1, notFound: 0} {
		c, p := idleConn(), &mqttsession.Replay{Filter: "a", UpTo: 9}
		c.subs.list = []*subscription{{Filter: mqttwire.Filter{Text: []byte("a"), QoS: 1}}}
		c.retained.Enqueue([]*mqttsession.Replay{p}, 1, nil)
		p.StartRead(1)
		c.retained.handleReplayRead(p.Number, statusMsg(status))
		if len(c.retained.Replays) != left || left > 0 && !p.Tick(true) {
			t.Errorf("after %q, %d subscriptions wait for retained messages", status, len(c.retained.Replays))
		}
	}
}

// TestRefetchWithoutLeader: a group's message that only this client can finish is given up if it is gone, but not if
// it merely cannot be read.
func TestRefetchWithoutLeader(t *testing.T) {
	for status, left := range map[string]int{noLeader: 1, notFound: 0} {
		groups := &idleConn().groups
		groups.Restore(mqttsession.OwnedFlight{ID: 7, Seq: 3})
		groups.handleRefetch(7, statusMsg(status))
		if len(groups.Deliveries) != left {
			t.Errorf("after %q, %d messages are open", status, len(groups.Deliveries))
		}
	}
}

// TestLoadWithoutLog: a log that cannot answer is not taken for an empty one, to whose start sessions would be rewound.
func TestLoadWithoutLog(t *testing.T) {
	group, acc := task.NewGroup("test"), account.New("A")
	t.Cleanup(group.Close)
	streams := local.New(acc, group, "", 1)
	streams.Subscribe("$JS.API.STREAM.INFO.>", "", func(m *local.Msg) {
		m.Respond(nil, []byte(`{"error":{"code":503,"err_code":10008,"description":"JetStream system temporarily unavailable"}}`))
	})
	streams.Subscribe("$JS.API.DIRECT.GET.>", "", func(m *local.Msg) {
		if bytes.HasPrefix(m.Payload, []byte(`{"seq":1,`)) {
			m.Respond([]byte("NATS/1.0\r\nNats-Subject: $MQTT.sess.key\r\nNats-Sequence: 1\r\n\r\n"), []byte(`{"format":1,"client":"c","floor":7}`))
		}
		m.Respond([]byte(batchEnd), nil)
	})
	streams.Subscribe(mqttstore.SessionPrefix+">", "", func(m *local.Msg) {
		t.Errorf("the session is replaced by %s", m.Payload)
		m.Respond(nil, []byte(`{"seq":2}`))
	})
	a := NewService(group, slog.New(slog.DiscardHandler), "S", Options{}).AddAccount(acc)
	if err := a.loadSessions(t.Context()); !errors.Is(err, jsapi.ErrClusterNotAvail) {
		t.Errorf("loading the sessions returned %v", err)
	}
}
