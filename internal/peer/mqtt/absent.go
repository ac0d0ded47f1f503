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

// absent is a persistent session whose client is not connected. It has subscribed to what the client wants, so that
// publishers know that their messages are to be stored.
type absent struct {
	hub  *Hub
	subs []*sublist.Sub
	// from is the first message that the client may need, 0 if none.
	from atomic.Uint64
	// unsearched is from where on the log has not been searched for such a message, 0 if it has been.
	unsearched atomic.Uint64
	// end is when the session has expired; zero if it never does.
	end time.Time
}

// Deliver implements sublist.Sink: it only notes that something waits.
func (a *absent) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) (taken int) {
	if a.from.Load() == 0 {
		a.from.CompareAndSwap(0, max(seqOf(run[0].Body[:run[0].Header]), 1))
	}
	return len(run)
}

// wanted says that messages are to be stored for a group.
type wanted struct{}

// Deliver implements sublist.Sink.
func (wanted) Deliver([]wire.Msg, *sublist.Sub, *sublist.Batch) int { return 0 }

// leave has the session wait for its client. from is the first message that waits already, 0 if none.
func (h *Hub) leave(key string, r *record, from uint64) {
	h.await(key, r, from, 0)
	h.account.Tell(false)
}

// await is leave for a session that may also have messages in the log from unsearched on, unless that is 0. Other servers have not been told.
func (h *Hub) await(key string, r *record, from, unsearched uint64) {
	a := &absent{hub: h}
	a.from.Store(from)
	a.unsearched.Store(unsearched)
	if r.Expiry > 0 {
		a.end = time.Unix(r.Left+int64(r.Expiry), 0)
	}
	for _, subj := range r.subjects(false) {
		a.subs = append(a.subs, sublist.NewSub(a, []byte(stored+subj[len(storing):]), nil, nil))
	}
	for _, subj := range r.subjects(true) {
		a.subs = append(a.subs, sublist.NewSub(wanted{}, []byte(stored+subj[len(storing):]), nil, nil))
	}
	h.mu.Lock()
	old := h.absent[key]
	h.absent[key] = a
	h.mu.Unlock()
	for _, s := range a.subs {
		h.account.Subscribe(s)
	}
	old.leave()
}

// back ends the absence of a session.
func (h *Hub) back(key string) {
	h.mu.Lock()
	a := h.absent[key]
	delete(h.absent, key)
	h.mu.Unlock()
	a.leave()
}

func (a *absent) leave() {
	if a == nil {
		return
	}
	for _, s := range a.subs {
		a.hub.account.Unsubscribe(s)
	}
	a.hub.account.Tell(false)
}

// subjects are those of the log that the session wants: by itself, or shared with others.
func (r *record) subjects(shared bool) (list []string) {
	for _, f := range r.Filters {
		group, text, err := mqttwire.Share([]byte(f.Text))
		if err != nil || f.QoS == 0 || (group != nil) != shared {
			continue
		}
		subj, parent, err := mqttwire.AppendFilter([]byte(storing), text)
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

// cleanEvery is how often messages are removed that no session needs.
const cleanEvery = 5 * time.Second

// cleanSoon is when connections are looked at again after a new leader has been elected.
const cleanSoon = time.Second

// clean removes them.
func (h *Hub) clean(ctx context.Context) {
	tick := time.NewTimer(cleanEvery)
	defer tick.Stop()
	removed, leader := uint64(0), ""
	var passed passed
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.elected:
		case <-tick.C:
		}
		tick.Reset(cleanEvery)
		h.retained.reach(h.retained.stuck())
		h.expire()
		h.search(ctx)
		before := h.end.Load() // all sessions have been offered what was stored by the last time
		first, cleans := h.agree(h.needed())
		needed := min(first, before+1)
		a, err := h.request(ctx, "$JS.API.STREAM.INFO."+messagesStream, nil, nil)
		var info struct {
			State   jsapi.StreamState
			Cluster struct{ Leader string }
		}
		if err != nil || json.Unmarshal(a.body, &info) != nil {
			continue // the server is shutting down, or the stream has no leader
		}
		h.end.Store(info.State.LastSeq)
		// The leader before may have gone without publishing again what it had stored.
		changed := leader != info.Cluster.Leader
		if leader = info.Cluster.Leader; changed {
			tick.Reset(cleanSoon)
		}
		h.devices.All(func(d *device) bool { d.tick(changed); return true })
		h.tellStats(info.State.Msgs)
		h.repeatLate(ctx)
		if !cleans {
			continue
		}
		needed = passed.since(time.Now(), h.floorOfGroups(ctx, needed), h.repeats(ctx))
		if needed > removed+1 && info.State.Msgs > 0 {
			if _, err := h.request(ctx, "$JS.API.STREAM.PURGE."+messagesStream, nil, fmt.Appendf(nil, `{"seq":%d}`, needed)); err == nil {
				removed = needed - 1
			}
		}
	}
}

// repeatMax is how long a client may need to come back and release a message with QoS 2 again, because it has not heard that the
// message was stored. The stream recognises that by the message's id, which it forgets when the message is purged.
const repeatMax = time.Minute

// repeats reports whether clients may publish with QoS 2.
func (h *Hub) repeats(ctx context.Context) bool {
	if h.account.Leaves != nil {
		return true // clients across a leaf node connection leave no trace in the sessions here
	}
	list, err := h.read(ctx, SessionsStream, &nextRequest{Seq: 1, Subjects: []string{half + ">"}, Batch: 1})
	return err != nil || len(list) > 0
}

// passed remembers from which message on the log was needed.
type passed []struct {
	at     time.Time
	needed uint64
}

// since notes what is needed now, and returns from where on the log has to stay.
func (p *passed) since(now time.Time, needed uint64, repeats bool) uint64 {
	if !repeats {
		*p = nil
		return needed
	}
	*p = append(*p, struct {
		at     time.Time
		needed uint64
	}{now, needed})
	old := uint64(0)
	for len(*p) > 0 && now.Sub((*p)[0].at) >= repeatMax {
		old = (*p)[0].needed
		*p = (*p)[1:]
	}
	return old
}

// expire ends the absence of sessions that have expired. The stream removes them by itself.
func (h *Hub) expire() {
	var ended []string
	h.mu.Lock()
	for key, a := range h.absent {
		if !a.end.IsZero() && time.Now().After(a.end) {
			ended = append(ended, key)
			if r := h.late[key]; r != nil && h.sessions[key] == nil { // the stream has an older record, which does not expire
				h.late[key] = &lastRecord{header: lifetime(1), acks: r.acks}
			}
		}
	}
	h.mu.Unlock()
	for _, key := range ended {
		h.back(key)
	}
}

// needed is the first message that some session may need.
func (h *Hub) needed() uint64 {
	first := uint64(math.MaxUint64)
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range h.absent {
		for _, from := range [...]uint64{a.unsearched.Load(), a.from.Load()} { // search changes them in the other order
			if from > 0 {
				first = min(first, from)
			}
		}
	}
	h.devices.All(func(d *device) bool {
		first = min(first, d.needs())
		return true
	})
	return first
}
