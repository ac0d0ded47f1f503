package mqtt

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

const (
	groupIdle = 5 * time.Minute // after which the consumer of clean sessions removes itself, if no cleaner has
	pullWait  = 4 * time.Minute
	pullBatch = 256
)

// member is a connection's membership in one group.
type member struct {
	conn        *conn
	sub         *sublist.Sub // to inbox
	presence    *sublist.Sub // see groupPrefix
	inbox       string
	name        string // of the consumer
	create      []byte // the request that creates the consumer
	subj, group []byte // that the user must be allowed to subscribe to

	requested int       // messages that the open pull request may still deliver
	pulledAt  time.Time // when that request was sent
	gaps      uint64    // the account's possibleGaps at the previous tick
	paused    bool      // no pull request is sent until the consumer is known to exist
	retried   bool      // a pull request has failed since the previous tick
	ended     bool
}

// consumerRequest returns the request that creates the consumer for the group of s.
func consumerRequest(s *subscription, name string, persistent bool) []byte {
	req := jsapi.CreateConsumerRequest{Stream: mqttstore.MessagesStream, Action: jsapi.CreateOrUpdate, Config: jsapi.ConsumerConfig{
		Durable: name, Name: name, DeliverPolicy: jsapi.DeliverNew, AckPolicy: jsapi.AckExplicit, AckWait: groupAckWait,
		MaxDeliver: -1, FilterSubject: mqttstore.LogPrefix + s.subj, MaxAckPending: -1, Description: "MQTT: " + string(s.Text),
	}}
	if s.parent {
		req.Config.FilterSubjects, req.Config.FilterSubject = s.appendSubjects(nil, mqttstore.LogPrefix), ""
	}
	if !persistent {
		req.Config.InactiveThreshold, req.Action = groupIdle, jsapi.CreateOnly
	}
	return mqttstore.EncodeJSON(&req)
}

// joinGroup creates the consumer for s if necessary, and starts pulling. The reader calls it without the lock.
func (g *sharedGroups) joinGroup(s *subscription) error {
	c, a, ctx, name := g.conn, g.conn.acct, g.conn.client.Context(), groupName(string(s.Text))
	if !c.session.resuming && !a.hasMembers(name) {
		a.foundingMu.Lock()
		defer a.foundingMu.Unlock()
		a.endEarlierGroup(ctx, name)
	}
	m := &member{conn: c, name: name, create: consumerRequest(s, name, c.session.persistent), subj: []byte(s.subj), group: s.group}
	m.presence = a.subscribe(groupInterest{}, groupPrefix+name) // first, or another server would end the new group
	var got struct{ Error *jsapi.Error }
	err := a.store.CallAPI(ctx, m.createCall(), m.create, &got)
	if err == nil && got.Error != nil && !errors.Is(got.Error, jsapi.ErrConsumerAlreadyExists) {
		err = got.Error
	}
	if err != nil && !c.session.resuming { // a session stays in its group; the next tick tries again
		a.unsubscribe(m.presence)
		return err
	}
	m.inbox, m.paused, m.gaps = pullPrefix+a.service.server+"."+c.cid+"."+name, err != nil, a.possibleGaps()
	m.sub = a.subscribe(m, m.inbox)
	c.queue.Lock()
	defer c.queue.Unlock()
	s.member = m
	m.pullMessages()
	return nil
}

func (m *member) createCall() string {
	return "CONSUMER.CREATE." + mqttstore.MessagesStream + "." + m.name
}

// stopPulling stops receiving from the group. m may be nil. The reader calls it without the lock.
func (m *member) stopPulling() {
	if m == nil || m.ended {
		return
	}
	m.conn.queue.Lock()
	m.ended = true
	m.conn.queue.Unlock()
	m.conn.acct.unsubscribe(m.sub)
}

// leaveGroup is stopPulling, and the connection no longer keeps the group alive.
func (m *member) leaveGroup() {
	if m != nil {
		m.stopPulling()
		m.conn.acct.unsubscribe(m.presence)
	}
}

// pullMessages requests as many messages as the client accepts, unless a request is open. m may be nil.
func (m *member) pullMessages() {
	if m == nil || m.ended || m.paused || m.requested > 0 || !m.conn.mayReceive(m.subj, m.group) {
		return
	}
	m.requested = min(m.conn.room(), pullBatch)
	if store := m.conn.acct.store; m.requested > 0 {
		m.pulledAt = time.Now()
		body := fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, m.requested, pullWait)
		store.Writer.Request(store.API+"CONSUMER.MSG.NEXT."+mqttstore.MessagesStream+"."+m.name, m.inbox, nil, body)
	}
}

// restart creates the consumer in case it was removed. The response makes the member pull again.
func (m *member) restart() {
	store := m.conn.acct.store
	m.paused = true
	store.Writer.Request(store.API+m.createCall(), m.inbox, nil, m.create)
}

// handleEnd handles the status that ends a pull request. After the second failure the member waits for the next tick,
// or it would repeat a request that is refused at once without a break.
func (m *member) handleEnd(status []byte) {
	m.requested = 0
	switch {
	case bytes.HasPrefix(status, []byte("408")): // it has merely expired
	case m.retried:
		m.paused = true
	default:
		m.retried = true
		m.restart()
	}
}

// tick starts again if a request has failed, or may have been lost. m may be nil.
func (m *member) tick() {
	if m == nil || m.ended {
		return
	}
	gaps := m.conn.acct.possibleGaps()
	if m.paused || gaps != m.gaps || m.requested > 0 && time.Since(m.pulledAt) > pullWait+tickInterval {
		m.restart()
	}
	m.gaps, m.retried = gaps, false
	m.pullMessages()
}

// Deliver implements sublist.Sink.
func (m *member) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) int {
	c, over := m.conn, false
	c.queue.Lock()
	if c.queue.Closing() || m.ended {
		c.queue.Unlock()
		return 0
	}
	sub := c.subs.find(func(s *subscription) bool { return s.member == m })
	for i := range run {
		switch msg := &run[i]; {
		case mqttstore.IsStatus(msg.Body[:msg.Header]):
			m.handleEnd(wire.Status(msg.Body[:msg.Header]))
		case len(msg.Reply) == 0: // the response to restart
			m.paused, m.requested = false, 0
		default:
			m.requested = max(m.requested-1, 0)
			over = c.groups.deliverMessage(msg, sub) || over
		}
	}
	m.pullMessages()
	c.flushAfter(b)
	c.unlock(over)
	return len(run)
}
