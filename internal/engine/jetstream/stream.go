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

// Stream is one stream of an account.
type Stream struct {
	engine    *Engine
	tenant    *tenant
	id        journal.ID
	name      string
	entry     atomic.Pointer[entry]
	taking    taking
	giving    giving
	used      usage
	leads     atomic.Bool                      // whether this server leads it
	log       atomic.Pointer[consensus.Log]    // nil if the stream is not replicated
	ledSince  atomic.Int64                     // Unix time in ns; 0 while another server leads it
	lostAt    atomic.Int64                     // when it stopped leading, until another server leads or that is reported
	ledIn     atomic.Uint64                    // the last term in which this server led
	settledAt atomic.Uint64                    // the revision of the entry whose replicas the group has, plus one
	ledWith   atomic.Uint64                    // the revision of the settings in the log, when the leader last checked
	fault     atomic.Pointer[jsapi.Error]      // that has stopped it, for goroutines other than its loop
	refused   atomic.Uint64                    // publishes that this server answered with an error
	asleep    atomic.Pointer[sysapi.JszStream] // the details of an idle stream, so that monitoring does not open its files

	inbox   inbox
	arrived arrivedCalls
	asked   atomic.Int64 // bytes of waiting direct gets
	drained sync.Cond
	again   sync.Cond // wakes the waiting loop
	due     date      // for the wheel

	// Only the loop may use the following fields.
	replica    *replica.Replica
	leader     *leader      // nil while another server leads, and after the stream has ended
	ended      *jsapi.Error // why the stream no longer does anything
	pub        *broker.Publisher
	work       work
	ops        []op
	batches    uint64 // number of the last one that was applied, like all before it
	lastPassed uint64 // number of the last one that was applied or refused
	saveAt     int64  // not earlier, because the last checkpoint has failed
	worked     int64  // when there was last something to do
	handOverAt int64  // not earlier: something in the files is damaged
	restUntil  int64  // when the machine has something to do; 0: never
	planned    int64  // when the wheel will wake the stream
	toDo       unfinished
	tally      tally  // of the replicas, if this server leads
	question   *audit // from the leader; nil if it was answered
	answered   uint64 // index of the last answer; 0 after a copy

	prefix  []byte // of acknowledgements
	acks    []byte // waiting for more to the same client
	scratch []byte
	replies jsapi.Replies
	tail    []byte
}

func (s *Stream) date() *date { return &s.due }

// refuse tells a publisher that a message was not stored.
func (s *Stream) refuse(reply []byte, err *jsapi.Error) {
	s.refused.Add(1)
	s.send(reply, nil, nil, marshal(&jsapi.PubAckResponse{Error: err, PubAck: &jsapi.PubAck{Stream: s.name}}))
}

// refusal is the error for clients if the log does not accept a command.
func (e *Engine) refusal(err error) *jsapi.Error {
	return jsapi.ErrStreamStoreFailed.With(e.outward(err))
}

// outward converts err for clients: it hides the path of the server's files.
func (e *Engine) outward(err error) string {
	return strings.ReplaceAll(err.Error(), e.o.Dir+string(filepath.Separator), "")
}

// Do implements replica.Host.
func (s *Stream) Do(run func()) {
	s.enqueue(nil, op{run: run, refuse: func(*jsapi.Error) { run() }})
}

// Changed implements replica.Host.
func (s *Stream) Changed(before, now replica.State, err error) {
	switch now {
	case replica.Active, replica.ReadOnly:
		s.restUntil = 0
		s.asleep.Store(nil)
	case replica.Offline:
		if before != replica.Opening { // otherwise, the caller gets the error
			s.engine.log.Error(fmt.Sprintf("Stream %q of account %q is offline: %v", s.name, s.tenant.account.Name, err))
		}
		s.ended = jsapi.ErrStreamOfflineReason.With(s.engine.outward(err))
		s.fault.Store(s.ended)
		s.engine.wheel.wake(s, 0)
		if s.replicated() && (replica.IsDamage(err) || errors.Is(err, errDiffers)) {
			s.engine.tasks.Go("repair", s.repair)
		}
	}
}

// obey makes the stream lead in a term, or follow if the term is 0.
func (s *Stream) obey(term uint64) {
	s.follow(consumer.LeadershipChange, jsapi.ErrClusterNotAvail)
	if s.arrived.clear(); term > 0 {
		s.ledIn.Store(term)
		s.ledSince.Store(time.Now().UnixNano())
	}
	if was := s.leads.Swap(term > 0); term > 0 && s.ended == nil {
		s.lead(term)
		s.lostAt.Store(0)
		s.tellLeader()
	} else if s.ledSince.Store(0); was && term == 0 {
		s.lostAt.Store(s.now())
	}
	if s.replicated() {
		if s.takeSettings(); term == 0 {
			s.subscribe(nil)
		}
	}
}

// freeze stops a stream whose log has failed: nothing changes until the server is restarted, but messages can still be
// read.
func (s *Stream) freeze(err error) {
	if !errors.Is(err, journal.ErrClosed) { // otherwise the server is shutting down
		s.engine.log.Error(fmt.Sprintf("Stream %q of account %q is read-only until the server is restarted: %v", s.name, s.tenant.account.Name, err))
	}
	why := s.engine.refusal(err)
	s.fault.Store(why)
	s.replica.Fail(err)
	if l := s.leader; l != nil {
		l.refuseFlights(why)
		l.endSources()
	}
	s.passed(0)
	s.replica.DelayErasing(why)
}

// close closes a stream whose account may no longer use it. Afterwards, its files contain everything from the log.
func (s *Stream) close(why *jsapi.Error) error {
	s.follow(consumer.LeadershipChange, why)
	s.ended = why
	s.engine.wheel.wake(s, 0)
	s.holds(0, 0)
	err := s.replica.Close()
	if err != nil {
		s.engine.log.Warn(fmt.Sprintf("Stream %q was not closed cleanly: %v", s.name, err))
	}
	return err
}

// delete ends a deleted stream, and removes its data. It runs in the loop.
func (s *Stream) delete() {
	if l := s.leader; l != nil {
		for _, c := range l.consumers() {
			if !c.Saved.Config.Direct {
				s.tenant.consumerAction("delete", c)
			}
		}
		l.deleteSources()
	}
	s.follow(consumer.ConsumerDeleted, jsapi.ErrStreamNotFound)
	s.ended = jsapi.ErrStreamNotFound
	s.engine.wheel.wake(s, 0)
	s.pub.FlushAll()
	s.holds(0, 0)
	if err := s.replica.Delete(); err != nil {
		s.engine.log.Warn(fmt.Sprintf("Files of the deleted stream %q are left behind: %v", s.name, err))
	}
}

// taking holds the subscriptions by which a stream receives messages. An update may happen while the server is
// stopping.
type taking struct {
	mu   sync.Mutex
	subs []*sublist.Sub
	over bool
}

// subscribe makes the stream receive messages of exactly these subjects. Subjects that were already there have no gap.
func (s *Stream) subscribe(subjects []string) {
	var at []string
	for _, subj := range subjects {
		at = append(at, s.engine.addresses(subj)...)
	}
	s.taking.change(s, at)
	s.tenant.account.Tell(false)
}

// unsubscribe stops the stream from receiving messages.
func (s *Stream) unsubscribe() {
	s.taking.mu.Lock()
	s.taking.over = true
	s.taking.mu.Unlock()
	s.subscribe(nil)
	s.giving.stop(s)
}

// resubscribe undoes unsubscribe.
func (s *Stream) resubscribe() {
	s.taking.mu.Lock()
	s.taking.over = false
	s.taking.mu.Unlock()
	s.giving.mu.Lock()
	s.giving.over = false
	s.giving.mu.Unlock()
	s.subscribe(s.entry.Load().Config.Subjects)
	s.giveDirect()
}

func (t *taking) change(s *Stream, subjects []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.over {
		subjects = nil
	}
	account, old := s.tenant.account, t.subs
	t.subs = nil
	for _, subj := range subjects {
		if i := slices.IndexFunc(old, func(sub *sublist.Sub) bool { return sub.Subject() == subj }); i >= 0 {
			t.subs = append(t.subs, old[i])
			old = slices.Delete(old, i, i+1)
			continue
		}
		sub := sublist.NewSub(s, []byte(subj), nil, nil)
		t.subs = append(t.subs, sub)
		account.Subscribe(sub)
	}
	for _, sub := range old {
		account.Unsubscribe(sub)
	}
}

// serve makes the stream receive messages according to its configuration.
func (s *Stream) serve(c *jsapi.StreamConfig) {
	if s.replicated() {
		s.Do(s.takeSettings)
		return
	}
	s.subscribe(c.Subjects)
	s.giveDirect()
	s.enqueue(nil, op{run: func() { s.leader.copyFrom(c) }, refuse: func(*jsapi.Error) {}})
}

func (s *Stream) now() int64 { return s.engine.clock.now() }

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

func (s *Stream) setPrefix() {
	s.prefix = append(s.prefix[:0], `{"stream":"`...)
	s.prefix = append(s.prefix, s.name...)
	if d := s.engine.o.Domain; d != "" {
		s.prefix = append(append(s.prefix, `","domain":"`...), d...)
	}
	s.prefix = append(s.prefix, `","seq":`...)
}
