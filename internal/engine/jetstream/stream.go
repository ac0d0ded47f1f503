package jetstream

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/core/consumer"
	"dunlin/internal/core/stream"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Partition is one stream of an account.
type Partition struct {
	engine         *Engine
	tenant         *tenant
	id             journal.ID
	name           string
	assignment     atomic.Pointer[Assignment]
	subs           ingestSubs
	directGets     directGets
	used           usage
	leads          atomic.Bool                      // whether this server leads it
	log            atomic.Pointer[consensus.Log]    // nil if the stream is not replicated
	ledSince       atomic.Int64                     // Unix time in ns; 0 while another server leads it
	lostAt         atomic.Int64                     // when it stopped leading, until another server leads or that is reported
	ledIn          atomic.Uint64                    // the last term in which this server led
	settledAt      atomic.Uint64                    // the revision of the entry whose replicas the group has, plus one
	loggedRevision atomic.Uint64                    // the revision of the settings in the log, when the leader last checked
	fault          atomic.Pointer[jsapi.Error]      // that has stopped it, for goroutines other than its loop
	refused        atomic.Uint64                    // publishes that this server answered with an error
	idleDetail     atomic.Pointer[sysapi.JszStream] // the details of an idle stream, so that monitoring does not open its files

	inbox       inbox
	arrived     arrivedCalls
	directBytes atomic.Int64 // bytes of waiting direct gets
	drained     sync.Cond
	woken       sync.Cond // wakes the waiting loop
	deadline    Deadline  // for the wheel

	// Only the loop may use the following fields.
	replica      *replica.Replica
	leader       *leader      // nil while another server leads, and after the stream has ended
	ended        *jsapi.Error // why the stream no longer does anything
	pub          *broker.Publisher
	work         work
	ops          []op
	appliedBatch uint64 // number of the last one that was applied, like all before it
	lastBatch    uint64 // number of the last one that was applied or refused
	saveAt       int64  // not earlier, because the last checkpoint has failed
	lastWork     int64  // when there was last something to do
	handOverAt   int64  // not earlier: something in the files is damaged
	idleUntil    int64  // when the machine has something to do; 0: never
	planned      int64  // when the wheel will wake the stream
	startup      startupWork
	tally        auditTally // of the replicas, if this server leads
	pendingAudit *audit     // from the leader; nil if it was answered
	answered     uint64     // index of the last answer; 0 after a copy

	prefix  []byte // of acknowledgements
	acks    []byte // waiting for more to the same client
	scratch []byte
	replies jsapi.Replies
	tail    []byte
}

func (p *Partition) Deadline() *Deadline { return &p.deadline }

// refuse tells a publisher that a message was not stored.
func (p *Partition) refuse(reply []byte, err *jsapi.Error) {
	p.refused.Add(1)
	p.send(reply, nil, nil, marshal(&jsapi.PubAckResponse{Error: err, PubAck: &jsapi.PubAck{Stream: p.name}}))
}

// refusal is the error for clients if the log does not accept a command.
func (e *Engine) refusal(err error) *jsapi.Error {
	return jsapi.ErrStreamStoreFailed.With(e.publicText(err))
}

// publicText converts err for clients: it hides the path of the server's files.
func (e *Engine) publicText(err error) string {
	return strings.ReplaceAll(err.Error(), e.o.Dir+string(filepath.Separator), "")
}

// Do implements replica.Host.
func (p *Partition) Do(run func()) {
	p.enqueue(nil, op{run: run, refuse: func(*jsapi.Error) { run() }})
}

// Changed implements replica.Host.
func (p *Partition) Changed(before, now replica.State, err error) {
	switch now {
	case replica.Active, replica.ReadOnly:
		p.idleUntil = 0
		p.idleDetail.Store(nil)
	case replica.Offline:
		if before != replica.Opening { // otherwise, the caller gets the error
			p.engine.log.Error(fmt.Sprintf("Stream %q of account %q is offline: %v", p.name, p.tenant.account.Name, err))
		}
		p.ended = jsapi.ErrStreamOfflineReason.With(p.engine.publicText(err))
		p.fault.Store(p.ended)
		p.engine.scheduler.Set(p, 0)
		if p.Replicated() && (replica.IsDamage(err) || errors.Is(err, errDiffers)) {
			p.engine.tasks.Go("repair", p.repair)
		}
	}
}

// setTerm makes the stream lead in a term, or follow if the term is 0.
func (p *Partition) setTerm(term uint64) {
	p.stepDown(consumer.LeadershipChange, jsapi.ErrClusterNotAvail)
	if p.arrived.clear(); term > 0 {
		p.ledIn.Store(term)
		p.ledSince.Store(time.Now().UnixNano())
	}
	if was := p.leads.Swap(term > 0); term > 0 && p.ended == nil {
		p.becomeLeader(term)
		p.lostAt.Store(0)
		p.adviseLeader()
	} else if p.ledSince.Store(0); was && term == 0 {
		p.lostAt.Store(p.now())
	}
	if p.Replicated() {
		if p.applySettings(); term == 0 {
			p.subscribe(nil)
		}
	}
}

// freeze stops a stream whose log has failed: nothing changes until the server is restarted, but messages can still be
// read.
func (p *Partition) freeze(err error) {
	if !errors.Is(err, journal.ErrClosed) { // otherwise the server is shutting down
		p.engine.log.Error(fmt.Sprintf("Stream %q of account %q is read-only until the server is restarted: %v", p.name, p.tenant.account.Name, err))
	}
	why := p.engine.refusal(err)
	p.fault.Store(why)
	p.replica.Fail(err)
	if l := p.leader; l != nil {
		l.refuseProposals(why)
		l.endSources()
	}
	p.finishBatch(0)
	p.replica.DelayErasing(why)
}

// close closes a stream whose account may no longer use it. Afterwards, its files contain everything from the log.
func (p *Partition) close(why *jsapi.Error) error {
	p.stepDown(consumer.LeadershipChange, why)
	p.ended = why
	p.engine.scheduler.Set(p, 0)
	p.setUsage(0, 0)
	err := p.replica.Close()
	if err != nil {
		p.engine.log.Warn(fmt.Sprintf("Stream %q was not closed cleanly: %v", p.name, err))
	}
	return err
}

// delete ends a deleted stream, and removes its data. It runs in the loop.
func (p *Partition) delete() {
	if l := p.leader; l != nil {
		for _, c := range l.consumers() {
			if !c.Saved.Config.Direct {
				p.tenant.adviseConsumer("delete", c)
			}
		}
		l.deleteSources()
	}
	p.stepDown(consumer.ConsumerDeleted, jsapi.ErrStreamNotFound)
	p.ended = jsapi.ErrStreamNotFound
	p.engine.scheduler.Set(p, 0)
	p.pub.FlushAll()
	p.setUsage(0, 0)
	if err := p.replica.Delete(); err != nil {
		p.engine.log.Warn(fmt.Sprintf("Files of the deleted stream %q are left behind: %v", p.name, err))
	}
}

// ingestSubs holds the subscriptions by which a stream receives messages. An update may happen while the server is
// stopping.
type ingestSubs struct {
	mu      sync.Mutex
	subs    []*sublist.Sub
	stopped bool
}

// subscribe makes the stream receive messages of exactly these subjects. Subjects that were already there have no gap.
func (p *Partition) subscribe(subjects []string) {
	var at []string
	for _, subj := range subjects {
		at = append(at, p.engine.addresses(subj)...)
	}
	p.subs.set(p, at)
	p.tenant.account.Tell(false)
}

// unsubscribe stops the stream from receiving messages.
func (p *Partition) unsubscribe() {
	p.subs.mu.Lock()
	p.subs.stopped = true
	p.subs.mu.Unlock()
	p.subscribe(nil)
	p.directGets.stop(p)
}

// resubscribe undoes unsubscribe.
func (p *Partition) resubscribe() {
	p.subs.mu.Lock()
	p.subs.stopped = false
	p.subs.mu.Unlock()
	p.directGets.mu.Lock()
	p.directGets.stopped = false
	p.directGets.mu.Unlock()
	p.subscribe(p.assignment.Load().Config.Subjects)
	p.updateDirectSubs()
}

func (t *ingestSubs) set(p *Partition, subjects []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped {
		subjects = nil
	}
	account, old := p.tenant.account, t.subs
	t.subs = nil
	for _, subj := range subjects {
		if i := slices.IndexFunc(old, func(sub *sublist.Sub) bool { return sub.Subject() == subj }); i >= 0 {
			t.subs = append(t.subs, old[i])
			old = slices.Delete(old, i, i+1)
			continue
		}
		sub := sublist.NewSub(p, []byte(subj), nil, nil)
		t.subs = append(t.subs, sub)
		account.Subscribe(sub)
	}
	for _, sub := range old {
		account.Unsubscribe(sub)
	}
}

// serve makes the stream receive messages according to its configuration.
func (p *Partition) serve(c *jsapi.StreamConfig) {
	if p.Replicated() {
		p.Do(p.applySettings)
		return
	}
	p.subscribe(c.Subjects)
	p.updateDirectSubs()
	p.enqueue(nil, op{run: func() { p.leader.startSources(c) }, refuse: func(*jsapi.Error) {}})
}

func (p *Partition) now() int64 { return p.engine.clock.Now() }

// republish publishes stored messages again, as configured.
func (l *leader) republish(out *stream.Outcome) {
	for i := range out.Republish {
		r := &out.Republish[i]
		h := wire.OpenHeader(l.stream.scratch[:0], r.Message.Header, nil)
		h = appendField(h, jsapi.HdrStream, l.stream.name)
		h = appendField(h, jsapi.HdrSubject, r.Message.Subject)
		h = appendField(h, jsapi.HdrSeq, strconv.FormatUint(r.Message.Seq, 10))
		h = appendField(h, jsapi.HdrTimeStamp, time.Unix(0, r.Message.Time).UTC().Format(time.RFC3339Nano))
		h = appendField(h, jsapi.HdrLastSeq, strconv.FormatUint(r.Last, 10))
		body := r.Message.Body
		if l.replica.Machine.Config().Republish.HeadersOnly {
			h = appendField(h, jsapi.HdrMsgSize, strconv.Itoa(len(body)))
			body = nil
		}
		l.stream.scratch = append(h, "\r\n"...)
		l.stream.send(r.To, nil, l.stream.scratch, body)
	}
}

func (p *Partition) setPrefix() {
	p.prefix = append(p.prefix[:0], `{"stream":"`...)
	p.prefix = append(p.prefix, p.name...)
	if d := p.engine.o.Domain; d != "" {
		p.prefix = append(append(p.prefix, `","domain":"`...), d...)
	}
	p.prefix = append(p.prefix, `","seq":`...)
}
