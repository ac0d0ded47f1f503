package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"reflect"
	"strconv"
	"sync/atomic"
	"time"

	"dunlin/internal/base/netx"
	"dunlin/internal/base/tlsconf"
	"dunlin/internal/base/version"
	"dunlin/internal/core/mesh"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/ops/status"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/mqtt"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/sysapi"
)

// mqttPort is the port for MQTT clients.
type mqttPort struct {
	on     bool // it is configured; only a restart can change that
	policy atomic.Pointer[loginPolicy]
	cfg    atomic.Pointer[client.Config]
	web    atomic.Pointer[client.Config] // of clients over WebSocket
	at     atomic.Pointer[listening]
	hubs   atomic.Pointer[mqtt.Service] // nil before the start
}

// listening is an open port.
type listening struct {
	listener net.Listener
	done     chan struct{} // closed when nobody is being accepted any more
}

// loginPolicy is what differs from the port for NATS clients.
type loginPolicy struct {
	auth       *authn.Authenticator
	timeout    time.Duration // of a login
	tls        *tls.Config
	tlsTimeout time.Duration
	pins       tlsconf.Pins
}

// configure derives the configuration of MQTT clients from that of the others.
func (p *mqttPort) configure(from *client.Config) {
	policy := p.policy.Load()
	if policy == nil {
		return
	}
	cfg := *from
	cfg.Auth, cfg.AuthTimeout = policy.auth, policy.timeout
	cfg.TLS, cfg.TLSTimeout, cfg.PinnedCerts, cfg.TLSRate = policy.tls, policy.tlsTimeout, policy.pins, nil
	cfg.ProxyProtocol = false
	p.cfg.Store(&cfg)
}

// configureWeb derives that of clients over WebSocket, whose certificates pins are for.
func (p *mqttPort) configureWeb(pins tlsconf.Pins) {
	if from := p.cfg.Load(); from != nil {
		cfg := *from
		cfg.PinnedCerts = pins
		p.web.Store(&cfg)
	}
}

// mqttHost is what an MQTT client sees of the server.
type mqttHost struct{ *host }

// Config implements client.Host.
func (h mqttHost) Config() *client.Config { return h.mqtt.cfg.Load() }

// webMQTTHost is mqttHost for a client over WebSocket.
type webMQTTHost struct{ mqttHost }

// Config implements client.Host.
func (h webMQTTHost) Config() *client.Config { return h.mqtt.web.Load() }

// Elsewhere implements mqtt.Host.
func (h mqttHost) Elsewhere() string {
	return h.elsewhere(func(u *mesh.ClientURLs) []string { return u.MQTT })
}

// Elsewhere implements mqtt.Host.
func (h webMQTTHost) Elsewhere() string {
	return h.elsewhere(func(u *mesh.ClientURLs) []string { return u.WS })
}

// elsewhere is one of the addresses that of picks of those of other servers, "" unless this one is in lame duck mode.
func (h mqttHost) elsewhere(of func(*mesh.ClientURLs) []string) string {
	if h.cluster == nil || !(*Server)(h.host).LameDuck() {
		return ""
	}
	urls := h.cluster.ClientURLs()
	if urls == nil || len(of(urls)) == 0 {
		return ""
	}
	return of(urls)[rand.IntN(len(of(urls)))]
}

// Service implements mqtt.Host.
func (h mqttHost) Service() *mqtt.Service { return h.mqtt.hubs.Load() }

// compileMQTT prepares the mqtt block.
func (s *Server) compileMQTT(r *rules) (err error) {
	o := &r.opts.MQTT
	policy := &loginPolicy{auth: r.auth, timeout: o.AuthTimeout}
	if own := o.Auth(&r.opts.Auth); !reflect.DeepEqual(own, &r.opts.Auth) {
		if policy.auth, err = authn.New(own); err != nil {
			return fmt.Errorf("mqtt: %w", err)
		}
		s.identifyBy(policy.auth, r)
	}
	if o.TLS != nil {
		if policy.tls, err = r.buildTLS("mqtt.tls", ocsp.Client, o.TLS); err != nil {
			return fmt.Errorf("mqtt: %w", err)
		}
		if policy.pins, err = tlsconf.ParsePins(o.TLS.PinnedCerts); err != nil {
			return fmt.Errorf("mqtt: %w", err)
		}
		if old := s.mqtt.policy.Load(); old != nil {
			r.renews("mqtt.tls", o.TLS, old.tls, policy.tls)
		}
		policy.tlsTimeout = o.TLS.Timeout
	}
	r.then(func() { s.mqtt.policy.Store(policy) })
	return nil
}

func (s *Server) warnMQTT(opts *Options) {
	if !opts.JetStream {
		s.log.Warn("mqtt: without streams there are no persistent sessions, no retained messages and no QoS above 0; to have them, add jetstream: enabled")
	}
}

// bindMQTT opens the port, so that it can be announced to other servers. Clients wait until the server accepts them.
func (s *Server) bindMQTT(opts *Options) error {
	o := &opts.MQTT
	addr := net.JoinHostPort(o.Host, strconv.Itoa(max(o.Port, 0)))
	l, err := netx.Listen(addr)
	if err != nil {
		return fmt.Errorf("listen for MQTT clients on %s: %w", addr, err)
	}
	at := &listening{listener: l, done: make(chan struct{})}
	close(at.done) // nobody is being accepted
	s.mqtt.at.Store(at)
	return nil
}

// listenMQTT accepts MQTT clients.
func (s *Server) listenMQTT(opts *Options) error {
	o := &opts.MQTT
	s.mqtt.hubs.Store(mqtt.NewService(s.group, s.log, routewire.Hash(s.id), mqtt.Options{
		Replicas: o.Replicas, SessionExpiry: o.SessionExpiry, Version: "dunlin version " + version.Dunlin, Start: s.start, Last: s.lastSequence,
	}))
	if e := s.streams.engine.Load(); e != nil {
		for _, a := range s.tenants.all() {
			if e.Has(a.Name, mqtt.SessionsStream) {
				s.mqtt.hubs.Load().AddAccount(a) // who looks after its sessions may come before their clients
			}
		}
	}
	l := s.mqtt.at.Load().listener
	at := &listening{listener: l, done: make(chan struct{})}
	s.mqtt.at.Store(at)
	s.log.Info("Listening for MQTT clients on " + where(o.Host, l.Addr()))
	accepting := s.group.Go("accept-mqtt", func(ctx context.Context) {
		defer close(at.done)
		netx.AcceptAll(ctx, l, func(nc net.Conn) {
			s.welcome(mqtt.New(nc, s.clients.nextID(), client.MQTT, mqttHost{(*host)(s)}, s.group, &s.limits))
		}, func(err error, pause time.Duration) {
			s.log.Error("Cannot accept an MQTT client; trying again", "error", err, "after", pause)
		})
	})
	if !accepting {
		close(at.done)
	}
	return nil
}

// lastSequence is the sequence of the newest message of a stream, if this server knows it without asking others.
func (s *Server) lastSequence(account, stream string) (seq uint64, ok bool) {
	if e := s.streams.engine.Load(); e != nil {
		return e.Last(account, stream)
	}
	return 0, false
}

// stopMQTT closes the port. When it returns, no more MQTT client is being accepted.
func (s *Server) stopMQTT() {
	if at := s.mqtt.at.Load(); at != nil {
		s.logClose("MQTT listener", at.listener.Close())
		<-at.done
	}
}

// endMQTT closes the port and all connections, as long as there are streams to store the sessions in.
func (s *Server) endMQTT() {
	s.stopMQTT()
	if h := s.mqtt.hubs.Load(); h != nil {
		h.Close()
	}
}

// MQTTAddr is where MQTT clients are accepted, nil if nowhere.
func (s *Server) MQTTAddr() net.Addr {
	if at := s.mqtt.at.Load(); at != nil {
		return at.listener.Addr()
	}
	return nil
}

func (s *Server) reportMQTT(opts *Options, v *sysapi.Varz) {
	o := &opts.MQTT
	v.MQTT = sysapi.MQTTVarz{Host: o.Host, Port: o.Port, NoAuthUser: o.NoAuthUser, AuthTimeout: o.AuthTimeout.Seconds()}
	if h := s.mqtt.hubs.Load(); h != nil {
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
