package partition

import (
	"sync/atomic"

	"dunlin/internal/core/stream"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/lookup"
	"dunlin/internal/proto/jsapi"
)

// Handle is a partition as seen from inside its loop. It is valid only in a function that the loop has called: the one
// that received it, and the callbacks of its methods. Replies that are sent from there precede later deliveries.
type Handle struct{ p *Partition }

// OnLeader makes the loop call run, once everything that the same client has published before is applied. If this
// server does not lead the partition by then, or the partition has ended, the loop calls refuse instead. retry then
// reports that another server may take the call.
func (p *Partition) OnLeader(who sublist.Sink, run func(Handle), refuse func(why *jsapi.Error, retry bool)) {
	p.enqueue(who, op{run: func() { run(Handle{p}) }, refuse: func(why *jsapi.Error) {
		refuse(why, why == jsapi.ErrClusterNotAvail && p.ended == nil && p.Log() != nil)
	}})
}

// OnReplica is OnLeader for calls that a follower can execute, too.
func (p *Partition) OnReplica(who sublist.Sink, run func(Handle), refuse func(*jsapi.Error)) {
	p.enqueue(who, op{run: func() { run(Handle{p}) }, refuse: refuse, anywhere: true})
}

// Info returns the stream's info, if this server leads the partition.
func (p *Partition) Info() (info *jsapi.StreamInfo, err *jsapi.Error) {
	p.ask(func() { info = p.info(false) }, func(why *jsapi.Error) { err = why })
	return info, err
}

// HasRevision reports whether this server leads the partition with a revision of its assignment, or a later one. It
// waits for the loop.
func (p *Partition) HasRevision(revision uint64) bool {
	var has atomic.Bool
	p.ask(func() { has.Store(Handle{p}.HasRevision(revision)) }, func(*jsapi.Error) {})
	return has.Load()
}

// Scan calls visit in the loop for the messages from a sequence on, until visit returns false. It returns the sequence
// at which to continue, and the last one in the stream.
func (p *Partition) Scan(from uint64, visit func(*stream.Message) bool) (next, last uint64, err error) {
	err = p.inLoop(func() (err error) {
		if p.ended != nil {
			return p.ended
		}
		next, err = p.replica.Store.Walk(from, func(m *stream.Message, _ []byte) bool { return visit(m) })
		last = p.replica.Store.Last()
		return err
	})
	return next, last, err
}

// Reply publishes a response from the loop. Unlike the methods of a Handle, a function that refuses a call may use it.
func (p *Partition) Reply(subject, header, payload []byte) { p.out.send(subject, nil, header, payload) }

// Config is the configuration that is in force.
func (h Handle) Config() *jsapi.StreamConfig { return h.p.replica.Machine.Config() }

// Info describes the stream. With versioned, its metadata includes the server's version, as in responses about a
// single stream.
func (h Handle) Info(versioned bool) *jsapi.StreamInfo { return h.p.info(versioned) }

// HasRevision reports whether a revision of the assignment, or a later one, is in force.
func (h Handle) HasRevision(revision uint64) bool {
	a := h.p.Assignment()
	return a.Revision >= revision && h.p.settings.inLog(a)
}

// Deleted lists the sequences without a message, from the first message on.
func (h Handle) Deleted() []uint64 {
	list, err := lookup.Deleted(h.p.replica.Store)
	if err != nil {
		h.p.replica.Fence(err)
	}
	return list
}

// Subjects returns one page of the subjects that match filter, with their number of messages.
func (h Handle) Subjects(filter string, offset int) (map[string]uint64, jsapi.Page) {
	return lookup.Subjects(h.p.replica.Store, filter, offset)
}

// GetMsg returns the message that a request asks for, if there is one.
func (h Handle) GetMsg(q *jsapi.MsgGetRequest) (stream.Message, bool, error) {
	return lookup.Find(h.p.replica.Store, q)
}

// DeleteMsg removes a message. With erase, it calls done once the message has been overwritten on the disk.
func (h Handle) DeleteMsg(seq uint64, erase bool, done func(*jsapi.Error)) {
	h.p.leader.removeMsg(seq, erase, done)
}

// Purge removes the messages that a request selects.
func (h Handle) Purge(q jsapi.PurgeRequest, done func(stream.Result)) {
	if err := h.p.leader.purge(&purgeRun{PurgeRequest: q, then: done}); err != nil {
		done(stream.Result{Err: h.p.env.storeError(err)})
	}
}

// StepDown records what the consumers have delivered, and then calls transfer, which makes another server lead. It calls
// closed as soon as further calls go to the next leader.
func (h Handle) StepDown(transfer, closed func()) { h.p.leader.handOverThen(transfer, closed) }

// Consumer returns a consumer by its name, or nil.
func (h Handle) Consumer(name string) *Consumer { return h.p.leader.consumer(name) }

// Consumers returns the consumers that users can see, sorted by name.
func (h Handle) Consumers() []*Consumer { return h.p.leader.visible() }
