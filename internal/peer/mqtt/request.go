package mqtt

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/wire"
)

// pendingRequest is one of the hub itself that waits for its answer.
type pendingRequest struct {
	responses chan response
	batch     bool // answers, of which the last one is a status
}

// response is a copy of one.
type response struct{ header, body []byte }

func (a *accountState) completeRequest(n uint64, m *wire.Msg) {
	header := m.Body[:m.Header]
	a.mu.Lock()
	q := a.requests[n]
	if q != nil && !(q.batch && !isStatus(header)) {
		delete(a.requests, n)
	}
	a.mu.Unlock()
	if q == nil {
		return
	}
	select {
	case q.responses <- response{bytes.Clone(header), bytes.Clone(m.Body[m.Header:])}:
	default: // more than were asked for
	}
}

var (
	errNoStreams = errors.New("the account has no streams")
	errRefused   = errors.New("the stream refuses the message")
)

// requestTimeout is how long a client waits for a stream.
const requestTimeout = 5 * time.Second

// isStatus reports whether a header is a status, and stands for no message.
func isStatus(header []byte) bool { return len(wire.Status(header)) > 0 }

// readError returns an error if a header is a status that leaves open what the stream has, such as 503 without a leader. Only 404 says that there
// is no message, and 204 that the batch has ended.
func readError(header []byte) error {
	status := wire.Status(header)
	if code := leadingNumber(status); len(status) == 0 || code == 404 || code == 204 {
		return nil
	}
	return fmt.Errorf("the stream cannot be read now: %s", status)
}

// request publishes to subj and returns the answer.
func (a *accountState) request(ctx context.Context, subj string, header, body []byte) (resp response, err error) {
	q := &pendingRequest{responses: make(chan response, 1)}
	err = a.exchange(ctx, a.reader, q, subj, header, body, func(got response) bool { resp = got; return false })
	if err == nil {
		err = readError(resp.header)
	}
	return resp, err
}

// exchange publishes to subj and calls take with the answers, as long as that wants more.
func (a *accountState) exchange(ctx context.Context, from *local.Client, q *pendingRequest, subj string, header, body []byte, take func(response) (more bool)) error {
	if !from.Wanted(subj) {
		return errNoStreams
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a.mu.Lock()
	a.lastRequestID++
	n := a.lastRequestID
	a.requests[n] = q
	a.mu.Unlock()
	from.Request(subj, string(a.appendReply(nil, 0, kindRequest, n)), header, body)
	for {
		select {
		case resp := <-q.responses:
			if !take(resp) {
				return nil
			}
		case <-ctx.Done():
			a.mu.Lock()
			delete(a.requests, n)
			a.mu.Unlock()
			return fmt.Errorf("no answer from %s: %w", subj, ctx.Err())
		}
	}
}

// storeMessage publishes a message to a stream and returns when that has it.
func (a *accountState) storeMessage(ctx context.Context, subj string, header, body []byte) error {
	q := &pendingRequest{responses: make(chan response, 1)}
	var ack []byte
	err := a.exchange(ctx, a.client, q, subj, header, body, func(resp response) bool { ack = resp.body; return false })
	if err == nil && storeFailed(ack) {
		err = fmt.Errorf("storing to %s failed: %w: %s", subj, errRefused, ack)
	}
	return err
}

// readBatch returns the next messages of a stream, none if there are no more.
func (a *accountState) readBatch(ctx context.Context, stream string, next *batchRequest) (list []response, err error) {
	body, err := json.Marshal(next)
	if err != nil {
		return nil, err
	}
	q := &pendingRequest{responses: make(chan response, next.Batch+1), batch: true}
	var end error
	err = a.exchange(ctx, a.reader, q, directGetSubject(stream), nil, body, func(resp response) (more bool) {
		if isStatus(resp.header) {
			end = readError(resp.header)
			return false
		}
		list = append(list, resp)
		return true
	})
	return list, cmp.Or(err, end)
}
