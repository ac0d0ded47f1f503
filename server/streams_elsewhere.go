package server

import (
	"fmt"
	"slices"
	"strings"

	"dunlin/internal/core/account"
	"dunlin/internal/core/mapping"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

// yieldAPI leaves API calls without a domain to a nats-server of the cluster that has streams, if there is one.
func (s *streams) yieldAPI(e *jetstream.Engine, o *Options) {
	if !o.Streams.Beside() {
		e.Beside(nil)
		if s.beside.Swap(false) {
			s.log.Info("Streams are served as $JS.API.>, too: no nats-server that keeps streams is connected any more")
		}
		return
	}
	e.Beside(&jetstream.Neighbour{Name: o.Streams.Elsewhere, Domain: o.Streams.ElsewhereDomain})
	if !s.beside.Swap(true) {
		s.log.Warn(fmt.Sprintf("Streams are served only by their domain, as $JS.%s.API.>: nats-server %q, keeps streams, too, and answers $JS.API.>", o.Streams.Domain, o.Streams.Elsewhere))
	}
}

// streamsElsewhere reports whether a has streams on other servers: on nats-server nodes in the same cluster, or in
// another cluster.
func streamsElsewhere(o *Options, a *account.Account) bool {
	alone := !o.Cluster.Enabled() && !o.Gateway.Enabled()
	return !alone && (!o.JetStream || o.StreamsOff() != "" || o.Streams.Beside()) && streamLimits(o, a) != nil
}

// streamImports gives clients of a access to streams on other servers: these take requests in the system account.
// Configured imports of a take precedence.
func streamImports(o *Options, a, system *account.Account, own []*account.ServiceImport) (list []*account.ServiceImport) {
	if system == nil || !streamsElsewhere(o, a) {
		return nil
	}
	for _, subj := range jsapi.Managing {
		if slices.ContainsFunc(own, func(i *account.ServiceImport) bool {
			_, crosses := subject.Intersect(i.Here(), subj)
			return crosses
		}) {
			continue
		}
		im, err := account.NewService(system, subj, "", &account.ServiceExport{Threshold: answerTime})
		if err != nil {
			continue // cannot happen: the subject is the same on both sides
		}
		im.Share = true
		list = append(list, im)
	}
	return list
}

// domainMappings are those for the domains of a's streams.
func domainMappings(o *Options, a *account.Account, imports []*Import) []mapping.Rule {
	if domain := defaultDomain(o, a); domain != "" {
		prefix := "$JS." + domain + ".API."
		var rules []mapping.Rule
		for from, to := range map[string]string{"$JS.API.>": prefix + ">", "$KV.>": prefix + "$KV.>", "$OBJ.>": prefix + "$OBJ.>"} {
			rules = append(rules, mapping.Rule{Source: from, Destinations: []mapping.Destination{{Subject: to, Weight: 100}}})
		}
		if !o.JetStream || streamLimits(o, a) == nil {
			return rules
		}
		return append(rules, ownDomainMappings(o, a, imports)...)
	}
	return ownDomainMappings(o, a, imports)
}

// defaultDomain returns the domain for a's calls without one, or "" if they stay as they are. As in nats-server, an account
// that enables JetStream keeps its own streams, but the global account, which has them implicitly, does not.
func defaultDomain(o *Options, a *account.Account) string {
	domain := o.DefaultDomains[a.Name]
	if o.JetStream && streamLimits(o, a) != nil && (a.Name != account.Global || domain == o.Streams.Domain) {
		return ""
	}
	return domain
}

// ownDomainMappings are for clients of a that name the domain of the streams, here or on other servers. They then need the
// same permissions as other clients. An import of such subjects replaces these mappings.
func ownDomainMappings(o *Options, a *account.Account, imports []*Import) (rules []mapping.Rule) {
	domain, elsewhere := o.Streams.Domain, streamsElsewhere(o, a)
	switch {
	case o.Streams.Beside():
		domain = o.Streams.ElsewhereDomain
	case !elsewhere && (a.IsSystem || !o.JetStream || o.StreamsOff() != "" || o.Cluster.Enabled() || o.Gateway.Enabled()): // with other servers, streams listen to these subjects
		return nil
	}
	if domain == "" {
		return nil
	}
	prefix := "$JS." + domain + ".API."
	if slices.ContainsFunc(imports, func(i *Import) bool { return i.Service && subject.Matches(prefix+"INFO", i.Here()) }) {
		return nil
	}
	for _, to := range []string{"$JS.API.INFO", "$JS.API.STREAM.>", "$JS.API.CONSUMER.>", "$JS.API.DIRECT.>", "$KV.>", "$OBJ.>"} {
		rules = append(rules, mapping.Rule{
			Source: prefix + strings.TrimPrefix(to, "$JS.API."), Destinations: []mapping.Destination{{Subject: to, Weight: 100}},
		})
	}
	return rules
}
