package streamapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// request is one API call.
type request struct {
	svc      *Service
	to       *jsapi.Address
	who      sublist.Sink // the requester's connection
	msg      *local.Msg
	header   []byte               // of the response
	loop     *partition.Partition // whose loop executes the call; nil on the client's goroutine
	deadline time.Time            // of the wait for a leader
	restart  func()               // start; a field, because the table of calls cannot refer to itself
	counted  bool                 // arrivedCalls has seen it
	last     bool                 // this server only handles it because it was the last to lead the stream

	// superseded, unless nil, reports whether another leader has changed the stream since the call was sent.
	superseded func() bool
}

// calls are the API calls that this server supports. Each is answered exactly once, immediately or from a stream's
// loop.
var calls = map[jsapi.Call]func(*request){
	jsapi.AccountInfo:           (*request).accountInfo,
	jsapi.StreamCreate:          (*request).createStream,
	jsapi.StreamUpdate:          (*request).updateStream,
	jsapi.StreamNames:           (*request).streamNames,
	jsapi.StreamList:            (*request).listStreams,
	jsapi.StreamInfoCall:        (*request).streamInfo,
	jsapi.StreamDelete:          (*request).deleteStream,
	jsapi.StreamPurge:           (*request).purge,
	jsapi.StreamSnapshot:        (*request).backupStream,
	jsapi.StreamRestore:         (*request).restoreStream,
	jsapi.MsgGet:                (*request).getMsg,
	jsapi.MsgDelete:             (*request).deleteMsg,
	jsapi.ConsumerCreate:        (*request).createConsumer,
	jsapi.ConsumerDurableCreate: (*request).createConsumer,
	jsapi.ConsumerNames:         (*request).consumerNames,
	jsapi.ConsumerList:          (*request).listConsumers,
	jsapi.ConsumerInfoCall:      (*request).consumerInfo,
	jsapi.ConsumerDelete:        (*request).deleteConsumer,
	jsapi.ConsumerPauseCall:     (*request).pauseConsumer,
	jsapi.ConsumerUnpin:         (*request).unpinConsumer,
	jsapi.ConsumerReset:         (*request).resetConsumer,
}

// start executes the call, or makes it wait for earlier ones that the servers have to agree on.
func (r *request) start() {
	s := r.svc
	if !jsapi.ServesLevel(wire.Field(r.msg.Header, jsapi.HdrRequiredAPILevel)) {
		r.fail(jsapi.ErrRequiredApiLevel)
		return
	}
	g := s.group()
	if g == nil {
		r.serve()
		return
	}
	if !isStreamCall(r.to) && g.IsLeader() && s.arrived.repeats(g.LedSince(), r) {
		r.drop()
		return
	}
	if p := s.Partition([]byte(r.to.Stream)); p != nil && isStreamCall(r.to) && !r.counted {
		r.counted = true
		if s.arrived.repeats(p.LedSince(), r) {
			r.drop()
			return
		}
	}
	if !proposingCalls[r.to.Call] {
		r.serve()
	} else if !s.queue.add(s.Env.Tasks, func() { r.contain(r.serve) }) {
		r.fail(jsapi.ErrClusterNotAvail)
	}
}

// serve executes the call.
func (r *request) serve() {
	s, to := r.svc, r.to
	do, inCluster := calls[to.Call], clusterCalls[to.Call]
	g := s.group()
	switch {
	case r.superseded != nil && r.superseded():
		r.fail(jsapi.ErrClusterNotAvail)
	case to.Call == jsapi.AccountPurge:
		r.purgeAccount()
	case inCluster != nil && g != nil && (systemCalls[to.Call] || s.serves()):
		inCluster(clusterRequest{r, g})
	case !s.serves():
		r.fail(jsapi.ErrNotEnabledForAccount)
	case inCluster != nil:
		r.fail(jsapi.ErrClusterRequired)
	case do == nil:
		r.fail(jsapi.ErrStreamGeneral.With(to.Call.String() + " is not served by this version of dunlin"))
	default:
		do(r)
	}
}

func (r *request) head(err *jsapi.Error) jsapi.Response {
	return jsapi.Response{Type: r.to.Call.ResponseType(), Error: err}
}

// answer sends the response, and publishes the audit event.
func (r *request) answer(v any) {
	text := jsapi.Encode(v)
	r.audit(text)
	r.reply(text)
}

// reply publishes the response. A stream's loop does that itself, so that a client that creates a consumer gets the
// response before the first message.
func (r *request) reply(text []byte) {
	if !isOwn(r) {
		r.svc.counts.total.Add(1)
	}
	r.svc.counts.open.Add(-1)
	if r.msg.Reply == "" {
		return // the client did not ask for a response
	}
	if p := r.loop; p != nil {
		p.Reply([]byte(r.msg.Reply), r.header, text)
		return
	}
	r.svc.Client.Publish(r.msg.Reply, "", r.header, text)
}

// success responds to a call that returns nothing.
func (r *request) success() { r.answer(&jsapi.Done{Response: r.head(nil), Success: true}) }

// drop ends a call that another server answers.
func (r *request) drop() { r.svc.counts.open.Add(-1) }

// fail responds with an error, in the format of the call's responses.
func (r *request) fail(err *jsapi.Error) {
	if !isOwn(r) {
		r.svc.counts.errors.Add(1)
	}
	head := r.head(err)
	switch r.to.Call {
	case jsapi.StreamInfoCall:
		r.answer(&jsapi.StreamInfoResponse{Response: head})
	case jsapi.StreamPurge:
		r.answer(&jsapi.PurgeResponse{Response: head})
	case jsapi.StreamNames:
		r.answer(&jsapi.StreamNamesResponse{Response: head})
	case jsapi.StreamList:
		r.answer(&jsapi.StreamListResponse{Response: head, Streams: []*jsapi.StreamInfo{}})
	case jsapi.ConsumerNames:
		r.answer(&jsapi.ConsumerNamesResponse{Response: head, Consumers: []string{}})
	case jsapi.ConsumerList:
		r.answer(&jsapi.ConsumerListResponse{Response: head, Consumers: []*jsapi.ConsumerInfo{}})
	case jsapi.ConsumerPauseCall:
		r.answer(&jsapi.PauseResponse{Response: head})
	case jsapi.ConsumerReset:
		r.answer(&jsapi.ResetResponse{Response: head})
	default:
		r.answer(head)
	}
}

// decode parses the request's body. If it is invalid, it sends an error and returns false.
func (r *request) decode(into any) bool {
	if err := jsapi.Decode(r.msg.Payload, into, r.svc.api.Strict); err != nil {
		r.fail(err)
		return false
	}
	return true
}

// headerUint returns a header of the request; 0 if it is missing or not a number.
func (r *request) headerUint(field string) uint64 {
	n, _ := strconv.ParseUint(string(wire.Field(r.msg.Header, field)), 10, 64)
	return n
}

// decodeOptional parses a request whose body is optional. Anything that is not JSON counts as missing, as with
// nats-server.
func (r *request) decodeOptional(into any) bool {
	if body := bytes.TrimSpace(r.msg.Payload); len(body) == 0 || body[0] != '{' {
		return true
	}
	return r.decode(into)
}

// requireEmpty refuses a body for calls that have none. An object without fields counts as no body.
func (r *request) requireEmpty() bool {
	if !jsapi.EmptyBody(r.msg.Payload) {
		r.fail(jsapi.ErrNotEmptyRequest)
		return false
	}
	return true
}

// partition returns the stream that the subject names, or responds that it does not exist.
func (r *request) partition() *partition.Partition {
	p := r.svc.Partition([]byte(r.to.Stream))
	if p == nil {
		r.fail(jsapi.ErrStreamNotFound)
	}
	return p
}

// on continues the request in the loop of a partition that this server leads. A call that only reads commits nothing, so
// it first finds out whether another server has taken over. askLeader needs no such proof: it names a revision.
func (r *request) on(p *partition.Partition, run func(partition.Handle)) {
	log := p.Log()
	if log == nil || !idempotent[r.to.Call] || r.headerUint(hdrStreamID) != 0 || (*consensus.Lease)(log).Holds(log.Term()) {
		r.enqueue(p, run)
		return
	}
	r.afterRead(log, func() { r.enqueue(p, run) })
}

// afterRead calls then once this server has everything that was committed before. then must not wait.
func (r *request) afterRead(log *consensus.Log, then func()) {
	log.Read(func(ok bool) {
		if ok {
			then()
		} else {
			r.fail(jsapi.ErrClusterNotAvail)
		}
	})
}

// enqueue passes the request to the loop, or to the next leader.
func (r *request) enqueue(p *partition.Partition, run func(partition.Handle)) {
	r.loop = p
	p.OnLeader(r.who, run, func(why *jsapi.Error, retry bool) {
		if !retry || !waitsForLeader(r.to, len(r.msg.Reply), r.msg.Header) {
			r.fail(why)
			return
		}
		r.loop = nil
		r.awaitReplica(p) // this server is handing over
	})
}

// onLatest is on for requests that have to see everything that was acknowledged before, on any server.
func (r *request) onLatest(p *partition.Partition, run func(partition.Handle)) {
	log := p.Log()
	if log == nil {
		r.on(p, run)
		return
	}
	r.afterRead(log, func() {
		r.loop = p
		p.OnReplica(r.who, run, r.fail)
	})
}

// withConsumer continues the request in the loop, with the consumer that its subject names.
func (r *request) withConsumer(run func(h partition.Handle, c *partition.Consumer)) {
	p := r.partition()
	if p == nil {
		return
	}
	r.on(p, func(h partition.Handle) {
		h.InTurn(r.to.Consumer, func() {
			if c := h.Consumer(r.to.Consumer); c != nil {
				run(h, c)
			} else {
				r.fail(jsapi.ErrConsumerNotFound)
			}
		}, r.fail)
	})
}

// audit publishes the request and its response, if a client subscribes to that.
func (r *request) audit(response []byte) {
	s := r.svc
	if isOwn(r) || !s.Listens(jsapi.SubjectAPIAudit) {
		return
	}
	a := jsapi.APIAudit{
		Event: partition.NewEvent(jsapi.TypeAPIAudit), Server: s.Env.Server, Subject: r.msg.Subject,
		Request: string(r.msg.Payload), Response: string(response), Domain: s.Env.Domain, Client: r.requesterInfo(),
	}
	s.Client.Publish(jsapi.SubjectAPIAudit, "", nil, jsapi.Encode(&a))
}

// isOwn reports whether a server made the call, with askLeader, in order to answer one of a client.
func isOwn(r *request) bool {
	_, server := r.who.(sublist.PeerSink)
	return (server || local.IsOrigin(r.who)) && r.to.Call == jsapi.StreamInfoCall && r.headerUint(hdrStreamID) != 0
}

// requesterInfo describes the requester, for events.
func (r *request) requesterInfo() jsapi.EventClient {
	if from, ok := r.who.(broker.Requestor); ok {
		return json.RawMessage(from.RequestInfo(nil, broker.Full, ""))
	}
	return nil
}

// later sends a response once other servers have answered. It does not block other calls.
func (r *request) later(answer func(ctx context.Context)) {
	if r.svc.Env.Net == nil {
		answer(r.svc.Env.Tasks.Context())
		return
	}
	if !r.svc.Env.Tasks.Go("ask other servers", func(ctx context.Context) { r.contain(func() { answer(ctx) }) }) {
		r.fail(jsapi.ErrClusterNotAvail)
	}
}

// refusalOf is the error for a client whose command was refused.
func refusalOf(err error, otherwise *jsapi.Error) *jsapi.Error {
	var known *jsapi.Error
	switch {
	case errors.As(err, &known):
		return known
	case errors.Is(err, metagroup.ErrNoQuorum):
		return jsapi.ErrClusterNotAvail
	}
	return otherwise.With(err)
}
