package mqtt

import (
	"context"
	"errors"
	"slices"

	"dunlin/internal/base/task"
	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/mqttstore"
)

// finalRecord is the record that a connection leaves behind. The account keeps it until it is stored, since the stream
// may have no leader. An empty body with a TTL deletes the session.
type finalRecord struct {
	mu           task.LongMutex // held while the record is being stored
	header, body []byte
	acks         []string // sent to the consumers of groups once the record is stored
}

// storeFinal stores a final record. After an error, the cleaner and the session's next connection try again.
func (a *accountState) storeFinal(key string, r *finalRecord) error {
	a.replaceFinal(key, r)
	return a.flushFinal(context.Background(), key)
}

// unstoredRecord returns a session's final record if it is not stored yet, and otherwise nil.
func (a *accountState) unstoredRecord(key string) *finalRecord {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.unstored[key]
}

// flushFinal stores a session's unstored final record, if it has one.
func (a *accountState) flushFinal(ctx context.Context, key string) error {
	r := a.unstoredRecord(key)
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if a.unstoredRecord(key) != r { // it was stored or replaced meanwhile
		return nil
	}
	if err := a.store.StoreMessage(ctx, mqttstore.SessionPrefix+key, r.header, r.body); err != nil {
		return err
	}
	a.confirmAcks(r.acks...)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unstored[key] == r {
		delete(a.unstored, key)
	}
	return nil
}

// replaceFinal makes r a session's unstored record and returns the previous one, which will not be stored after that.
// r is nil if the caller will store a newer record itself.
func (a *accountState) replaceFinal(key string, r *finalRecord) (old *finalRecord) {
	a.mu.Lock()
	old = a.unstored[key]
	delete(a.unstored, key)
	if r != nil {
		if old != nil {
			r.acks = slices.Concat(old.acks, r.acks)
		}
		a.unstored[key] = r
	}
	a.mu.Unlock()
	if old != nil {
		old.mu.Lock() // wait for a store that is in progress
		defer old.mu.Unlock()
	}
	return old
}

// retryUnconfirmed repeats the acknowledgements and final records that have not been confirmed.
func (a *accountState) retryUnconfirmed(ctx context.Context) {
	a.store.RepeatUnconfirmed()
	var keys, acks []string
	a.mu.Lock()
	for key, r := range a.unstored {
		keys, acks = append(keys, key), append(acks, r.acks...)
	}
	a.mu.Unlock()
	a.notifyConsumers(ackInProgress, acks...) // or other members would get the messages
	ctx, cancel := context.WithTimeout(ctx, retryInterval)
	defer cancel()
	for _, key := range keys {
		if a.flushFinal(ctx, key) != nil {
			return // the next tick tries again
		}
	}
}

// findRecord returns the newest record of a session, or nil if it has none.
func (a *accountState) findRecord(ctx context.Context, key string) (*mqttsession.Record, error) {
	err := a.flushFinal(ctx, key)
	if err != nil && !errors.Is(err, mqttstore.ErrRefused) {
		return nil, err
	}
	if r := a.unstoredRecord(key); err != nil && r != nil { // the disk may be full; the stream has nothing newer
		return mqttsession.ParseRecord(r.body)
	}
	if !a.isOffline(key) && !a.clustered() && !a.sharedStore.Load() { // a server that is alone knows all stored sessions
		return nil, nil
	}
	resp, err := a.store.ReadSession(ctx, mqttstore.SessionPrefix+key)
	if err != nil || mqttstore.IsStatus(resp.Header) {
		return nil, err
	}
	return mqttsession.ParseRecord(resp.Body)
}
