package mqtt

import (
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/sysapi"
)

// reasonCodes of MQTT 5 for the reasons that a connection ends for.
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

// LastWords implements client.Protocol: a CONNACK for who has not got one, else DISCONNECT in version 5.
func (c *conn) LastWords(reason sysapi.CloseReason) []byte {
	state := c.state.Load()
	version := byte(state)
	if version == 0 {
		return nil
	}
	code := byte(state >> refusalShift)
	if code == 0 {
		code = reasonCodes[reason]
	}
	switch {
	case code == 0:
		return nil
	case state&connackSent == 0:
		return mqttwire.AppendConnack(nil, version, false, code, nil)
	case version == mqttwire.V5:
		var props []byte
		if to := c.elsewhere(reason); to != "" {
			code, props = mqttwire.CodeUseAnotherServer, mqttwire.AppendProperty(nil, &mqttwire.Property{ID: mqttwire.ServerReference, Data: []byte(to)})
		}
		return mqttwire.AppendDisconnect(nil, code, props)
	}
	return nil
}

// elsewhere is the address of another server that the client can go to, "" if it is not sent away for that.
func (c *conn) elsewhere(reason sysapi.CloseReason) string {
	if reason != sysapi.ServerShutdown {
		return ""
	}
	return c.host.Elsewhere()
}
