package sourcing

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dunlin/internal/core/stream"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// Deliver implements sublist.Sink: the consumer's messages.
func (s *Source) Deliver(run []wire.Msg, sub *sublist.Sub, b *sublist.Batch) int {
	return s.to.Receive(s, run, sub, b)
}

// copy adds a message to the command. If one before it is missing, it requests a new consumer.
func (s *Source) copy(now int64, command []byte, q *Queue, m *message) []byte {
	subj, reply, ok := q.text[m.from:m.subject], q.text[m.subject:m.reply], true
	if s.config.External.Relayed() {
		subj, reply, ok = jsapi.CutRelayed(reply)
	}
	from, found := jsapi.ParseAckAddress(reply)
	if !ok || !found || from.StreamSeq > stream.LastSeqMax || from.ConsumerSeq < s.next {
		return command
	}
	if from.ConsumerSeq > s.next {
		s.retry(now)
		return command
	}
	s.next++
	s.tries = 0
	known := from.StreamSeq <= s.at.Seq
	s.at.Seq = max(s.at.Seq, from.StreamSeq)
	if s.setLag(from.Pending); known {
		return command // the consumer keeps messages until they are acknowledged, and does not know yet that this one was copied
	}
	s.taken++
	header := q.text[m.reply:m.head]
	if !s.mirror {
		q.header = s.appendHeader(q.header[:0], header, subj, from.StreamSeq)
		header = q.header
	} else if !s.config.External.Relayed() && hasInstructions(header) { // a migration copies messages exactly
		q.header = appendMirrored(q.header[:0], header)
		header = q.header
	}
	for _, t := range s.subjects {
		if subject.Matches(subj, t.from) {
			if t.to != nil {
				q.subject, _ = t.to.Apply(q.subject[:0], subj, from.StreamSeq)
				subj = q.subject
			}
			break
		}
	}
	return stream.AddCopy(command, from.StreamSeq, from.Time, subj, header, q.text[m.head:m.body])
}

// instructions are the prefixes of headers that were only meant for the stream that the message was published to.
var instructions = [][]byte{[]byte("Nats-Expected-"), []byte("Nats-Batch-")}

func hasInstructions(header []byte) bool {
	return slices.ContainsFunc(instructions, func(prefix []byte) bool { return bytes.Contains(header, prefix) })
}

func isInstruction(line []byte) bool {
	return slices.ContainsFunc(instructions, func(prefix []byte) bool { return bytes.HasPrefix(line, prefix) })
}

// isNotCopied also drops the origin that an earlier stream has added.
func isNotCopied(line []byte) bool {
	return isInstruction(line) || bytes.HasPrefix(line, []byte(jsapi.HdrStreamSource+":"))
}

// appendMirrored appends a header without its instructions, or nothing if it has no other fields.
func appendMirrored(dst, header []byte) []byte {
	open := wire.OpenHeader(dst, header, isInstruction)
	if string(open[len(dst):]) == "NATS/1.0\r\n" {
		return open[:len(dst)]
	}
	return append(open, "\r\n"...)
}

// appendHeader appends the header of a message, including where it was copied from.
func (s *Source) appendHeader(dst, header, subj []byte, seq uint64) []byte {
	dst = wire.OpenHeader(dst, header, isNotCopied)
	name, rest, _ := strings.Cut(s.key, " ")
	dst = append(append(append(dst, jsapi.HdrStreamSource...), ": "...), name...)
	dst = strconv.AppendUint(append(dst, ' '), seq, 10)
	dst = append(append(append(append(dst, ' '), rest...), ' '), subj...)
	if s.at.Ident != "" {
		dst = append(append(dst, ' '), s.at.Ident...)
	}
	return append(dst, "\r\n\r\n"...)
}

// propose proposes a command with messages of s.
func (s *Source) propose(command []byte) {
	if s.sub == nil || s.taken == 0 {
		return
	}
	s.taken = 0
	sub := s.sub
	err := s.to.Propose(command, func(out *stream.Outcome) {
		if s.sub == sub {
			s.applied(out)
		}
	})
	if err != nil {
		s.err = err
		s.retryAfter(s.to.Now(), retryFull)
	}
}

// applied requests messages again for which the target had no space.
func (s *Source) applied(out *stream.Outcome) {
	for i := range out.Results {
		switch r := &out.Results[i]; {
		case r.Full():
			s.err = r.Err
			s.retryAfter(s.to.Now(), retryFull)
			return
		case r.Err != nil:
			s.err = r.Err
			s.warn(fmt.Sprintf("skipped a message of %q: %s", s.config.Name, r.Err.Description))
		}
	}
}

// stallsMax is how many heartbeats may report an unanswered flow control request.
const stallsMax = 3

// status answers flow control requests. Heartbeats contain the last sequence that was sent.
func (s *Source) status(now int64, reply, header []byte) {
	if len(reply) > 0 {
		s.answerFlow(reply)
		return
	}
	last, _ := strconv.ParseUint(string(wire.Field(header, jsapi.HdrLastConsumer)), 10, 64) // 0 if there is none
	if last >= s.next {
		s.retry(now)
		return
	}
	stalled := wire.Field(header, jsapi.HdrConsumerStalled)
	if string(stalled) != s.stalled {
		s.stalled, s.stalls = string(stalled), 0
		if s.err == jsapi.ErrSourceConsumerFlowControlStalled {
			s.err = nil
		}
	}
	if !subject.Fits(stalled) {
		return
	}
	if s.stalls++; s.stalls == stallsMax {
		s.err = jsapi.ErrSourceConsumerFlowControlStalled
		s.warn(fmt.Sprintf("receives no more messages of %q: its answers to flow control do not arrive there; is $JS.FC.> exported and imported?", s.config.Name))
	}
	s.answerFlow(stalled)
}

// answerFlow answers once all messages so far are applied, and therefore durable.
func (s *Source) answerFlow(reply []byte) {
	sub, to := s.sub, bytes.Clone(reply)
	header := fmt.Appendf(nil, "NATS/1.0\r\n%s: %d\r\n%s: %d\r\n\r\n", jsapi.HdrLastConsumer, s.next-1, jsapi.HdrLastStream, s.at.Seq)
	s.to.AfterProposed(func() {
		if s.sub == sub { // otherwise messages were refused, or there is another consumer
			s.to.Send(to, header)
		}
	})
}
