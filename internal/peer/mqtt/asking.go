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

// question is one of the hub itself that waits for its answer.
type question struct {
	answers chan answer
	many    bool // answers, of which the last one is a status
}

// answer is a copy of one.
type answer struct{ header, body []byte }

func (h *Hub) answered(n uint64, m *wire.Msg) {
	header := m.Body[:m.Header]
	h.mu.Lock()
	q := h.requests[n]
	if q != nil && !(q.many && !isStatus(header)) {
		delete(h.requests, n)
	}
	h.mu.Unlock()
	if q == nil {
		return
	}
	select {
	case q.answers <- answer{bytes.Clone(header), bytes.Clone(m.Body[m.Header:])}:
	default: // more than were asked for
	}
}

var (
	errNoStreams = errors.New("the account has no streams")
	errRefused   = errors.New("the stream refuses the message")
)

// patience is how long a client waits for a stream.
const patience = 5 * time.Second

// isStatus reports whether a header is a status, and stands for no message.
func isStatus(header []byte) bool { return len(wire.Status(header)) > 0 }

// unanswered returns an error if a header is a status that leaves open what the stream has, such as 503 without a leader. Only 404 says that there
// is no message, and 204 that the batch has ended.
func unanswered(header []byte) error {
	status := wire.Status(header)
	if code := number(status); len(status) == 0 || code == 404 || code == 204 {
		return nil
	}
	return fmt.Errorf("the stream cannot be read now: %s", status)
}

// request publishes to subj and returns the answer.
func (h *Hub) request(ctx context.Context, subj string, header, body []byte) (a answer, err error) {
	q := &question{answers: make(chan answer, 1)}
	err = h.ask(ctx, h.reader, q, subj, header, body, func(got answer) bool { a = got; return false })
	if err == nil {
		err = unanswered(a.header)
	}
	return a, err
}

// ask publishes to subj and calls take with the answers, as long as that wants more.
func (h *Hub) ask(ctx context.Context, from *local.Client, q *question, subj string, header, body []byte, take func(answer) (more bool)) error {
	if !from.Wanted(subj) {
		return errNoStreams
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	h.mu.Lock()
	h.asked++
	n := h.asked
	h.requests[n] = q
	h.mu.Unlock()
	from.Request(subj, string(h.reply(nil, 0, toRequest, n)), header, body)
	for {
		select {
		case a := <-q.answers:
			if !take(a) {
				return nil
			}
		case <-ctx.Done():
			h.mu.Lock()
			delete(h.requests, n)
			h.mu.Unlock()
			return fmt.Errorf("no answer from %s: %w", subj, ctx.Err())
		}
	}
}

// store publishes a message to a stream and returns when that has it.
func (h *Hub) store(ctx context.Context, subj string, header, body []byte) error {
	q := &question{answers: make(chan answer, 1)}
	var ack []byte
	err := h.ask(ctx, h.client, q, subj, header, body, func(a answer) bool { ack = a.body; return false })
	if err == nil && failed(ack) {
		err = fmt.Errorf("storing to %s failed: %w: %s", subj, errRefused, ack)
	}
	return err
}

// read returns the next messages of a stream, none if there are no more.
func (h *Hub) read(ctx context.Context, stream string, next *nextRequest) (list []answer, err error) {
	body, err := json.Marshal(next)
	if err != nil {
		return nil, err
	}
	q := &question{answers: make(chan answer, next.Batch+1), many: true}
	var end error
	err = h.ask(ctx, h.reader, q, getFrom(stream), nil, body, func(a answer) (more bool) {
		if isStatus(a.header) {
			end = unanswered(a.header)
			return false
		}
		list = append(list, a)
		return true
	})
	return list, cmp.Or(err, end)
}
