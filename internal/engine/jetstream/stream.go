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
	"dunlin/internal/proto/wire"
)

// Partition is one replicated log of a stream on this server, with everything that serves it. Each of its parts has a
// single job. Unless a part says otherwise, only the loop may use it.
type Partition struct {
	env    *Env
	Tenant *Tenant
	ID     journal.ID
	Name   string

	// Any goroutine may use these fields.
	assignment atomic.Pointer[Assignment]
	Usage      Usage
	leads      atomic.Bool                   // whether this server is the leader
	log        atomic.Pointer[consensus.Log] // nil if the stream is not replicated
	ledSince   atomic.Int64                  // Unix time in ns; 0 while another server leads
	ledIn      atomic.Uint64                 // the last term in which this server led
	settledAt  atomic.Uint64                 // the revision of the assignment whose replicas the group has, plus one
	fault      atomic.Pointer[jsapi.Error]   // the error that has stopped the partition
	deadline   Deadline                      // belongs to the scheduler

	replica *replica.Replica
	leader  *leader      // nil while another server leads, and after the partition has ended
	ended   *jsapi.Error // why the partition no longer does anything
	startup startupWork

	subs         ingestSubs
	inbox        inbox
	batching     batching
	loop         loop
	out          outbox
	reader       reader
	directGets   directGets
	settings     settings
	checkpointer checkpointer
	snapshots    snapshots
	auditor      auditor
	advisories   advisories
}

// replicaHost combines the parts of a partition that its replica and its log call.
type replicaHost struct {
	*Partition
	*inbox
	*checkpointer
	*snapshots
}

// connectParts gives each part its partition.
func (p *Partition) connectParts() *Partition {
	p.inbox.p, p.batching.p, p.loop.p, p.out.p, p.reader.p, p.directGets.p = p, p, p, p, p, p
	p.settings.p, p.checkpointer.p, p.snapshots.p, p.auditor.p, p.advisories.p = p, p, p, p, p
	p.inbox.drained.L, p.inbox.woken.L = &p.inbox.mu, &p.inbox.mu
	return p
}

// Assignment is what the catalog or the metadata says about the partition.
func (p *Partition) Assignment() *Assignment { return p.assignment.Load() }

// Log is the partition's Raft group, or nil if the journal is its log.
func (p *Partition) Log() *consensus.Log { return p.log.Load() }

// IsLeader reports whether this server leads the partition.
func (p *Partition) IsLeader() bool { return p.leads.Load() }

// LedSince is when this server began to lead, as a Unix time in ns; 0 while it does not lead.
func (p *Partition) LedSince() int64 { return p.ledSince.Load() }

// Fault is the error that has stopped the partition, or nil.
func (p *Partition) Fault() *jsapi.Error { return p.fault.Load() }

// Durable reports whether the partition has files.
func (p *Partition) Durable() bool { return p.replica.Durable() }

// Refused is how many publishes this server has answered with an error.
func (p *Partition) Refused() uint64 { return p.out.refused.Load() }

// LoggedRevision is the revision of the settings in the log, when the leader last checked.
func (p *Partition) LoggedRevision() uint64 { return p.settings.loggedRevision.Load() }

func (p *Partition) Deadline() *Deadline { return &p.deadline }

// outbox publishes what a partition sends to clients. It reuses its buffers, so a message costs no allocation.
type outbox struct {
	p       *Partition
	pub     *broker.Publisher // nil while the partition is idle
	refused atomic.Uint64     // how many publishes were answered with an error; any goroutine may read it
	prefix  []byte            // the text with which every acknowledgement begins
	acks    []byte            // acknowledgements that wait for more to the same client
	replies jsapi.Replies
	scratch []byte
	tail    []byte
}

// refuse tells a publisher that a message was not stored.
func (out *outbox) refuse(reply []byte, err *jsapi.Error) {
	out.refused.Add(1)
	out.send(reply, nil, nil, jsapi.Encode(&jsapi.PubAckResponse{Error: err, PubAck: &jsapi.PubAck{Stream: out.p.Name}}))
}

// storeError is the error for clients if the log does not accept a command.
func (e *Env) storeError(err error) *jsapi.Error {
	return jsapi.ErrStreamStoreFailed.With(e.publicText(err))
}

// publicText converts err for clients: it hides the path of the server's files.
func (e *Env) publicText(err error) string {
	return strings.ReplaceAll(err.Error(), e.Dir+string(filepath.Separator), "")
}

// Do implements replica.Host.
func (p *Partition) Do(run func()) {
	p.enqueue(nil, op{run: run, refuse: func(*jsapi.Error) { run() }})
}

// Changed implements replica.Host.
func (p *Partition) Changed(before, now replica.State, err error) {
	switch now {
	case replica.Active, replica.ReadOnly:
		p.checkpointer.idleUntil = 0
		p.checkpointer.idleDetail.Store(nil)
	case replica.Offline:
		if before != replica.Opening { // otherwise, the caller gets the error
			p.env.Log.Error(fmt.Sprintf("Stream %q of account %q is offline: %v", p.Name, p.Tenant.Account.Name, err))
		}
		p.ended = jsapi.ErrStreamOfflineReason.With(p.env.publicText(err))
		p.fault.Store(p.ended)
		p.env.scheduler.Set(p, 0)
		if p.Replicated() && (replica.IsDamage(err) || errors.Is(err, errDiffers)) {
			p.env.Tasks.Go("repair", p.snapshots.repair)
		}
	}
}

// setTerm makes the stream lead in a term, or follow if the term is 0.
func (p *Partition) setTerm(term uint64) {
	p.stepDown(consumer.LeadershipChange, jsapi.ErrClusterNotAvail)
	if term > 0 {
		p.ledIn.Store(term)
		p.ledSince.Store(time.Now().UnixNano())
	}
	if was := p.leads.Swap(term > 0); term > 0 && p.ended == nil {
		p.becomeLeader(term)
		p.advisories.lostAt.Store(0)
		p.advisories.streamLeader()
	} else if p.ledSince.Store(0); was && term == 0 {
		p.advisories.lostAt.Store(p.now())
	}
	if p.Replicated() {
		if p.settings.apply(); term == 0 {
			p.subscribe(nil)
		}
	}
}

// freeze stops a stream whose log has failed: nothing changes until the server is restarted, but messages can still be
// read.
func (p *Partition) freeze(err error) {
	if !errors.Is(err, journal.ErrClosed) { // otherwise the server is shutting down
		p.env.Log.Error(fmt.Sprintf("Stream %q of account %q is read-only until the server is restarted: %v", p.Name, p.Tenant.Account.Name, err))
	}
	why := p.env.storeError(err)
	p.fault.Store(why)
	p.replica.Fail(err)
	if l := p.leader; l != nil {
		l.refuseProposals(why)
		l.endSources()
	}
	p.loop.finishBatch(0)
	p.replica.DelayErasing(why)
}

// close closes a stream whose account may no longer use it. Afterwards, its files contain everything from the log.
func (p *Partition) close(why *jsapi.Error) error {
	p.stepDown(consumer.LeadershipChange, why)
	p.ended = why
	p.env.scheduler.Set(p, 0)
	p.Tenant.Count(&p.Usage, p.Assignment().Config, 0, 0)
	err := p.replica.Close()
	if err != nil {
		p.env.Log.Warn(fmt.Sprintf("Stream %q was not closed cleanly: %v", p.Name, err))
	}
	return err
}

// Reconfigure changes the configuration of a partition outside a cluster, and returns when the change is in force.
func (p *Partition) Reconfigure(a *Assignment) error {
	if err := p.settings.configure(a.Config, journal.Control); err != nil {
		return err
	}
	p.assignment.Store(a)
	p.batching.allow(a.Config)
	p.serve(a.Config)
	return nil
}

// Reassign passes a new revision from the metadata to the partition. Its leader proposes the settings.
func (p *Partition) Reassign(a *Assignment) {
	p.assignment.Store(a)
	if l := p.Log(); l != nil {
		l.Locate(a.Locations())
	}
	p.Do(p.settings.apply)
}

// Checkpoint starts a checkpoint, or calls stopped if the partition can no longer write one.
func (p *Partition) Checkpoint(stopped func()) {
	p.enqueue(nil, op{run: func() { p.replica.Checkpoint() }, refuse: func(*jsapi.Error) { stopped() }, anywhere: true})
}

// Close closes a partition that no client has used, even if it is offline.
func (p *Partition) Close() (err error) {
	end := func() { err = p.close(jsapi.ErrNotEnabledForAccount) }
	p.ask(end, func(*jsapi.Error) { end() })
	return err
}

// Delete ends a partition whose stream was deleted, and removes its data.
func (p *Partition) Delete() {
	p.unsubscribe()
	p.ask(p.delete, func(*jsapi.Error) { p.delete() })
}

// delete ends a deleted stream, and removes its data. It runs in the loop.
func (p *Partition) delete() {
	if l := p.leader; l != nil {
		for _, c := range l.consumers() {
			if !c.Saved.Config.Direct {
				p.Tenant.adviseConsumer("delete", c)
			}
		}
		l.deleteSources()
	}
	p.stepDown(consumer.ConsumerDeleted, jsapi.ErrStreamNotFound)
	p.ended = jsapi.ErrStreamNotFound
	p.env.scheduler.Set(p, 0)
	p.out.pub.FlushAll()
	p.Tenant.Count(&p.Usage, p.Assignment().Config, 0, 0)
	if err := p.replica.Delete(); err != nil {
		p.env.Log.Warn(fmt.Sprintf("Files of the deleted stream %q are left behind: %v", p.Name, err))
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
		at = append(at, p.env.addresses(subj)...)
	}
	p.subs.set(p, at)
	p.Tenant.Account.Tell(false)
}

// unsubscribe stops the stream from receiving messages.
func (p *Partition) unsubscribe() {
	p.subs.mu.Lock()
	p.subs.stopped = true
	p.subs.mu.Unlock()
	p.subscribe(nil)
	p.directGets.stop()
}

// resubscribe undoes unsubscribe.
func (p *Partition) resubscribe() {
	p.subs.mu.Lock()
	p.subs.stopped = false
	p.subs.mu.Unlock()
	p.directGets.mu.Lock()
	p.directGets.stopped = false
	p.directGets.mu.Unlock()
	p.subscribe(p.Assignment().Config.Subjects)
	p.directGets.updateSubs()
}

func (t *ingestSubs) set(p *Partition, subjects []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped {
		subjects = nil
	}
	account, old := p.Tenant.Account, t.subs
	t.subs = nil
	for _, subj := range subjects {
		if i := slices.IndexFunc(old, func(sub *sublist.Sub) bool { return sub.Subject() == subj }); i >= 0 {
			t.subs = append(t.subs, old[i])
			old = slices.Delete(old, i, i+1)
			continue
		}
		sub := sublist.NewSub(&p.inbox, []byte(subj), nil, nil)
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
		p.Do(p.settings.apply)
		return
	}
	p.subscribe(c.Subjects)
	p.directGets.updateSubs()
	p.enqueue(nil, op{run: func() { p.leader.startSources(c) }, refuse: func(*jsapi.Error) {}})
}

func (p *Partition) now() int64 { return p.env.Clock.Now() }

// republish publishes stored messages again, as configured.
func (l *leader) republish(out *stream.Outcome) {
	for i := range out.Republish {
		r := &out.Republish[i]
		h := wire.OpenHeader(l.p.out.scratch[:0], r.Message.Header, nil)
		h = appendField(h, jsapi.HdrStream, l.p.Name)
		h = appendField(h, jsapi.HdrSubject, r.Message.Subject)
		h = appendField(h, jsapi.HdrSeq, strconv.FormatUint(r.Message.Seq, 10))
		h = appendField(h, jsapi.HdrTimeStamp, time.Unix(0, r.Message.Time).UTC().Format(time.RFC3339Nano))
		h = appendField(h, jsapi.HdrLastSeq, strconv.FormatUint(r.Last, 10))
		body := r.Message.Body
		if l.replica.Machine.Config().Republish.HeadersOnly {
			h = appendField(h, jsapi.HdrMsgSize, strconv.Itoa(len(body)))
			body = nil
		}
		l.p.out.scratch = append(h, "\r\n"...)
		l.p.out.send(r.To, nil, l.p.out.scratch, body)
	}
}

func (out *outbox) setPrefix() {
	out.prefix = append(out.prefix[:0], `{"stream":"`...)
	out.prefix = append(out.prefix, out.p.Name...)
	if d := out.p.env.Domain; d != "" {
		out.prefix = append(append(out.prefix, `","domain":"`...), d...)
	}
	out.prefix = append(out.prefix, `","seq":`...)
}
