package consumer

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"dunlin/internal/proto/jsapi"
)

const priorityMax = 9

// heartbeatMin is the shortest interval between the heartbeats of a request, whatever it asks for.
const heartbeatMin = 10 * time.Millisecond

// request is a waiting pull request.
type request struct {
	reply         string
	pin           string
	batch         int
	bytes         int           // what is left of max_bytes
	expires       int64         // 0: never
	heartbeat     int64         // the next one
	postponed     int64         // it gets no message before this time; see Dispatch.Postpone
	every         time.Duration // between heartbeats
	minPending    int64
	minAckPending int64
	priority      uint8
	level         uint8 // see requests
	limited       bool  // in bytes
	impatient     bool  // ends when there is no message for it
	served        bool
	fresh         bool // it has not had its first turn
}

func (r *request) rest(text string) Status {
	return Status{Text: text, Rest: true, Msgs: r.batch, Bytes: r.bytes}
}

// Pull adds a request for messages. Run serves it.
func (d *Dispatch) Pull(now int64, reply string, p *jsapi.PullRequest, out Outlet) {
	d.usedAt = now
	if text := d.refusal(p); text != "" {
		out.Status(reply, Status{Text: text})
		return
	}
	if most := d.config.MaxWaiting; most > 0 && d.waiting.len() >= most {
		if d.keptAt != now { // if many requests arrive at once, only one of them checks all those waiting
			d.keptAt, d.waitsDue = now, now
			d.endRequests(now, out)
			d.Keep(out.Listens)
		}
		if d.waiting.len() >= most {
			if p.Heartbeat == 0 { // otherwise the client notices the missing heartbeat, and tries again later
				out.Status(reply, Status{Text: exceededWaiting})
			}
			return
		}
	}
	r := request{
		reply: reply, pin: p.ID, batch: max(1, p.Batch), bytes: p.MaxBytes, limited: p.MaxBytes > 0, impatient: p.NoWait, fresh: true,
		minPending: p.MinPending, minAckPending: p.MinAckPending, priority: uint8(p.Priority),
	}
	if p.Expires != 0 {
		r.expires = jsapi.Later(now, p.Expires)
		d.watchRequest(r.expires)
	}
	if p.Heartbeat > 0 {
		r.every = max(p.Heartbeat, heartbeatMin)
		r.heartbeat = jsapi.Later(now, r.every)
		d.watchRequest(r.heartbeat)
	}
	if d.pin != nil && r.pin != "" {
		d.pin.until = jsapi.Later(now, d.config.PinnedTTL)
	}
	d.impatient = d.impatient || r.impatient
	r.level = d.levelOf(&r)
	d.waiting.push(r)
}

// levelOf says which requests wait in the same queue: those of one priority, or of the pinned client.
func (d *Dispatch) levelOf(r *request) uint8 {
	switch {
	case d.config.PriorityPolicy == jsapi.PriorityPrioritized:
		return r.priority
	case d.config.PriorityPolicy == jsapi.PriorityPinned && r.pin == "":
		return 1
	}
	return 0
}

func (d *Dispatch) watchRequest(at int64) {
	if d.waitsDue == 0 || at < d.waitsDue {
		d.waitsDue = at
	}
}

// refusal is the status that refuses an invalid request, "" if it is valid.
func (d *Dispatch) refusal(p *jsapi.PullRequest) string {
	c := d.config
	switch {
	case d.push != nil:
		return pushBased
	case p.Heartbeat > 0 && p.Heartbeat > p.Expires/2:
		return badRequest + "heartbeat value too large"
	case c.MaxRequestBatch > 0 && p.Batch > c.MaxRequestBatch:
		return exceededBatch + strconv.Itoa(c.MaxRequestBatch)
	case c.MaxRequestExpires > 0 && p.Expires > c.MaxRequestExpires:
		return exceededExpires + fmt.Sprint(c.MaxRequestExpires)
	case c.MaxRequestMaxBytes > 0 && p.MaxBytes > c.MaxRequestMaxBytes:
		return exceededBytes + strconv.Itoa(c.MaxRequestMaxBytes)
	case p.ID != "" && c.PriorityPolicy != jsapi.PriorityPinned:
		return badRequest + "Not a Pinned Client Priority consumer"
	case (p.MinPending != 0 || p.MinAckPending != 0) && c.PriorityPolicy != jsapi.PriorityOverflow:
		return badRequest + "Not a Overflow Priority consumer"
	case p.Priority < 0 || p.Priority > priorityMax:
		return badRequest + "Priority must be between 0 and " + strconv.Itoa(priorityMax)
	case c.PriorityPolicy == jsapi.PriorityNone, p.Bare:
		return ""
	case p.Group == "":
		return badRequest + "Priority Group missing"
	case !slices.Contains(c.PriorityGroups, p.Group):
		return badRequest + "Invalid Priority Group"
	case p.ID != "" && d.pin.id != "" && p.ID != d.pin.id:
		return pinMismatch
	}
	return ""
}

// toRequest sends a message to a waiting request. It returns false if no request may have it.
func (d *Dispatch) toRequest(now int64, c *candidate, delivery jsapi.Delivery, out Outlet) bool {
	for {
		i := d.choose(now, delivery.Pending, out)
		if i < 0 {
			return false
		}
		r, size := d.waiting.at(i), 0
		if r.limited {
			size = d.size(c, &delivery)
			if d.config.HeadersOnly {
				size += out.HeaderSize(c.holds) - len(sizeHeader)
			}
		}
		if r.limited && size > r.bytes {
			out.Status(r.reply, r.rest(tooLarge))
			d.waiting.take(i)
			continue
		}
		if d.pin != nil && d.pin.id == "" {
			if out.Listens(r.reply) {
				d.pinFirst(now, out)
			} else {
				d.waiting.take(i)
			}
			continue
		}
		d.noRoom = false
		if !out.Deliver(r.reply, c.holds, delivery, r.pin) {
			if d.noRoom {
				r.postponed = now + postponeFor
				d.watchRequest(r.postponed)
			} else {
				d.waiting.take(i) // the client has left, and the request with it
			}
			continue
		}
		r.batch--
		r.bytes = max(0, r.bytes-size)
		r.served = true
		if r.every > 0 {
			r.heartbeat = jsapi.Later(now, r.every)
		}
		switch {
		case r.batch == 0:
			if r.limited && r.bytes > 0 {
				out.Status(r.reply, r.rest(batchCompleted)) // otherwise the client would wait for more bytes
			}
			d.waiting.take(i)
		case d.waiting.len() > 1:
			d.waiting.push(d.waiting.take(i)) // to the back of the queue, so that all get their share
		}
		return true
	}
}

// choose returns the index of the request whose turn it is, -1 for none.
func (d *Dispatch) choose(now int64, pending uint64, out Outlet) int {
	policy := d.config.PriorityPolicy
	if policy == jsapi.PriorityPinned {
		return d.choosePinned(now, out)
	}
	for i := range d.waiting.len() {
		if r := d.waiting.at(i); now >= r.postponed && (policy != jsapi.PriorityOverflow || r.overflows(pending, d.flight.live)) {
			return i
		}
	}
	return -1
}

// overflows reports whether enough messages are waiting for a request of the overflow policy. pending does not include
// the message that would be delivered.
func (r *request) overflows(pending uint64, inFlight int) bool {
	return r.minPending <= 0 && r.minAckPending <= 0 ||
		r.minPending > 0 && pending+1 >= uint64(r.minPending) ||
		r.minAckPending > 0 && int64(inFlight) >= r.minAckPending
}

// endRequests ends expired requests, and sends heartbeats.
func (d *Dispatch) endRequests(now int64, out Outlet) {
	if d.waitsDue == 0 || now < d.waitsDue {
		return
	}
	d.waitsDue = 0
	d.waiting.keep(func(r *request) bool {
		if r.expires != 0 && now >= r.expires {
			out.Status(r.reply, r.rest(requestTimeout))
			d.usedAt = now
			return false
		}
		if r.every > 0 && now >= r.heartbeat {
			out.Status(r.reply, d.heartbeatStatus())
			r.heartbeat = jsapi.Later(now, r.every)
		}
		if r.every > 0 {
			d.watchRequest(r.heartbeat)
		}
		if r.expires != 0 {
			d.watchRequest(r.expires)
		}
		if now < r.postponed {
			d.watchRequest(r.postponed)
		}
		return true
	})
	if d.waitsDue != 0 {
		d.waitsDue = max(d.waitsDue, now+scanPause(d.waiting.len()))
	}
}

// refuseImpatient ends requests that do not wait. A request with a time limit waits only for its first message, and not
// at all if other requests want more messages than there are. While max_ack_pending holds messages back, all of them
// wait: "No Messages" would tell a client that it has drained the consumer.
func (d *Dispatch) refuseImpatient(now int64, m Messages, out Outlet) {
	if !d.impatient {
		return
	}
	d.impatient = false
	some, wanted := false, uint64(0)
	for i := range d.waiting.len() {
		r := d.waiting.at(i)
		d.impatient = d.impatient || r.impatient
		some = some || r.impatient && r.fresh || r.gone()
		wanted += uint64(r.batch)
	}
	if !some {
		return
	}
	left := d.pending(m) + uint64(d.again.len())
	heldBack := left > 0 && d.full() && now >= d.pausedUntil
	d.waiting.keep(func(r *request) bool {
		behind := r.impatient && r.fresh && !r.served && left > 0 && wanted-uint64(r.batch) > left
		r.fresh = false
		switch {
		case now < r.postponed: // there is a message for it, and a status would not fit into the queue either
			return true
		case behind:
			out.Status(r.reply, Status{Text: requestsPending})
		case r.gone() && !heldBack:
			out.Status(r.reply, Status{Text: noMessages})
		default:
			return true
		}
		wanted -= uint64(r.batch)
		return false
	})
}

func (r *request) gone() bool { return r.impatient && (r.served || r.expires == 0) }

// End ends all requests, for one of the reasons of this package.
func (d *Dispatch) End(reason string, out Outlet) {
	d.waiting.keep(func(r *request) bool {
		s := Status{Text: reason}
		if reason != ConsumerDeleted {
			s = r.rest(reason)
		}
		out.Status(r.reply, s)
		if reason == LeadershipChange && r.every > 0 {
			out.Status(r.reply, pullAgain)
		}
		return false
	})
}

// Keep drops the requests of clients that have left. For a request without a time limit, this would otherwise go
// unnoticed until there is a message for it.
func (d *Dispatch) Keep(listens func(reply string) bool) {
	d.waiting.keep(func(r *request) bool { return listens(r.reply) })
}
