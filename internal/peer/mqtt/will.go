package mqtt

import (
	"bytes"
	"time"

	"dunlin/internal/proto/mqttwire"
)

// delayedWills has the timers of wills that are published unless their client returns in time, by session key.
type delayedWills map[string]*time.Timer

func (w delayedWills) cancel(key string) {
	if t := w[key]; t != nil {
		t.Stop()
		delete(w, key)
	}
}

// publishWill publishes the will, or schedules it if it has a delay.
func (c *conn) publishWill(w *mqttwire.Message) error {
	if c.acct == nil {
		w.QoS, w.Retain = 0, false
	} else if delay, _ := w.Props.Get(mqttwire.WillDelay); delay.Num > 0 && c.session.persistent {
		return c.scheduleWill(w, min(delay.Num, c.session.expiry))
	}
	subj, allowed, err := c.publisher.publishMessage(w)
	if !allowed {
		return err
	}
	if w.Retain {
		c.publisher.storeRetained(w, subj)
	}
	if w.QoS > 0 && c.publisher.needsLog(subj) {
		c.publisher.forwardToStream(logPrefix, subj, kindRequest, 0, headerOf(w), w.Payload)
	}
	return nil
}

func (c *conn) scheduleWill(w *mqttwire.Message, seconds uint32) error {
	subj, err := mqttwire.AppendSubject(nil, w.Topic)
	if err != nil || isReserved(w.Topic) || !c.client.MayPublish(subj) {
		return err
	}
	a, key := c.acct, c.session.key
	publish := func() {
		a.mu.Lock()
		due := a.wills[key] != nil
		delete(a.wills, key)
		a.mu.Unlock()
		if !due {
			return // the client has just returned
		}
		name, header := string(subj), mqttwire.AppendHeader(nil, w.QoS, w.Props)
		a.client.Publish(name, "", header, w.Payload)
		if w.Retain {
			a.client.Publish(retainedPrefix+name, "", retainedHeader(w), w.Payload)
		}
		if w.QoS > 0 {
			a.client.Publish(logPrefix+name, "", bytes.Clone(header), w.Payload)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.online[key] == c { // otherwise the client has returned already
		a.wills[key] = time.AfterFunc(time.Duration(seconds)*time.Second, func() { a.service.group.Run(publish) })
	}
	return nil
}
