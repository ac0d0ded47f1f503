package mqtt

import (
	"context"
	"math"
	"strconv"
	"sync"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

// retain stores m as the retained message of its subject. An empty one deletes that, and then itself.
func (c *conn) retain(m *mqttwire.Message, subj []byte) {
	id := m.ID
	if m.QoS == 0 {
		id = 0
	}
	c.forward(retainedPrefix, subj, kindRetainedStored, c.acct.retainedStores.add()<<16|uint64(id), retainedHeader(m), m.Payload)
}

// retainedHeader is the header of m as a retained message.
func retainedHeader(m *mqttwire.Message) []byte {
	if len(m.Props) == 0 && len(m.Payload) > 0 {
		return headerOf(m)
	}
	header := mqttwire.AppendHeader(nil, m.QoS, m.Props)
	seconds := uint32(0)
	if expiry, ok := m.Props.Get(mqttwire.MessageExpiry); ok {
		seconds = max(expiry.Num, 1)
	}
	if len(m.Payload) == 0 {
		seconds = 1
	}
	if seconds > 0 {
		header = append(header[:len(header)-2], jsapi.HdrTTL+":"...)
		header = append(strconv.AppendUint(header, uint64(seconds), 10), "s\r\n\r\n"...)
	}
	return header
}

// storeBarrier counts the retained messages that are being stored. A new subscriber that has come behind them reads when they are there.
type storeBarrier struct {
	mu         sync.Mutex
	sent, done uint64
	sentAtTick uint64 // sent when stuck was asked last
	waiting    []func()
	until      []uint64
}

func (q *storeBarrier) add() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sent++
	return q.sent
}

// markStored notes that those up to n are stored.
func (q *storeBarrier) markStored(n uint64) {
	q.mu.Lock()
	q.done = max(q.done, n)
	ready := 0
	for ready < len(q.until) && q.until[ready] <= q.done {
		ready++
	}
	run := q.waiting[:ready:ready]
	q.waiting, q.until = q.waiting[ready:], q.until[ready:]
	q.mu.Unlock()
	for _, fn := range run {
		fn()
	}
}

// overdue is how far those got that were sent long ago: an answer may have been lost.
func (q *storeBarrier) overdue() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	old := q.sentAtTick
	q.sentAtTick = q.sent
	return old
}

// afterStored calls fn when all that have been sent are stored.
func (q *storeBarrier) afterStored(fn func()) {
	q.mu.Lock()
	wait := q.done < q.sent
	if wait {
		q.waiting, q.until = append(q.waiting, fn), append(q.until, q.sent)
	}
	q.mu.Unlock()
	if !wait {
		fn()
	}
}

// wait returns when all that have been sent are stored, or ctx is done.
func (q *storeBarrier) wait(ctx context.Context) {
	done := make(chan struct{})
	q.afterStored(func() { close(done) })
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// retainedBatch is how many retained messages are read at a time.
const retainedBatch = 500

// scan is how far a subscription with QoS 0 has got its retained messages.
type scan struct {
	n      uint64 // tells its answers from those for others; 0 = it does not get any
	next   uint64 // the first message that it may still get, 0 = there are no more
	before uint64 // next when tick came last
}

// sendRetained sends the retained messages to a subscription with QoS 0.
func (c *conn) sendRetained(at int, s *subscription) {
	q := c.client.Queue()
	q.Lock()
	c.passCount++
	s.scan = scan{n: c.passCount, next: 1}
	q.Unlock()
	c.acct.retainedStores.afterStored(func() {
		q.Lock()
		defer q.Unlock()
		c.readRetained(at, s)
	})
}

// readRetained asks for the next ones. Under the queue's lock.
func (c *conn) readRetained(at int, s *subscription) {
	if last, ok := c.acct.service.options.Last(c.acct.account.Name, retainedStream); ok && last < s.scan.next {
		s.scan.next = 0
		return
	}
	c.ask(retainedStream, kindScan, s.scan.n<<32|uint64(at), s.retainedRequest(s.scan.next, retainedBatch))
}

// tickRetained asks again where the stream had no leader, an answer was lost, or with poll may have been. Under the queue's lock.
func (c *conn) tickRetained(poll bool) {
	for at, s := range c.subs {
		if s == nil || s.scan.next == 0 {
			continue
		}
		if poll || s.scan.next == s.scan.before {
			c.readRetained(at, s)
		}
		s.scan.before = s.scan.next
	}
}

// retained takes one of them, or the end of those asked for. Under the queue's lock.
func (c *conn) retained(n uint64, m *wire.Msg) (over bool) {
	at := int(n & math.MaxUint32)
	if at >= len(c.subs) || c.subs[at] == nil || c.subs[at].scan.n != n>>32 {
		return false
	}
	s, header := c.subs[at], m.Body[:m.Header]
	if readError(header) != nil {
		s.scan.before = s.scan.next // tick asks again
		return false
	}
	if isStatus(header) {
		next := leadingNumber(wire.Field(header, jsapi.HdrLastSeq)) + 1
		if leadingNumber(wire.Field(header, jsapi.HdrNumPending)) == 0 {
			s.scan.next = 0
		} else if next >= s.scan.next { // else they were asked for twice
			s.scan.next = next
			c.readRetained(at, s)
		}
		return false
	}
	seq := seqOf(header)
	if s.scan.next == 0 || seq < s.scan.next {
		return false // it was asked for twice
	}
	s.scan.next = seq + 1
	if plain, ok := s.retainedSubject(m); ok && c.client.MayReceive(plain) {
		_, _, over = c.writeMessage(m, plain, s, &mqttwire.Message{Retain: true})
	}
	return over
}
