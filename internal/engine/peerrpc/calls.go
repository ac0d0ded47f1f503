package peerrpc

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"dunlin/internal/engine/consensus"
)

// answeringMax is how many requests of other servers are answered at the same time. Further requests are dropped, as
// the network might have done.
const answeringMax = 1000

// envelope has the fields that every request and response shares. A message is one JSON object with these fields and
// those of its call.
type envelope struct {
	RequestID uint64         `json:"ticket"`
	From      consensus.Node `json:"from"`
}

// frame encodes a message. v is a struct, or nil for an empty message.
func (e envelope) frame(kind byte, v any) []byte {
	frame := fmt.Appendf([]byte{kind}, `{"ticket":%d,"from":%d`, e.RequestID, e.From)
	if body, err := json.Marshal(v); err == nil && body[0] == '{' && len(body) > len("{}") {
		return append(append(frame, ','), body[1:]...)
	}
	return append(frame, '}')
}

// rpcState has the handlers of this server, and its requests that have no response yet.
type rpcState struct {
	handlers  map[string]callHandler
	answering atomic.Int64 // the number of requests that are being answered

	mu   sync.Mutex
	open map[uint64]chan response
}

// callHandler decodes a request, and returns the function that answers it.
type callHandler func(from consensus.Node, body []byte) (answer func() any, err error)

type response struct {
	from consensus.Node
	body []byte
}

// Serve registers the handler of a call. A request belongs to the call if it has the given JSON field, which no other
// call may use. The handler runs on a goroutine of its own, so it may wait.
func Serve[Request, Response any](n *Network, field string, handle func(from consensus.Node, q *Request) Response) {
	n.calls.handlers[field] = func(from consensus.Node, body []byte) (func() any, error) {
		q := new(Request)
		return func() any { return handle(from, q) }, json.Unmarshal(body, q)
	}
}

// Ask sends a request to other servers, and passes each response to use. It returns when use returns true, all servers
// have responded, or ctx ends. A server that does not know the call sends an empty response.
func Ask[Response any](ctx context.Context, n *Network, servers []consensus.Node, request any, use func(from consensus.Node, r *Response) (enough bool)) {
	c, head, responses := &n.calls, envelope{rand.Uint64(), n.Self}, make(chan response, len(servers))
	c.mu.Lock()
	c.open[head.RequestID] = responses
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.open, head.RequestID)
	}()
	frame, sent := head.frame(frameRequest, request), 0
	for _, to := range servers {
		if n.Send(to, slices.Clone(frame)) {
			sent++
		}
	}
	for range sent {
		select {
		case got := <-responses:
			r := new(Response)
			if json.Unmarshal(got.body, r) == nil && use(got.from, r) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// Tell sends a request whose response is of no interest.
func (n *Network) Tell(to consensus.Node, request any) {
	n.Send(to, envelope{From: n.Self}.frame(frameRequest, request))
}

func (n *Network) receiveRequest(body []byte) error {
	var head envelope
	var fields map[string]json.RawMessage
	err, answer := cmp.Or(json.Unmarshal(body, &head), json.Unmarshal(body, &fields)), func() any { return nil }
	for field := range fields {
		if handle := n.calls.handlers[field]; handle != nil && err == nil {
			answer, err = handle(head.From, body)
		}
	}
	if err != nil {
		return fmt.Errorf("a request of another server: %w", err)
	}
	started := n.calls.answering.Add(1) <= answeringMax && n.Tasks.Go("answer a server", func(context.Context) {
		defer n.calls.answering.Add(-1)
		n.Send(head.From, envelope{head.RequestID, n.Self}.frame(frameResponse, answer()))
	})
	if !started {
		n.calls.answering.Add(-1)
	}
	return nil
}

func (c *rpcState) receiveResponse(body []byte) error {
	var head envelope
	if err := json.Unmarshal(body, &head); err != nil {
		return fmt.Errorf("a response of another server: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case c.open[head.RequestID] <- response{head.From, slices.Clone(body)}:
	default: // the response is late, or a duplicate
	}
	return nil
}
