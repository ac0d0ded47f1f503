package mqtt

import (
	"fmt"
	"time"
)

// Counts are messages by their QoS.
type Counts struct{ Received, Sent [3]uint64 }

func (c *Counts) add(d *Counts) {
	for qos := range c.Received {
		c.Received[qos] += d.Received[qos]
		c.Sent[qos] += d.Sent[qos]
	}
}

// Stats are what there is to tell of MQTT clients.
type Stats struct {
	Connected int // clients
	Away      int // persistent sessions without their client
	Counts
}

// Stats sums over all accounts with streams.
func (sv *Service) Stats() (all Stats) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	for _, acct := range sv.accounts {
		s := acct.stats()
		all.Connected += s.Connected
		all.Away += s.Away
		all.add(&s.Counts)
	}
	return all
}

func (a *accountState) stats() (s Stats) {
	a.conns.All(func(c *conn) bool {
		s.Connected++
		counts := c.counted()
		s.add(&counts)
		return true
	})
	a.mu.Lock()
	defer a.mu.Unlock()
	s.Away = len(a.offline)
	s.add(&a.closedCounts)
	return s
}

// counted is what the connection has received and sent.
func (c *conn) counted() Counts {
	q := c.client.Queue()
	q.Lock()
	defer q.Unlock()
	return c.counts
}

// countReceived publishes what the reader has counted in this batch.
func (c *conn) countReceived() {
	if c.received == ([3]uint32{}) {
		return
	}
	q := c.client.Queue()
	q.Lock()
	for qos, n := range c.received {
		c.counts.Received[qos] += uint64(n)
	}
	q.Unlock()
	c.received = [3]uint32{}
}

// publishStats publishes the figures of the account under the topics that mosquitto has for them, if somebody listens.
func (a *accountState) publishStats(stored uint64) {
	o := &a.service.options
	s := a.stats()
	sum := func(n [3]uint64) uint64 { return n[0] + n[1] + n[2] }
	for _, one := range []struct {
		topic string
		value any
	}{
		{"version", o.Version},
		{"uptime", fmt.Sprintf("%d seconds", int64(time.Since(o.Start).Seconds()))},
		{"clients.connected", s.Connected},
		{"clients.disconnected", s.Away},
		{"clients.total", s.Connected + s.Away},
		{"messages.received", sum(s.Received)},
		{"messages.sent", sum(s.Sent)},
		{"publish.messages.received", sum(s.Received)},
		{"publish.messages.sent", sum(s.Sent)},
		{"store.messages.count", stored},
	} {
		if subj := "$SYS.broker." + one.topic; a.client.Wanted(subj) {
			a.client.Publish(subj, "", nil, fmt.Append(nil, one.value))
		}
	}
}
