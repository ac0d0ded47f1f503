package jetstream

import (
	"time"

	"dunlin/internal/proto/jsapi"
)

// adviseSystem publishes an event in the system account, if a client subscribes to that.
func (e *Engine) adviseSystem(subject string, event any) {
	if t := e.system(); t != nil && t.listens(subject) {
		t.client.Publish(subject, "", nil, marshal(event))
	}
}

// adviseDiskFull publishes that the disk is full.
func (e *Engine) adviseDiskFull() {
	cluster := ""
	if m := e.o.Members; m != nil && m.Cluster != nil {
		cluster = m.Cluster()
	}
	e.adviseSystem(jsapi.SubjectServerOutOfSpace, &jsapi.ServerEvent{
		Event: newEvent(jsapi.TypeServerOutOfSpace), Server: e.o.Server, ServerID: e.o.ID, Cluster: cluster, Domain: e.o.Domain,
	})
}

// adviseDropped publishes, at most once a second, how many calls of an account were refused because too many were
// waiting.
func (e *Engine) adviseDropped(t *tenant) {
	now, last := e.clock.Now(), t.api.told.Load()
	if now < last+int64(time.Second) || !t.api.told.CompareAndSwap(last, now) {
		return
	}
	e.adviseSystem(jsapi.SubjectAPILimitReached, &jsapi.APILimitReached{
		Event: newEvent(jsapi.TypeAPILimitReached), Server: e.o.Server, Domain: e.o.Domain, Dropped: t.api.dropped.Swap(0),
	})
}
