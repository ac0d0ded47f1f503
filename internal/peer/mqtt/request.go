package mqtt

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
	requestTimeout = 5 * time.Second // how long a client waits for a stream
	readMax        = 256             // messages in one read of the log
	readBytesMax   = 1 << 20         // bytes in one read
)

var (
	errNoStreams = errors.New("the account has no streams")
	errRefused   = errors.New("the stream refuses the message")
)

// pendingRequest is a request whose caller is blocked until the response arrives.
type pendingRequest struct {
	responses chan response
	batch     bool // several responses are expected, and the last one is a status
}

// response is a copy of a response message.
type response struct{ header, body []byte }

// batchRequest is a direct get for the messages from Seq onwards that match any of Subjects.
type batchRequest struct {
	Seq      uint64   `json:"seq"`
	Subjects []string `json:"next_by_subjects"`
	Batch    int      `json:"batch"`
	MaxBytes int      `json:"max_bytes"`
}

// exchange sends a request and returns its responses: one, or if batch is above 0, up to that many and a status.
func (a *accountState) exchange(
	ctx context.Context, from *local.Client, subj string, header, body []byte, batch int,
) (list []response, last response, err error) {
	if !from.Wanted(subj) {
		return nil, last, errNoStreams
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	q := &pendingRequest{responses: make(chan response, batch+1), batch: batch > 0}
	a.mu.Lock()
	a.lastRequestID++
	n := a.lastRequestID
	a.requests[n] = q
	a.mu.Unlock()
	from.Request(subj, string(a.appendReply(nil, 0, kindRequest, n)), header, body)
	for {
		select {
		case resp := <-q.responses:
			if !q.batch || isStatus(resp.header) {
				return list, resp, nil
			}
			list = append(list, resp)
		case <-ctx.Done():
			a.mu.Lock()
			delete(a.requests, n)
			a.mu.Unlock()
			return list, last, fmt.Errorf("no answer from %s: %w", subj, ctx.Err())
		}
	}
}

// completeRequest passes a response to the exchange with number n.
func (a *accountState) completeRequest(n uint64, m *wire.Msg) {
	header := m.Body[:m.Header]
	a.mu.Lock()
	q := a.requests[n]
	if q != nil && (!q.batch || isStatus(header)) {
		delete(a.requests, n)
	}
	a.mu.Unlock()
	if q == nil {
		return
	}
	select {
	case q.responses <- response{bytes.Clone(header), bytes.Clone(m.Body[m.Header:])}:
	default: // more responses than were requested
	}
}

// request sends a request and returns the response.
func (a *accountState) request(ctx context.Context, subj string, body []byte) (response, error) {
	_, resp, err := a.exchange(ctx, a.reader, subj, nil, body, 0)
	return resp, cmp.Or(err, readError(resp.header))
}

// callAPI calls the JetStream API and decodes the response into out.
func (a *accountState) callAPI(ctx context.Context, call string, body []byte, out any) error {
	resp, err := a.request(ctx, apiPrefix+call, body)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(resp.body, out); err != nil {
		return fmt.Errorf("%s: %w", call, err)
	}
	return nil
}

// storeMessage publishes a message to a stream and waits until it is stored.
func (a *accountState) storeMessage(ctx context.Context, subj string, header, body []byte) error {
	_, ack, err := a.exchange(ctx, a.client, subj, header, body, 0)
	if err == nil && storeFailed(ack.body) {
		err = fmt.Errorf("storing to %s failed: %w: %s", subj, errRefused, ack.body)
	}
	return err
}

// readBatch returns the next messages of a stream, or none at its end.
func (a *accountState) readBatch(ctx context.Context, stream string, q *batchRequest) ([]response, error) {
	list, end, err := a.exchange(ctx, a.reader, directGetPrefix+stream, nil, encodeJSON(q), q.Batch)
	return list, cmp.Or(err, readError(end.header))
}

// wait returns when done is closed, or with an error when ctx ends.
func wait(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// encodeJSON encodes a value that has only plain fields, which cannot fail.
func encodeJSON(v any) []byte {
	body, err := json.Marshal(v)
	if err != nil {
		return nil
	}
	return body
}

// ttlHeader returns the header of a message that expires after some seconds, or never if seconds is 0.
func ttlHeader(seconds uint32) []byte {
	if seconds == 0 {
		return nil
	}
	return fmt.Appendf(nil, "NATS/1.0\r\n%s:%ds\r\n\r\n", jsapi.HdrTTL, seconds)
}

// storeFailed reports whether a stream's response to a publish is a refusal. A bare status counts as one.
func storeFailed(ack []byte) bool { return len(ack) == 0 || bytes.HasPrefix(ack, []byte(`{"error"`)) }

// isStatus reports whether a response is a status rather than a message.
func isStatus(header []byte) bool { return len(wire.Status(header)) > 0 }

// readError returns an error for a status that says nothing about the stream's contents, such as 503 without a leader.
// Only 404 means that there is no message, and only 204 that a batch is complete.
func readError(header []byte) error {
	status := wire.Status(header)
	if code := leadingNumber(status); len(status) == 0 || code == 404 || code == 204 {
		return nil
	}
	return fmt.Errorf("the stream cannot be read now: %s", status)
}

// hasMore reports whether further messages follow a batch.
func hasMore(header []byte) bool { return leadingNumber(wire.Field(header, jsapi.HdrNumPending)) > 0 }

// storedSubject returns the subject of a stored message without prefix, or nil if it lacks the prefix.
func storedSubject(header []byte, prefix string) []byte {
	if plain, ok := bytes.CutPrefix(wire.Field(header, jsapi.HdrSubject), []byte(prefix)); ok {
		return plain
	}
	return nil
}

// seqOf returns the sequence of a stored message, or 0.
func seqOf(header []byte) uint64 {
	n, err := strconv.ParseUint(string(wire.Field(header, jsapi.HdrSeq)), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// leadingNumber parses the digits at the start of b.
func leadingNumber(b []byte) (n uint64) {
	for i := 0; i < len(b) && '0' <= b[i] && b[i] <= '9'; i++ {
		n = n*10 + uint64(b[i]-'0')
	}
	return n
}
