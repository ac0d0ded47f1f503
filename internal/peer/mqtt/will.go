package mqtt

import (
	"bytes"
	"time"

	"dunlin/internal/proto/mqttwire"
)

// delayedWills are those that are published some time after their clients have gone, unless these come back before. By key of the session.
type delayedWills map[string]*time.Timer

func (w delayedWills) cancel(key string) {
	if t := w[key]; t != nil {
		t.Stop()
		delete(w, key)
	}
}

// scheduleWill publishes the will after so many seconds.
func (c *conn) scheduleWill(w *mqttwire.Message, seconds uint32) error {
	subj, err := mqttwire.AppendSubject(nil, w.Topic)
	if err != nil || isReserved(w.Topic) || !c.client.MayPublish(subj) {
		return err
	}
	a, key := c.acct, c.key
	header := mqttwire.AppendHeader(nil, w.QoS, w.Props)
	publish := func() {
		a.mu.Lock()
		due := a.wills[key] != nil
		delete(a.wills, key)
		a.mu.Unlock()
		if !due {
			return // the client has come back just now
		}
		name := string(subj)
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
	if a.online[key] != c {
		return nil // the client is back already
	}
	if a.wills == nil {
		a.wills = make(delayedWills)
	}
	a.wills[key] = time.AfterFunc(time.Duration(seconds)*time.Second, func() { a.service.group.Run(publish) })
	return nil
}
