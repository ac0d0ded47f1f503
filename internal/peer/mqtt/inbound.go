package mqtt

import (
	"bytes"
	"context"
	"fmt"
	"strconv"

	"dunlin/internal/base/task"
	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/mqttwire"
)

var errTooManyPending = &mqttwire.Error{Code: mqttwire.CodeReceiveMaxExceeded, Text: "more messages wait for their acknowledgement than there are packet ids"}

// acker acknowledges the messages that the client publishes. The lock guards it.
type acker struct {
	conn *conn
	mqttsession.AckQueue
	lost bool // a store has failed and the client cannot be told, so the connection must close
}

// acknowledgeNow queues an acknowledgement that waits for no store. The reader calls it without the lock.
func (a *acker) acknowledgeNow(t mqttwire.Type, id uint16, code byte) {
	c := a.conn
	c.client.Settle()
	c.queue.Lock()
	a.Expect(t, id, 1)
	c.unlock(a.resolveStore(t, id, code))
	c.client.Wrote()
}

// resolveStore records the result of one store and writes the acknowledgements that are ready.
func (a *acker) resolveStore(t mqttwire.Type, id uint16, code byte) (over bool) {
	c := a.conn
	a.Resolve(t, id, code)
	for ack, ok := a.Pop(); ok; ack, ok = a.Pop() {
		if ack.Packet == mqttwire.Pubcomp {
			c.qos2.completeExchange(ack)
		}
		var room [8]byte
		over = c.writer.writePacket(mqttwire.AppendAck(room[:0], ack.Packet, ack.ID, ack.Code, c.version)) || over
	}
	return over
}

// handleStored handles a stream's response to a message that the client published with a packet ID.
func (a *acker) handleStored(kind byte, id uint16, ack []byte) (over bool) {
	c, t, code := a.conn, mqttwire.Puback, byte(mqttwire.CodeSuccess)
	if mqttstore.StoreFailed(ack) {
		code = mqttwire.CodeQuotaExceeded
	}
	switch {
	case kind == kindRetainedStored && id == 0: // QoS 0
		return false
	case kind == kindQoS2Stored, kind == kindRetainedStored && c.qos2.Get(id) != nil:
		t = mqttwire.Pubcomp
	case kind == kindQoS2Held:
		t = mqttwire.Pubrec
		if code != mqttwire.CodeSuccess {
			c.qos2.Remove(id) // the client may reuse the packet ID
		} else if h := c.qos2.Get(id); h != nil {
			_, seq, _ := bytes.Cut(ack, []byte(`"seq":`))
			h.Seq = mqttstore.LeadingNumber(seq)
		}
	}
	// MQTT 3.1.1 has no negative acknowledgement, and after PUBREC the server may not refuse a message any more.
	if code != mqttwire.CodeSuccess && (c.version != mqttwire.V5 || t == mqttwire.Pubcomp) {
		a.lost = true
		return false
	}
	return a.resolveStore(t, id, code)
}

// qos2Receiver receives QoS 2 messages. It stores each in the stream of sessions before PUBREC, and publishes it at
// PUBREL. The lock guards its cache.
//
// A PUBLISH whose packet ID is not in the cache replaces whatever the stream has for that ID, even if it is marked as a
// duplicate and has the same content. The stream's copy has either not been released, or belongs to a finished exchange.
type qos2Receiver struct {
	conn *conn
	mqttsession.Unreleased
	uncached bool // the stream may have messages of this session that are not in the cache; only the reader uses it
}

func (r *qos2Receiver) handlePublish(m *mqttwire.Message) error {
	c := r.conn
	var room [topicBufferMax]byte
	subj, err := checkTopics(room[:0], m)
	if err != nil {
		return err
	}
	if c.refusesEarly(m, subj) { // it must not be acknowledged, nor take space in the stream until it is released
		c.acker.acknowledgeNow(mqttwire.Pubrec, m.ID, mqttwire.CodeNotAuthorized)
		return nil
	}
	if err := c.session.ensureRecorded(); err != nil {
		return err
	}
	ok, stored, cache := r.expect(m.ID)
	switch {
	case !ok:
		return errTooManyPending
	case stored:
		c.client.Wrote()
		return nil
	case cache:
		r.cacheMessage(&mqttsession.Held{Message: mqttwire.Message{
			Topic: bytes.Clone(m.Topic), Payload: bytes.Clone(m.Payload), Props: bytes.Clone(m.Props),
			QoS: 2, ID: m.ID, Retain: m.Retain,
		}})
	default:
		r.uncached = true
	}
	key := strconv.AppendUint([]byte(c.session.key+"."), uint64(m.ID), 10)
	c.publisher.forwardToStream(mqttstore.QoS2Prefix, key, kindQoS2Held, uint64(m.ID), mqttstore.HeldHeader(m), m.Payload)
	return nil
}

// expect prepares the PUBREC for a message, and sends it if the message is stored already. ok is false if too many are
// pending, and cache reports that the message is new and there is room to keep it in memory.
func (r *qos2Receiver) expect(id uint16) (ok, stored, cache bool) {
	c := r.conn
	c.queue.Lock()
	ok = c.acker.Expect(mqttwire.Pubrec, id, 1)
	h := r.Get(id)
	stored, cache = h.Stored(), h == nil && !r.Full()
	c.unlock(stored && c.acker.resolveStore(mqttwire.Pubrec, id, mqttwire.CodeSuccess))
	return ok, stored, cache
}

func (r *qos2Receiver) handlePubrel(id uint16) (err error) {
	c := r.conn
	var h *mqttsession.Held
	stored := false
	task.Locked(c.queue, func() {
		h = r.Get(id)
		stored = h.Stored()
	})
	if h == nil && !r.uncached { // anything in the stream is left over from an earlier session
		c.acker.acknowledgeNow(mqttwire.Pubcomp, id, mqttwire.CodeIDNotFound)
		return nil
	}
	if !stored {
		if h, err = r.loadMessage(id); err != nil {
			return err
		}
		if h == nil {
			c.acker.acknowledgeNow(mqttwire.Pubcomp, id, mqttwire.CodeIDNotFound)
			return nil
		}
		r.cacheMessage(h)
	}
	if h.Done {
		c.acker.acknowledgeNow(mqttwire.Pubcomp, id, mqttwire.CodeSuccess)
		return nil
	}
	return c.publisher.publishAndStore(&h.Message, mqttwire.Pubcomp, kindQoS2Stored, fmt.Appendf(nil, "q2-%d", h.Seq))
}

// completeExchange drops a message at PUBCOMP, and on success its stored copy too. The caller holds the lock.
func (r *qos2Receiver) completeExchange(ack mqttsession.Ack) {
	if h := r.Remove(ack.ID); ack.Code == mqttwire.CodeSuccess && h.Stored() && !h.Done {
		r.conn.acct.store.DropHeld(r.subjectOf(ack.ID), h.Seq)
	}
}

func (r *qos2Receiver) cacheMessage(h *mqttsession.Held) {
	r.conn.queue.Lock()
	defer r.conn.queue.Unlock()
	r.Add(h)
}

func (r *qos2Receiver) subjectOf(id uint16) string {
	return mqttstore.QoS2Prefix + r.conn.session.key + "." + strconv.Itoa(int(id))
}

// loadMessage reads the message with a packet ID from the stream of sessions. It returns nil if there is none.
func (r *qos2Receiver) loadMessage(id uint16) (*mqttsession.Held, error) {
	h, err := r.conn.acct.store.ReadHeld(r.conn.client.Context(), r.subjectOf(id))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnavailable, err)
	}
	if h != nil {
		h.Message.ID = id
	}
	return h, nil
}

// dropUnreleased removes the QoS 2 messages of a session that has ended. After an error, the cleaner finds them.
func (a *accountState) dropUnreleased(ctx context.Context, key string) {
	if err := a.store.DropSessionHeld(ctx, key); err != nil {
		a.service.log.Debug("MQTT: the unreleased messages of an ended session are removed later: " + err.Error())
	}
}

// hasSession reports whether a session exists, or may exist.
func (a *accountState) hasSession(ctx context.Context, key string) bool {
	if a.isConnected(key) || a.isOffline(key) {
		return true
	}
	r, err := a.findRecord(ctx, key)
	return r != nil || err != nil
}
