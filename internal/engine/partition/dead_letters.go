package partition

import (
	"fmt"
	"strconv"
	"time"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
)

// publishDeadLetter republishes a message that no client has processed. The stream that stores it sends a confirmation.
func (l *leader) publishDeadLetter(c *Consumer, seq, deliveries uint64, reason string) {
	p := l.p
	config := l.replica.Machine.Config()
	m, ok, err := l.replica.Store.Load(seq)
	if err != nil {
		l.replica.Fence(err)
	}
	if !ok {
		return // it has left the stream
	}
	if l.deadLetterSub == nil {
		l.deadLetterInbox = jsapi.DeadLetterInbox + NewID() + "."
		l.deadLetterSub = p.Tenant.Client.Subscribe(l.deadLetterInbox+"*.*", "", func(m *local.Msg) {
			if consumer, seq, refusal, ok := jsapi.ParseDeadLetterAck(m.Subject, m.Payload); ok {
				p.answerDeadLetter(consumer, seq, refusal == nil, refusal)
			}
		})
	}
	letter := jsapi.DeadLetter{Reason: reason, Subject: string(m.Subject), Stream: config.Name, Consumer: c.Name, Seq: seq, Time: m.Time, Deliveries: deliveries}
	to := c.Saved.Config.DeadLetter(config)
	p.Tenant.Client.Publish(to, l.deadLetterInbox+strconv.FormatUint(seq, 10)+"."+c.Name, letter.Header(m.Header), m.Body)
	if reason != jsapi.DeadExpired && p.env.Confirms(p.Tenant.Account, to) { // that stream may have no leader
		p.answerDeadLetter(c.Name, seq, false, nil)
	}
}

// answerDeadLetter tells a consumer whether a dead letter is stored. It logs a refusal at most once a minute.
func (p *Partition) answerDeadLetter(consumer string, seq uint64, stored bool, refusal *jsapi.Error) {
	p.Do(func() {
		l := p.leader
		if l == nil {
			return
		}
		if now := p.now(); refusal != nil && now >= l.deadLetterQuiet {
			l.deadLetterQuiet = now + int64(time.Minute)
			p.env.Log.Warn(fmt.Sprintf("Dead letters of stream %q in account %q are refused: %v. Their messages stay in the stream; make room for the letters, raise the limits, or delete those messages", p.Name, p.Tenant.Account.Name, refusal))
		}
		if c := l.consumer(consumer); c != nil && c.dispatch != nil {
			c.dispatch.AnswerDeadLetter(seq, stored)
			l.markChanged(c)
			c.wake()
		}
	})
}

// deadLetterExpired publishes a message that is about to expire, for each consumer that uses dead letters and has not
// processed it. Many messages may expire at once, so the list of these consumers is only updated once a second.
func (l *leader) deadLetterExpired(seq uint64) {
	if at := l.replica.Applied(); at != l.deadLetterIndex { // reading the clock for each message would take as long as removing it
		l.deadLetterIndex = at
		if now := l.p.now(); now >= l.deadLetterUntil {
			l.findDeadLetterConsumers(now)
		}
	}
	for _, c := range l.deadLetterConsumers {
		if c.dispatch == nil {
			continue
		}
		if count, ok := c.dispatch.Unprocessed(l.replica.Store, seq); ok {
			l.publishDeadLetter(c, seq, count, jsapi.DeadExpired)
		}
	}
}

// findDeadLetterConsumers looks for the consumers that want dead letters.
func (l *leader) findDeadLetterConsumers(now int64) {
	l.deadLetterConsumers, l.deadLetterUntil = l.deadLetterConsumers[:0], now+int64(time.Second)
	for _, c := range l.consumers() {
		if c.Saved.Config.DeadLetter(l.replica.Machine.Config()) != "" {
			l.deadLetterConsumers = append(l.deadLetterConsumers, c)
		}
	}
}
