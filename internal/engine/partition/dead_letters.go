package partition

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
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
		l.deadLetterSub = p.Tenant.Client.Subscribe(l.deadLetterInbox+"*.*", "", func(m *local.Msg) { p.confirmDeadLetter(m) })
	}
	header := []byte("NATS/1.0\r\n")
	field := func(name, value string) { header = fmt.Appendf(header, "%s: %s\r\n", name, value) }
	for name, value := range wire.Fields(m.Header) {
		if !strings.HasPrefix(name, "Nats-") && !strings.HasPrefix(name, "Dunlin-Dead-") { // these headers would affect the receiving stream
			field(name, value)
		}
	}
	id := strconv.FormatUint(seq, 10)
	field(jsapi.HdrMsgID, "dead."+config.Name+"."+c.Name+"."+id) // so that a retry is deduplicated
	field(jsapi.HdrDeadReason, reason)
	field(jsapi.HdrDeadSubject, string(m.Subject))
	field(jsapi.HdrDeadStream, config.Name)
	field(jsapi.HdrDeadConsumer, c.Name)
	field(jsapi.HdrDeadSequence, id)
	field(jsapi.HdrDeadDeliveries, strconv.FormatUint(deliveries, 10))
	p.Tenant.Client.Publish(c.Saved.Config.DeadLetter(config), l.deadLetterInbox+id+"."+c.Name, append(header, "\r\n"...), m.Body)
}

// confirmDeadLetter handles the publish acknowledgement of a dead letter.
func (p *Partition) confirmDeadLetter(m *local.Msg) {
	ack := jsapi.PubAckResponse{PubAck: new(jsapi.PubAck)}
	tokens := strings.Split(m.Subject, ".")
	seq, err := strconv.ParseUint(tokens[len(tokens)-2], 10, 64)
	if err != nil || json.Unmarshal(m.Payload, &ack) != nil || ack.Error != nil || ack.Stream == "" {
		return // it will be published again
	}
	p.Do(func() {
		if p.leader == nil {
			return
		}
		if c := p.leader.consumer(tokens[len(tokens)-1]); c != nil && c.dispatch != nil {
			c.dispatch.ConfirmDeadLetter(seq)
			p.leader.markChanged(c)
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
