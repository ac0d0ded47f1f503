package mqtt

import (
	"bytes"
	"fmt"
	"time"

	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// subjectMax limits the subject of a topic or a filter. The rest of subject.LenMax is for this package's prefixes, of
// which that of a reply subject with correlation data is the longest.
const subjectMax = subject.LenMax - 1<<10

var (
	errTopicLong = &mqttwire.Error{Code: mqttwire.CodeTopicInvalid, Text: "the topic is longer than 15 KiB as a subject, in which dots and spaces count twice"}
	errTooLarge  = &mqttwire.Error{Code: mqttwire.CodePacketTooLarge, Text: "the payload and the headers for its properties are larger than max_payload"}
)

// appendSubject appends the subject of a topic, if the rest of the server can handle it.
func appendSubject(dst, topic []byte) ([]byte, error) {
	out, err := mqttwire.AppendSubject(dst, topic)
	if err != nil {
		return dst, err
	}
	if subj := out[len(dst):]; len(subj) > subjectMax || wire.Check(subj, nil, 0, -1) != nil {
		return dst, errTopicLong
	}
	return out, nil
}

// checkSize refuses a message that is larger than limit as a NATS message.
func checkSize(m *mqttwire.Message, limit int) error {
	if len(m.Payload)+headRoom+propertyRoom*len(m.Props) > limit && len(m.Payload)+len(m.Header()) > limit {
		return errTooLarge
	}
	return nil
}

// checkTopics returns the subject of m, or the error that publishing it later would give. buf is used if it has room.
func checkTopics(buf []byte, m *mqttwire.Message) ([]byte, error) {
	if to, ok := m.Props.Get(mqttwire.ResponseTopic); ok {
		if _, err := appendSubject(buf, to.Data); err != nil {
			return nil, fmt.Errorf("the response topic: %w", err)
		}
	}
	return appendSubject(buf, m.Topic)
}

// refusesEarly reports whether m is certain to be refused when it is published, and logs why. subj is from checkTopics,
// and is overwritten. Only the reader may call it.
func (c *conn) refusesEarly(m *mqttwire.Message, subj []byte) bool {
	if isReserved(m.Topic) || c.mayNeverPublish(subj) {
		c.logError("MQTT client %q may not publish to %q", m.Topic)
		return true
	}
	to, ok := m.Props.Get(mqttwire.ResponseTopic)
	if !ok {
		return false
	}
	reply, err := appendSubject(subj[:0], to.Data)
	return err != nil || !c.publisher.responses.allows(c, reply)
}

// mayNeverPublish reports whether a message to subj is certain to be refused. Otherwise a mapping or an open request
// may still decide.
func (c *conn) mayNeverPublish(subj []byte) bool {
	return !c.client.MayPublish(subj) && c.client.Identity().Permissions.Responses() == nil && !c.client.Account().Mappings().Meets(subj)
}

// mayReceive reports whether the client may get messages of subj as a member of a queue group.
func (c *conn) mayReceive(subj, group []byte) bool {
	return c.client.Identity().Permissions.CanSubscribe(subj, group)
}

// mayGetResponses reports whether the client may have others publish their responses to subj, and logs a refusal.
func (c *conn) mayGetResponses(subj []byte) bool {
	r := broker.Rights{Account: c.client.Account(), Cluster: c.host.Config().Info.Cluster, Sender: c.client}
	if r.MayDeliver(subj) {
		return true
	}
	c.logError("MQTT client %q may not use %q for responses: it is reserved, or the user's permissions do not cover it", subj)
	return false
}

// responseGrant remembers the client's last response subject, since most clients use the same one for all requests.
type responseGrant struct {
	subj  []byte
	user  *authn.Identity
	until int64 // the account's streams may change the verdict
}

// allows is conn.mayGetResponses for the reader.
func (g *responseGrant) allows(c *conn, subj []byte) bool {
	user, now := c.client.Identity(), c.client.Now()
	if user == g.user && now < g.until && bytes.Equal(subj, g.subj) {
		return true
	}
	if !c.mayGetResponses(subj) {
		return false
	}
	g.subj, g.user, g.until = append(g.subj[:0], subj...), user, now+int64(time.Second)
	return true
}

// dropReservedResponse removes a response topic that belongs to the servers. A NATS client can write one into a header,
// and the MQTT client's response would then be a request with that client's permissions.
func dropReservedResponse(props []byte) []byte {
	kept, list := props[:0], mqttwire.Properties(props)
	for before, p := list, (mqttwire.Property{}); list.Next(&p); before = list {
		if p.ID == mqttwire.ResponseTopic && len(p.Data) > 0 && (p.Data[0] == '$' || p.Data[0] == '_') {
			if subj, err := mqttwire.AppendSubject(nil, p.Data); err != nil || jsapi.IsReserved(string(subj)) {
				continue
			}
		}
		kept = append(kept, before[:len(before)-len(list)]...)
	}
	return kept
}
