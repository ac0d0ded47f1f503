package mqtt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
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
	subj, _, err := c.publisher.publishObserved(w)
	if len(subj) > 0 && c.acct != nil {
		subj = bytes.Clone(subj) // the next lookup may overwrite it
		c.storeWill(c.client.Publisher(), w, subj, w.QoS > 0 && c.publisher.needsLog(subj), c.publisher.imports.list)
	}
	return err
}

const (
	willWait     = 2 * time.Second // of a session for its will, within the time that a takeover allows
	willLifetime = 5 * time.Minute // how long a will is repeated while the streams do not confirm it
)

// storeWill sends a published will to the streams, and waits for them. The client's next connection waits too, so what
// it publishes, such as "online", follows the will. An unconfirmed will is repeated until the client is back.
func (c *conn) storeWill(pub *broker.Publisher, w *mqttwire.Message, subj []byte, logged bool, imported []importedTo) {
	a, waits := c.acct, 0
	answered := make(chan struct{}, 2)
	ctx, cancel := context.WithTimeout(context.Background(), willWait)
	defer cancel()
	send := func(prefix string, header []byte, done func()) {
		p := &mqttstore.Parcel{Subject: prefix + string(subj), Header: header, Body: w.Payload, Lifetime: willLifetime, Obsolete: c.isBack}
		once := sync.OnceFunc(func() {
			done()
			answered <- struct{}{}
		})
		p.Answered = func(bool) { once() }
		var m wire.Msg
		m.Compose(nil, []byte(p.Subject), a.store.Track(p), header, w.Payload)
		m.Copied = true
		pub.Publish(&m, pub.Lookup(m.Subject), false)
		if a.store.InletOf(m.Subject).HasLeader() {
			waits++
		}
	}
	if w.Retain {
		n := a.retainedStores.Add()
		send(mqttstore.RetainedPrefix, retainedHeader(w), func() { a.retainedStores.MarkStored(n) })
	}
	if logged { // the ID keeps a repetition out of the log
		send(mqttstore.LogPrefix, c.publisher.logHeader(w, fmt.Appendf(nil, "will-%s-%s", a.service.server, c.cid)), func() {})
	}
	pub.FlushAll()
	if w.QoS > 0 {
		c.storeImported(imported, w, nil, func() {})
	}
	for range waits {
		_ = wait(ctx, answered) // after a timeout, the cleaner repeats the will
	}
}

// isBack reports whether the client of a connection that has ended has another one.
func (c *conn) isBack() bool {
	select {
	case <-c.session.claim.done:
		return c.acct.isConnected(c.session.key)
	default:
		return false
	}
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
	subj = bytes.Clone(m.Subject)
	imported := imports{service: a.service}
	pub.Observer = &imported
	pub.Publish(&m, pub.Lookup(m.Subject), false)
	pub.Observer = nil
	c.storeWill(pub, w, subj, w.QoS > 0, imported.list)
	return nil
}
