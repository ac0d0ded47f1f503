package server

import (
	"github.com/nats-io/jwt/v2"

	"dunlin/internal/core/account"
	"dunlin/internal/engine/callout"
	"dunlin/internal/proto/sysapi"
)

// calloutHost is the server as services of auth callout see it.
type calloutHost Server

var _ callout.Host = (*calloutHost)(nil)

// CalloutServer implements callout.Host.
func (h *calloutHost) CalloutServer() jwt.ServerID {
	i := h.status.ServerInfo()
	return jwt.ServerID{Name: i.Name, Host: i.Host, ID: i.ID, Version: i.Version, Cluster: i.Cluster, Tags: i.Tags}
}

// Account implements callout.Host.
func (h *calloutHost) Account(name string) *account.Account { return h.tenants.get(name) }

func (s *Server) reportCallouts(_ *Options, v *sysapi.Varz) {
	v.AuthCallouts, v.AuthCalloutWait = s.asker.Totals()
}
