package sourcing

import (
	"bytes"

	"dunlin/internal/core/stream"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/wire"
)

// queueBytes limits a queue. Flow control keeps it far below that.
const queueBytes = 64 << 20

// commandBytesMax is the size at which a command takes no more messages. Only a single message can make one larger, so
// the log accepts every command whose messages it would accept one by one.
const commandBytesMax = 4 << 20

// Queue holds the messages that have arrived for the sources of one target. It has no lock: the host adds to one queue
// while it processes another.
type Queue struct {
	messages []message
	text     []byte // of all messages

	subject, header []byte // of the message that is being copied
}

// message is a message in the text of its queue.
type message struct {
	of                         *Source
	sub                        *sublist.Sub
	from                       int
	subject, reply, head, body int // where each ends
}

// Add copies messages into the queue. It returns false if the queue is full.
func (q *Queue) Add(of *Source, run []wire.Msg, sub *sublist.Sub) bool {
	if len(q.text) > queueBytes {
		return false
	}
	for i := range run {
		m := message{of: of, sub: sub, from: len(q.text)}
		q.text = append(q.text, run[i].Subject...)
		m.subject = len(q.text)
		q.text = append(q.text, run[i].Reply...)
		m.reply = len(q.text)
		q.text = append(q.text, run[i].Body...)
		m.head, m.body = m.reply+run[i].Header, len(q.text)
		q.messages = append(q.messages, m)
	}
	return true
}

// Len is the number of queued messages.
func (q *Queue) Len() int { return len(q.messages) }

// Reset empties the queue, but keeps its memory.
func (q *Queue) Reset() {
	clear(q.messages)
	q.messages, q.text = q.messages[:0], q.text[:0]
}

// status is the beginning of the header of heartbeats and flow control requests.
var status = []byte("NATS/1.0 100")

// Take proposes the messages of the queue. Consecutive messages of one source share a command.
func (q *Queue) Take(now int64) {
	var s *Source // whose messages are in command
	var command []byte
	propose := func() {
		if s != nil {
			s.propose(command)
		}
		s, command = nil, nil
	}
	for i := range q.messages {
		m := &q.messages[i]
		if len(command)+m.body-m.from > commandBytesMax {
			propose()
		}
		if m.of.sub != m.sub {
			continue // sent by an earlier consumer
		}
		m.of.active = now
		if header := q.text[m.reply:m.head]; m.head == m.body && bytes.HasPrefix(header, status) {
			propose()
			m.of.status(now, q.text[m.subject:m.reply], header)
			continue
		}
		if s != m.of {
			propose()
			s, command = m.of, stream.BeginCopy(nil, now, m.of.key, m.of.at)
		}
		command = s.copy(now, command, q, m)
	}
	propose()
}
