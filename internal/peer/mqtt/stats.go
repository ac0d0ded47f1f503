package mqtt

import (
	"fmt"
	"time"
)

// Counts holds numbers of messages, by QoS.
type Counts struct{ Received, Sent [3]uint64 }

func (c *Counts) add(d *Counts) {
	for qos := range c.Received {
		c.Received[qos] += d.Received[qos]
		c.Sent[qos] += d.Sent[qos]
	}
}

// Stats is the monitoring data of MQTT clients.
type Stats struct {
	Connected int // clients
	Away      int // offline persistent sessions
	Counts
}

// Stats returns the totals of all accounts with streams.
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
	for c := range a.conns.All {
		s.Connected++
		counts := c.snapshotCounts()
		s.add(&counts)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	s.Away = len(a.offline)
	s.add(&a.closedCounts)
	return s
}

// snapshotCounts returns what the connection has received and sent.
func (c *conn) snapshotCounts() Counts {
	c.queue.Lock()
	defer c.queue.Unlock()
	return c.writer.counts
}

// publishStats publishes the account's metrics on mosquitto's topics, if they have subscribers.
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
