package mqtt

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// offlineSession is a persistent session whose client is not connected. It has subscribed to what the client wants, so that
// publishers know that their messages are to be stored.
type offlineSession struct {
	acct *accountState
	subs []*sublist.Sub
	// from is the first message that the client may need, 0 if none.
	from atomic.Uint64
	// unsearched is from where on the log has not been searched for such a message, 0 if it has been.
	unsearched atomic.Uint64
	// expires is when the session has expired; zero if it never does.
	expires time.Time
}

// Deliver implements sublist.Sink: it only notes that something waits.
func (o *offlineSession) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) (taken int) {
	if o.from.Load() == 0 {
		o.from.CompareAndSwap(0, max(seqOf(run[0].Body[:run[0].Header]), 1))
	}
	return len(run)
}

// groupInterest says that messages are to be stored for a group.
type groupInterest struct{}

// Deliver implements sublist.Sink.
func (groupInterest) Deliver([]wire.Msg, *sublist.Sub, *sublist.Batch) int { return 0 }

// announceOffline has the session wait for its client. from is the first message that waits already, 0 if none.
func (a *accountState) announceOffline(key string, r *record, from uint64) {
	a.addOffline(key, r, from, 0)
	a.account.Tell(false)
}

// addOffline is leave for a session that may also have messages in the log from unsearched on, unless that is 0. Other servers have not been told.
func (a *accountState) addOffline(key string, r *record, from, unsearched uint64) {
	o := &offlineSession{acct: a}
	o.from.Store(from)
	o.unsearched.Store(unsearched)
	if r.Expiry > 0 {
		o.expires = time.Unix(r.Left+int64(r.Expiry), 0)
	}
	for _, subj := range r.subjects(false) {
		o.subs = append(o.subs, sublist.NewSub(o, []byte(republishPrefix+subj[len(logPrefix):]), nil, nil))
	}
	for _, subj := range r.subjects(true) {
		o.subs = append(o.subs, sublist.NewSub(groupInterest{}, []byte(republishPrefix+subj[len(logPrefix):]), nil, nil))
	}
	a.mu.Lock()
	old := a.offline[key]
	a.offline[key] = o
	a.mu.Unlock()
	for _, s := range o.subs {
		a.account.Subscribe(s)
	}
	old.unsubscribe()
}

// removeOffline ends the absence of a session.
func (a *accountState) removeOffline(key string) {
	a.mu.Lock()
	o := a.offline[key]
	delete(a.offline, key)
	a.mu.Unlock()
	o.unsubscribe()
}

func (o *offlineSession) unsubscribe() {
	if o == nil {
		return
	}
	for _, s := range o.subs {
		o.acct.account.Unsubscribe(s)
	}
	o.acct.account.Tell(false)
}

// subjects are those of the log that the session wants: by itself, or shared with others.
func (r *record) subjects(shared bool) (list []string) {
	for _, f := range r.Filters {
		group, text, err := mqttwire.Share([]byte(f.Text))
		if err != nil || f.QoS == 0 || (group != nil) != shared {
			continue
		}
		subj, parent, err := mqttwire.AppendFilter([]byte(logPrefix), text)
		if err != nil {
			continue
		}
		list = append(list, string(subj))
		if parent {
			list = append(list, string(mqttwire.Parent(subj)))
		}
	}
	return list
}

// tickInterval is how often messages are removed that no session needs.
const tickInterval = 5 * time.Second

// retryInterval is when connections are looked at again after a new leader has been elected.
const retryInterval = time.Second

// runCleaner removes them.
func (a *accountState) runCleaner(ctx context.Context) {
	tick := time.NewTimer(tickInterval)
	defer tick.Stop()
	removed, leader := uint64(0), ""
	var passed purgeDelay
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.elected:
		case <-tick.C:
		}
		tick.Reset(tickInterval)
		a.retainedStores.markStored(a.retainedStores.overdue())
		a.expireSessions()
		a.searchLog(ctx)
		before := a.logEnd.Load() // all sessions have been offered what was stored by the last time
		first, cleans := a.exchangeFloors(a.firstNeeded())
		needed := min(first, before+1)
		resp, err := a.request(ctx, "$JS.API.STREAM.INFO."+messagesStream, nil, nil)
		var info struct {
			State   jsapi.StreamState
			Cluster struct{ Leader string }
		}
		if err != nil || json.Unmarshal(resp.body, &info) != nil {
			continue // the server is shutting down, or the stream has no leader
		}
		a.logEnd.Store(info.State.LastSeq)
		// The leader before may have gone without publishing again what it had stored.
		changed := leader != info.Cluster.Leader
		if leader = info.Cluster.Leader; changed {
			tick.Reset(retryInterval)
		}
		a.conns.All(func(c *conn) bool { c.tick(changed); return true })
		a.publishStats(info.State.Msgs)
		a.retryUnconfirmed(ctx)
		if !cleans {
			continue
		}
		needed = passed.advance(time.Now(), a.groupFloor(ctx, needed), a.mayRepeatQoS2(ctx))
		if needed > removed+1 && info.State.Msgs > 0 {
			if _, err := a.request(ctx, "$JS.API.STREAM.PURGE."+messagesStream, nil, fmt.Appendf(nil, `{"seq":%d}`, needed)); err == nil {
				removed = needed - 1
			}
		}
	}
}

// repeatWindow is how long a client may need to come back and release a message with QoS 2 again, because it has not heard that the
// message was stored. The stream recognises that by the message's id, which it forgets when the message is purged.
const repeatWindow = time.Minute

// mayRepeatQoS2 reports whether clients may publish with QoS 2.
func (a *accountState) mayRepeatQoS2(ctx context.Context) bool {
	if a.account.Leaves != nil {
		return true // clients across a leaf node connection leave no trace in the sessions here
	}
	list, err := a.readBatch(ctx, SessionsStream, &batchRequest{Seq: 1, Subjects: []string{qos2Prefix + ">"}, Batch: 1})
	return err != nil || len(list) > 0
}

// purgeDelay remembers from which message on the log was needed.
type purgeDelay []struct {
	at     time.Time
	needed uint64
}

// advance notes what is needed now, and returns from where on the log has to stay.
func (p *purgeDelay) advance(now time.Time, needed uint64, repeats bool) uint64 {
	if !repeats {
		*p = nil
		return needed
	}
	*p = append(*p, struct {
		at     time.Time
		needed uint64
	}{now, needed})
	old := uint64(0)
	for len(*p) > 0 && now.Sub((*p)[0].at) >= repeatWindow {
		old = (*p)[0].needed
		*p = (*p)[1:]
	}
	return old
}

// expireSessions ends the absence of sessions that have expired. The stream removes them by itself.
func (a *accountState) expireSessions() {
	var ended []string
	a.mu.Lock()
	for key, o := range a.offline {
		if !o.expires.IsZero() && time.Now().After(o.expires) {
			ended = append(ended, key)
			if r := a.unstored[key]; r != nil && a.online[key] == nil { // the stream has an older record, which does not expire
				a.unstored[key] = &finalRecord{header: ttlHeader(1), acks: r.acks}
			}
		}
	}
	a.mu.Unlock()
	for _, key := range ended {
		a.removeOffline(key)
	}
}

// firstNeeded is the first message that some session may need.
func (a *accountState) firstNeeded() uint64 {
	first := uint64(math.MaxUint64)
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, o := range a.offline {
		for _, from := range [...]uint64{o.unsearched.Load(), o.from.Load()} { // search changes them in the other order
			if from > 0 {
				first = min(first, from)
			}
		}
	}
	a.conns.All(func(c *conn) bool {
		first = min(first, c.firstNeeded())
		return true
	})
	return first
}
