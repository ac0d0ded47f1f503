package consumer

import "dunlin/internal/proto/jsapi"

// Limits in bytes for the messages in flight to a client that answers flow control. The window doubles with each
// answer.
const (
	windowFirst = 2 << 20
	windowMax   = 32 << 20
)

// push holds what only push consumers need.
type push struct {
	bound   bool  // a client subscribes to the deliver subject
	beat    int64 // when the next heartbeat is due; 0: never
	allowed int64 // when the rate limit, or a queue that was full, allows the next message

	window  int
	unread  int    // bytes sent since the last flow control request
	asked   int    // bytes covered by the pending request
	subject string // of the pending request, "" if there is none
}

func pushOf(c *jsapi.ConsumerConfig, before *push) *push {
	if !c.Push() {
		return nil
	}
	if before != nil {
		return before
	}
	return &push{window: windowFirst}
}

// Bind tells a push consumer whether a client subscribes to its deliver subject, in its group if it has one.
func (d *Dispatch) Bind(now int64, listens bool) {
	if d.push == nil || d.push.bound == listens {
		return
	}
	d.push.bound, d.usedAt = listens, now
	d.push.unread, d.push.asked, d.push.subject = 0, 0, ""
	if listens && d.config.Heartbeat > 0 {
		d.push.beat = jsapi.Later(now, d.config.Heartbeat)
	}
}

func (p *push) stalled() bool { return p.subject != "" && p.unread > p.window }

func (p *push) ready(now int64) bool { return p.bound && !p.stalled() && now >= p.allowed }

func (p *push) sent(d *Dispatch, now int64, c *candidate, delivery *jsapi.Delivery, out Outlet) {
	if d.config.Heartbeat > 0 {
		p.beat = jsapi.Later(now, d.config.Heartbeat)
	}
	if d.config.RateLimit == 0 && !d.config.FlowControl {
		return
	}
	size := d.size(c, delivery)
	if rate := d.config.RateLimit; rate > 0 {
		p.allowed = max(p.allowed, now) + int64(float64(size)*8/float64(rate)*1e9)
	}
	if !d.config.FlowControl {
		return
	}
	p.unread += size
	if p.unread > p.window/2 || d.config.AckPolicy == jsapi.AckFlowControl && d.flight.live+1 >= d.config.MaxAckPending {
		p.ask(d, out)
	}
}

// ask sends a flow control request, which the client answers once it has read everything before it.
func (p *push) ask(d *Dispatch, out Outlet) {
	if p.subject == "" {
		p.subject = jsapi.FlowPrefix(d.stream.Name, d.config.Name) + out.NewID()
		p.asked = p.unread
		out.Status(d.config.DeliverSubject, Status{Text: flowControl, Reply: p.subject})
	}
}

// Flow handles the answer to a flow control request. got is what the client reports to have received; only consumers
// that acknowledge by flow control use it.
func (d *Dispatch) Flow(now int64, subject string, got Mark, out Outlet) {
	p := d.push
	if p == nil || p.subject == "" || subject != p.subject {
		return
	}
	p.unread, p.asked, p.subject = max(0, p.unread-p.asked), 0, ""
	p.window = min(2*p.window, windowMax)
	if d.config.AckPolicy == jsapi.AckFlowControl && got.Stream > 0 {
		d.Ack(now, jsapi.Delivery{Count: 1, StreamSeq: got.Stream, ConsumerSeq: got.Consumer}, jsapi.Ack{Kind: jsapi.AckDone}, out)
	}
}

// heartbeat tells an idle client the consumer's positions, and which flow control request is not answered yet.
func (d *Dispatch) heartbeat(now int64, out Outlet) {
	p := d.push
	if p.beat == 0 || now < p.beat || !p.bound {
		return
	}
	s := d.heartbeatStatus()
	if p.stalled() || d.config.AckPolicy == jsapi.AckFlowControl && d.full() { // the request may have been lost
		s.Stalled = p.subject
	}
	out.Status(d.config.DeliverSubject, s)
	p.beat = jsapi.Later(now, d.config.Heartbeat)
	if d.config.AckPolicy == jsapi.AckFlowControl && d.flight.live > 0 {
		p.ask(d, out)
	}
}

func (p *push) due(now int64) (at int64) {
	if !p.bound {
		return 0
	}
	at = p.beat
	if p.allowed > now && (at == 0 || p.allowed < at) {
		at = p.allowed
	}
	return at
}
