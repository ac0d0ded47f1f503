package mqtt

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// searchMax limits the sessions for which the log is searched in one tick.
const searchMax = 5000

// offlineSession is a persistent session whose client is not connected. It subscribes to the client's filters, so that
// publishers know that they have to store their messages.
type offlineSession struct {
	subs       []*sublist.Sub
	from       atomic.Uint64 // the first sequence that the client may need, or 0
	unsearched atomic.Uint64 // where the search of the log for such a message starts; 0 once it is done
	searched   uint64        // the log has nothing for the client up to here; only the cleaner changes it
	expires    time.Time     // zero if the session never expires
}

// Deliver implements sublist.Sink. It only records that a message is waiting.
func (o *offlineSession) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) (taken int) {
	if o.from.Load() == 0 {
		o.from.CompareAndSwap(0, max(mqttstore.SeqOf(run[0].Body[:run[0].Header]), 1))
	}
	return len(run)
}

// lowerFrom records that the client needs the message seq.
func (o *offlineSession) lowerFrom(seq uint64) {
	for {
		old := o.from.Load()
		if old > 0 && old <= seq || o.from.CompareAndSwap(old, seq) {
			return
		}
	}
}

// groupInterest is the sink for subscriptions that only announce a member of a group, or make publishers store its messages.
type groupInterest struct{}

// Deliver implements sublist.Sink.
func (groupInterest) Deliver([]wire.Msg, *sublist.Sub, *sublist.Batch) int { return 0 }

// addOffline registers an offline session; see offlineSession for from and unsearched. The caller announces the new
// interest to other servers.
func (a *accountState) addOffline(key string, r *mqttsession.Record, from, unsearched uint64) {
	o := &offlineSession{searched: r.Floor}
	o.from.Store(from)
	o.unsearched.Store(unsearched)
	if r.Expiry > 0 {
		o.expires = time.Unix(r.Left+int64(r.Expiry), 0)
	}
	for _, f := range r.Filters {
		s, code := parseFilter([]byte(f.Text))
		if code == mqttwire.CodeFilterInvalid || f.QoS == 0 {
			continue
		}
		var sink sublist.Sink = o
		if s.shared {
			sink = groupInterest{}
			o.subs = append(o.subs, sublist.NewSub(sink, []byte(groupPrefix+groupName(f.Text)), nil, nil))
		}
		for _, subj := range s.appendSubjects(nil, mqttstore.RepublishPrefix) {
			o.subs = append(o.subs, sublist.NewSub(sink, []byte(subj), nil, nil))
		}
	}
	a.mu.Lock()
	old := a.offline[key]
	a.offline[key] = o
	a.mu.Unlock()
	for _, s := range o.subs {
		a.account.Subscribe(s)
	}
	a.unsubscribeOffline(old)
}

// removeOffline forgets an offline session, because its client has returned or it has ended.
func (a *accountState) removeOffline(key string) {
	a.mu.Lock()
	o := a.offline[key]
	delete(a.offline, key)
	a.mu.Unlock()
	a.unsubscribeOffline(o)
}

func (a *accountState) unsubscribeOffline(o *offlineSession) {
	if o == nil {
		return
	}
	for _, s := range o.subs {
		a.account.Unsubscribe(s)
	}
	a.account.Tell(false)
}

// handleRemoteRecord handles a record that another server stores, in the cluster or behind a leaf node.
func (a *accountState) handleRemoteRecord(m *local.Msg) {
	a.sharedStore.Store(true)
	r, err := mqttsession.ParseRecord(m.Payload)
	if err != nil {
		return // loadSessions reports damaged records
	}
	a.noteImported(r)
	key := m.Subject[len(mqttstore.SessionPrefix):]
	a.mu.Lock()
	delete(a.unstored, key) // the other server's record is newer
	a.mu.Unlock()
	if r != nil && r.Away {
		a.addOffline(key, r, r.From, 0)
		a.account.Tell(false)
		return
	}
	a.removeOffline(key)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.wills.cancel(key)
}

// loadSessions registers all stored sessions as offline, unless their client is connected to another server. Those of
// nats-server, and those that are ahead of the log, are rewritten first.
func (a *accountState) loadSessions(ctx context.Context) error {
	foreign, ahead, err := a.registerSessions(ctx)
	if err != nil {
		return err
	}
	imported, err := a.store.ImportSessions(ctx, foreign)
	if err != nil {
		return fmt.Errorf("converting the sessions of nats-server: %w", err)
	}
	if imported > 0 {
		a.service.log.Info(fmt.Sprintf("MQTT: converted %d sessions of nats-server in account %q", imported, a.account.Name))
	}
	if err = a.rewindSessions(ctx, ahead); err == nil && imported+len(ahead) > 0 {
		_, _, err = a.registerSessions(ctx)
	}
	return err
}

// registerSessions is one pass of loadSessions. It returns the records that need to be rewritten.
func (a *accountState) registerSessions(ctx context.Context) (foreign, ahead []mqttstore.Response, err error) {
	last, err := a.store.LastSeq(ctx, mqttstore.MessagesStream)
	if err != nil {
		return nil, nil, err
	}
	defer a.account.Tell(false)
	err = a.store.ReadAll(ctx, mqttstore.SessionsStream, mqttstore.SessionPrefix+">", func(resp mqttstore.Response) {
		key := string(mqttstore.StoredSubject(resp.Header, mqttstore.SessionPrefix))
		r, err := mqttsession.ParseRecord(resp.Body)
		a.noteImported(r)
		switch {
		case err != nil && mqttsession.ParseForeign(resp.Body) != nil:
			foreign = append(foreign, resp)
		case err != nil:
			a.service.log.Error("MQTT: a stored session cannot be used: " + err.Error())
			a.addOffline(key, new(mqttsession.Record), 0, 0) // so that its client gets the error
		case r == nil || a.connectedElsewhere(key):
		case r.Rewind(last):
			ahead = append(ahead, resp)
			fallthrough
		case r.Floor < last:
			a.addOffline(key, r, mqttsession.FirstOwned(r.Own), r.Floor+1)
		default:
			a.addOffline(key, r, mqttsession.FirstOwned(r.Own), 0)
		}
	})
	return foreign, ahead, err
}

// rewindSessions stores the records again that are still ahead of the log, which has grown while they were read.
func (a *accountState) rewindSessions(ctx context.Context, stored []mqttstore.Response) error {
	if len(stored) == 0 {
		return nil
	}
	last, err := a.store.LastSeq(ctx, mqttstore.MessagesStream)
	for i := 0; err == nil && i < len(stored); i++ {
		header := stored[i].Header
		if r, _ := mqttsession.ParseRecord(stored[i].Body); r.Rewind(last) {
			r.HoldMessages(time.Now().Unix())
			err = a.store.Replace(ctx, string(mqttstore.StoredSubject(header, "")), mqttstore.SeqOf(header), mqttstore.TTLHeader(r.Expiry), mqttstore.EncodeJSON(r))
		}
	}
	return err
}

// noteImported records whether the account has sessions from nats-server. r may be nil.
func (a *accountState) noteImported(r *mqttsession.Record) {
	if r != nil && r.User == mqttsession.ImportedUser {
		a.hasImported.Store(true)
	}
}

// loadOrphans registers the stored sessions that are neither connected nor known to be offline.
func (a *accountState) loadOrphans(ctx context.Context) error {
	return a.readRecords(ctx, func(key string, r *mqttsession.Record, _ error) {
		if r != nil && !a.isOffline(key) && !a.isConnected(key) {
			a.addOffline(key, r, mqttsession.FirstOwned(r.Own), r.Floor+1)
		}
	})
}

// isOffline reports whether a session is registered as offline.
func (a *accountState) isOffline(key string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.offline[key] != nil
}

// readRecords calls visit with what ParseRecord returns for each stored session, and then announces any new interest.
func (a *accountState) readRecords(ctx context.Context, visit func(key string, r *mqttsession.Record, err error)) error {
	defer a.account.Tell(false)
	return a.store.ReadAll(ctx, mqttstore.SessionsStream, mqttstore.SessionPrefix+">", func(resp mqttstore.Response) {
		r, err := mqttsession.ParseRecord(resp.Body)
		visit(string(mqttstore.StoredSubject(resp.Header, mqttstore.SessionPrefix)), r, err)
	})
}

// markUnsearched has the log searched again for the offline sessions, which may have missed a live message.
func (a *accountState) markUnsearched() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, o := range a.offline {
		if next := o.searched + 1; o.from.Load() == 0 || o.from.Load() > next {
			o.unsearched.CompareAndSwap(0, next)
		}
	}
}

// searchLog finds the first message that each unsearched session needs. The log is known to reach the sequence last.
func (a *accountState) searchLog(ctx context.Context, last uint64) {
	var list []*offlineSession
	a.mu.Lock()
	for _, o := range a.offline {
		if o.unsearched.Load() > 0 {
			list = append(list, o)
		}
		if len(list) == searchMax {
			break
		}
	}
	a.mu.Unlock()
	for _, o := range list {
		q := mqttstore.BatchRequest{Seq: o.unsearched.Load(), Batch: 1}
		for _, s := range o.subs {
			if s.Sink == o {
				q.Subjects = append(q.Subjects, mqttstore.LogPrefix+s.Subject()[len(mqttstore.RepublishPrefix):])
			}
		}
		if len(q.Subjects) > 0 {
			found, err := a.store.ReadBatch(ctx, mqttstore.MessagesStream, &q)
			if err != nil {
				return // the next tick tries again
			}
			if o.searched = max(o.searched, last); len(found) > 0 {
				o.searched = mqttstore.SeqOf(found[0].Header) - 1
				o.lowerFrom(o.searched + 1)
			}
		}
		o.unsearched.Store(0)
	}
}

// expireSessions forgets offline sessions that have expired. The stream removes their records by TTL.
func (a *accountState) expireSessions() {
	var expired []string
	a.mu.Lock()
	for key, o := range a.offline {
		if !o.expires.IsZero() && time.Now().After(o.expires) {
			expired = append(expired, key)
			if r := a.unstored[key]; r != nil && a.online[key] == nil { // the stream has an older record without a TTL
				a.unstored[key] = &finalRecord{header: mqttstore.TTLHeader(1), acks: r.acks}
			}
		}
	}
	a.mu.Unlock()
	for _, key := range expired {
		a.removeOffline(key)
	}
}
