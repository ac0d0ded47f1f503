package mqttstore

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// Header fields of a QoS 2 message in the stream of sessions. Its subject names the session, so its topic and retain
// flag are stored as user properties.
const (
	topicField  = "Nmqtt-Topic"
	retainField = "Nmqtt-Retain"
	doneField   = "Nmqtt-Done" // of the marker that replaces the message; earlier versions compare its value with a digest
)

const (
	// RepeatWindow is how long a client may need to reconnect and repeat a PUBREL whose PUBCOMP it missed.
	RepeatWindow = time.Minute
	// orphanAge is the age from which an unreleased message is checked for its session. It is far longer than other
	// servers need to learn of a connection.
	orphanAge = 10 * time.Minute
	heldBatch = 256
)

// HeldHeader returns the header with which a QoS 2 message is stored until it is released.
func HeldHeader(m *mqttwire.Message) []byte {
	topic := mqttwire.Property{ID: mqttwire.UserProperty, Data: []byte(topicField), Value: m.Topic}
	props := mqttwire.AppendProperty(bytes.Clone(m.Props), &topic)
	if m.Retain {
		props = mqttwire.AppendProperty(props, &mqttwire.Property{ID: mqttwire.UserProperty, Data: []byte(retainField)})
	}
	return mqttwire.AppendHeader(nil, 2, props)
}

// ReadHeld returns the QoS 2 message that is stored under subj, without its packet ID, or nil if there is none.
func (s *Store) ReadHeld(ctx context.Context, subj string) (*mqttsession.Held, error) {
	resp, err := s.ReadSession(ctx, subj)
	if err != nil || IsStatus(resp.Header) || len(resp.Header) == 0 {
		return nil, err
	}
	h := &mqttsession.Held{Seq: SeqOf(resp.Header), Done: isDone(resp.Header)}
	if h.Done {
		return h, nil
	}
	m := &h.Message
	m.QoS, m.Payload = 2, resp.Body
	props, _ := mqttwire.AppendProperties(nil, resp.Header, 0)
	list := mqttwire.Properties(props)
	for p := (mqttwire.Property{}); list.Next(&p); {
		switch {
		case p.ID == mqttwire.UserProperty && string(p.Data) == topicField:
			m.Topic = bytes.Clone(p.Value)
		case p.ID == mqttwire.UserProperty && string(p.Data) == retainField:
			m.Retain = true
		default:
			m.Props = mqttwire.AppendProperty(m.Props, &p)
		}
	}
	if len(m.Topic) == 0 {
		return nil, fmt.Errorf("the message %s is stored without its topic", subj)
	}
	return h, nil
}

func isDone(header []byte) bool { return len(wire.Field(header, doneField)) > 0 }

// DropHeld replaces the QoS 2 message with a sequence by a marker that expires. A newer message with the same packet ID
// stays, however late the marker arrives.
func (s *Store) DropHeld(subj string, seq uint64) {
	header := fmt.Appendf(nil, "NATS/1.0\r\n%s:%d\r\n%s:%ds\r\n%s:-\r\n\r\n",
		jsapi.HdrExpectedSubjSeq, seq, jsapi.HdrTTL, RepeatWindow/time.Second, doneField)
	s.Writer.Publish(subj, "", header, nil)
}

// ExpectRepeats is called for a QoS 2 message from another account. It leaves the marker of a released message, by
// which all servers know that the log has to recognise repetitions.
func (s *Store) ExpectRepeats() {
	const refresh = 10 // seconds
	now, last := time.Now().Unix(), s.repeatsMarkedAt.Load()
	if now-last < refresh || !s.repeatsMarkedAt.CompareAndSwap(last, now) {
		return
	}
	header := fmt.Appendf(nil, "NATS/1.0\r\n%s:%ds\r\n%s:-\r\n\r\n", jsapi.HdrTTL, RepeatWindow/time.Second+refresh, doneField)
	s.Send(&Parcel{Subject: QoS2Prefix + "imported.0", Header: header, Lifetime: RepeatWindow})
}

// DropSessionHeld removes the unreleased messages of the session with a key.
func (s *Store) DropSessionHeld(ctx context.Context, key string) error {
	return s.ReadAll(ctx, SessionsStream, QoS2Prefix+key+".*", func(resp Response) {
		if !isDone(resp.Header) {
			s.DropHeld(string(StoredSubject(resp.Header, "")), SeqOf(resp.Header))
		}
	})
}

// SweepHeld looks at one batch of old unreleased messages, and removes those whose session has expired or ended in a
// crash. It returns the sequence at which to continue.
func (s *Store) SweepHeld(ctx context.Context, from uint64, hasSession func(key string) bool) (next uint64) {
	next = max(from, 1)
	for _, batch := range [...]int{1, heldBatch} { // usually the first message is too young
		list, err := s.ReadBatch(ctx, SessionsStream, &BatchRequest{Seq: next, Subjects: []string{QoS2Prefix + ">"}, Batch: batch, MaxBytes: ReadBytesMax})
		if err != nil || len(list) == 0 {
			return 1
		}
		for _, resp := range list {
			if time.Since(StoredAt(resp.Header)) < orphanAge {
				return 1
			}
			next = SeqOf(resp.Header) + 1
			key, _, _ := bytes.Cut(StoredSubject(resp.Header, QoS2Prefix), []byte("."))
			if !isDone(resp.Header) && !hasSession(string(key)) {
				s.DropHeld(string(StoredSubject(resp.Header, "")), next-1)
			}
		}
	}
	return next
}
