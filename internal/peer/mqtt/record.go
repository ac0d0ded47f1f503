package mqtt

import (
	"context"
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// recordFormat is the version of records. docs/storage.md describes them.
const recordFormat = 1

// record is what a persistent session is stored as.
type record struct {
	Format  int           `json:"format"`
	Client  string        `json:"client"`
	User    string        `json:"user,omitempty"`
	Filters []savedFilter `json:"filters,omitempty"`
	Away    bool          `json:"away,omitempty"`   // the client has gone, and the session is stored as it was then
	From    uint64        `json:"from,omitempty"`   // the first message that waited then; 0 = none did
	Left    int64         `json:"left,omitempty"`   // when the client went, in seconds since 1970
	Expiry  uint32        `json:"expiry,omitempty"` // for how many seconds the session lasts from then on, 0 = for ever
	// Floor and Flights are its place in the log of messages.
	Floor   uint64               `json:"floor"`
	Flights []mqttsession.Flight `json:"flights,omitempty"`
	// Own are messages of groups that this client must finish.
	Own []ownedFlight `json:"own,omitempty"`
	// Retained are the retained messages that subscriptions still have to get. Earlier versions ignore it.
	Retained []*replay `json:"retained,omitempty"`
}

type savedFilter struct {
	Text              string `json:"filter"`
	QoS               byte   `json:"qos"`
	ID                uint32 `json:"id,omitempty"`
	NoLocal           bool   `json:"no_local,omitempty"`
	RetainAsPublished bool   `json:"retain_as_published,omitempty"`
}

// sessionKey names the session of a client: another user has another one.
func sessionKey(user, client string) string {
	sum := sha256.Sum256([]byte(user + "\x00" + client))
	return base32.HexEncoding.WithPadding(base32.NoPadding).EncodeToString(sum[:15])
}

// parseRecord reads a record. An empty one stands for a session that has ended.
func parseRecord(body []byte) (*record, error) {
	if len(body) == 0 {
		return nil, nil
	}
	r := new(record)
	if err := json.Unmarshal(body, r); err != nil {
		return nil, fmt.Errorf("the session is damaged: %w", err)
	}
	if r.Format != recordFormat {
		return nil, fmt.Errorf("the session has format %d, which only a newer version of the server reads", r.Format)
	}
	return r, nil
}

// findRecord returns the record of a session, nil if there is none.
func (a *accountState) findRecord(ctx context.Context, key string) (*record, error) {
	err := a.flushFinal(ctx, key)
	if last := a.unstoredRecord(key); last != nil && errors.Is(err, errRefused) { // the disk may be full; the stream has nothing newer
		return parseRecord(last.body)
	}
	if err != nil && !errors.Is(err, errRefused) {
		return nil, err
	}
	if !a.mayHaveRecord(key) {
		return nil, nil
	}
	resp, err := a.request(ctx, lastGetSubject(SessionsStream, sessionPrefix+key), nil, nil)
	if err != nil || isStatus(resp.header) {
		return nil, err
	}
	return parseRecord(resp.body)
}

// mayHaveRecord reports whether a session without a client may be stored. A server that is alone knows them all.
func (a *accountState) mayHaveRecord(key string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.offline[key] != nil || a.clustered() || a.sharedStore.Load()
}

// deleteRecord ends a stored session. The empty record removes itself.
func (a *accountState) deleteRecord(ctx context.Context, key string) error {
	return a.storeMessage(ctx, sessionPrefix+key, ttlHeader(1), nil)
}

// ttlHeader is the header of a message that is stored for so many seconds, 0 for ever.
func ttlHeader(seconds uint32) []byte {
	if seconds == 0 {
		return nil
	}
	return []byte("NATS/1.0\r\n" + jsapi.HdrTTL + ":" + strconv.FormatUint(uint64(seconds), 10) + "s\r\n\r\n")
}

// lifetime is for how many seconds the session outlives the connection, 0 for ever.
func (c *conn) lifetime() uint32 {
	if c.expiry == neverExpires {
		return 0
	}
	return c.expiry
}

// record is what is stored of the session. Under the queue's lock.
func (c *conn) record(away bool, from uint64, own []ownedFlight) []byte {
	r := record{Away: away, From: from, Own: own, Retained: c.savedPasses(), Format: recordFormat, Client: c.id, User: c.user, Floor: c.flow.Floor, Flights: c.flow.Flights}
	for _, s := range c.subs {
		if s != nil {
			r.Filters = append(r.Filters, savedFilter{string(s.Text), s.QoS, s.id, s.NoLocal, s.RetainAsPublished})
		}
	}
	if away {
		r.Left, r.Expiry = time.Now().Unix(), c.lifetime()
	}
	body, err := json.Marshal(&r)
	if err != nil { // plain fields: it cannot be
		return nil
	}
	return body
}

// ensureRecorded stores a session that has not been stored yet. Without it, a client would forget after a crash which messages it has published with QoS 2.
func (c *conn) ensureRecorded() error {
	q := c.client.Queue()
	q.Lock()
	var body []byte
	if c.persistent && !c.recorded {
		c.recorded = true
		body = c.record(false, 0, c.ownFlights())
	}
	q.Unlock()
	if body == nil {
		return nil
	}
	if err := c.acct.storeMessage(c.client.Context(), sessionPrefix+c.key, nil, body); err != nil {
		return fmt.Errorf("%w: %w", errUnavailable, err)
	}
	return nil
}

// save stores the session and then sends the client after. A clean session is not stored.
func (c *conn) save(after []byte) {
	q := c.client.Queue()
	q.Lock()
	if !c.persistent {
		q.Unlock()
		c.client.Reply(after)
		return
	}
	c.savedLater = append(c.savedLater, after...)
	start := !c.saving
	if start {
		c.beginSave()
	}
	q.Unlock()
}

// beginSave stores the session as it is. Under the queue's lock.
func (c *conn) beginSave() {
	c.saving, c.recorded = true, true
	c.savedNow, c.savedLater = c.savedLater, nil
	c.changed = false
	own := c.ownFlights()
	c.acct.client.Publish(sessionPrefix+c.key, string(c.acct.appendReply(nil, c.client.ID(), kindSessionSaved, 0)), nil, c.record(false, 0, own))
}

func seqOf(header []byte) uint64 {
	n, err := strconv.ParseUint(string(wire.Field(header, jsapi.HdrSeq)), 10, 64)
	if err != nil {
		return 0
	}
	return n
}
