package consumer

import (
	"strconv"

	"dunlin/internal/proto/jsapi"
)

// Status is a message without a body: an answer to a pull request, a heartbeat or a flow control request.
type Status struct {
	Text string // code and description
	// Rest says what an ended request did not get.
	Rest        bool
	Msgs, Bytes int
	Delivered   Mark   // of a heartbeat
	Stalled     string // of a heartbeat: the subject of the flow control request that is not answered
	Reply       string // of a flow control request: answer to this subject to continue
}

const (
	noMessages      = "404 No Messages"
	requestsPending = "408 Requests Pending"
	requestTimeout  = "408 Request Timeout"
	batchCompleted  = "409 Batch Completed"
	tooLarge        = "409 Message Size Exceeds MaxBytes"
	exceededWaiting = "409 Exceeded MaxWaiting"
	pushBased       = "409 Consumer is push based"
	exceededBatch   = "409 Exceeded MaxRequestBatch of "
	exceededExpires = "409 Exceeded MaxRequestExpires of "
	exceededBytes   = "409 Exceeded MaxRequestMaxBytes of "
	wrongPin        = "423 Nats-Wrong-Pin-Id"
	pinMismatch     = "423 Nats-Pin-Id mismatch"
	idleHeartbeat   = "100 Idle Heartbeat"
	flowControl     = "100 FlowControl Request"
	badRequest      = "400 Bad Request - "
)

// Reasons for which the engine ends all requests of a consumer; see [Dispatch.End].
const (
	ConsumerDeleted  = "409 Consumer Deleted"
	LeadershipChange = "409 Leadership Change"
	ServerShutdown   = "409 Server Shutdown"
)

// BadRequest answers a pull request that could not be read.
func BadRequest(err error) Status { return Status{Text: badRequest + err.Error()} }

// Returned are the statuses that end a pull request because the leader has changed, if it has received no message.
func Returned(p *jsapi.PullRequest) []Status {
	ended := Status{Text: LeadershipChange, Rest: true, Msgs: max(1, p.Batch), Bytes: p.MaxBytes}
	if p.Heartbeat == 0 {
		return []Status{ended}
	}
	return []Status{ended, pullAgain}
}

// pullAgain follows LeadershipChange for requests with heartbeats. After a 409, the JavaScript client waits for two
// missing heartbeats, unless another status arrives. This one changes no client's count of pending messages.
var pullAgain = Status{Text: requestTimeout, Rest: true}

// Missed is a heartbeat for a client whose consumer no longer exists. It claims that more messages were delivered than
// any client can have received, so the client notices that it has missed some. The number is the largest that all
// client languages can read.
func Missed() Status { return Status{Text: idleHeartbeat, Delivered: Mark{Consumer: 1<<53 - 1}} }

// AppendTo writes the status as a message header.
func (s *Status) AppendTo(b []byte) []byte {
	b = append(append(b, "NATS/1.0 "...), s.Text...)
	b = append(b, "\r\n"...)
	if s.Rest {
		b = appendNumber(b, jsapi.HdrPendingMsgs, uint64(max(0, s.Msgs)))
		b = appendNumber(b, jsapi.HdrPendingBytes, uint64(max(0, s.Bytes)))
	}
	if s.Text == idleHeartbeat {
		b = appendNumber(b, jsapi.HdrLastConsumer, s.Delivered.Consumer)
		b = appendNumber(b, jsapi.HdrLastStream, s.Delivered.Stream)
	}
	if s.Stalled != "" {
		b = append(append(b, jsapi.HdrConsumerStalled+": "...), s.Stalled...)
		b = append(b, "\r\n"...)
	}
	return append(b, "\r\n"...)
}

func appendNumber(b []byte, name string, n uint64) []byte {
	b = append(append(b, name...), ": "...)
	return append(strconv.AppendUint(b, n, 10), "\r\n"...)
}

func (d *Dispatch) heartbeatStatus() Status {
	return Status{Text: idleHeartbeat, Delivered: Mark{d.delivered.Consumer, max(d.delivered.Stream, d.next-1)}}
}
