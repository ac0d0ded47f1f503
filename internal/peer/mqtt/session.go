package mqtt

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/mqttwire"
)

// neverExpires is the MQTT 5 session expiry that means for ever.
const neverExpires = math.MaxUint32

// session loads, stores and ends the session of a connection. Other goroutines use it under the lock.
type session struct {
	conn *conn
	mqttsession.Saves
	owner      mqttsession.Owner
	user, key  string // the name under which the session is stored, and the key that follows from it
	expiry     uint32 // in seconds after the disconnect
	persistent bool   // the session outlives the connection
	recorded   bool   // the stream may have a record of the session
	removed    bool   // an administrator has removed the session
	abandoned  bool   // the streams have been replaced, so its record must stay as it is
	resuming   bool   // the subscriptions are being restored
	claim      claim
}

// open takes the client's session over from any other connection, and returns its record, or nil for a new session.
func (s *session) open(h *mqttwire.Hello) (r *mqttsession.Record, err error) {
	c, ctx := s.conn, s.conn.client.Context()
	expiry, _ := h.Props.Get(mqttwire.SessionExpiry)
	s.expiry, s.persistent = expiry.Num, expiry.Num > 0
	if h.Version == mqttwire.V311 {
		s.expiry, s.persistent = c.host.Service().options.expirySeconds(), !h.Clean
	}
	acct := c.host.Service().AddAccount(c.client.Account())
	err = acct.prepareStreams(ctx)
	if errors.Is(err, mqttstore.ErrNoStreams) {
		if s.persistent {
			return nil, errPersistent
		}
		return nil, nil
	}
	if err == nil {
		c.acct, c.cid = acct, fmt.Sprint(c.client.ID())
		s.owner = mqttsession.Owner(c.client.Identity().Principal())
		s.user, s.key = s.owner.Name(), s.owner.Key(c.id)
		s.claim = claim{conn: c, done: make(chan struct{})}
		err = s.claim.acquire(ctx, s.key)
	}
	if err == nil {
		r, err = s.load(ctx, h.Clean)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnavailable, err)
	}
	return r, nil
}

// loadRecord is load for the session's current key.
func (s *session) loadRecord(ctx context.Context, clean bool) (*mqttsession.Record, error) {
	c := s.conn
	r, err := c.acct.findRecord(ctx, s.key)
	if err != nil && !clean {
		return nil, err
	}
	if r != nil && r.Owner != "" && r.Owner != s.owner {
		if err := c.acct.returnToOwner(ctx, r); err != nil {
			return nil, err
		}
		clean = true
	}
	unstored := c.acct.replaceFinal(s.key, nil) // this connection will store a newer record
	if clean {
		if r != nil {
			r, err = nil, c.acct.store.StoreMessage(ctx, mqttstore.SessionPrefix+s.key, mqttstore.TTLHeader(1), nil)
			if err == nil {
				c.acct.dropUnreleased(ctx, s.key)
			}
		}
		c.acct.removeOffline(s.key)
	}
	if unstored == nil && err == nil {
		return r, nil
	}
	// The stream may still have an old record. A persistent session will replace it; a clean one deletes it at its end.
	task.Locked(c.queue, func() {
		s.recorded = !s.persistent
		if unstored != nil {
			c.groups.Acks = unstored.acks
		}
	})
	return r, nil
}

// resume restores the session from r. The CONNACK must be in the queue already.
func (s *session) resume(r *mqttsession.Record) {
	c := s.conn
	c.qos2.uncached = true
	task.Locked(c.queue, func() {
		c.log.Floor, c.log.Flights, c.log.ended = r.Floor, r.Flights, r.Ended
		c.log.Connect(c.window, c.writer.writePubrel)
		c.retained.Enqueue(r.Retained, c.window, c.writer.writePubrel)
		c.log.Behind = true // hold messages back until all subscriptions exist, to keep their order
		s.recorded, s.resuming = true, true
	})
	for _, f := range r.Filters {
		code := c.subs.addFilter(&mqttwire.Filter{
			Text: []byte(f.Text), QoS: f.QoS, NoLocal: f.NoLocal, RetainAsPublished: f.RetainAsPublished, RetainHandling: 2,
		}, f.ID, f.Since)
		if code >= mqttwire.CodeUnspecified {
			c.logError("MQTT client %q resumes its session without the filter %.200q, which is refused now with code %d", f.Text, code)
		}
	}
	task.Locked(c.queue, func() { s.resuming = false })
	c.log.catchUp()
	task.Locked(c.queue, func() {
		c.groups.resumeOwned(r.Own)
		c.retained.readReplay()
	})
	c.acct.removeOffline(s.key)
	if c.acct.clustered() {
		s.saveThenSend(nil) // tells other servers that the client is back
	}
}

// snapshot returns the session's current record. It shares flights with the cursors, so encode it under the lock.
func (s *session) snapshot(owned []mqttsession.OwnedFlight) *mqttsession.Record {
	c := s.conn
	r := &mqttsession.Record{
		Format: mqttsession.RecordFormat, Client: c.id, User: s.user, Owner: s.owner,
		Floor: c.log.Floor, Flights: c.log.Flights, Own: owned, Retained: c.retained.Replays,
	}
	if c.log.Unreceived() {
		r.Ended = c.log.ended
	}
	for sub := range c.subs.all {
		f := mqttsession.Filter{Text: string(sub.Text), QoS: sub.QoS, ID: sub.id, NoLocal: sub.NoLocal, RetainAsPublished: sub.RetainAsPublished}
		if sub.since > r.Floor {
			f.Since = sub.since
		}
		r.Filters = append(r.Filters, f)
	}
	return r
}

// ensureRecorded stores a persistent session that has no record yet. Without one, a crash would make the client forget
// which QoS 2 messages it has published.
func (s *session) ensureRecorded() error {
	c := s.conn
	c.queue.Lock()
	if !s.persistent || s.recorded {
		c.queue.Unlock()
		return nil
	}
	s.recorded = true
	body := mqttstore.EncodeJSON(s.snapshot(c.groups.TakeOwnership()))
	c.queue.Unlock()
	if err := c.acct.store.StoreMessage(c.client.Context(), mqttstore.SessionPrefix+s.key, nil, body); err != nil {
		return fmt.Errorf("%w: %w", errUnavailable, err)
	}
	return nil
}

// saveThenSend sends a packet once the session is stored, or at once if the session is not persistent.
func (s *session) saveThenSend(packet []byte) {
	if !s.persistent {
		s.conn.client.Reply(packet)
		return
	}
	s.conn.queue.Lock()
	defer s.conn.queue.Unlock()
	s.Waiting = append(s.Waiting, packet...)
	if !s.Saving {
		s.beginSave()
	}
}

// beginSave sends the current record to the stream. The caller holds the lock.
func (s *session) beginSave() {
	c := s.conn
	s.Begin()
	s.recorded = true
	body := mqttstore.EncodeJSON(s.snapshot(c.groups.TakeOwnership()))
	c.acct.client.Publish(mqttstore.SessionPrefix+s.key, string(c.acct.appendReply(nil, c.client.ID(), kindSessionSaved, 0)), nil, body)
}

// handleSaved sends what was waiting for the record to be stored. The caller holds the lock.
func (s *session) handleSaved(ack []byte) (over bool) {
	c, stored := s.conn, !mqttstore.StoreFailed(ack)
	if stored {
		c.acct.confirmAcks(c.groups.Acks...)
		c.groups.Acks = nil
	}
	over = c.writer.writePacket(s.Finish(stored))
	if len(s.Waiting) > 0 && !c.queue.Closing() { // if it is closing, only end may store a record
		s.beginSave()
	}
	c.retained.readReplay()
	return over
}

// end stores or deletes the session when its connection has closed, and then lets the next connection have it.
func (s *session) end() {
	c := s.conn
	if c.acct == nil {
		return
	}
	defer s.claim.release()
	c.acct.unsubscribe(c.publisher.replies)
	for sub := range c.subs.all {
		sub.member.stopPulling()
	}
	defer func() { // only now, when a persistent session is known to be offline, or its groups could end
		for sub := range c.subs.all {
			sub.member.leaveGroup()
		}
	}()
	c.queue.Lock()
	if s.abandoned {
		c.queue.Unlock()
		return
	}
	s.persistent = s.persistent && !s.removed
	owned, naks := c.groups.Disconnect(s.persistent)
	c.acct.notifyConsumers(ackNak, naks...)
	ended := s.recorded && !s.persistent // the client asked for that in its CONNECT or DISCONNECT
	acks, holds := c.groups.Acks, c.qos2.uncached || !c.qos2.Empty()
	c.groups.Acks = nil // the response to an earlier save must not send them; they belong to the final record
	c.queue.Unlock()
	if ended {
		s.delete(s.key, acks)
	} else if holds && !s.persistent {
		c.acct.dropUnreleased(c.client.Context(), s.key)
	}
	if !s.persistent || c.version == 0 {
		return
	}
	c.queue.Lock()
	r := s.snapshot(owned)
	r.Away, r.Left = true, time.Now().Unix()
	r.From = mqttsession.Earliest(c.log.firstNeeded(), mqttsession.FirstOwned(owned))
	if s.expiry != neverExpires {
		r.Expiry = s.expiry
	}
	final := &finalRecord{header: mqttstore.TTLHeader(r.Expiry), body: mqttstore.EncodeJSON(r), acks: acks}
	c.queue.Unlock()
	if err := c.acct.storeFinal(s.key, final); err != nil {
		c.logError("MQTT client %q: its session is not stored yet; trying again: %v", err)
	}
	c.acct.addOffline(s.key, r, r.From, 0)
	c.acct.account.Tell(false)
}

// delete removes the record under key, and then sends acks to the consumers of groups.
func (s *session) delete(key string, acks []string) {
	if err := s.conn.acct.storeFinal(key, &finalRecord{header: mqttstore.TTLHeader(1), acks: acks}); err != nil {
		s.conn.logError("MQTT client %q: its session has ended and is not removed yet; trying again: %v", err)
		return
	}
	s.conn.acct.dropUnreleased(s.conn.client.Context(), key)
}
