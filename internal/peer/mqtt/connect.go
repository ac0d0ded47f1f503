package mqtt

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

var (
	errNoClientID  = &mqttwire.Error{Code: mqttwire.CodeClientIDInvalid, Text: "a client without an id must ask for a clean session"}
	errAuthMethod  = &mqttwire.Error{Code: mqttwire.CodeBadAuthMethod, Text: "the server has no authentication method of MQTT 5; clients log in with user and password"}
	errPersistent  = &mqttwire.Error{Code: mqttwire.CodeImplementation, Text: "the account has no streams to keep a session in; connect with a clean session, or enable jetstream"}
	errUnavailable = &mqttwire.Error{Code: mqttwire.CodeServerUnavailable, Text: "the streams for MQTT cannot be used now"}
)

// receiveMax is announced to MQTT 5 clients as the limit of their unacknowledged messages. More would not make them faster.
const receiveMax = 1024

// versionOf returns the name of the client's protocol version, for monitoring.
func versionOf(h *mqttwire.Hello) string {
	switch {
	case h.V31:
		return "3.1"
	case h.Version == mqttwire.V5:
		return "5"
	}
	return "3.1.1"
}

// handleConnect handles the first packet.
func (c *conn) handleConnect(p mqttwire.Packet) error {
	var h mqttwire.Hello
	err := h.Parse(p)
	if errors.Is(err, mqttwire.ErrNotMQTT) {
		return err
	}
	c.state.Store(uint32(h.Version))
	if err != nil {
		return err
	}
	c.id, c.user, c.v31, c.bridge = string(h.ClientID), string(h.User), h.V31, h.Bridge
	if err := checkConnect(&h); err != nil {
		return err
	}
	if c.id == "" {
		c.id = rand.Text()
	}
	password := string(h.Password) // also carries a token or JWT, as in nats-server
	if !c.client.Login(&wire.Connect{
		Echo: true, Headers: true, Protocol: 1, Lang: "mqtt", Version: versionOf(&h), Name: c.id,
		User: c.user, Pass: password, Token: password, JWT: password,
	}) {
		return nil
	}
	will, err := c.checkWill(h.Will) // first, so that a refused CONNECT takes over no session
	if err != nil {
		return fmt.Errorf("the will: %w", err)
	}
	r, err := c.session.open(&h)
	if err != nil {
		return err
	}
	c.will = will
	task.Locked(c.queue, func() {
		c.receiveMax = numberOr(h.Props, mqttwire.ReceiveMax, math.MaxUint16)
		c.window = min(c.receiveMax, c.settings().MaxAckPending)
		c.writer.packetMax = numberOr(h.Props, mqttwire.MaxPacketSize, math.MaxInt)
		c.writer.aliasMax = min(numberOr(h.Props, mqttwire.TopicAliasMax, 0), aliasMax)
		c.log.Connect(c.window, c.writer.writePubrel)
		c.version, c.publisher.payloadMax = h.Version, c.client.MaxPayload()
	})
	c.state.Or(connackSent)
	present := r != nil && !h.V31 // MQTT 3.1 has no such flag
	c.client.Reply(mqttwire.AppendConnack(nil, h.Version, present, mqttwire.CodeSuccess, c.connackProperties(&h)))
	if r != nil {
		c.session.resume(r)
	}
	// The first subscription or the next tick stores the session, but not before it has been fully restored.
	task.Locked(c.queue, func() { c.session.Changed = c.session.persistent })
	c.watchKeepAlive(h.KeepAlive)
	return nil
}

// checkConnect refuses what the server does not support.
func checkConnect(h *mqttwire.Hello) error {
	_, extended := h.Props.Get(mqttwire.AuthMethod)
	switch {
	case extended:
		return errAuthMethod
	case len(h.ClientID) == 0 && !h.Clean && h.Version != mqttwire.V5:
		return errNoClientID
	}
	return nil
}

// numberOr returns the value of a numeric property, or fallback if it is absent.
func numberOr(props mqttwire.Properties, id mqttwire.PropertyID, fallback int) int {
	if p, ok := props.Get(id); ok {
		return int(p.Num)
	}
	return fallback
}

func (c *conn) connackProperties(h *mqttwire.Hello) (props []byte) {
	if h.Version != mqttwire.V5 {
		return nil
	}
	if c.acct == nil {
		props = mqttwire.AppendProperty(props, &mqttwire.Property{ID: mqttwire.MaxQoS, Num: 0})
		props = mqttwire.AppendProperty(props, &mqttwire.Property{ID: mqttwire.RetainAvailable, Num: 0})
	} else if c.settings().RejectQoS2 {
		props = mqttwire.AppendProperty(props, &mqttwire.Property{ID: mqttwire.MaxQoS, Num: 1})
	}
	props = mqttwire.AppendProperty(props, &mqttwire.Property{ID: mqttwire.ReceiveMax, Num: receiveMax})
	props = mqttwire.AppendProperty(props, &mqttwire.Property{ID: mqttwire.TopicAliasMax, Num: aliasMax})
	packetMax := uint32(c.client.MaxPayload() + publishOverheadMax)
	props = mqttwire.AppendProperty(props, &mqttwire.Property{ID: mqttwire.MaxPacketSize, Num: packetMax})
	if len(h.ClientID) == 0 {
		props = mqttwire.AppendProperty(props, &mqttwire.Property{ID: mqttwire.AssignedClientID, Data: []byte(c.id)})
	}
	return props
}

// watchKeepAlive closes the connection when the client has been silent for 1.5 keep-alive intervals.
func (c *conn) watchKeepAlive(seconds uint16) {
	if seconds == 0 {
		c.queue.StopTimer()
		return
	}
	c.client.Watch(time.Duration(seconds)*time.Second*3/2, func() {
		c.client.Stale()
		c.client.Close(sysapi.StaleConnection)
	})
}

// reasonCodes maps close reasons to MQTT 5 reason codes.
var reasonCodes = map[sysapi.CloseReason]byte{
	sysapi.AuthenticationTimeout:         mqttwire.CodeNotAuthorized,
	sysapi.AuthenticationViolation:       mqttwire.CodeNotAuthorized,
	sysapi.AuthenticationExpired:         mqttwire.CodeNotAuthorized,
	sysapi.Revocation:                    mqttwire.CodeNotAuthorized,
	sysapi.MissingAccount:                mqttwire.CodeNotAuthorized,
	sysapi.ParseError:                    mqttwire.CodeMalformed,
	sysapi.ProtocolViolation:             mqttwire.CodeProtocolError,
	sysapi.BadClientProtocolVersion:      mqttwire.CodeUnsupportedVersion,
	sysapi.MaxConnectionsExceeded:        mqttwire.CodeQuotaExceeded,
	sysapi.MaxAccountConnectionsExceeded: mqttwire.CodeQuotaExceeded,
	sysapi.MaxSubscriptionsExceeded:      mqttwire.CodeQuotaExceeded,
	sysapi.MaxPayloadExceeded:            mqttwire.CodePacketTooLarge,
	sysapi.StaleConnection:               mqttwire.CodeKeepAliveTimeout,
	sysapi.ServerShutdown:                mqttwire.CodeShuttingDown,
	sysapi.DuplicateClientID:             mqttwire.CodeTakenOver,
	sysapi.Kicked:                        mqttwire.CodeAdministrative,
}

// LastWords implements client.Protocol. It returns a CONNACK if none has been sent, and otherwise, in MQTT 5, DISCONNECT.
func (c *conn) LastWords(reason sysapi.CloseReason) []byte {
	state := c.state.Load()
	version, code := byte(state), cmp.Or(byte(state>>refusalShift), reasonCodes[reason])
	switch {
	case version == 0 || code == 0:
		return nil
	case state&connackSent == 0:
		return mqttwire.AppendConnack(nil, version, false, code, nil)
	case version != mqttwire.V5:
		return nil
	case reason == sysapi.ServerShutdown:
		if to := c.host.Elsewhere(); to != "" {
			props := mqttwire.AppendProperty(nil, &mqttwire.Property{ID: mqttwire.ServerReference, Data: []byte(to)})
			return mqttwire.AppendDisconnect(nil, mqttwire.CodeUseAnotherServer, props)
		}
	}
	return mqttwire.AppendDisconnect(nil, code, nil)
}
