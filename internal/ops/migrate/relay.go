package migrate

import (
	"encoding/json"
	"strings"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

// The new side mirrors a stream of the old one. The two sides cannot reach each other, so their messages pass through
// this program:
//
//	new → old   relayAPI…      requests for a consumer that delivers the messages
//	old → new   relayAnswer…   the answers; the rest of the subject is where the new side expects them
//	old → new   RelayMsgs…     the messages
//	new → old   $JS.FC…        flow control: the new side has stored the messages so far
const (
	relayAPI     = "dunlin.relay.api"
	relayAnswer  = "dunlin.relay.answer."
	flowSubjects = "$JS.FC.>"
)

// startRelay connects the two sides.
func (m *migration) startRelay() {
	from, to := m.from.tap, m.to.tap
	from.peer.Store(to)
	to.peer.Store(from)
	to.subscribe(relayAPI+".>", m.relayRequest)
	from.subscribe(relayAnswer+">", func(msg *rawMsg) {
		to.forward(strings.TrimPrefix(msg.subject, relayAnswer), msg.reply, msg)
	})
	to.subscribe(flowSubjects, func(msg *rawMsg) { from.forward(msg.subject, msg.reply, msg) })
}

// relayRequest forwards a request for a consumer, and subscribes to the messages that it will deliver.
func (m *migration) relayRequest(msg *rawMsg) {
	var q jsapi.CreateConsumerRequest
	if err := json.Unmarshal(msg.content[msg.headerSize:], &q); err == nil && subject.ValidLiteral(q.Config.DeliverSubject) {
		if stop := m.relays[q.Stream]; stop != nil {
			stop()
		}
		to := q.Config.DeliverSubject
		m.relays[q.Stream] = m.from.tap.subscribe(to, func(msg *rawMsg) {
			reply := msg.reply
			if strings.HasPrefix(reply, "$JS.ACK.") {
				reply = jsapi.RelayReply + msg.subject + "." + reply
			}
			m.to.tap.forward(to, reply, msg)
		})
	}
	m.from.tap.forward(jsapi.Prefix("")+strings.TrimPrefix(msg.subject, relayAPI+"."), relayAnswer+msg.reply, msg)
}
