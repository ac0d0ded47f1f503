package server

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"

	"dunlin/internal/base/version"
	"dunlin/internal/core/mesh"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/ops/status"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/mqtt"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/sysapi"
)

// mqttPort is the listener for MQTT clients.
type mqttPort struct {
	listener
	on       bool     // MQTT is configured; only a restart can change that
	tcp, web mqttHost // for the clients of this port, and for MQTT clients over WebSocket
	tenants  *tenants
	streams  *streams
	service  atomic.Pointer[mqtt.Service] // nil before the start
}

// mqttHost is the server as seen by an MQTT client.
type mqttHost struct {
	listenerHost
	webSocket bool
}

// Elsewhere implements mqtt.Host.
func (h *mqttHost) Elsewhere() string {
	if h.cluster == nil || !h.lameDuck() {
		return ""
	}
	all := cmp.Or(h.cluster.ClientURLs(), &mesh.ClientURLs{})
	urls := all.MQTT
	if h.webSocket {
		urls = all.WS
	}
	if len(urls) == 0 {
		return ""
	}
	return urls[rand.IntN(len(urls))]
}

// Service implements mqtt.Host.
func (h *mqttHost) Service() *mqtt.Service { return h.mqtt.service.Load() }

// compile prepares the mqtt block.
func (p *mqttPort) compile(r *rules) error {
	o := &r.opts.MQTT
	if _, err := p.compilePolicy(r, "mqtt.tls", o.TLS, o.Auth(&r.opts.Auth)); err != nil {
		return fmt.Errorf("mqtt: %w", err)
	}
	return nil
}

// configure derives the configuration for MQTT clients from cfg, which is that of the client port. web is the policy of
// the WebSocket port, or nil. Clients there log in as on the MQTT port, but with the certificates that web pins.
func (p *mqttPort) configure(cfg *client.Config, o *MQTT, web *loginPolicy) {
	own := p.policy.Load().derive(*cfg)
	own.AuthTimeout, own.TLSTimeout = o.AuthTimeout, 0
	if o.TLS != nil {
		own.TLSTimeout = o.TLS.Timeout
	}
	p.tcp.config.Store(own)
	if service := p.service.Load(); service != nil {
		service.Configure(mqttSettings(o))
	}
	if web != nil {
		overWeb := *own
		overWeb.PinnedCerts = web.pins
		p.web.config.Store(&overWeb)
	}
}

func mqttSettings(o *MQTT) mqtt.Settings {
	return mqtt.Settings{
		Replicas: o.Replicas, AckWait: o.AckWait, MaxAckPending: o.MaxAckPending,
		RejectQoS2: o.RejectQoS2Publish, DowngradeQoS2: o.DowngradeQoS2Subscribe,
	}
}

func (p *mqttPort) warn(opts *Options) {
	if !opts.JetStream {
		p.log.Warn("mqtt: without streams there are no persistent sessions, no retained messages and no QoS above 0; to have them, add jetstream: enabled")
	}
}

// open opens the port. This happens early, because its address is announced to other servers.
func (p *mqttPort) open(opts *Options) error { return p.bind(opts.MQTT.Host, opts.MQTT.Port) }

// hasStream reports whether this server has a replica of a stream, or knows that the cluster has one.
func (p *mqttPort) hasStream(account, stream string) bool {
	e := p.streams.engine.Load()
	if e == nil {
		return false
	}
	g := e.MetaGroup()
	return e.Has(account, stream) || g != nil && g.Lookup(account, stream) != nil
}

// listen accepts MQTT clients.
func (p *mqttPort) listen(opts *Options) error {
	o := &opts.MQTT
	store := mqttstore.Options{Last: p.streams.lastSequence, Timeout: o.APITimeout, Serves: p.servesStreams}
	if !opts.JetStream {
		store.Domain = o.Domain
	}
	service := mqtt.NewService(p.group, p.log, routewire.Hash(p.id), mqtt.Options{
		Settings: mqttSettings(o), SessionExpiry: o.SessionExpiry, Version: "dunlin version " + version.Dunlin, Start: p.start,
		Store:        store,
		OlderServers: p.streams.hasPeerWithoutOwners,
		HasStream:    p.hasStream,
	})
	p.service.Store(service)
	if e := p.streams.engine.Load(); e != nil {
		for _, a := range p.tenants.all() {
			if e.Has(a.Name, mqttstore.SessionsStream) {
				service.AddAccount(a) // stored sessions need attention even before their clients connect
			}
		}
	}
	p.log.Info("Listening for MQTT clients on " + where(o.Host, p.lastAddr()))
	p.accept(func(nc net.Conn) {
		h := &p.tcp
		h.welcome(mqtt.New(nc, h.clients.nextID(), client.MQTT, h, h.group, &h.limits))
	})
	return nil
}

// servesStreams reports whether this server has streams, and no nats-server of its cluster answers in its place.
func (p *mqttPort) servesStreams() bool {
	e := p.streams.engine.Load()
	return e != nil && e.Neighbour() == nil
}

// admitWebSocket serves w as an MQTT client, unless the limit is reached.
func (p *mqttPort) admitWebSocket(w *conn.WebSocket) {
	h := &p.web
	c := mqtt.New(w.Conn, h.clients.nextID(), client.MQTTWeb, h, h.group, &h.limits)
	c.Use(w, client.Cookies{})
	h.welcome(c)
}

// stop closes the port and all connections, while there still are streams to store the sessions in.
func (p *mqttPort) stop() {
	p.close()
	if h := p.service.Load(); h != nil {
		h.Close()
	}
}

// MQTTAddr is where MQTT clients are accepted, nil if nowhere.
func (s *Server) MQTTAddr() net.Addr { return s.mqtt.lastAddr() }

func (p *mqttPort) report(opts *Options, v *sysapi.Varz) {
	o := &opts.MQTT
	v.MQTT = sysapi.MQTTVarz{Host: o.Host, Port: o.Port, NoAuthUser: o.NoAuthUser, AuthTimeout: o.AuthTimeout.Seconds()}
	v.MQTT.JsDomain, v.MQTT.AckWait, v.MQTT.MaxAckPending = o.Domain, o.AckWait, o.MaxAckPending
	if h := p.service.Load(); h != nil {
		st := h.Stats()
		v.MQTT.Clients, v.MQTT.AwaySessions = st.Connected, st.Away
		v.MQTT.InMsgs, v.MQTT.OutMsgs = st.Received[:], st.Sent[:]
	}
	if o.TLS != nil {
		v.MQTT.TLSTimeout = o.TLS.Timeout.Seconds()
		v.MQTT.TLSMap, v.MQTT.TLSPinnedCerts = o.TLS.VerifyAndMap, o.TLS.PinnedCerts
		v.MQTT.TLSOCSPPeerVerify = status.ChecksRevocation(o.TLS)
	}
}
