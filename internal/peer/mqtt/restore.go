package mqtt

import (
	"context"
	"strings"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// loadBatch is how many sessions are read at a time.
const loadBatch = 1000

// loadSessions has all stored sessions wait for their clients.
func (a *accountState) loadSessions(ctx context.Context) error {
	last, err := a.lastSeq(ctx, messagesStream)
	if err != nil {
		return err
	}
	defer a.account.Tell(false)
	q := batchRequest{Seq: 1, Subjects: []string{sessionPrefix + ">"}, Batch: loadBatch, MaxBytes: readBytesMax}
	for {
		list, err := a.readBatch(ctx, SessionsStream, &q)
		if err != nil || len(list) == 0 {
			return err
		}
		for _, resp := range list {
			key := strings.TrimPrefix(string(wire.Field(resp.header, jsapi.HdrSubject)), sessionPrefix)
			r, err := parseRecord(resp.body)
			switch {
			case err != nil:
				a.service.log.Error("MQTT: a stored session cannot be used: " + err.Error())
				a.addOffline(key, new(record), 0, 0) // its client is told so
			case r != nil:
				a.restoreSession(key, r, last)
			}
			q.Seq = seqOf(resp.header) + 1
		}
	}
}

// restoreSession has a session wait that was stored before the start, unless its client is connected to another server. last is the newest message
// of the log.
func (a *accountState) restoreSession(key string, r *record, last uint64) {
	if a.clustered() && a.client.Wanted(takeoverPrefix+key) {
		return
	}
	from, unsearched := firstOwned(r.Own, 0), uint64(0)
	if r.Floor < last {
		unsearched = r.Floor + 1
	}
	a.addOffline(key, r, from, unsearched)
}

// searchMax is how many sessions are searched for at a time.
const searchMax = 5000

// searchLog looks up from which message on restored sessions need the log.
func (a *accountState) searchLog(ctx context.Context) {
	var list []*offlineSession
	a.mu.Lock()
	for _, o := range a.offline {
		if o.unsearched.Load() > 0 {
			if list = append(list, o); len(list) == searchMax {
				break
			}
		}
	}
	a.mu.Unlock()
	for _, o := range list {
		q := batchRequest{Seq: o.unsearched.Load(), Batch: 1}
		for _, s := range o.subs {
			if s.Sink == o {
				q.Subjects = append(q.Subjects, logPrefix+s.Subject()[len(republishPrefix):])
			}
		}
		if len(q.Subjects) > 0 {
			found, err := a.readBatch(ctx, messagesStream, &q)
			if err != nil {
				return // the next time
			}
			if len(found) > 0 {
				o.lowerFrom(seqOf(found[0].header))
			}
		}
		o.unsearched.Store(0)
	}
}

// lowerFrom notes that the client needs the message seq.
func (o *offlineSession) lowerFrom(seq uint64) {
	for {
		old := o.from.Load()
		if old > 0 && old <= seq || o.from.CompareAndSwap(old, seq) {
			return
		}
	}
}
