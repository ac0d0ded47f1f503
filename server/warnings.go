package server

import (
	"fmt"
	"slices"

	"dunlin/internal/engine/authn"
	"dunlin/internal/ops/config"
	"dunlin/internal/peer/route"
)

// warn logs options that are valid but may not do what the operator expects.
func (s *Server) warn() {
	opts := s.opts.Load()
	for _, w := range opts.Warnings {
		s.log.Warn(w.String())
	}
	for _, text := range opts.Cautions() {
		s.log.Warn(text)
	}
	for _, p := range s.subsystems() {
		if p.warn != nil {
			p.warn(opts)
		}
	}
	if opts.MaxPayload > config.MaxPayloadAdvised {
		s.log.Warn("Maximum payloads over 8.00 MB are generally discouraged and could lead to poor performance")
	}
	if opts.ProfBlockRate > 0 {
		s.log.Warn(fmt.Sprintf("Block profiling is enabled (rate %d), this may have a performance impact", opts.ProfBlockRate))
	}
	if auth := s.cfg.Load().Auth; opts.Auth.Password != "" && !auth.Required() {
		s.log.Warn("A password is configured without a user: everybody can connect")
	}
	if s.cfg.Load().Auth.PlaintextPasswords() {
		s.log.Warn("Plaintext passwords detected, use nkeys or bcrypt")
	}
}

// warnLinks warns of a block for other servers.
func (s *env) warnLinks(block string, door authn.LinkConfig) {
	for _, doubt := range door.Doubts() {
		s.log.Warn(block + ": " + doubt)
	}
}

func (s clusterSubsystem) warn(opts *Options) {
	o := &opts.Cluster
	s.warnLinks("cluster", clusterDoor(o))
	for _, a := range opts.Accounts {
		own := slices.Contains(o.Accounts, a.Name) || a.Name == opts.SystemAccount && o.PoolSize > 0
		if !own && !route.Nameable(a.Name) {
			s.log.Warn(fmt.Sprintf("Account %q is not shared with the cluster: a name with blanks needs its own connections; add it to cluster.accounts", a.Name))
		}
	}
	for _, name := range o.Accounts {
		if s.tenants.get(name) == nil {
			s.log.Warn(fmt.Sprintf("cluster.accounts names %q, which is not an account here", name))
		}
	}
}
