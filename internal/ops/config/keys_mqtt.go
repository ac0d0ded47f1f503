package config

import (
	"dunlin/internal/proto/conflang"
)

// mqttKey is the mqtt block.
var mqttKey = &key{name: "mqtt", takes: tMap, doc: "Port for clients that speak MQTT 3.1, 3.1.1 or 5.", inner: &mqttKeys,
	open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any { return &ctx.(*Options).MQTT }}

// needless notes that a key has no effect, because only the sessions of nats-server have consumers.
func needless(key, advice string) func(*reader, any, *conflang.Entry) {
	return func(r *reader, _ any, e *conflang.Entry) {
		r.note(e.Pos, "mqtt.%s has no effect, because sessions have no consumers; %s", key, advice)
	}
}

var mqttKeys = schema{title: "mqtt", keys: []*key{
	{name: "listen", takes: tHostPort | tInt, doc: "Address and port for MQTT clients; a port alone listens on every address.", set: setIn(func(_ *reader, m *MQTT, v *conflang.Value) { setHostPort(v, &m.Host, &m.Port) })},
	{name: "host", alias: []string{"net"}, takes: tStr, def: "0.0.0.0", doc: "Address for MQTT clients.", bind: in(func(m *MQTT) any { return &m.Host })},
	{name: "port", takes: tInt, doc: "Port for MQTT clients; usually 1883, with TLS 8883. -1 takes any free port.", bind: in(func(m *MQTT) any { return &m.Port })},
	{name: "tls", takes: tMap, reload: true, lasting: true, doc: "TLS for MQTT clients.", inner: &tlsKeys, open: openTLS,
		close: func(r *reader, ctx, child any, _ conflang.Pos) {
			t := child.(*tlsBlock)
			r.checkTLS(t)
			ctx.(*MQTT).TLS = &t.Options
		}},
	{name: "authorization", alias: []string{"authentication"}, takes: tMap, doc: "Credentials for this port, instead of those of the server.", open: openAuthBlock,
		inner: &schema{title: "authorization of a listener", keys: only(authorizationKeys.keys, "user", "password", "token", "timeout")},
		close: func(_ *reader, ctx, child any, _ conflang.Pos) {
			b, m := child.(*authBlock), ctx.(*MQTT)
			m.Username, m.Password, m.Token, m.AuthTimeout = b.user, b.pass, b.token, b.timeout
		}},
	{name: "no_auth_user", takes: tStr, doc: "User of connections without credentials.", bind: in(func(m *MQTT) any { return &m.NoAuthUser })},
	{name: "session_expiry", takes: tDuration, doc: "How long the server keeps a persistent session of MQTT 3.1.1 while its client is offline; by default forever. MQTT 5 clients choose this themselves.", bind: in(func(m *MQTT) any { return &m.SessionExpiry })},
	{name: "ack_wait", alias: []string{"ackwait"}, reload: true, takes: tDuration, def: "30s", doc: "Time after which an unacknowledged message is sent again. MQTT 5 only allows that after a reconnect.", bind: in(func(m *MQTT) any { return &m.AckWait })},
	{name: "js_api_timeout", alias: []string{"api_timeout"}, takes: tDuration, def: "5s", doc: "Time limit for responses of JetStream.", bind: in(func(m *MQTT) any { return &m.APITimeout })},
	{name: "max_ack_pending", alias: []string{"max_pending", "max_inflight"}, reload: true, takes: tInt, def: "1024", check: between(0, 65535), doc: "Maximum number of messages that a client has not acknowledged.", bind: in(func(m *MQTT) any { return &m.MaxAckPending })},
	{name: "js_domain", takes: tStr, doc: "Domain of the streams that keep messages and sessions, on a server without streams of its own.", bind: in(func(m *MQTT) any { return &m.Domain })},
	{name: "stream_replicas", reload: true, takes: tInt, def: "one for each server, at most 3", doc: "Replicas of the streams that keep messages and sessions. It counts when they are created; later, edit them.", bind: in(func(m *MQTT) any { return &m.Replicas })},
	{name: "consumer_replicas", reload: true, takes: tInt, doc: "Ignored.", advise: func(*conflang.Value) string { return "has no effect any more; remove it" }},
	{name: "consumer_memory_storage", reload: true, takes: tBool, doc: "Ignored: sessions have no consumers.", set: needless("consumer_memory_storage", "remove it")},
	{name: "consumer_inactive_threshold", reload: true, alias: []string{"consumer_auto_cleanup"}, takes: tDuration, doc: "Ignored: session_expiry removes unused sessions.",
		set: needless("consumer_inactive_threshold", "use session_expiry")},
	{name: "reject_qos2_publish", reload: true, takes: tBool, def: "false", doc: "Disconnect clients that publish with QoS 2, and refuse such wills.", bind: in(func(m *MQTT) any { return &m.RejectQoS2Publish })},
	{name: "downgrade_qos2_subscribe", reload: true, takes: tBool, def: "false", doc: "Grant QoS 1 when a client requests QoS 2.", bind: in(func(m *MQTT) any { return &m.DowngradeQoS2Subscribe })},
}}

// mqttOptions are the keys of the mqtt block. TLS may change, but neither come nor go.
func mqttOptions() []option {
	all := mqttKeys.options("mqtt.", func(k *key) bool { return k.reload }, func(o *Options) any { return &o.MQTT })
	return append(all,
		option{"mqtt.authorization", false, true, func(o *Options) any {
			m := &o.MQTT
			return [4]any{m.Username, m.Password, m.Token, m.AuthTimeout}
		}},
		option{"mqtt.tls", false, true, func(o *Options) any { return o.MQTT.TLS != nil }},
		option{"mqtt.tls", true, true, func(o *Options) any { return o.MQTT.TLS }},
	)
}
