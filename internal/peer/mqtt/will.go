package mqtt

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"time"

	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// delayedWills has the timers of wills that are published unless their client returns in time, by session key.
type delayedWills map[string]*time.Timer

func (w delayedWills) cancel(key string) {
	if t := w[key]; t != nil {
		t.Stop()
		delete(w, key)
	}
}

var errWillDenied = errors.New("the user may not publish it any more")

// checkWill returns a copy of w, which may be nil, or why it could never be published. Permissions apply when it is due.
func (c *conn) checkWill(w *mqttwire.Will) (*mqttwire.Message, error) {
	if w == nil {
		return nil, nil
	}
	if w.QoS == 2 && c.settings().RejectQoS2 {
		return nil, errQoS2
	}
	m := &mqttwire.Message{
		Topic: bytes.Clone(w.Topic), Payload: bytes.Clone(w.Payload), Props: bytes.Clone(w.Props), QoS: w.QoS, Retain: w.Retain,
	}
	if _, err := checkTopics(nil, m); err != nil {
		return nil, err
	}
	return m, checkSize(m, c.client.MaxPayload())
}

// publishWill publishes the will, or schedules it if it has a delay.
func (c *conn) publishWill(w *mqttwire.Message) error {
	if c.acct == nil {
		w.QoS, w.Retain = 0, false
	} else if delay, _ := w.Props.Get(mqttwire.WillDelay); delay.Num > 0 && c.session.persistent {
		c.scheduleWill(w, min(delay.Num, c.session.expiry))
		return nil
	}
	if err := checkSize(w, c.client.MaxPayload()); err != nil { // the limit may have been lowered
		return err
	}
	subj, _, err := c.publisher.publishMessage(w)
	if len(subj) == 0 {
		return err
	}
	if w.Retain {
		c.publisher.storeRetained(w, subj)
	}
	if w.QoS > 0 && c.publisher.needsLog(subj) {
		c.publisher.forwardToStream(mqttstore.LogPrefix, subj, kindRequest, 0, c.publisher.logHeader(w, nil), w.Payload)
	}
	return nil
}

func (c *conn) scheduleWill(w *mqttwire.Message, seconds uint32) {
	a, key := c.acct, c.session.key
	publish := func() {
		a.mu.Lock()
		due := a.wills[key] != nil // otherwise the client has just returned
		delete(a.wills, key)
		a.mu.Unlock()
		if !due {
			return
		}
		if err := c.publishDelayed(w); err != nil {
			c.logError("MQTT client %q: its will was not published: %v", err)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.online[key] == c { // otherwise the client has returned already
		a.wills[key] = time.AfterFunc(time.Duration(seconds)*time.Second, func() { a.service.group.Run(publish) })
	}
}

// publishDelayed publishes a will after its connection has ended, with the rights that the user has now. A login that
// has merely expired keeps its last ones, since that may be why the connection has ended.
func (c *conn) publishDelayed(w *mqttwire.Message) error {
	subj, err := checkTopics(nil, w)
	if err != nil {
		return err
	}
	until := c.client.Identity().Until
	if expired := !until.IsZero() && !time.Now().Before(until); isReserved(w.Topic) || !expired && !c.client.Reauthorize() {
		return errWillDenied
	}
	var reply []byte
	if to, ok := w.Props.Get(mqttwire.ResponseTopic); ok {
		if reply, err = appendSubject(nil, to.Data); err != nil || !c.mayGetResponses(reply) {
			return errWillDenied
		}
	}
	a, header := c.acct, w.Header()
	var m wire.Msg
	m.Compose(nil, subj, reply, header, w.Payload)
	pub := broker.New(a.account, rand.Uint64()) // the client's own belongs to its reader
	pub.Cluster, pub.Now = c.host.Config().Info.Cluster, time.Now().UnixNano()
	if _, wanted := pub.Remap(&m, pub.Cluster); !wanted {
		return nil
	}
	if !c.client.MayPublish(m.Subject) {
		return errWillDenied
	}
	name := string(m.Subject)
	pub.Publish(&m, pub.Lookup(m.Subject), false)
	pub.FlushAll()
	if w.Retain {
		a.client.Publish(mqttstore.RetainedPrefix+name, "", retainedHeader(w), w.Payload)
	}
	if w.QoS > 0 {
		a.client.Publish(mqttstore.LogPrefix+name, "", header, w.Payload)
	}
	return nil
}
