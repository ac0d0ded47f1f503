package partition

import (
	"bytes"
	"context"
	"math"
	"sync"
	"time"

	"dunlin/internal/core/mapping"
	"dunlin/internal/core/stream"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/engine/sourcing"
	"dunlin/internal/engine/writers"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// inputBytesMax limits the consumer inputs and batch notes that wait for the loop.
const inputBytesMax = 8 << 20

// batch is the command that collects messages until it is proposed, with the reply subjects of their publishers.
type batch struct {
	command []byte
	within  []byte // the command with a size limit, if the account is nearly full
	n       uint32
	acks    []replyRef // in the order of the messages
	replies []byte
	refused []replyRef // messages that arrived when the inbox was full
	fast    []fastMember
	atomic  []atomicBatch
}

// replyRef locates the reply subject of message n in batch.replies.
type replyRef struct{ n, from, to uint32 }

var batches = sync.Pool{New: func() any { return new(batch) }}

// commandHead is the size of a command without messages.
var commandHead = len(stream.Begin(nil, stream.KindAppend, 0))

// pooledBatchMax is the size of the largest batch that returns to the pool.
const pooledBatchMax = 4 << 20

// commandBytesMax is the size at which a command takes no more messages, so that even the largest one still fits the
// log.
const commandBytesMax = journal.BodyMax / 2

// commandLimit is the size that a command with messages must not exceed, apart from a few bytes of lengths. Without
// replicas, the log decides.
func (in *inbox) commandLimit() int {
	if in.p.Replicated() {
		return consensus.CommandMax - 1<<10
	}
	return math.MaxInt
}

func newBatch() *batch {
	b := batches.Get().(*batch)
	b.command = stream.Begin(b.command[:0], stream.KindAppend, 0)
	return b
}

func (b *batch) free() {
	if cap(b.command)+cap(b.within) > pooledBatchMax {
		return
	}
	clear(b.fast)
	b.n, b.acks, b.replies, b.refused, b.fast, b.atomic = 0, b.acks[:0], b.replies[:0], b.refused[:0], b.fast[:0], b.atomic[:0]
	batches.Put(b)
}

func (b *batch) addReply(n uint32, reply []byte) replyRef {
	from := uint32(len(b.replies))
	b.replies = append(b.replies, reply...)
	return replyRef{n, from, uint32(len(b.replies))}
}

func (b *batch) reply(w replyRef) []byte { return b.replies[w.from:w.to] }

// consumerInput is a client's message to a consumer: an acknowledgement, a request for messages, or an answer to flow
// control. The spans refer to inbox.text.
type consumerInput struct {
	kind                         inputKind
	of                           jsapi.Delivery
	consumer                     *Consumer
	subject, reply, header, body span
}

type inputKind uint8

const (
	ackInput inputKind = iota
	pullInput
	flowInput
)

type span struct{ from, to uint32 }

// commit is a command that the log has committed.
type commit struct {
	at      journal.Position
	body    []byte
	members *consensus.Members // the members of the stream's group from now on; nil: unchanged
}

// inbox holds the work that other goroutines pass to the loop of a stream.
type inbox struct {
	p *Partition

	drained sync.Cond // wakes publishers that were held back
	woken   sync.Cond // wakes the waiting loop

	mu           sync.Mutex
	active       bool // the loop is running, or another goroutine is doing its work
	called       bool // work has arrived since borrowLoop
	waiting      bool // the loop's goroutine is waiting on woken
	ending       bool // the log has been closed, and no longer answers
	flushPending bool // a publisher has promised to flush
	closed       bool
	fence        sublist.Fence // the beginning of the leader's term

	batch           *batch // nil if no messages are waiting
	held            int64  // bytes of messages that were accepted but not applied yet
	inputs          []consumerInput
	text            []byte         // holds the spans of inputs and batch notes
	copies          sourcing.Queue // messages of other streams
	ops             []op
	commits         []commit
	unapplied       consensus.Unapplied  // the memory of commits, including those that the loop has taken
	term            *uint64              // the term in which this server leads, or 0; nil: unchanged
	failed          error                // the log's error, or task.ErrPanic
	known           map[string]*Consumer // the consumers that accept inputs, by name
	interestChanged []*Consumer          // consumers whose deliver subject has gained or lost subscribers
	timerFired      bool
	writers         writers.Recent
}

// op is an API call, or other work, that the loop runs after it has applied the current batch. If the stream has been
// deleted or stopped by then, refuse is called instead, unless it is nil. It is also called if run panics.
type op struct {
	after   uint64
	run     func()
	refuse  func(*jsapi.Error)
	passive bool // for monitoring: it does not keep an idle stream from closing its files
	// anywhere lets a follower run it, too.
	anywhere bool
}

func (o op) isWork() bool { return !o.passive }

// currentBatch returns the batch that is currently collecting messages. The caller holds the inbox's lock.
func (in *inbox) currentBatch() *batch {
	if in.batch == nil {
		in.batch = newBatch()
		in.writers.Batch++
	}
	return in.batch
}

func (in *inbox) put(text []byte) span {
	from := uint32(len(in.text))
	in.text = append(in.text, text...)
	return span{from, uint32(len(in.text))}
}

// Deliver implements sublist.Sink for messages that the stream stores.
func (in *inbox) Deliver(run []wire.Msg, sub *sublist.Sub, b *sublist.Batch) int {
	domain := sub.Subject()[:jsapi.DomainLen(sub.Subject())]
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed || in.fence.Holds(b) {
		return 0
	}
	in.addContained(run, domain)
	if in.held > in.p.env.BufferedBytes/2 {
		b.Behind(in, in.held)
	}
	in.writers.Note(b.Origin)
	in.requestFlush(b)
	return len(run)
}

// addMessages appends run to the current batch, and removes the prefix domain from its subjects. The caller holds mu.
func (in *inbox) addMessages(run []wire.Msg, domain string) {
	p, o := in.p, in.p.env
	w, fast, limit := in.currentBatch(), fastRun{}, in.commandLimit()
	for i := range run {
		m := &run[i]
		size := len(m.Subject) + len(m.Body)
		if size > limit-commandHead {
			p.batching.respond(m.Reply, jsapi.ErrStreamMessageExceedsMaximum)
			continue
		}
		if in.held > o.BufferedBytes || len(w.command) > min(commandBytesMax, limit-size) || int(w.n) >= o.BufferedMsgs {
			if len(m.Reply) > 0 && len(w.refused) < o.BufferedMsgs {
				w.refused = append(w.refused, w.addReply(0, m.Reply))
			}
			continue
		}
		subject := bytes.TrimPrefix(m.Subject, []byte(domain)) // a consumer's message has its own subject, without the prefix
		if jsapi.IsFast(m.Reply) {
			p.batching.fastMessage(&fast, w, subject, m)
			continue
		}
		if m.Header > 0 && p.batching.addAtomic(w, subject, m) {
			continue
		}
		before := len(w.command)
		w.command = stream.AddMessage(w.command, subject, broker.StoredHeader(m.Body[:m.Header]), m.Body[m.Header:])
		in.held += int64(len(w.command) - before)
		if len(m.Reply) > 0 {
			w.acks = append(w.acks, w.addReply(w.n, m.Reply))
		}
		w.n++
	}
}

// Keeps implements broker.Keeper.
func (in *inbox) Keeps(subj string) (stream, as string) {
	if t := in.p.Assignment().Config.SubjectTransform; t != nil {
		if to, err := mapping.NewTransform(t.Source, t.Destination); err == nil {
			if as, ok := to.Apply(nil, []byte(subj), 0); ok {
				return in.p.Name, string(as)
			}
		}
	}
	return in.p.Name, subj
}

// requestFlush makes the publisher of b wake the loop once it has delivered everything.
func (in *inbox) requestFlush(b *sublist.Batch) {
	in.called = true
	if !in.active && !in.flushPending {
		in.flushPending = true
		b.Touched = append(b.Touched, in)
	}
}

// Flush implements sublist.Flusher.
func (in *inbox) Flush() {
	in.mu.Lock()
	in.flushPending = false
	in.wake()
}

// How long a publisher that is faster than the disk is held back.
const (
	holdBack      = 10 * time.Millisecond
	holdBackBrief = 2 * time.Millisecond
)

// HoldBack implements sublist.Slow.
func (in *inbox) HoldBack(ctx context.Context, by int64, brief bool) (late bool) {
	limit := holdBack
	if brief {
		limit = holdBackBrief
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.drained.Broadcast()
	})
	defer stop()
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.held > by/2 && ctx.Err() == nil && !in.closed {
		in.drained.Wait()
	}
	return in.held > in.p.env.BufferedBytes/4*3
}

// stopWaiting stops the loop from waiting for the log, which has been closed: without a majority, it would never report
// what happened to a message.
func (in *inbox) stopWaiting() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.ending = true; in.waiting {
		in.waiting, in.active = false, true
		in.woken.Signal()
	}
}

// wake starts the loop unless it is running. The caller holds the inbox's lock, which wake releases.
func (in *inbox) wake() {
	start := !in.active
	if start && in.waiting {
		start, in.waiting = false, false
		in.woken.Signal()
	}
	in.active, in.called = true, true
	in.mu.Unlock()
	if start && !in.p.env.Tasks.Go("stream", in.p.loop.run) {
		in.mu.Lock()
		in.active, in.closed = false, true
		in.drained.Broadcast()
		in.mu.Unlock()
	}
}

// borrowLoop lets a client's goroutine do a short piece of the loop's work, until returnLoop. It returns false if there
// is other work for the loop, or if something that the client has published is not applied yet.
func (in *inbox) borrowLoop(who sublist.Sink) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.active || in.closed || in.writers.Of(who) > in.p.loop.appliedBatch || in.p.replica.State() == replica.Idle || in.p.declines() {
		return false
	}
	in.active, in.called = true, false
	return true
}

func (in *inbox) returnLoop() {
	in.mu.Lock()
	if in.active = false; in.called {
		in.wake()
		return
	}
	if in.closed {
		in.drained.Broadcast()
	}
	in.mu.Unlock()
}

// seal waits until no goroutine has borrowed the loop, and prevents borrowing from now on. The loop has ended for good.
func (in *inbox) seal() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.closed = true; in.active; {
		in.drained.Wait()
	}
}

// Leads implements replica.Owner.
func (in *inbox) Leads(term uint64) {
	in.mu.Lock()
	in.term = &term
	in.wake()
}

// takeTerm returns the new term while a partition is being opened, so that the loop need not start for it. It returns
// nil if the loop has to apply commands first.
func (in *inbox) takeTerm() *uint64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.commits) > 0 {
		return nil
	}
	term := in.term
	in.term, in.called = nil, in.failed != nil
	return term
}

// Committed implements replica.Owner.
func (in *inbox) Committed(at journal.Position, body []byte) {
	in.mu.Lock()
	in.commits = append(in.commits, commit{at: at, body: body})
	in.unapplied.Queue(body)
	in.wake()
}

// Unapplied implements consensus.Queuer.
func (in *inbox) Unapplied() *consensus.Unapplied { return &in.unapplied }

// Members implements replica.Owner.
func (in *inbox) Members(at journal.Position, m consensus.Members) {
	in.mu.Lock()
	in.commits = append(in.commits, commit{at: at, members: &m})
	in.wake()
}

// Failed implements replica.Owner.
func (in *inbox) Failed(err error) {
	in.mu.Lock()
	in.failed = err
	in.wake()
}

// noteInterest makes the loop check whether a client subscribes to a consumer.
func (in *inbox) noteInterest(c *Consumer) {
	in.mu.Lock()
	in.interestChanged = append(in.interestChanged, c)
	in.wake()
}

// setKnown makes the stream accept inputs for a consumer, or refuse them.
func (in *inbox) setKnown(c *Consumer, known bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.known == nil {
		in.known = map[string]*Consumer{}
	}
	if known {
		in.known[c.Name] = c
	} else {
		delete(in.known, c.Name)
	}
}

// addInput queues a client's message to a consumer. It returns false if the consumer is unknown or the inbox is full.
func (in *inbox) addInput(kind inputKind, of jsapi.Delivery, consumer []byte, m *wire.Msg, b *sublist.Batch) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	c := in.known[string(consumer)]
	if in.closed || c == nil || len(in.text) > inputBytesMax {
		return false
	}
	in.inputs = append(in.inputs, consumerInput{
		kind: kind, of: of, consumer: c, subject: in.put(m.Subject), reply: in.put(m.Reply), header: in.put(m.Body[:m.Header]), body: in.put(m.Body[m.Header:]),
	})
	in.requestFlush(b)
	return true
}
