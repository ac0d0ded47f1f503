package mqtt

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/proto/mqttwire"
)

// Settings are the options that a reload may change.
type Settings struct {
	Replicas      int           // of new streams; 0 means one for each server, at most 3
	AckWait       time.Duration // see resender; 0 means 30 seconds
	MaxAckPending int           // unacknowledged messages to a client, whatever its receive maximum; 0 means 1024
	RejectQoS2    bool          // clients may not publish with QoS 2
	DowngradeQoS2 bool          // new subscriptions get at most QoS 1
}

var errQoS2 = &mqttwire.Error{Code: mqttwire.CodeQoSNotSupported, Text: "QoS 2 is switched off by reject_qos2_publish; publish with QoS 1"}

// Configure puts settings in force, also for the clients that are connected.
func (sv *Service) Configure(s Settings) {
	s.AckWait, s.MaxAckPending = cmp.Or(s.AckWait, 30*time.Second), cmp.Or(s.MaxAckPending, 1024)
	if old := sv.settings.Swap(&s); old == nil || *old == s {
		return
	}
	var accounts []*accountState
	task.Locked(&sv.mu, func() { accounts = slices.Collect(maps.Values(sv.accounts)) })
	for _, a := range accounts {
		for c := range a.conns.All {
			c.applySettings()
		}
	}
}

func (c *conn) settings() *Settings { return c.host.Service().settings.Load() }

// applySettings adapts the connection to new settings, unless it is still being set up.
func (c *conn) applySettings() {
	c.queue.Lock()
	defer c.queue.Unlock()
	if c.version == 0 || c.queue.Closing() {
		return
	}
	c.window, c.log.Blocked = min(c.receiveMax, c.settings().MaxAckPending), false
	if !c.session.resuming { // it does so itself, once it has all its filters
		c.fillWindow()
	}
	c.resender.restart()
}
