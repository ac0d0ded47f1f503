package mqttsession

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"fmt"
	"slices"
)

// RecordFormat is the version of records. docs/storage.md describes them.
const RecordFormat = 1

// Record is the stored form of a persistent session.
type Record struct {
	Format   int           `json:"format"`
	Client   string        `json:"client"`
	User     string        `json:"user,omitempty"`  // the name in its key
	Owner    Owner         `json:"owner,omitempty"` // older servers neither write nor keep it
	Filters  []Filter      `json:"filters,omitempty"`
	Away     bool          `json:"away,omitempty"`     // the record was written when the client disconnected
	From     uint64        `json:"from,omitempty"`     // the first message that was waiting at the disconnect, or 0
	Left     int64         `json:"left,omitempty"`     // the time of the disconnect, in seconds since 1970
	Expiry   uint32        `json:"expiry,omitempty"`   // seconds from Left until the session expires; 0 means never
	Floor    uint64        `json:"floor"`              // of the cursor in the log
	Flights  []Flight      `json:"flights,omitempty"`  // of the cursor in the log
	Ended    []string      `json:"ended,omitempty"`    // former filters that flights were sent for; older servers ignore them
	Own      []OwnedFlight `json:"own,omitempty"`      // shared messages that this client must finish
	Retained []*Replay     `json:"retained,omitempty"` // unfinished replays; older servers ignore them
}

// Filter is the stored form of a subscription.
type Filter struct {
	Text              string `json:"filter"`
	QoS               byte   `json:"qos"`
	ID                uint32 `json:"id,omitempty"`
	NoLocal           bool   `json:"no_local,omitempty"`
	RetainAsPublished bool   `json:"retain_as_published,omitempty"`
	Since             uint64 `json:"since,omitempty"` // messages up to here are older than the filter; older servers ignore it
}

// Key returns the name of a client's session. The same client ID has a separate session for each user.
func Key(user, client string) string {
	sum := sha256.Sum256([]byte(user + "\x00" + client))
	return base32.HexEncoding.WithPadding(base32.NoPadding).EncodeToString(sum[:15])
}

// ParseRecord decodes a record. It returns nil for an empty body, which marks a session that has ended.
func ParseRecord(body []byte) (*Record, error) {
	if len(body) == 0 {
		return nil, nil
	}
	r := new(Record)
	if err := json.Unmarshal(body, r); err != nil {
		return nil, fmt.Errorf("the session is damaged: %w", err)
	}
	if r.Format != RecordFormat {
		return nil, fmt.Errorf("the session has format %d, which only a newer version of the server reads", r.Format)
	}
	return r, nil
}

// Rewind adapts the record to a log that ends at last, and reports whether it had been further. That happens if the log
// was restored from an older backup, or removed. The session would otherwise take new messages for finished ones.
func (r *Record) Rewind(last uint64) (changed bool) {
	lower := func(seq *uint64) { changed, *seq = changed || *seq > last, min(*seq, last) }
	lower(&r.Floor)
	for i := range r.Filters {
		lower(&r.Filters[i].Since)
	}
	before := len(r.Flights) + len(r.Own)
	r.Flights = slices.DeleteFunc(r.Flights, func(f Flight) bool { return f.Seq > last })
	r.Own = slices.DeleteFunc(r.Own, func(f OwnedFlight) bool { return f.Seq > last })
	return changed || len(r.Flights)+len(r.Own) < before
}

// Saves decides when a connected client's record is stored. One save runs at a time, and a packet that confirms a
// change is held back until a save that began after the change has succeeded.
type Saves struct {
	Waiting  []byte // packets for the next save
	covered  []byte // packets for the running save
	Changed  bool   // the session has changed since the latest save began
	Saving   bool   // a save is running
	progress bool   // a save finished since the previous tick
}

// Begin records that a save has begun. If one was running, it counts as lost, and the new one takes over its packets.
func (s *Saves) Begin() {
	if s.covered != nil {
		s.Waiting = append(s.covered, s.Waiting...)
	}
	s.covered, s.Waiting, s.Saving, s.Changed = s.Waiting, nil, true, false
}

// Finish ends the running save and returns the packets to send. After a failure there are none: the client has to ask
// again, and the next tick stores the session.
func (s *Saves) Finish(stored bool) (packets []byte) {
	packets, s.covered, s.Saving, s.progress = s.covered, nil, false, true
	if !stored {
		s.Changed = true
		return nil
	}
	return packets
}

// Tick reports whether the running save must be repeated, because no save has finished since the previous tick.
func (s *Saves) Tick() (lost bool) {
	lost, s.progress = s.Saving && !s.progress, false
	return lost
}
