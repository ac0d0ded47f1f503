package server

import (
	"errors"
	"fmt"
	"net"

	"dunlin/internal/ops/config"
	"dunlin/internal/peer/client"
	"dunlin/internal/proto/sysapi"
)

// ReloadOptions applies opts as a whole while the server is running. Start with a Clone of the current options, or with
// LoadOptions. Certificate files are read again. Everything is checked first: after an error, nothing has changed.
// Changes of options that only take effect in a new server, such as Port, are refused, and the error names each of
// them.
func (s *Server) ReloadOptions(opts *Options) error {
	if opts == nil { // the result of a failed LoadOptions must not open the server to everybody
		return errors.New("no options given; the server keeps those that it has")
	}
	if !s.serving() {
		return ErrNotRunning
	}
	<-s.opened // Start uses the options with which it began
	s.reloads.Lock()
	defer s.reloads.Unlock()
	if !s.serving() {
		return ErrNotRunning
	}
	old := s.opts.Load()
	opts = opts.Clone()
	opts.SetDefaults()
	if opts.ServerName == "" {
		opts.ServerName = old.ServerName
	}
	if opts.Auth.Custom == nil { // a file cannot hold it, and without it everybody could connect
		opts.Auth.Custom = old.Auth.Custom
	}
	if opts.Streams.Elsewhere == "" && (s.system == nil || s.system.OthersKeepStreams()) {
		opts.Streams.Elsewhere, opts.Streams.ElsewhereDomain = old.Streams.Elsewhere, old.Streams.ElsewhereDomain
	}
	if err := opts.Validate(); err != nil {
		return err
	}
	keepPort(&opts.Port, old.Port, s.Addr())
	keepPort(&opts.Cluster.Port, old.Cluster.Port, s.ClusterAddr())
	keepPort(&opts.Gateway.Port, old.Gateway.Port, s.GatewayAddr())
	keepPort(&opts.WebSocket.Port, old.WebSocket.Port, s.WebSocketAddr())
	changes, err := config.CheckReload(old, opts)
	if err != nil {
		return err
	}
	r, err := s.compile(opts)
	if err != nil {
		return err
	}
	if !old.WebSocket.Enabled() {
		if err := s.webSocket.open(opts); err != nil {
			return err
		}
	}
	s.commit(r)
	for _, p := range s.subsystems() {
		if p.reload != nil {
			p.reload(old, opts)
		}
	}
	for _, c := range changes {
		s.log.Info("Reloaded: " + c.String())
	}
	for _, text := range r.renewed {
		s.log.Info("Reloaded: " + text)
	}
	done := "Reloaded server configuration"
	if opts.ConfigDigest != "" {
		done += " (" + opts.ConfigDigest + ")"
	}
	s.log.Info(done)
	s.warn()
	return nil
}

// keepPort treats -1, "any free port", and the port that a running server got for it as unchanged.
func keepPort(port *int, old int, at net.Addr) {
	if a, ok := at.(*net.TCPAddr); ok && (*port == -1 || *port == a.Port) {
		*port = old
	}
}

// reloadClients closes the clients that the new rules do not allow.
func (s *Server) reloadClients(_, opts *Options) {
	var left []*client.Client
	for _, c := range s.clients.all() {
		// A client that is being closed is still in the table.
		if c.Reauthorize() && c.WithinLimits() && c.ClosedFor() == sysapi.NotClosed {
			left = append(left, c)
		}
	}
	if n := evict(left, maxConns(opts.MaxConn)); n > 0 {
		s.log.Info(fmt.Sprintf("Closed %d connections to fall within max_connections", n))
	}
}

// exclusively runs do after the start, while no reload runs.
func (s *Server) exclusively(do func()) {
	<-s.opened
	s.reloads.Lock()
	defer s.reloads.Unlock()
	do()
}
