package streamapi

import (
	"fmt"
	"slices"
	"strings"

	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

// refusedDestination returns the first of wanted that is reserved or denied, or nil. What the configuration already has
// (before) stays allowed, so that a client can repeat or update it.
func refusedDestination(wanted, before []jsapi.Destination, denied func(*jsapi.Destination) bool) *jsapi.Destination {
	type key struct {
		subject string
		use     jsapi.Use
	}
	kept := map[key]bool{}
	for _, d := range before {
		kept[key{d.Subject, d.Use}] = true
	}
	for i := range wanted {
		if d := &wanted[i]; !kept[key{d.Subject, d.Use}] && (d.Reserved || denied(d)) {
			return d
		}
	}
	return nil
}

// denied reports whether the server that knows the requester has denied a destination in the request's body.
func (r *request) denied(d *jsapi.Destination) bool {
	return broker.Denied(r.svc.Account, r.msg.Header, d)
}

// explain says why a destination is refused.
func explain(d *jsapi.Destination) error {
	switch {
	case d.Reserved && d.Use == jsapi.Requests:
		return fmt.Errorf("the external API prefix of %s is reserved for the server; choose that of a domain or an import", d.Setting)
	case d.Reserved:
		return fmt.Errorf("%s is %q, which is reserved for the server; choose another subject", d.Setting, d.Subject)
	case d.Use == jsapi.Requests:
		return fmt.Errorf("permissions violation: %s reads another stream; you need permission to publish to %q", d.Setting, d.Subject)
	case d.Use == jsapi.Delivers:
		return fmt.Errorf("permissions violation for delivery to %q; choose a subject that you may publish or subscribe to and no stream stores, or one of a stream to all of whose subjects you may publish", d.Subject)
	}
	return fmt.Errorf("permissions violation: %s is %q; choose a subject that you may publish to in the stream's account", d.Setting, d.Subject)
}

// checkStreamDestinations returns an error if the requester may not choose a destination of c. old is nil for a new
// stream.
func (r *request) checkStreamDestinations(c, old *jsapi.StreamConfig) *jsapi.Error {
	api := jsapi.Prefix(r.to.Domain)
	var before []jsapi.Destination
	if old != nil {
		before = old.Destinations(api)
	}
	if d := refusedDestination(c.Destinations(api), before, r.denied); d != nil {
		return jsapi.ErrStreamInvalidConfig.With(explain(d))
	}
	return nil
}

// checkConsumerDestinations is checkStreamDestinations for a consumer.
func (r *request) checkConsumerDestinations(c *jsapi.ConsumerConfig, old *partition.Consumer) *jsapi.Error {
	var before []jsapi.Destination
	if old != nil {
		before = old.Saved.Config.Destinations(r.to.Stream)
	}
	d := refusedDestination(c.Destinations(r.to.Stream), before, r.denied)
	switch {
	case d == nil:
		return nil
	case d.Reserved && d.Setting == jsapi.SettingDeliver:
		return jsapi.ErrConsumerInvalidDeliverSubject
	}
	return jsapi.ErrConsumerCreate.With(explain(d))
}

// restorer returns the rights of the sender of a request to restore a stream.
func (r *request) restorer() broker.Restorer {
	cluster := ""
	if n := r.svc.Env.Net; n != nil {
		cluster = n.ClusterName()
	}
	return broker.RestorerOf(r.svc.Account, cluster, r.msg.Header)
}

// stores is the function behind account.StoredSubjects.
func (s *Service) stores(pattern string, responding bool) (subjects []string) {
	pattern = pattern[jsapi.DomainLen(pattern):]
	stores := func(own string) bool { return subject.Overlap(own, pattern) && strings.Trim(own, "*>.") != "" }
	for _, c := range s.accountStreams().Overlapping([]string{pattern}) {
		if (!responding || !c.NoAck) && slices.ContainsFunc(c.Subjects, stores) {
			subjects = append(subjects, c.Subjects...)
		}
	}
	return subjects
}
