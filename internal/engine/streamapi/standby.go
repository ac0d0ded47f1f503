package streamapi

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/consumer"
	"dunlin/internal/core/meta"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/partition"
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

// hasLeader reports whether a server subscribes to the pulls of a stream.
func (sb *standby) hasLeader(stream []byte) bool {
	return sb.subscribed(append(append(make([]byte, 0, 128), "$JS.API.CONSUMER.MSG.NEXT."...), stream...))
}

// subscribed reports whether there is a subscription to the subjects below prefix, which ends with the name of a stream.
func (sb *standby) subscribed(prefix []byte) bool {
	return sb.svc.Account.Subs.Below(prefix, func(*sublist.Sub) bool { return true })
}

// upToStream returns the subject of a held message up to the name of its stream.
func upToStream(key heldKey, subj string) []byte {
	tokens := strings.Split(subj, ".")
	n := len(tokens) - 1
	if ack, ok := jsapi.ParseAckAddress([]byte(subj)); ok {
		if n = 3; len(ack.Account) > 0 {
			n = 5
		}
	} else if key.kind == heldGet {
		before, _, _ := strings.Cut(subj, ".DIRECT.GET.")
		return []byte(before + ".DIRECT.GET." + key.stream)
	}
	return []byte(strings.Join(tokens[:n], "."))
}

// Hold implements account.Standby.
func (sb *standby) Hold(m *wire.Msg, watched bool) bool {
	if watched && sb.svc.Env.Neighbour.Load() != nil { // the subscriber may be a nats-server with a stream of the same name
		return false
	}
	if ack, ok := jsapi.ParseAckAddress(m.Subject); ok && watched && sb.hasLeader(ack.Stream) { // needs no allocation
		return false
	}
	key, ok := sb.keyOf(m.Subject)
	if !ok || key.kind != heldAck && len(m.Reply) == 0 || watched && sb.hasLeader([]byte(key.stream)) || !sb.expectsLeader(key) {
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

// ackLeaderWait is how long acknowledgements are held. No answer could make their clients repeat them, so they outlast an
// election between distant servers.
const ackLeaderWait = 10 * time.Second

// release sends a queue once a leader subscribes to subj. If none does in time, it answers the clients.
func (sb *standby) release(ctx context.Context, key heldKey, subj string) {
	s := sb.svc
	wait := leaderWait
	if key.kind == heldAck {
		wait = ackLeaderWait
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var interest task.Signal
	defer s.Account.Watch(subj, interest.Notify).Stop()
	led, prefix := false, upToStream(key, subj)
	task.Await(ctx, func(w *task.Waiter) bool {
		w.Watch(&interest)
		w.Watch(&s.Env.Net.Changed)
		led = s.Listens(subj) && (sb.subscribed(prefix) || s.Env.Neighbour.Load() != nil)
		return led || !sb.expectsLeader(key)
	})
	led = led || s.Listens(subj) && sb.hasLeader([]byte(key.stream)) // they are for another system's stream of that name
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
	services = slices.DeleteFunc(services, func(s *Service) bool { return s.Limits() == nil })
	var fence sublist.Fence
	for _, s := range services {
		fence = append(fence, s.Account.Fence()...)
	}
	arriving, cancel := context.WithTimeout(ctx, partition.DrainTime(fence))
	defer cancel()
	fence.Await(arriving) // what the others have sent to the former leaders here
	for _, s := range services {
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

// Missed implements account.Standby. The publisher's cluster did not know yet that the leader had gone. It sends one
// copy to each cluster, so a stream that is only in this one has not stored the message, and the client may repeat it.
func (sb *standby) Missed(m *wire.Msg) {
	if jsapi.IsFast(m.Reply) || !jsapi.IsRequestReply(m.Reply) {
		return
	}
	s, subj := sb.svc, string(m.Subject)
	elsewhere := func(r meta.ReplicaRef) bool { return s.Env.Net.IsElsewhere(r.Server) }
	here := func(r meta.ReplicaRef) bool { return s.Env.Net.IsUp(r.Server) }
	for _, c := range s.accountStreams().Overlapping([]string{subj[jsapi.DomainLen(subj):]}) {
		a := s.api.member.Lookup(s.Account.Name, c.Name)
		if a != nil && !c.NoAck && a.Move == nil && len(a.Leaving) == 0 && slices.ContainsFunc(a.Replicas, here) && !slices.ContainsFunc(a.Replicas, elsewhere) {
			sb.noResponders(&account.Request{Reply: string(m.Reply)})
		}
	}
}

// Lost implements account.Standby. The leader may or may not have executed a request, so only those that can be repeated
// without harm are sent again. The others get an error.
func (sb *standby) Lost(requests []account.Request, led map[string]bool) {
	var before consensus.Status
	if g := sb.svc.group(); g != nil {
		before = g.Log().Status()
	}
	sb.svc.Env.Tasks.Go("answer lost requests", func(ctx context.Context) {
		for i := range requests {
			sb.answerLost(&requests[i], led)
		}
		sb.answerLostMetaCalls(ctx, requests, before.Leader, before.Term)
	})
}

// answerLostMetaCalls answers the calls about the list of streams if the meta leader of a term turns out to have
// gone. A client that already has an answer ignores this one.
func (sb *standby) answerLostMetaCalls(ctx context.Context, requests []account.Request, leader consensus.Node, term uint64) {
	s := sb.svc
	requests = slices.DeleteFunc(requests, func(r account.Request) bool {
		to, ok := jsapi.ParseAddress(r.Subject)
		return !ok || isStreamCall(&to) || !proposingCalls[to.Call] && !idempotent[to.Call] || to.Domain != "" && to.Domain != s.Env.Domain
	})
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	if len(requests) == 0 || !task.Await(ctx, func(w *task.Waiter) bool {
		w.Watch(&s.Env.Net.Changed)
		g := s.group()
		return g != nil && g.Log().Term() > term
	}) || s.Env.Net.IsUp(leader) {
		return
	}
	for i := range requests {
		to, _ := jsapi.ParseAddress(requests[i].Subject)
		sb.repeatOrRefuse(&requests[i], to.Call)
	}
}

// repeatOrRefuse handles a call that may or may not have been executed.
func (sb *standby) repeatOrRefuse(r *account.Request, call jsapi.Call) {
	if idempotent[call] && !r.Partial {
		sb.resend(r)
		return
	}
	sb.svc.Client.Publish(r.Reply, "", nil, jsapi.Encode(jsapi.Response{Type: call.ResponseType(), Error: jsapi.ErrClusterNotAvail}))
}

func (sb *standby) answerLost(r *account.Request, led map[string]bool) {
	key, held := sb.keyOf([]byte(r.Subject))
	to, call := jsapi.ParseAddress(r.Subject)
	switch {
	case held && key.kind == heldAck && !r.Partial && jsapi.ParseAck(r.Payload).Kind == jsapi.AckDone:
		sb.resend(r) // also if the other server had handed over: it may have ended before it passed this on
	case held && key.kind != heldGet && !led[key.stream]: // another server has received it, too
	case held && key.kind == heldPull:
		sb.returnPull(r)
	case held && !r.Partial && !isNext(key, r):
		sb.resend(r)
	case held:
	case !call:
		sb.answerLostPublish(r, led)
	case !isStreamCall(&to) || !led[to.Stream]:
	default:
		sb.repeatOrRefuse(r, to.Call)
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
