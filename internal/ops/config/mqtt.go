package config

import (
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/engine/authn"
	"dunlin/internal/proto/subject"
)

// MQTT is the mqtt block. Its zero value opens no port.
type MQTT struct {
	Host string // default "0.0.0.0"
	Port int    // 0 = none; -1 = any free port
	TLS  *tlsconf.Options

	// Credentials for this port alone. Without any of them, and without NoAuthUser, those of the server count.
	Username, Password, Token string
	AuthTimeout               time.Duration
	NoAuthUser                string // a user of Options.Auth

	// SessionExpiry is how long a persistent session of MQTT 3.1.1 is kept without its client; 0 = for ever.
	SessionExpiry time.Duration

	Replicas int // of the streams that keep messages and sessions; default one for each server, at most 3

	AckWait       time.Duration // after which a message is sent again, except in MQTT 5; default 30 s
	MaxAckPending int           // unacknowledged messages to one client; default 1024
	APITimeout    time.Duration // for responses of the streams; default 5 s
	Domain        string        // of the streams, if this server has none

	RejectQoS2Publish, DowngradeQoS2Subscribe bool
}

// Enabled says whether the server has a port for MQTT.
func (m *MQTT) Enabled() bool { return m.Port != 0 }

func (m *MQTT) setDefaults() {
	if !m.Enabled() {
		return
	}
	fill(&m.Host, DefaultHost)
	fillTimeouts(&m.AuthTimeout, m.TLS)
}

func (m MQTT) clone() MQTT {
	m.TLS = cloneTLSOf(m.TLS)
	return m
}

// Auth returns the login settings of the MQTT port. server has those of the client port.
func (m *MQTT) Auth(server *authn.Config) *authn.Config {
	auth := *server
	if m.Username != "" || m.Token != "" {
		auth = authn.Config{Username: m.Username, Password: m.Password, Token: m.Token}
	}
	if m.NoAuthUser != "" {
		auth.NoAuthUser = m.NoAuthUser
	}
	if m.TLS != nil {
		auth.VerifyAndMap = m.TLS.VerifyAndMap
	} else {
		auth.VerifyAndMap = false
	}
	return &auth
}

// checkMQTTDomain warns of a js_domain that cannot have its effect.
func (r *reader) checkMQTTDomain() {
	if d := r.o.MQTT.Domain; d != "" && r.o.JetStream && d != r.o.Streams.Domain {
		r.note(r.o.places["mqtt.js_domain"], "mqtt.js_domain has no effect, because this server keeps MQTT sessions in its own streams; remove it, or switch jetstream off")
	}
}

// mqtt looks at the mqtt block as a whole.
func (v *validation) mqtt() {
	m := &v.o.MQTT
	if !m.Enabled() {
		return
	}
	v.port("mqtt.port", m.Port)
	if m.TLS != nil && !m.TLS.Shows() {
		v.fail("mqtt.tls", "mqtt.tls has no certificate, and no client could connect; expected cert_file and key_file")
	}
	if m.AckWait < 0 || m.APITimeout < 0 {
		v.fail("mqtt", "mqtt.ack_wait is %v and mqtt.js_api_timeout is %v; expected times that are not negative", m.AckWait, m.APITimeout)
	}
	if d := m.Domain; d != "" && (subject.Tokens(d) > 1 || !subject.ValidLiteral(d)) {
		v.fail("mqtt.js_domain", "mqtt.js_domain is %q; expected a word without '.', '*', '>' and spaces", d)
	}
	if m.NoAuthUser != "" && findUser(&v.o.Auth, m.NoAuthUser) == nil {
		v.fail("mqtt.no_auth_user", "mqtt.no_auth_user is %q, which is not present as user in the configuration; expected one of its users", m.NoAuthUser)
	}
}
