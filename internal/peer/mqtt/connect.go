package mqtt

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"math"

	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/wire"
)

var (
	errNoClientID = &mqttwire.Error{Code: mqttwire.CodeClientIDInvalid, Text: "a client without an id must ask for a clean session"}
	errAuthMethod = &mqttwire.Error{Code: mqttwire.CodeBadAuthMethod, Text: "the server has no authentication method of MQTT 5; clients log in with user and password"}

	// Where an account has no streams.
	errPersistent = &mqttwire.Error{Code: mqttwire.CodeImplementation, Text: "the account has no streams to keep a session in; connect with a clean session, or enable jetstream"}
	errQoS        = &mqttwire.Error{Code: mqttwire.CodeQoSNotSupported, Text: "the account has no streams, and takes messages with QoS 0 only; enable jetstream"}
	errRetain     = &mqttwire.Error{Code: mqttwire.CodeRetainNotSupported, Text: "the account has no streams, and retains no messages; enable jetstream"}

	errUnavailable = &mqttwire.Error{Code: mqttwire.CodeServerUnavailable, Text: "the streams for MQTT cannot be used now"}
)

// windowMax is how many messages a client gets that it has not acknowledged, if it takes so many.
const windowMax = 1024

// connect handles the first packet.
func (c *conn) connect(p mqttwire.Packet) error {
	var h mqttwire.Hello
	err := h.Parse(p)
	if errors.Is(err, mqttwire.ErrNotMQTT) {
		return err
	}
	c.state.Store(uint32(h.Version))
	if err != nil {
		return err
	}
	c.id = string(h.ClientID)
	if err := c.checkConnect(&h); err != nil {
		return err
	}
	assigned := c.id == ""
	if assigned {
		c.id = rand.Text()
	}
	if !c.login(&h) {
		return nil
	}
	r, err := c.begin(&h)
	if err != nil {
		c.will = nil
		return err
	}
	var props []byte
	add := func(id mqttwire.PropertyID, value uint32) {
		props = mqttwire.AppendProperty(props, &mqttwire.Property{ID: id, Num: value})
	}
	if h.Version == mqttwire.V5 {
		if c.acct == nil {
			add(mqttwire.MaxQoS, 0)
			add(mqttwire.RetainAvailable, 0)
		}
		add(mqttwire.TopicAliasMax, aliasMax)
		add(mqttwire.MaxPacketSize, uint32(c.client.MaxPayload()+publishOverheadMax))
	}
	if assigned && h.Version == mqttwire.V5 {
		props = mqttwire.AppendProperty(props, &mqttwire.Property{ID: mqttwire.AssignedClientID, Data: []byte(c.id)})
	}
	c.client.Queue().Lock()
	c.window = windowMax
	if limit, ok := h.Props.Get(mqttwire.ReceiveMax); ok {
		c.window = min(c.window, int(limit.Num))
	}
	c.packetMax = math.MaxInt
	if limit, ok := h.Props.Get(mqttwire.MaxPacketSize); ok {
		c.packetMax = int(limit.Num)
	}
	if limit, ok := h.Props.Get(mqttwire.TopicAliasMax); ok {
		c.aliasMax = int(min(limit.Num, aliasMax))
	}
	c.flow.Connect(c.window)
	c.version, c.payloadMax = h.Version, c.client.MaxPayload()
	c.client.Queue().Unlock()
	c.state.Or(connackSent)
	c.client.Reply(mqttwire.AppendConnack(nil, h.Version, r != nil, mqttwire.CodeSuccess, props))
	if r != nil {
		c.resume(r)
	}
	c.client.Queue().Lock()
	c.changed = c.persistent // it is stored with the first subscription, or soon; not before all of an earlier one is there
	c.client.Queue().Unlock()
	c.keepAlive(h.KeepAlive)
	return nil
}

// checkConnect refuses what the server does not do.
func (c *conn) checkConnect(h *mqttwire.Hello) error {
	_, extended := h.Props.Get(mqttwire.AuthMethod)
	switch {
	case extended:
		return errAuthMethod
	case c.id == "" && !h.Clean && h.Version != mqttwire.V5:
		return errNoClientID
	}
	w := h.Will
	if w == nil {
		return nil
	}
	if _, err := mqttwire.AppendSubject(nil, w.Topic); err != nil {
		return fmt.Errorf("the will: %w", err)
	}
	c.will = &mqttwire.Message{Topic: bytes.Clone(w.Topic), Payload: bytes.Clone(w.Payload), Props: bytes.Clone(w.Props), QoS: w.QoS, Retain: w.Retain}
	return nil
}

// login checks the credentials; false if the client has been sent away.
func (c *conn) login(h *mqttwire.Hello) bool {
	password := string(h.Password)
	c.user = string(h.User)
	opts := &wire.Connect{
		Echo: true, Headers: true, Protocol: 1, Lang: "mqtt", Version: versions[h.Version], Name: c.id,
		// A token, or a JWT, comes as the password, as in nats-server.
		User: string(h.User), Pass: password, Token: password, JWT: password,
	}
	if !c.client.Login(opts) {
		c.will = nil
		return false
	}
	return true
}

// versions of the protocol as monitoring shows them.
var versions = map[byte]string{mqttwire.V311: "3.1.1", mqttwire.V5: "5"}
