package server

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"

	"dunlin/internal/base/loglevel"
	"dunlin/internal/core/account"
	"dunlin/internal/core/history"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/dashboard"
	"dunlin/internal/ops/metrics"
	"dunlin/internal/ops/monitor"
	"dunlin/internal/ops/rebalancer"
	"dunlin/internal/ops/system"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// WithReload sets the function that reads the configuration again when the system account requests it. It usually ends
// with ReloadOptions.
func WithReload(reload func() error) Option { return func(s *Server) { s.reload = reload } }

// initPages prepares the monitoring pages, and the system account that also serves them.
func (s *Server) initPages(opts *Options) {
	src := s.status
	name := src.SystemAccount()
	pages := monitor.Config{
		Source: src, BasePath: opts.HTTPBasePath, Logger: s.log,
		Metrics: metrics.Handler(metrics.Config{Source: src, Logger: s.log}), NoDashboard: opts.Dashboard == config.DashboardOff,
	}
	if name != "" { // servers use it to send requests to each other
		pages.Cluster = dashboard.New(dashboard.Config{
			Log: s.log,
			Gather: func(ctx context.Context, r ...system.Request) ([]system.Answers, error) {
				return s.system.Gather(ctx, r...)
			},
			History:     func() *history.Report { return s.system.History() },
			LoginPolicy: s.dashboard.policy, Connect: s.dashboard.connect,
		})
	}
	s.pages = monitor.New(pages)
	if name == "" {
		return
	}
	var claims system.Claims
	if s.operator != nil {
		claims = s.operator.Directory
	}
	s.system = system.New(system.Config{
		Account: s.tenants.get(name), Host: (*systemHost)(s), Monitor: s.pages, Source: src, Group: s.group.Child("system"), Log: s.log,
		Claims: claims, CompareEvery: cmp.Or(max(0, opts.Operator.Resolver.Interval), time.Minute),
	})
	if s.cluster != nil {
		s.rebalancer = &rebalancer.Rebalancer{
			Options: s.opts.Load, Clients: s.clients.all, NumClients: s.clients.count, LameDuck: s.LameDuck,
			Cluster: s.cluster, System: s.system, Group: s.group, Log: s.log,
		}
	}
}

func (s *Server) startSystem(*Options) error { s.system.Start(); return nil }

func (s *Server) reloadSystem(_, _ *Options) { s.system.Limits() }

// systemImports returns what every account imports from the system account, except for subjects where its configuration
// has its own import.
func systemImports(a *account.Account, from *account.Account, own []*account.ServiceImport) (list []*account.ServiceImport) {
	if from == nil || !subject.ValidLiteral(a.Name) {
		return nil
	}
	imports, user := system.Imports(a.Name), system.UserImport(a.Name)
	if a == from {
		imports = []system.Import{user}
	}
	list = make([]*account.ServiceImport, 0, len(imports))
	for _, i := range imports {
		if slices.ContainsFunc(own, func(o *account.ServiceImport) bool { return o.Here() == i.Here }) {
			continue
		}
		im, err := account.NewService(from, i.There, i.Here, systemExport)
		if err != nil {
			continue // never happens, because they contain no wildcards
		}
		im.Share = i.Here == user.Here
		list = append(list, im)
	}
	return list
}

// systemAnswers is the maximum time between the responses of different servers.
const systemAnswers = 10 * time.Second

// systemExport is the same for all imports from the system account.
var systemExport = &account.ServiceExport{Response: account.Streamed, Threshold: systemAnswers}

// systemHost is the server as seen by the system account, and by the services that report to it or use its identity.
type systemHost Server

var _ system.Host = (*systemHost)(nil)

// ServerInfo implements system.Host.
func (h *systemHost) ServerInfo() sysapi.ServerInfo { return h.status.ServerInfo() }

// User implements system.Host.
func (h *systemHost) User(id uint64) sysapi.UserInfo { return h.status.User(id) }

// StreamsAt implements system.Host.
func (h *systemHost) StreamsAt(name, domain string) { h.streams.foundNATSStreams(name, domain) }

// Account implements system.Host and callout.Host.
func (h *systemHost) Account(name string) *account.Account { return h.tenants.get(name) }

// Accounts implements system.Host.
func (h *systemHost) Accounts() []*account.Account { return h.tenants.all() }

// Trace implements system.Host, in nats-server's format.
func (h *systemHost) Trace(op, subj, more string, last int, m *wire.Msg) {
	if !h.opts.Load().TraceVerbose {
		return
	}
	ctx := h.group.Context()
	h.log.Log(ctx, loglevel.Trace, fmt.Sprintf("SYSTEM - <<- [%s %s %s %d]", op, subj, more, last))
	if m != nil {
		if text := h.cfg.Load().Payload(m.Header, m.Body); text != "" {
			h.log.Log(ctx, loglevel.Trace, "SYSTEM - <<- "+text)
		}
	}
}

// Reload implements system.Host.
func (h *systemHost) Reload() error {
	if h.reload == nil {
		return errors.New("the server has no configuration file to read again; only the program that embeds it can reload")
	}
	return h.reload()
}

// Drain implements system.Host.
func (h *systemHost) Drain() (*sysapi.Drained, error) {
	if !h.group.Go("drain", func(context.Context) { (*Server)(h).Drain() }) {
		return nil, errors.New("the server is shutting down")
	}
	select { // until then, a client could connect right after it has been counted
	case <-h.portsClosed:
	case <-time.After(time.Second):
		return nil, errors.New("the server is starting or shutting down, and cannot be drained now")
	}
	left := &sysapi.Drained{Clients: h.clients.count()}
	if e := h.streams.engine.Load(); e != nil {
		left.Leads, left.Single = e.Leads()
	}
	return left, nil
}

// Kick implements system.Host.
func (h *systemHost) Kick(id uint64) error {
	c := h.clients.get(id)
	if c == nil {
		return errors.New("no such client or leafnode id")
	}
	c.Close(sysapi.Kicked)
	return nil
}

// LameDuck implements system.Host.
func (h *systemHost) LameDuck(id uint64) error {
	c := h.clients.get(id)
	if c == nil {
		return errors.New("no such client id")
	}
	if !c.SendAway() {
		return errors.New("client does not support Lame Duck Mode or is not ready to receive the notification")
	}
	return nil
}

// CalloutServer implements callout.Host.
func (h *systemHost) CalloutServer() jwt.ServerID {
	i := h.ServerInfo()
	return jwt.ServerID{Name: i.Name, Host: i.Host, ID: i.ID, Version: i.Version, Cluster: i.Cluster, Tags: i.Tags}
}

// Refused implements ocsp.Reports.
func (h *systemHost) Refused(kind ocsp.Kind, peer *x509.Certificate, why string) {
	if h.system != nil {
		h.system.CertificateRefused(string(kind), peer, why)
	}
}

// LinkInvalid implements ocsp.Reports.
func (h *systemHost) LinkInvalid(peer, link *x509.Certificate, why string) {
	if h.system != nil {
		h.system.CertificateInvalid(peer, link, why)
	}
}
