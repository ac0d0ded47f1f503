package mqttstore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

const (
	// DefaultTimeout is how long a request waits for its response, unless Options has another time.
	DefaultTimeout = 5 * time.Second
	// ReadBytesMax limits the bytes in one read.
	ReadBytesMax = 1 << 20
	readAllBatch = 1000
)

// Errors of requests.
var (
	ErrNoStreams = errors.New("the account has no streams")
	ErrRefused   = errors.New("the stream refuses the message")
)

// pendingRequest is a request whose caller is blocked until the response arrives.
type pendingRequest struct {
	responses chan Response
	batch     bool // several responses are expected, and the last one is a status
}

// Response is a copy of a response message.
type Response struct{ Header, Body []byte }

// BatchRequest is a direct get for the messages from Seq onwards that match any of Subjects.
type BatchRequest struct {
	Seq      uint64   `json:"seq"`
	Subjects []string `json:"next_by_subjects"`
	Batch    int      `json:"batch"`
	MaxBytes int      `json:"max_bytes"`
}

// exchange sends a request and returns its responses: one, or if batch is above 0, up to that many and a status.
func (s *Store) exchange(
	ctx context.Context, from *local.Client, subj string, header, body []byte, batch int,
) (list []Response, last Response, err error) {
	if !from.Wanted(subj) {
		return nil, last, ErrNoStreams
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	q := &pendingRequest{responses: make(chan Response, batch+1), batch: batch > 0}
	s.mu.Lock()
	s.lastRequestID++
	n := s.lastRequestID
	s.requests[n] = q
	s.mu.Unlock()
	from.Request(subj, string(s.reply(n)), header, body)
	for {
		select {
		case resp := <-q.responses:
			if !q.batch || IsStatus(resp.Header) {
				return list, resp, nil
			}
			list = append(list, resp)
		case <-ctx.Done():
			s.mu.Lock()
			delete(s.requests, n)
			s.mu.Unlock()
			return list, last, fmt.Errorf("no answer from %s: %w", subj, ctx.Err())
		}
	}
}

// HandleResponse passes a response to the request or parcel with number n.
func (s *Store) HandleResponse(n uint64, m *wire.Msg) {
	header := m.Body[:m.Header]
	s.mu.Lock()
	q := s.requests[n]
	if q != nil && (!q.batch || IsStatus(header)) {
		delete(s.requests, n)
	}
	s.mu.Unlock()
	if q == nil {
		s.confirmParcel(n, m)
		return
	}
	select {
	case q.responses <- Response{bytes.Clone(header), bytes.Clone(m.Body[m.Header:])}:
	default: // more responses than were requested
	}
}

// Request sends a request and returns the response.
func (s *Store) Request(ctx context.Context, subj string, body []byte) (Response, error) {
	_, resp, err := s.exchange(ctx, s.reader, subj, nil, body, 0)
	return resp, cmp.Or(err, ReadError(resp.Header))
}

// CallAPI calls the JetStream API and decodes the response into out.
func (s *Store) CallAPI(ctx context.Context, call string, body []byte, out any) error {
	resp, err := s.Request(ctx, s.API+call, body)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(resp.Body, out); err != nil {
		return fmt.Errorf("%s: %w", call, err)
	}
	return nil
}

// StoreMessage publishes a message to a stream and waits until it is stored.
func (s *Store) StoreMessage(ctx context.Context, subj string, header, body []byte) error {
	s.InletOf([]byte(subj)).Wait(s.group.Context())
	_, ack, err := s.exchange(ctx, s.Writer, subj, header, body, 0)
	if err == nil && StoreFailed(ack.Body) {
		err = fmt.Errorf("storing to %s failed: %w: %s", subj, ErrRefused, ack.Body)
	}
	return err
}

// Replace is StoreMessage in place of the subject's message with a sequence, or of none if that is 0. If the subject
// has a newer message, that stays, which is no error.
func (s *Store) Replace(ctx context.Context, subj string, seq uint64, header, body []byte) error {
	header = wire.SetField(nil, header, jsapi.HdrExpectedSubjSeq, strconv.AppendUint(nil, seq, 10))
	s.InletOf([]byte(subj)).Wait(ctx)
	_, ack, err := s.exchange(ctx, s.Writer, subj, header, body, 0)
	if err != nil || !StoreFailed(ack.Body) {
		return err
	}
	var got struct{ Error *jsapi.Error }
	if json.Unmarshal(ack.Body, &got) == nil && got.Error != nil &&
		(errors.Is(got.Error, jsapi.ErrStreamWrongLastSequence) || errors.Is(got.Error, jsapi.ErrStreamWrongLastSequenceConstant)) {
		return nil
	}
	return fmt.Errorf("storing to %s failed: %w: %s", subj, ErrRefused, ack.Body)
}

// ReadBatch returns the next messages of a stream, or none at its end.
func (s *Store) ReadBatch(ctx context.Context, stream string, q *BatchRequest) ([]Response, error) {
	list, end, err := s.exchange(ctx, s.reader, s.API+directGet+stream, nil, EncodeJSON(q), q.Batch)
	return list, cmp.Or(err, ReadError(end.Header))
}

// ReadAll calls visit for each message of a stream whose subject matches filter.
func (s *Store) ReadAll(ctx context.Context, stream, filter string, visit func(Response)) error {
	q := BatchRequest{Seq: 1, Subjects: []string{filter}, Batch: readAllBatch, MaxBytes: ReadBytesMax}
	for {
		list, err := s.ReadBatch(ctx, stream, &q)
		if err != nil || len(list) == 0 {
			return err
		}
		for _, resp := range list {
			visit(resp)
			q.Seq = SeqOf(resp.Header) + 1
		}
	}
}

// ListConsumers returns the consumers of the log.
func (s *Store) ListConsumers(ctx context.Context) (all []*jsapi.ConsumerInfo, err error) {
	for {
		var page struct {
			Error     *jsapi.Error
			Total     int
			Consumers []*jsapi.ConsumerInfo
		}
		if err := s.CallAPI(ctx, "CONSUMER.LIST."+MessagesStream, fmt.Appendf(nil, `{"offset":%d}`, len(all)), &page); err != nil {
			return nil, err
		}
		if page.Error != nil {
			return nil, page.Error
		}
		all = append(all, page.Consumers...)
		if len(page.Consumers) == 0 || len(all) >= page.Total {
			return all, nil
		}
	}
}

// ReadSession returns the message that the stream of sessions has for a subject, or a status if it has none.
func (s *Store) ReadSession(ctx context.Context, subj string) (Response, error) {
	return s.Request(ctx, s.API+directGet+SessionsStream+"."+subj, nil)
}

// StartRead sends a direct get to a stream, without waiting for the responses.
func (s *Store) StartRead(stream string, reply, body []byte) {
	s.reader.Request(s.API+directGet+stream, string(reply), nil, body)
}

// EncodeJSON encodes a value that has only plain fields, which cannot fail.
func EncodeJSON(v any) []byte {
	body, err := json.Marshal(v)
	if err != nil {
		return nil
	}
	return body
}

// TTLHeader returns the header of a message that expires after some seconds, or never if seconds is 0.
func TTLHeader(seconds uint32) []byte {
	if seconds == 0 {
		return nil
	}
	return fmt.Appendf(nil, "NATS/1.0\r\n%s:%ds\r\n\r\n", jsapi.HdrTTL, seconds)
}

// StoreFailed reports whether a stream's response to a publish is a refusal. A bare status counts as one.
func StoreFailed(ack []byte) bool { return len(ack) == 0 || bytes.HasPrefix(ack, []byte(`{"error"`)) }

// IsStatus reports whether a response is a status rather than a message.
func IsStatus(header []byte) bool { return len(wire.Status(header)) > 0 }

// ReadError returns an error for a status that says nothing about the stream's contents, such as 503 without a leader.
// Only 404 means that there is no message, and only 204 that a batch is complete.
func ReadError(header []byte) error {
	status := wire.Status(header)
	if code := LeadingNumber(status); len(status) == 0 || code == 404 || code == 204 {
		return nil
	}
	return fmt.Errorf("the stream cannot be read now: %s", status)
}

// HasMore reports whether further messages follow a batch.
func HasMore(header []byte) bool { return LeadingNumber(wire.Field(header, jsapi.HdrNumPending)) > 0 }

// StoredSubject returns the subject of a stored message without prefix, or nil if it lacks the prefix.
func StoredSubject(header []byte, prefix string) []byte {
	if plain, ok := bytes.CutPrefix(wire.Field(header, jsapi.HdrSubject), []byte(prefix)); ok {
		return plain
	}
	return nil
}

// SeqOf returns the sequence of a stored message, or 0.
func SeqOf(header []byte) uint64 {
	n, err := strconv.ParseUint(string(wire.Field(header, jsapi.HdrSeq)), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// StoredAt returns the time of a stored message, or the present if its header has none.
func StoredAt(header []byte) time.Time {
	at, err := time.Parse(time.RFC3339Nano, string(wire.Field(header, jsapi.HdrTimeStamp)))
	if err != nil {
		return time.Now()
	}
	return at
}

// LeadingNumber parses the digits at the start of b.
func LeadingNumber(b []byte) (n uint64) {
	for i := 0; i < len(b) && '0' <= b[i] && b[i] <= '9'; i++ {
		n = n*10 + uint64(b[i]-'0')
	}
	return n
}
