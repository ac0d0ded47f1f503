package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nkeys"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/callout"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/engine/oidc"
	"dunlin/internal/engine/traces"
	"dunlin/internal/ops/monitor"
	"dunlin/internal/ops/operator"
	"dunlin/internal/ops/rebalancer"
	"dunlin/internal/ops/status"
	"dunlin/internal/ops/system"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/cluster"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/gateway"
	"dunlin/internal/peer/leafnode"
	"dunlin/internal/proto/sysapi"
)

// ErrNotRunning is returned by InProcessConn and ReloadOptions before Start, in lame duck
// mode and after Shutdown.
var ErrNotRunning = errors.New("the server is not running: it has not been started, or is shutting down")

// Server is one server.
type Server struct {
	env
	xkey  string // public key of a curve key
	asker *callout.Asker
	// tokens verifies OpenID Connect tokens. It is nil without issuers.
	tokens atomic.Pointer[oidc.Verifier]
	ocsp   *ocsp.Service

	cfg         atomic.Pointer[client.Config]
	limits      atomic.Pointer[conn.Limits]
	tenants     tenants
	operator    *operator.Mode // nil without an operator
	clients     clientTable
	rebalancer  *rebalancer.Rebalancer // nil without a cluster or without a system account
	loginDelays loginDelays
	status      *status.Source
	pages       *monitor.Handler
	system      *system.System // nil without a system account
	reload      func() error   // reads the configuration again; nil if that is not possible
	web         web
	dashboard   dashboardLogin
	cluster     *cluster.Cluster  // nil if there is none
	gateways    *gateway.Gateways // nil without other clusters
	leaves      *leafnode.Nodes   // nil without leaf nodes and hubs
	streams     streams
	nats        natsPort
	mqtt        mqttPort
	webSocket   webSocket
	idle        idleClients
	started     int // number of started subsystems; used by Start, then by Shutdown

	// life guards drained, ready and loaded.
	drained chan struct{} // closed when Drain has finished; nil if it was not called
	ready   bool          // Start has succeeded
	loaded  time.Time     // of the configuration
	done    chan struct{}
	opened  chan struct{} // closed when Start has succeeded or failed

	portsClosed chan struct{} // closed when lame duck mode has closed the ports for clients

	reloads sync.Mutex // one at a time
	infoMu  sync.Mutex // held while cfg and opts are replaced
}

// env is what all parts of a server have in common.
type env struct {
	id          string // public nkey
	start       time.Time
	log         *slog.Logger
	group       *task.Group
	opts        atomic.Pointer[Options]
	infoChanged func()                   // rebuilds the INFO for clients
	simulation  func(*jetstream.Options) // nil in a real server

	life  sync.Mutex
	phase phase
}

type phase uint8

const (
	fresh phase = iota
	running
	lame
	stopped
)

// Option changes how New makes a server.
type Option func(*Server)

// WholeProcess declares that the process only runs this server. When many clients have gone idle, or a busy
// time is over, the server then collects garbage and returns memory to the system, at most once a minute.
// Another program with a large heap would notice the pause.
func WholeProcess() Option { return func(s *Server) { s.idle.alone = true } }

// WithLogger sets where the server logs. By default, and with nil, it logs nothing, not even warnings about
// options without effect. Lines that Options.Trace asks for have slog.Level(-8), which is below
// slog.LevelDebug.
//
// The goroutines that serve clients call the log's handler, many at once, and wait for it. It may call methods
// of Server that only report something. Shutdown, LameDuckShutdown and ReloadOptions would in turn wait for
// the handler; call them from another goroutine.
func WithLogger(log *slog.Logger) Option {
	return func(s *Server) {
		if log != nil {
			s.log = log
		}
	}
}

// New makes a server. It checks the options and copies them; nothing listens yet. Nil means the defaults. The
// error says which option is wrong.
func New(opts *Options, more ...Option) (*Server, error) {
	if opts == nil {
		opts = &Options{}
	}
	opts = opts.Clone()
	opts.SetDefaults()
	if err := opts.Validate(); err != nil {
		return nil, err
	}
	s := &Server{done: make(chan struct{}), opened: make(chan struct{}), portsClosed: make(chan struct{})}
	s.env = env{log: slog.New(slog.DiscardHandler), group: task.NewGroup("server"), start: time.Now(), infoChanged: s.refreshInfo}
	for _, o := range more {
		if o != nil {
			o(s)
		}
	}
	s.group.LogPanics(s.log)
	if err := s.identify(opts); err != nil {
		return nil, err
	}
	s.ocsp = ocsp.New(s.group, s.log, (*systemHost)(s))
	s.initCluster(opts)
	if opts.Gateway.Enabled() {
		s.gateways = gateway.New(s.id, opts.Gateway.Name, (*member)(s), s.group.Child("gateways"), s.log)
	}
	if opts.LeafNodes.Enabled() {
		s.leaves = leafnode.New((*member)(s), s.group.Child("leaf nodes"), s.log)
	}
	s.tenants.join(s.cluster, s.gateways, s.leaves, edgesOf(opts))
	s.tenants.tracer = &traces.Tracer{Info: (*systemHost)(s).ServerInfo, Client: func(a *account.Account) *local.Client {
		return local.New(a, s.group, s.ClusterName(), rand.Uint64())
	}}
	s.tenants.warn = func(text string) { s.group.Go("log", func(context.Context) { s.log.Warn(text) }) }
	s.tenants.meters = meters{env: &s.env, tenants: &s.tenants}
	s.tenants.meters.initDistant(opts)
	if err := s.initOperator(opts); err != nil {
		return nil, err
	}
	s.initParts(opts)
	rules, err := s.compile(opts)
	if err != nil {
		return nil, err
	}
	s.commit(rules)
	s.initPages(opts)
	s.clients.init(s.status.SystemAccount() != "")
	return s, nil
}

// initParts gives each part of the server the other parts that it uses. Nothing listens or runs yet.
func (s *Server) initParts(opts *Options) {
	s.status = status.New(status.Server{
		ID: s.id, Start: s.start, Options: s.opts.Load, ClientConfig: s.cfg.Load, Health: s.health, Report: s.report,
		Clients: s.clients.all, Client: s.clients.get, ClientIDs: s.clients.ids, Accounts: s.tenants.all, Account: s.tenants.get,
		Streams: s.streams.engine.Load, StreamsOff: s.streams.whyOff, Panics: s.group.Panics,
		Cluster: s.cluster, Gateways: s.gateways, Leaves: s.leaves, Operator: s.operator, Callouts: s.asker, OCSP: s.ocsp,
	}, opts.MaxClosedClients)
	s.idle.env, s.idle.clients = &s.env, &s.clients
	s.loginDelays = loginDelays{env: &s.env, total: &s.status.Totals.AuthFailures}
	s.streams = streams{env: &s.env, neighbours: &s.tenants.servers, tenants: &s.tenants, operator: s.operator, reloadOptions: s.ReloadOptions, exclusively: s.exclusively}
	h := (*host)(s)
	s.nats = natsPort{listener: listener{env: &s.env, texts: natsTexts}, host: h}
	s.mqtt = mqttPort{
		listener: listener{env: &s.env, texts: mqttTexts}, on: opts.MQTT.Enabled(), tenants: &s.tenants, streams: &s.streams,
		tcp: mqttHost{listenerHost: listenerHost{host: h}}, web: mqttHost{listenerHost: listenerHost{host: h}, webSocket: true},
	}
	s.webSocket = webSocket{
		listener: listener{env: &s.env, texts: webTexts}, host: listenerHost{host: h},
		clients: &s.clients, leaves: s.leaves, paths: s.webPaths(),
	}
	s.dashboard = dashboardLogin{env: &s.env, local: listenerHost{host: h}, remote: listenerHost{host: h}}
}

// identify creates the server's keys, and a name if it has none.
func (s *Server) identify(opts *Options) error {
	kp, err := nkeys.CreateServer()
	if err != nil {
		return fmt.Errorf("make the server's identity: %w", err)
	}
	if s.id, err = kp.PublicKey(); err != nil {
		return fmt.Errorf("make the server's identity: %w", err)
	}
	curve, err := nkeys.CreateCurveKeys()
	if err != nil {
		return fmt.Errorf("make the server's curve key: %w", err)
	}
	if s.xkey, err = curve.PublicKey(); err != nil {
		return fmt.Errorf("make the server's curve key: %w", err)
	}
	s.asker, err = callout.New(callout.Keys{Server: kp, Curve: curve, XKey: s.xkey}, (*systemHost)(s), s.group)
	if err != nil {
		return fmt.Errorf("make the server's identity: %w", err)
	}
	if opts.ServerName == "" {
		opts.ServerName = s.id
	}
	return nil
}

// ID returns the server's public nkey.
func (s *Server) ID() string { return s.id }

// Name returns the server's name.
func (s *Server) Name() string { return s.opts.Load().ServerName }

// Start opens the listeners and returns when clients can connect. After an error nothing is left open. A
// server starts only once: after an error or Shutdown, make a new one.
func (s *Server) Start() error {
	s.life.Lock()
	if s.phase != fresh {
		s.life.Unlock()
		return errors.New("the server has been started or shut down before; make a new one")
	}
	s.phase = running
	s.life.Unlock()
	err := s.open(s.opts.Load())
	s.life.Lock()
	s.ready = err == nil
	s.life.Unlock()
	close(s.opened)
	if err != nil {
		s.shutdown(false)
	}
	return err
}

// open is Start without the cleanup. Shutdown waits for it, so that nothing is opened after Shutdown has closed
// everything. open never waits indefinitely.
func (s *Server) open(opts *Options) error {
	s.warn()
	if err := s.startAll(opts); err != nil {
		return err
	}
	if opts.DontListen {
		s.log.Info("Server is ready", "listening", false)
		return nil
	}
	s.log.Info("Server is ready")
	return nil
}

// ReadyForConnections waits up to d until the server accepts clients and other servers, and reports whether it
// does. It returns false at once if the server is shutting down.
func (s *Server) ReadyForConnections(d time.Duration) bool {
	deadline := time.Now().Add(d)
	for {
		s.life.Lock()
		ready := s.phase == running && s.ready
		over := s.phase > running
		s.life.Unlock()
		if ready || over || time.Now().After(deadline) {
			return ready
		}
		time.Sleep(time.Millisecond)
	}
}

// Addr returns the address for clients, or nil if there is none.
func (s *Server) Addr() net.Addr { return s.nats.addr() }

// ClientURL returns a URL for clients on this machine, such as "nats://127.0.0.1:4222". With TLS, it begins with
// "tls://". Shutdown does not change it. The port is 0 before Start if Options.Port is -1, and always with DontListen.
// Nobody listens at such a URL, but nats.Connect accepts it together with nats.InProcessServer.
func (s *Server) ClientURL() string {
	opts := s.opts.Load()
	scheme := "nats://"
	if opts.TLS != nil {
		scheme = "tls://"
	}
	return localURL(scheme, opts.Host, s.nats.clientPort(opts))
}

// MonitorAddr returns the address of the monitoring pages, or nil if there is none.
func (s *Server) MonitorAddr() net.Addr { return s.web.monitorAddr() }

// ProfileAddr returns the address of the profiles, or nil if there is none.
func (s *Server) ProfileAddr() net.Addr { return s.web.profileAddr() }

// NumClients returns the number of connected clients.
func (s *Server) NumClients() int { return s.clients.count() }

// Shutdown stops the server and returns when nothing of it is left. It may be called more than once.
func (s *Server) Shutdown() { s.shutdown(true) }

// shutdown is Shutdown. If logged is false, as after a failed start, it does not log that the server exits.
func (s *Server) shutdown(logged bool) {
	s.life.Lock()
	if s.phase == stopped {
		s.life.Unlock()
		<-s.done
		return
	}
	started := s.phase != fresh
	s.phase = stopped
	s.life.Unlock()
	if started {
		if logged {
			s.log.Info("Initiating Shutdown...")
		}
		<-s.opened
	}
	s.stopAll()
	s.group.Close()
	if started && logged {
		s.log.Info("Server Exiting..")
	}
	close(s.done)
}

// WaitForShutdown returns when a shutdown is complete, whoever called it.
func (s *Server) WaitForShutdown() { <-s.done }

// serving reports whether the server has been started and is neither in lame duck mode nor shutting down.
func (s *env) serving() bool {
	s.life.Lock()
	defer s.life.Unlock()
	return s.phase == running
}

func (s *env) logClose(what string, err error) {
	if err != nil && !errors.Is(err, net.ErrClosed) {
		s.log.Warn("Closing failed", "what", what, "error", err)
	}
}

// health returns nil if the server accepts connections.
func (s *Server) health() error {
	s.life.Lock()
	defer s.life.Unlock()
	switch {
	case s.phase == lame:
		return errors.New(sysapi.HealthLameDuck)
	case s.phase != running:
		return errors.New("the server is not running")
	case !s.ready:
		return errors.New("the server is still starting")
	}
	return nil
}
