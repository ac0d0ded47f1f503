package mqtt

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/mqttstore"
)

// TestGroupAcksAreRepeated: while the consumer of a group has no leader, it learns nothing, and would give the message to another member later.
func TestGroupAcksAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group, acc := task.NewGroup("test"), account.New("A")
		defer group.Close()
		consumer, got := local.New(acc, group, "", 1), 0
		consumer.Subscribe("$JS.ACK.>", "", func(m *local.Msg) {
			if got++; got > 1 {
				m.Respond(nil, nil)
			}
		})
		a := NewService(group, slog.New(slog.DiscardHandler), "S", Options{}).AddAccount(acc)
		a.confirmAcks("$JS.ACK.1")
		for want := 1; want <= 2; want++ {
			synctest.Wait()
			if got != want {
				t.Fatalf("the consumer got %d acknowledgements, expected %d", got, want)
			}
			time.Sleep(2 * retryInterval)
			a.store.RepeatUnconfirmed()
		}
		synctest.Wait()
		if got != 2 {
			t.Errorf("the acknowledgement was repeated after the consumer had confirmed it")
		}
	})
}

// TestUnstoredFinalRecords: while the stream refuses the last record of a session, the messages that it is about stay with the client. A session that ends
// meanwhile does not come back.
func TestUnstoredFinalRecords(t *testing.T) {
	for name, end := range map[string]func(*accountState) error{
		"stored":  func(*accountState) error { return nil },
		"expired": func(a *accountState) error { a.expireSessions(); return nil },
		"removed": func(a *accountState) error { return a.removeSession(context.Background(), "key") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				group, acc := task.NewGroup("test"), account.New("A")
				defer group.Close()
				streams, full, last := local.New(acc, group, "", 1), true, "older"
				var acks []string
				streams.Subscribe("$JS.ACK.>", "", func(m *local.Msg) {
					acks = append(acks, string(m.Payload))
					m.Respond(nil, nil)
				})
				streams.Subscribe("$JS.API.DIRECT.GET.>", "", func(m *local.Msg) { m.Respond(nil, []byte(last)) })
				streams.Subscribe(mqttstore.SessionPrefix+"key", "", func(m *local.Msg) {
					if full {
						m.Respond(nil, []byte(`{"error":{}}`))
						return
					}
					last = string(m.Payload)
					m.Respond(nil, []byte(`{}`))
				})
				a := NewService(group, slog.New(slog.DiscardHandler), "S", Options{}).AddAccount(acc)
				a.prepared.Store(true)
				body := `{"format":1,"client":"c"}`
				if err := a.storeFinal("key", &finalRecord{body: []byte(body), acks: []string{"$JS.ACK.1"}}); !errors.Is(err, mqttstore.ErrRefused) {
					t.Fatalf("storing to a full disk: %v", err)
				}
				if r, err := a.findRecord(t.Context(), "key"); err != nil || r == nil || r.Client != "c" {
					t.Errorf("the client comes back to %+v, %v", r, err)
				}
				a.addOffline("key", &mqttsession.Record{Left: 1, Expiry: 1}, 0, 0)
				a.retryUnconfirmed(t.Context())
				synctest.Wait()
				if !slices.Equal(acks, []string{ackInProgress}) {
					t.Errorf("the consumer got %q before the session was stored", acks)
				}
				if err := end(a); err != nil && !errors.Is(err, mqttstore.ErrRefused) {
					t.Error(err)
				}
				full = false
				a.retryUnconfirmed(t.Context())
				synctest.Wait()
				if want := map[bool]string{true: body}[name == "stored"]; last != want {
					t.Errorf("the session is stored as %q, expected %q", last, want)
				}
				if acks[len(acks)-1] != ackDone {
					t.Errorf("the consumer got %q", acks)
				}
			})
		})
	}
}

// TestReceivedIsNotRedelivered: no other member of a group gets a message that a client has, while the session is being stored.
func TestReceivedIsNotRedelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group, acc := task.NewGroup("test"), account.New("A")
		defer group.Close()
		consumer, got := local.New(acc, group, "", 1), ""
		consumer.Subscribe("$JS.ACK.1", "", func(m *local.Msg) { got = string(m.Payload) })
		c := idleConn()
		c.acct = NewService(group, slog.New(slog.DiscardHandler), "S", Options{}).AddAccount(acc)
		c.groups.Add(7, &mqttsession.Delivery{Ack: "$JS.ACK.1", Seq: 3, QoS: 2, Received: true})
		c.groups.TakeOwnership() // for the record
		c.groups.tick()
		synctest.Wait()
		if got != ackInProgress {
			t.Errorf("the consumer got %q", got)
		}
	})
}

// TestRefusedPullIsNoBusyLoop: a member whose requests fail at once waits for the next tick.
func TestRefusedPullIsNoBusyLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group, acc := task.NewGroup("test"), account.New("A")
		defer group.Close()
		streams, creates := local.New(acc, group, "", 1), 0
		streams.Subscribe("$JS.API.CONSUMER.CREATE.>", "", func(*local.Msg) { creates++ })
		m := &member{conn: idleConn(), name: "g"}
		m.conn.acct = NewService(group, slog.New(slog.DiscardHandler), "S", Options{}).AddAccount(acc)
		for want := 1; want <= 2; want++ {
			m.handleEnd([]byte("409 Consumer Deleted"))
			m.paused = false // by the response
			m.handleEnd([]byte("409 Consumer Deleted"))
			synctest.Wait()
			if !m.paused || creates != 2*want-1 {
				t.Fatalf("the member is paused: %v, after %d attempts", m.paused, creates)
			}
			m.tick()
		}
	})
}
