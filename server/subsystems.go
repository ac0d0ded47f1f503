package server

import (
	"slices"

	"dunlin/internal/proto/sysapi"
)

// subsystem is one part of the server. Functions that it does not need are nil.
type subsystem struct {
	off     bool                         // it is not configured; only a restart can change that
	compile func(*rules) error           // checks and prepares the options; rules.then puts them in force
	warn    func(*Options)               // logs questionable options
	start   func(*Options) error         // opens and serves
	reload  func(old, now *Options)      // adapts what is running to the new options, which are already in force
	leave   func()                       // begins lame duck mode: refuses new connections, and notifies the others
	stop    func()                       // ends it, also after a start that failed
	report  func(*Options, *sysapi.Varz) // adds its part to /varz
}

// subsystems are started and reloaded in this order. They leave and stop in the reverse order, so that each can use
// those above it for as long as it runs: when streams end, clients and other servers are still there to be notified,
// and clients can only connect once everything else is ready.
func (s *Server) subsystems() []subsystem {
	ws, routes := &s.webSocket, clusterSubsystem{&s.env, s.cluster, s.gateways, &s.tenants}
	gateways, leaves := gatewaySubsystem{&s.env, s.gateways}, leafSubsystem{&s.env, &s.tenants.servers}
	return slices.DeleteFunc([]subsystem{
		{off: s.simulation != nil, start: s.idle.startParker, stop: s.idle.stopParker},
		{warn: s.warnOCSP, start: s.startOCSP, stop: s.ocsp.Stop, report: s.status.ReportOCSP},
		{compile: s.dashboard.compile, start: s.startMonitoring, reload: reloadProfiling, stop: s.web.stop, report: reportMonitoring},
		{start: s.nats.pickPort, stop: s.nats.close},
		{compile: ws.compile, warn: ws.warn, start: ws.open, reload: ws.reload, stop: ws.close, report: ws.report},
		{off: !s.mqtt.on, start: s.mqtt.open, stop: s.mqtt.close},
		{off: s.gateways == nil, compile: gateways.compile, warn: gateways.warn, start: gateways.start, reload: gateways.reload,
			leave: s.gateways.LameDuck, stop: s.gateways.Stop, report: s.status.ReportGateways},
		{off: s.cluster == nil, compile: routes.compile, warn: routes.warn, start: routes.start, reload: routes.reload,
			leave: s.cluster.LameDuck, stop: s.cluster.Stop, report: s.status.ReportCluster},
		{off: s.leaves == nil, compile: leaves.compile, start: leaves.start, reload: leaves.reload,
			leave: s.leaves.LameDuck, stop: s.leaves.Stop, report: s.status.ReportLeafNodes},
		{off: s.operator == nil, warn: s.operator.Warn, start: s.operator.Start, reload: s.operator.Reload, stop: s.operator.Stop, report: s.operator.Report},
		{stop: s.asker.Close},
		{reload: s.reloadClients, stop: s.clients.closeAll, report: s.status.ReportClients},
		{off: s.system == nil, start: s.startSystem, reload: s.reloadSystem, leave: s.system.LameDuck, stop: s.system.Stop},
		{start: s.streams.startStreams, reload: s.streams.reloadStreams, leave: s.streams.leaveStreams, stop: s.streams.stopStreams, report: s.status.ReportStreams},
		{leave: func() { close(s.portsClosed) }},
		{off: !s.mqtt.on, compile: s.mqtt.compile, warn: s.mqtt.warn, start: s.mqtt.listen, leave: s.mqtt.close, stop: s.mqtt.stop, report: s.mqtt.report},
		{start: s.nats.listen, leave: s.nats.close, stop: s.nats.close},
		{off: s.rebalancer == nil, start: s.rebalancer.Start, report: s.rebalancer.Report},
		{start: ws.listen, leave: ws.close, stop: ws.close},
	}, func(p subsystem) bool { return p.off })
}

// startAll starts the subsystems until one fails.
func (s *Server) startAll(opts *Options) error {
	for _, p := range s.subsystems() {
		s.started++
		if p.start == nil {
			continue
		}
		if err := p.start(opts); err != nil {
			return err
		}
	}
	return nil
}

// stopAll stops the subsystems that have been started.
func (s *Server) stopAll() {
	for _, p := range slices.Backward(s.subsystems()[:s.started]) {
		if p.stop != nil {
			p.stop()
		}
	}
}

// report lets each subsystem add its part to /varz.
func (s *Server) report(o *Options, v *sysapi.Varz) {
	s.life.Lock()
	v.ConfigLoadTime = s.loaded
	s.life.Unlock()
	for _, p := range s.subsystems() {
		if p.report != nil {
			p.report(o, v)
		}
	}
}
