package consumer

import (
	"slices"
	"time"

	"dunlin/internal/proto/jsapi"
)

// deliveriesAtOnce is how many deliveries one call of Run makes, so that the stream's other consumers get their turn.
const deliveriesAtOnce = 256

// idleAfter is after how much idle time a consumer gives its buffers back.
const idleAfter = int64(10 * time.Second)

// postponeFor is how long a client is passed over after the queue on the way to it was full.
const postponeFor = int64(250 * time.Millisecond)

// Dispatch is the part of a consumer that runs on its leader: the clients that wait for messages, and the messages in
// flight.
type Dispatch struct {
	stream    *jsapi.StreamConfig // changes in place
	config    *jsapi.ConsumerConfig
	filters   []string
	inherited bool // there was another leader before: clients may acknowledge messages that are unknown here
	sample    uint8
	sampled   uint8 // an acknowledgement is measured each time this reaches 100
	prefix    uint16

	delivered   Mark
	deliveredAt int64
	ackedAt     int64
	usedAt      int64 // for the inactive threshold; in the future while a client may still work on a message
	pausedUntil int64
	paused      bool // the last Run was during the pause

	seen     uint64 // the stream's last sequence at the last look
	next     uint64 // where new messages begin
	resume   uint64 // up to here, only the last message of each subject is delivered
	lasts    *lasts
	left     pending
	flight   flight
	purged   uint64        // the stream's removals when messages in flight were last checked for purged ones
	again    queue[uint64] // to deliver again, in this order
	skip     ranges        // settled before they were delivered, as far as this leader knows
	dead     ranges        // had all their deliveries, and were not acknowledged
	deadSeen uint64        // the stream's removals when dead was last checked for messages that have left
	waiting  requests
	waitsDue int64 // when a request expires or needs a heartbeat
	keptAt   int64 // when waiting requests were last checked for clients that have left
	// impatient: some of the waiting requests may have to be answered at once if there is no message.
	impatient bool
	push      *push
	pin       *pin
	replay    *replay
	keys      *keys

	rekey  bool // the key of messages has changed since the last Run
	permit permit
	noRoom bool // the Outlet has called Postpone during the current delivery

	report report
}

// pending is the number of messages still to be delivered, maintained from one delivery to the next.
type pending struct {
	known    bool
	n        uint64
	first    uint64 // the stream's first sequence when n was counted
	upTo     uint64 // counted up to this sequence
	removals uint64
}

// replay is for consumers that deliver messages at the pace at which they were stored.
type replay struct {
	until     uint64 // messages after it are new
	lastTime  int64
	lastSent  int64
	heldUntil int64
}

// NewDispatch starts leading a consumer. Clients that have received messages may still acknowledge them, within the
// normal time since the delivery.
func NewDispatch(stream *jsapi.StreamConfig, c *jsapi.ConsumerConfig, s *State, m Messages, now int64) *Dispatch {
	d := &Dispatch{stream: stream, usedAt: now, prefix: uint16(len(jsapi.AckPrefix(stream.Name, c.Name)))}
	d.configure(c)
	d.Restart(s, m, now)
	d.inherited = true
	return d
}

func (d *Dispatch) configure(c *jsapi.ConsumerConfig) {
	before := d.config
	d.config, d.filters = c, c.Filters()
	if before != nil && before.PriorityPolicy != c.PriorityPolicy {
		d.waiting.sort(d.levelOf)
	}
	rate, _ := c.SampleRate() // checked with the configuration
	d.sample = uint8(max(0, rate))
	d.push, d.pin = pushOf(c, d.push), pinOf(c, d.pin)
	if k := keysOf(c, d.keys); k != d.keys {
		d.keys, d.rekey = k, true
	}
}

// Update applies a changed configuration. New filters apply to messages after the last one that was delivered; a new
// ack_wait, max_deliver or deliver subject also applies to messages in flight.
func (d *Dispatch) Update(c *jsapi.ConsumerConfig) {
	changed, before := !slices.Equal(d.filters, c.Filters()), d.config
	d.configure(c)
	if before.AckWait != c.AckWait || !slices.Equal(before.BackOff, c.BackOff) {
		d.flight.lostAfter(func(e *entry) int64 {
			if e.due != jsapi.Later(e.at, ackWait(before, e.count)) {
				return e.due // its client asked for a different time
			}
			return jsapi.Later(e.at, ackWait(c, e.count))
		})
	}
	if before.DeliverSubject != c.DeliverSubject {
		d.flight.lostAfter(func(*entry) int64 { return atOnce })
	}
	if c.MaxDeliver > 0 && c.MaxDeliver != before.MaxDeliver {
		d.flight.withdraw(&d.again, c.MaxDeliver)
	}
	if changed {
		d.next, d.left, d.lasts = d.delivered.Stream+1, pending{}, nil
	}
}

// atOnce is a time that has always passed.
const atOnce = 1

// Pause stops deliveries until a time. A time in the past resumes them.
func (d *Dispatch) Pause(until int64) { d.pausedUntil, d.paused = until, false }

// Restart starts again from the state, after a reset. Waiting clients continue to wait.
func (d *Dispatch) Restart(s *State, m Messages, now int64) {
	d.inherited, d.seen, d.deliveredAt, d.ackedAt = false, m.Last(), 0, 0
	d.delivered, d.resume, d.pausedUntil, d.purged = s.Delivered, s.Resume, s.PausedUntil, m.Removals()
	d.flight, d.again, d.lasts, d.left = flight{floor: s.Floor}, queue[uint64]{}, nil, pending{}
	d.report = report{epoch: s.epoch, last: s.Delivered, lastFloor: s.Floor}
	d.skip = slices.Clone(s.settled.with(nil)).with(s.dead).after(s.Delivered.Stream)
	if d.config.ReplayPolicy == jsapi.ReplayOriginal {
		d.replay = &replay{until: m.Last()}
	}
	switch d.config.AckPolicy {
	case jsapi.AckFlowControl:
		d.delivered = s.Floor // the client reports what it has received, and gets the rest again
	case jsapi.AckAll, jsapi.AckExplicit:
		d.recall(s, m, now)
	}
	d.next = d.delivered.Stream + 1
	d.recallDead(s, m)
	d.findKeys(m, true)
	d.rekey = false
}

// recall finds the messages that were delivered but not settled.
func (d *Dispatch) recall(s *State, m Messages, now int64) {
	before, again := s.Floor.Consumer, s.again
	for seq := s.Floor.Stream + 1; ; seq++ {
		found, ok := m.Next(d.filters, seq)
		if !ok || found.Seq > s.Delivered.Stream {
			return
		}
		seq = found.Seq
		if end := max(s.settled.end(seq), s.dead.end(seq)); end > 0 {
			seq = end
			continue
		}
		e := entry{seq: seq, count: 1, stage: sent}
		e.first, e.at = s.firstDelivery(seq, before)
		before = e.first
		for len(again) > 0 && again[0].Seq <= seq {
			if again[0].Seq == seq {
				e.count, e.at = uint32(again[0].Count), again[0].at
			}
			again = again[1:]
		}
		if e.at == 0 || e.at > now { // unknown, or the clock was set back
			e.at = now
		}
		e.due = jsapi.Later(e.at, d.ackWait(e.count))
		if i := s.delayOf(seq); i >= 0 {
			e.due = s.later[i].Until
		}
		d.flight.add(e)
	}
}

func (d *Dispatch) ackWait(count uint32) time.Duration { return ackWait(d.config, count) }

// ackWait returns how long a client has to acknowledge a message that was delivered count times. A backoff that begins
// with 0 would repeat every message before it could be processed, so the first delivery then gets the default time.
func ackWait(c *jsapi.ConsumerConfig, count uint32) time.Duration {
	steps := c.BackOff
	if len(steps) == 0 {
		return c.AckWait
	}
	step := min(int(count), len(steps)) - 1
	if step == 0 && steps[0] == 0 {
		return jsapi.AckWaitDefault
	}
	return steps[step]
}

// Hungry reports whether some client could receive a new message.
func (d *Dispatch) Hungry() bool {
	if d.push != nil {
		return d.push.bound
	}
	return d.waiting.len() > 0
}

// permit is the answer of Outlet.MayDeliver in the current Run.
type permit uint8

const (
	notAsked permit = iota
	given
	withheld
)

func (p *permit) granted(out Outlet) bool {
	if *p == notAsked {
		if *p = withheld; out.MayDeliver() {
			*p = given
		}
	}
	return *p == given
}

// Halt makes the current Run deliver nothing more. Unlike the other methods, the Outlet may call it.
func (d *Dispatch) Halt() { d.permit = withheld }

// Postpone reports that the client of the current delivery has no room for it. The Outlet calls it in Deliver, and it
// only counts if that returns false.
func (d *Dispatch) Postpone() { d.noRoom = true }

// Run does everything that is due: deliveries, redeliveries, the end of requests, heartbeats. Call it again at the time
// it returns (0: never), when messages have arrived, and after any other call of Dispatch.
func (d *Dispatch) Run(now int64, m Messages, out Outlet) (next int64) {
	d.seen = m.Last()
	if d.rekey {
		d.findKeys(m, false)
		d.rekey = false
	}
	d.permit = notAsked
	if d.flight.due != 0 && now >= d.flight.due {
		if d.config.MaxDeliver > 0 && !d.permit.granted(out) { // a message may become a dead letter
			return 0
		}
		d.flight.lost(now, func(e *entry) {
			if d.push == nil {
				d.usedAt = max(d.usedAt, e.due)
			}
			d.deliverAgain(now, e, out)
		})
	}
	if d.paused && now >= d.pausedUntil {
		out.Note(Event{Kind: Resumed})
	}
	d.paused = now < d.pausedUntil
	d.endPin(now, out)
	d.endRequests(now, out)
	budget := deliveriesAtOnce
	for budget > 0 && d.deliver(now, m, out) {
		budget--
	}
	if budget == 0 {
		return now
	}
	if d.permit == withheld {
		return 0
	}
	d.refuseImpatient(now, m, out)
	if d.push != nil {
		d.heartbeat(now, out)
	}
	d.rest(now, out)
	return d.nextTime(now)
}

// deliverAgain queues a message whose time is up for redelivery, or gives it up.
func (d *Dispatch) deliverAgain(now int64, e *entry, out Outlet) {
	if e.stage == burying {
		d.retryDeadLetter(now, e, out)
		return
	}
	if most := d.config.MaxDeliver; most > 0 && int(e.count) >= most {
		out.Note(Event{Kind: Exhausted, Delivery: jsapi.Delivery{StreamSeq: e.seq, Count: uint64(e.count)}})
		if !d.publishDeadLetter(now, e, jsapi.DeadExhausted, out) {
			d.giveUp(e)
		}
		return
	}
	e.stage, e.due = queued, 0
	d.again.push(e.seq)
}

// candidate is the next message to deliver, with its entry if it was delivered before.
type candidate struct {
	Meta
	holds  uint64 // the sequence of the message whose content is sent
	before *entry
	key    string // see keys
}

func (d *Dispatch) candidate(m Messages) (c candidate, ok bool) {
	for d.again.len() > 0 {
		seq := *d.again.at(0)
		e := d.flight.find(seq)
		if e != nil && e.stage == queued {
			if found, ok := m.Next(nil, seq); ok && found.Seq == seq {
				return candidate{Meta: found, holds: seq, before: e}, true
			}
			d.settle(e) // it has left the stream
		}
		d.again.take(0)
	}
	for !d.full() {
		if c, ok = d.newMessage(m); !ok || d.keys == nil || !d.keys.waits(&c) {
			return c, ok
		}
		d.park(&c)
	}
	return c, false
}

// full reports that no new message may be delivered until some are acknowledged.
func (d *Dispatch) full() bool {
	return d.config.AckPolicy != jsapi.AckNone && d.config.MaxAckPending > 0 && d.flight.live >= d.config.MaxAckPending
}

func (d *Dispatch) newMessage(m Messages) (c candidate, ok bool) {
	if d.next <= d.resume {
		if c, ok = d.nextLast(m); ok {
			return c, true
		}
	}
	for {
		found, ok := m.Next(d.filters, d.next)
		if !ok {
			d.next, d.left = max(d.next, m.Last()+1), pending{}
			return c, false
		}
		if len(d.skip) == 0 || !d.skip.has(found.Seq) {
			return candidate{Meta: found, holds: found.Seq}, true
		}
		d.next, d.left = found.Seq+1, pending{}
		d.skip = d.skip.after(found.Seq)
	}
}

// deliver sends one message to one client. It returns false if there is no message, or no client for it.
func (d *Dispatch) deliver(now int64, m Messages, out Outlet) bool {
	if now < d.pausedUntil || d.push == nil && d.waiting.len() == 0 || d.push != nil && !d.push.ready(now) {
		return false
	}
	c, ok := d.candidate(m)
	if !ok || d.tooEarly(now, &c) || !d.permit.granted(out) {
		return false
	}
	delivery := jsapi.Delivery{Count: 1, StreamSeq: c.Seq, ConsumerSeq: d.delivered.Consumer + 1, Time: c.Time}
	if c.before != nil {
		delivery.Count += uint64(c.before.count)
		delivery.Pending = d.pending(m)
	} else {
		delivery.Pending = max(d.pending(m), 1) - 1
	}
	delivery.Pending += uint64(d.flight.parked)
	if d.push != nil {
		d.noRoom = false
		if !out.Deliver(d.config.DeliverSubject, c.holds, delivery, "") {
			if d.noRoom {
				d.push.allowed = now + postponeFor
			}
			d.push.bound = d.noRoom
			return false
		}
		d.push.sent(d, now, &c, &delivery, out)
	} else if !d.toRequest(now, &c, delivery, out) {
		return false
	}
	d.onItsWay(now, &c)
	return true
}

// size is how much a delivery counts towards limits in bytes.
func (d *Dispatch) size(c *candidate, delivery *jsapi.Delivery) int {
	size := int(d.prefix) + delivery.Size()
	if d.config.HeadersOnly { // only max_bytes needs the exact header, for which the message has to be read
		return size + len(c.Subject) + len(sizeHeader)
	}
	return size + c.Size
}

// sizeHeader is the shortest header of a message that is delivered without its body.
const sizeHeader = "NATS/1.0\r\n" + jsapi.HdrMsgSize + ": 0\r\n\r\n"

// onItsWay records a delivery.
func (d *Dispatch) onItsWay(now int64, c *candidate) {
	if d.flight.live == 0 && !d.flight.held {
		d.flight.floor = d.delivered
	}
	d.delivered.Consumer++
	d.deliveredAt, d.usedAt = now, now
	if e := c.before; e != nil {
		d.again.take(0)
		e.count++
		e.at, e.due, e.stage = now, jsapi.Later(now, d.ackWait(e.count)), sent
		d.flight.watch(e.due)
		d.report.redelivered(e)
		return
	}
	if d.replay != nil {
		d.replay.lastTime, d.replay.lastSent = c.Time, now
	}
	d.passed(c)
	if d.keys != nil {
		d.keys.begin(c.key, c.Seq)
	}
	e := entry{seq: c.Seq, first: d.delivered.Consumer, at: now, count: 1, stage: sent}
	switch d.config.AckPolicy {
	case jsapi.AckNone:
		d.flight.floor = d.delivered
		if d.stream.Retains() {
			d.report.acked = append(d.report.acked, c.Seq)
		}
		return
	case jsapi.AckAll, jsapi.AckExplicit:
		e.due = jsapi.Later(now, d.ackWait(1))
	}
	d.flight.add(e)
}

// passed continues after a new message.
func (d *Dispatch) passed(c *candidate) {
	d.next, d.delivered.Stream = c.Seq+1, c.Seq
	d.left.n = max(d.left.n, 1) - 1
	d.lasts.passed(c.Seq)
}

// tooEarly holds a message back until as much time has passed since the previous delivery as passed between the two
// messages.
func (d *Dispatch) tooEarly(now int64, c *candidate) bool {
	r := d.replay
	if r == nil || c.before != nil {
		return false
	}
	if c.Seq > r.until {
		d.replay = nil
		return false
	}
	if r.lastTime != 0 {
		r.heldUntil = r.lastSent + c.Time - r.lastTime
	}
	return now < r.heldUntil
}

// pending counts the new messages, where possible from what is already known.
func (d *Dispatch) pending(m Messages) uint64 {
	p, from, last := &d.left, max(d.next, d.resume+1), m.Last()
	if removals := m.Removals(); p.known && p.removals != removals {
		gone, ok := m.Removed(d.filters, p.removals, from, p.upTo)
		p.n, p.removals, p.known = p.n-min(p.n, gone), removals, ok
	}
	if p.known && d.next <= d.resume {
		p.n = uint64(max(0, int(p.n)-d.countMissing(m)))
	}
	switch {
	case !p.known || m.First() > max(from, p.first):
		*p = pending{known: true, removals: m.Removals(), first: m.First(), upTo: last}
		p.n = m.Pending(d.filters, from) + d.lastsLeft(m)
	case last > p.upTo:
		p.n += m.Pending(d.filters, max(p.upTo+1, from))
		p.upTo = last
	}
	return p.n
}

// rest gives buffers back, and reports when the consumer has been unused for too long.
func (d *Dispatch) rest(now int64, out Outlet) {
	if now >= d.deliveredAt+idleAfter && now >= d.ackedAt+idleAfter {
		d.flight.entries.release()
		d.again.release()
		d.waiting.release()
		d.report.release()
	}
	if d.lasts.big() && now >= d.usedAt+idleAfter {
		d.lasts, d.left = nil, pending{}
	}
	if d.unusedAt() != 0 && now >= d.unusedAt() && d.push == nil {
		d.usedAt = max(d.usedAt, d.flight.lastDue())
	}
	if d.unusedAt() != 0 && now >= d.unusedAt() {
		if d.Keep(out.Listens); d.waiting.len() == 0 {
			out.Note(Event{Kind: Inactive})
		}
		d.usedAt = now
	}
}

// unusedAt is when the consumer will have been unused for too long; 0 while it is in use. A waiting request does not
// count: its client may have left. A pull consumer is in use until its clients have had the time for their messages.
func (d *Dispatch) unusedAt() int64 {
	if d.config.InactiveThreshold == 0 || d.push != nil && d.push.bound {
		return 0
	}
	return jsapi.Later(d.usedAt, d.config.InactiveThreshold)
}

func (d *Dispatch) nextTime(now int64) (next int64) {
	sooner := func(at int64) {
		if at > 0 && (next == 0 || at < next) {
			next = at
		}
	}
	sooner(d.flight.due)
	sooner(d.waitsDue)
	sooner(d.unusedAt())
	if now < d.pausedUntil {
		sooner(d.pausedUntil)
	}
	if d.pin != nil && d.pin.id != "" {
		sooner(d.pin.until)
	}
	if d.push != nil {
		sooner(d.push.due(now))
	}
	if r := d.replay; r != nil && r.heldUntil > now {
		sooner(r.heldUntil)
	}
	big := d.flight.entries.big() || d.again.big() || d.waiting.big() || d.report.big()
	if idleAt := max(d.deliveredAt, d.ackedAt) + idleAfter; big && idleAt > now { // a buffer that rest has kept must not cause a busy loop
		sooner(idleAt)
	}
	if d.lasts.big() {
		sooner(d.usedAt + idleAfter)
	}
	return next
}
