package streamapi

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/consumer"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// standby implements account.Standby. Only the leader of a stream subscribes to pulls, acknowledgements and direct gets.
// Between two leaders, an acknowledgement would be lost, and a client whose pull gets no responders waits for half a
// minute. So the standby holds these messages. No server has received them, so it is safe to send them later.
type standby struct {
	svc     *Service
	calls   atomic.Int64 // API calls that wait for a leader
	emptied task.Signal  // a queue or a call has stopped waiting

	mu     sync.Mutex
	queues map[heldKey][]account.Request
	bytes  int
}

// heldKey names the messages that wait for the same subscription.
type heldKey struct {
	stream string
	kind   heldKind
}

type heldKind uint8

const (
	heldAck heldKind = iota
	heldPull
	heldGet
)

// heldBytesMax limits what an account's standby holds. Each message counts as its text plus heldOverhead.
const (
	heldBytesMax = 16 << 20
	heldOverhead = 128
)

func heldSize(r *account.Request) int {
	return len(r.Subject) + len(r.Reply) + len(r.Header) + len(r.Payload) + heldOverhead
}

// keyOf returns the queue for a subject, and false if only other messages have such a subject.
func (sb *standby) keyOf(subj []byte) (key heldKey, ok bool) {
	if !bytes.HasPrefix(subj, []byte("$JS.")) {
		return key, false
	}
	ours := func(domain string) bool { return domain == "" || domain == sb.svc.Env.Domain }
	if ack, ok := jsapi.ParseAckAddress(subj); ok {
		return heldKey{string(ack.Stream), heldAck}, ours(string(ack.Domain))
	}
	to, ok := jsapi.ParseAddress(string(subj))
	switch {
	case ok && to.Call == jsapi.ConsumerNext:
		return heldKey{to.Stream, heldPull}, ours(to.Domain)
	case ok && to.Call == jsapi.DirectGet:
		return heldKey{to.Stream, heldGet}, ours(to.Domain)
	}
	return key, false
}

// expectsLeader reports whether enough replicas are up to elect a leader that subscribes to the messages.
func (sb *standby) expectsLeader(key heldKey) bool {
	s := sb.svc
	a := s.api.member.Lookup(s.Account.Name, key.stream)
	return a != nil && a.InitialVoters != nil && (key.kind != heldGet || a.Config.AllowDirect) && checkReachable(s.Env.Net, a) == nil
}

// Hold implements account.Standby.
func (sb *standby) Hold(m *wire.Msg) bool {
	key, ok := sb.keyOf(m.Subject)
	if !ok || key.kind != heldAck && len(m.Reply) == 0 || !sb.expectsLeader(key) {
		return false
	}
	body := bytes.Clone(m.Body)
	r := account.Request{Subject: string(m.Subject), Reply: string(m.Reply), Header: body[:m.Header], Payload: body[m.Header:]}
	sb.mu.Lock()
	defer sb.mu.Unlock()
	if sb.bytes+heldSize(&r) > heldBytesMax {
		return false
	}
	if sb.queues[key] == nil && !sb.svc.Env.Tasks.Go("await a leader", func(ctx context.Context) { sb.release(ctx, key, r.Subject) }) {
		return false
	}
	if sb.queues == nil {
		sb.queues = map[heldKey][]account.Request{}
	}
	sb.queues[key] = append(sb.queues[key], r)
	sb.bytes += heldSize(&r)
	return true
}

// release sends a queue once a server subscribes to subj. If none does in time, it answers the clients.
func (sb *standby) release(ctx context.Context, key heldKey, subj string) {
	s := sb.svc
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	var interest task.Signal
	defer s.Account.Watch(subj, interest.Notify).Stop()
	led := false
	task.Await(ctx, func(w *task.Waiter) bool {
		w.Watch(&interest)
		w.Watch(&s.Env.Net.Changed)
		led = s.Listens(subj)
		return led || !sb.expectsLeader(key)
	})
	defer sb.emptied.Notify()
	sb.mu.Lock()
	defer sb.mu.Unlock()
	for _, r := range sb.queues[key] {
		switch sb.bytes -= heldSize(&r); {
		case led:
			sb.resend(&r)
		case key.kind == heldPull:
			sb.returnPull(&r)
		case key.kind == heldGet:
			sb.noResponders(&r)
		} // clients would take any answer to an acknowledgement for its confirmation
	}
	delete(sb.queues, key)
}

// PassOn returns when the messages and calls that this server holds for new leaders have been sent, or ctx ends.
func (a *API) PassOn(ctx context.Context) {
	a.mu.RLock()
	services := slices.Collect(maps.Values(a.services))
	a.mu.RUnlock()
	for _, s := range services {
		if s.Limits() == nil {
			continue
		}
		sb := &s.standby
		s.Client.Settle(ctx) // former leaders return messages through it
		task.Await(ctx, func(w *task.Waiter) bool {
			w.Watch(&sb.emptied)
			sb.mu.Lock()
			defer sb.mu.Unlock()
			return len(sb.queues) == 0 && sb.calls.Load() == 0
		})
		s.Client.Settle(ctx)
	}
}

func (sb *standby) resend(r *account.Request) {
	sb.svc.Client.Request(r.Subject, r.Reply, r.Header, r.Payload)
}

func (sb *standby) noResponders(r *account.Request) {
	sb.svc.Client.Publish(r.Reply, "", []byte("NATS/1.0 503\r\n\r\n"), nil)
}

// returnPull ends a request for messages, so that its client sends another one.
func (sb *standby) returnPull(r *account.Request) {
	q, _ := jsapi.ParsePull(r.Payload) // the client learns of an error from the next leader
	for _, status := range consumer.Returned(&q) {
		sb.svc.Client.Publish(r.Reply, "", status.AppendTo(nil), nil)
	}
}

// Lost implements account.Standby. The leader may or may not have executed a request, so only those that can be repeated
// without harm are sent again. The others get an error.
func (sb *standby) Lost(requests []account.Request, led map[string]bool) {
	sb.svc.Env.Tasks.Go("answer lost requests", func(context.Context) {
		for i := range requests {
			sb.answerLost(&requests[i], led)
		}
	})
}

func (sb *standby) answerLost(r *account.Request, led map[string]bool) {
	key, held := sb.keyOf([]byte(r.Subject))
	to, call := jsapi.ParseAddress(r.Subject)
	switch {
	case held && key.kind != heldGet && !led[key.stream]: // another server has received it, too
	case held && key.kind == heldPull:
		sb.returnPull(r)
	case held && !r.Partial && !isNext(key, r):
		sb.resend(r)
	case held:
	case !call:
		sb.answerLostPublish(r, led)
	case !isStreamCall(&to) || !led[to.Stream]:
	case idempotent[to.Call] && !r.Partial:
		sb.resend(r)
	default:
		sb.svc.Client.Publish(r.Reply, "", nil, jsapi.Encode(jsapi.Response{Type: to.Call.ResponseType(), Error: jsapi.ErrClusterNotAvail}))
	}
}

// isNext reports whether an acknowledgement also requests messages, which may have been delivered.
func isNext(key heldKey, r *account.Request) bool {
	return key.kind == heldAck && jsapi.ParseAck(r.Payload).Kind == jsapi.AckNext
}

// retryWindow is the shortest duplicate window that outlasts the retries of clients.
const retryWindow = 10 * time.Second

// answerLostPublish answers a publisher whose message may or may not be stored. Clients publish again by themselves if
// there are no responders, so only a message that would be recognised as a duplicate gets that status.
func (sb *standby) answerLostPublish(r *account.Request, led map[string]bool) {
	if jsapi.IsFast([]byte(r.Reply)) { // most of them get no answer of their own
		return
	}
	for _, c := range sb.svc.accountStreams().Overlapping([]string{r.Subject[jsapi.DomainLen(r.Subject):]}) {
		_, inBatch := jsapi.ReadBatchMember(r.Header)
		switch {
		case !led[c.Name] || c.NoAck:
		case len(wire.Field(r.Header, jsapi.HdrMsgID)) > 0 && c.Duplicates >= retryWindow && !inBatch:
			sb.noResponders(r)
		default:
			sb.svc.Client.Publish(r.Reply, "", nil, jsapi.Encode(&jsapi.PubAckResponse{Error: jsapi.ErrClusterNotAvail, PubAck: &jsapi.PubAck{Stream: c.Name}}))
		}
	}
}
