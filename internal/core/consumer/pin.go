package consumer

import "dunlin/internal/proto/jsapi"

// pin ties a consumer to one client, until that client has sent no pull request for too long. Deliveries do not prove
// that the client is alive: it may hang while it has a large request open.
type pin struct {
	id    string // "" if no client is pinned
	since int64
	until int64
}

func pinOf(c *jsapi.ConsumerConfig, before *pin) *pin {
	if c.PriorityPolicy != jsapi.PriorityPinned {
		return nil
	}
	if before != nil {
		return before
	}
	return &pin{}
}

// choosePinned finds a request of the pinned client. If no client is pinned, that is the first one in the queue.
func (d *Dispatch) choosePinned(now int64, out Outlet) int {
	p, w := d.pin, &d.waiting
	for w.len() > 0 && w.at(0).pin != "" && w.at(0).pin != p.id {
		r := w.take(0)
		out.Status(r.reply, r.rest(wrongPin))
	}
	if w.len() == 0 {
		return -1
	}
	if w.at(0).pin != p.id || now < w.at(0).postponed {
		return -1
	}
	return 0
}

// pinFirst pins the client of the first request. Call it only for a request that is about to get a message: a client
// learns its id from that message, and a pin that nobody knows would block the consumer until it times out.
func (d *Dispatch) pinFirst(now int64, out Outlet) {
	*d.pin = pin{id: out.NewID(), since: now, until: jsapi.Later(now, d.config.PinnedTTL)}
	r := d.waiting.take(0)
	r.pin, r.level = d.pin.id, 0
	d.waiting.push(r)
	out.Note(Event{Kind: Pinned, Text: d.pin.id})
}

func (d *Dispatch) endPin(now int64, out Outlet) {
	if d.pin != nil && d.pin.id != "" && now >= d.pin.until {
		d.Unpin("timeout", out)
	}
}

// Unpin makes the messages available to the next client. If the API requests it, the reason is "admin".
func (d *Dispatch) Unpin(reason string, out Outlet) {
	if d.pin != nil && d.pin.id != "" {
		out.Note(Event{Kind: Unpinned, Text: reason})
		*d.pin = pin{}
	}
}
