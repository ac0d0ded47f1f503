package mqttstore

import (
	"maps"
	"slices"
	"strings"
	"time"

	"dunlin/internal/proto/wire"
)

const (
	repeatDelay    = time.Second // the least time before a parcel is repeated
	parcelBytesMax = 64 << 20    // of all unconfirmed parcels; further ones are sent only once
	parcelOverhead = 128
)

// Parcel is a message that no client would repeat, so the server does until a stream confirms it. It may be lost while
// the stream has no leader, or in a full queue to another server.
type Parcel struct {
	Subject      string
	Header, Body []byte
	Lifetime     time.Duration        // after which it is given up
	Obsolete     func() bool          // reports whether to give it up earlier; may be nil
	Answered     func(confirmed bool) // is called for each response, even a refusal; may be nil

	sent time.Time // for the first time
}

func (p *Parcel) size() int { return len(p.Subject) + len(p.Header) + len(p.Body) + parcelOverhead }

// Track starts to wait for the confirmation of p, and returns the reply subject with which the caller sends it.
func (s *Store) Track(p *Parcel) (reply []byte) {
	s.mu.Lock()
	s.lastRequestID++
	n := s.lastRequestID
	if s.parcelBytes < parcelBytesMax {
		p.sent, s.parcels[n] = time.Now(), p
		s.parcelBytes += p.size()
	}
	s.mu.Unlock()
	return s.reply(n)
}

// Send tracks and sends p.
func (s *Store) Send(p *Parcel) { s.sendParcel(p, s.Track(p)) }

func (s *Store) sendParcel(p *Parcel, reply []byte) {
	if strings.HasPrefix(p.Subject, "$JS.") { // an acknowledgement; no user has chosen its subject
		s.Writer.Request(p.Subject, string(reply), p.Header, p.Body)
	} else {
		s.Writer.Publish(p.Subject, string(reply), p.Header, p.Body)
	}
}

// confirmParcel handles the response to the parcel with number n, if there is one.
func (s *Store) confirmParcel(n uint64, m *wire.Msg) {
	s.mu.Lock()
	p := s.parcels[n]
	s.mu.Unlock()
	if p == nil {
		return
	}
	body := m.Body[m.Header:]
	confirmed := !IsStatus(m.Body[:m.Header]) && (len(body) == 0 || !StoreFailed(body))
	if confirmed {
		s.forgetParcel(n)
	}
	if p.Answered != nil {
		p.Answered(confirmed)
	}
}

func (s *Store) forgetParcel(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.parcels[n]; p != nil {
		s.parcelBytes -= p.size()
		delete(s.parcels, n)
	}
}

// RepeatUnconfirmed sends the unconfirmed parcels again, in their original order.
func (s *Store) RepeatUnconfirmed() {
	s.mu.Lock()
	parcels := maps.Clone(s.parcels)
	s.mu.Unlock()
	for _, n := range slices.Sorted(maps.Keys(parcels)) {
		p := parcels[n]
		if age := time.Since(p.sent); age > p.Lifetime || p.Obsolete != nil && p.Obsolete() {
			s.forgetParcel(n)
		} else if age > repeatDelay {
			s.sendParcel(p, s.reply(n))
		}
	}
}
