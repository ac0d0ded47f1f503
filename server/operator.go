package server

import (
	"context"
	"fmt"

	"dunlin/internal/engine/resolver"
	"dunlin/internal/ops/operator"
	"dunlin/internal/proto/sysapi"
)

// operatorHost is the server as operator mode uses it.
type operatorHost Server

// initOperator prepares operator mode, if the options ask for it.
func (s *Server) initOperator(opts *Options) (err error) {
	if !opts.Operator.On() {
		return nil
	}
	s.operator, err = operator.New(opts, operator.Config{
		Host: (*operatorHost)(s), Known: s.tenants.known, Streams: s.streams.engine.Load, Leaves: s.leaves, OCSP: s.ocsp, Group: s.group, Log: s.log,
	})
	if err != nil {
		return err
	}
	s.tenants.loader = s.operator.Directory
	return nil
}

// Lookup implements operator.Host.
func (h *operatorHost) Lookup(ctx context.Context, id string) (string, error) {
	if h.system == nil {
		return "", resolver.ErrUnknown
	}
	return h.system.LookupAccount(ctx, id)
}

// Install implements operator.Host.
func (h *operatorHost) Install(accounts []operator.Update) {
	o := h.opts.Load()
	rules := make([]accountRules, len(accounts))
	for i, a := range accounts {
		var err error
		if rules[i], err = compileAccount(o, a.Account, newSharing(a.Among)); err != nil { // the account works without mappings
			h.log.Error(fmt.Sprintf("Account %s (%q) has no mappings: %v", a.Name, a.Title, err))
		}
		rules[i].title = a.Title
	}
	for i := range rules {
		h.tenants.commitAccount(&rules[i])
	}
	for i := range rules {
		h.tenants.commitImportsOf(o, &rules[i], h.tenants.systemAccount(o))
		a := h.tenants.get(rules[i].name)
		if accounts[i].New {
			h.tenants.servers.add(a)
		}
		a.Tell(false)
		h.streams.shareStreamsOf(o, a)
		if h.system != nil {
			h.system.LimitOf(a)
		}
	}
}

// Withdraw implements operator.Host.
func (h *operatorHost) Withdraw(id string) {
	a := h.tenants.get(id)
	if a == nil || a.IsSystem {
		return
	}
	a.SetGone(true)
	a.SetImports(nil)
	a.SetStreams(nil)
	h.streams.shareStreamsOf(h.opts.Load(), a)
}

// Changed implements operator.Host.
func (h *operatorHost) Changed(ids []string) {
	affected := make(map[string]bool, len(ids))
	for _, id := range ids {
		affected[id] = true
	}
	for _, c := range h.clients.all() {
		id := c.Identity()
		if id == nil || !id.DependsOn(affected) || !c.Reauthorize() || !c.WithinLimits() || c.ClosedFor() != sysapi.NotClosed {
			continue
		}
		c.PushInfo() // the limits in INFO may have changed
	}
	if h.leaves != nil {
		h.leaves.Judge()
	}
	for id := range affected {
		if a := h.tenants.get(id); a != nil && a.Crowded() {
			(*systemHost)(h).Evict(a, 0)
		}
	}
}
