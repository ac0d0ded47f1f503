package jetstream

import (
	"time"

	"dunlin/internal/proto/jsapi"
)

// adviseSystem publishes an event in the system account, if a client subscribes to that.
func (e *Env) adviseSystem(subject string, event any) {
	if t := e.system(); t != nil && t.listens(subject) {
		t.Client.Publish(subject, "", nil, jsapi.Encode(event))
	}
}

// adviseDiskFull publishes that the disk is full.
func (e *Env) adviseDiskFull() {
	cluster := ""
	if e.Net != nil {
		cluster = e.Net.clusterName()
	}
	e.adviseSystem(jsapi.SubjectServerOutOfSpace, &jsapi.ServerEvent{
		Event: newEvent(jsapi.TypeServerOutOfSpace), Server: e.Server, ServerID: e.ID, Cluster: cluster, Domain: e.Domain,
	})
}

// adviseDropped publishes, at most once a second, how many calls of an account were refused because too many were
// waiting.
func (s *Service) adviseDropped() {
	now, last := s.Env.Clock.Now(), s.counts.told.Load()
	if now < last+int64(time.Second) || !s.counts.told.CompareAndSwap(last, now) {
		return
	}
	s.Env.adviseSystem(jsapi.SubjectAPILimitReached, &jsapi.APILimitReached{
		Event: newEvent(jsapi.TypeAPILimitReached), Server: s.Env.Server, Domain: s.Env.Domain, Dropped: s.counts.dropped.Swap(0),
	})
}
