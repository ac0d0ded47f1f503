package monitor

import (
	"encoding/json"
	"fmt"
	"net/http"

	"dunlin/internal/proto/sysapi"
)

func (h *Handler) healthz(w http.ResponseWriter, r *http.Request) {
	p := params{values: r.URL.Query()}
	asksForStreams(&p)
	p.flag(hubsConnected)
	details := p.flag("details")
	if p.err != nil {
		refuse(w, p.err)
		return
	}
	health := h.judge(&p, details)
	b, err := json.Marshal(health) // without indentation
	if err != nil {
		failure(w, http.StatusInternalServerError, err)
		return
	}
	jsonHeader(w)
	w.WriteHeader(health.StatusCode)
	h.write(w, b)
}

// Flags of /healthz. The official Helm chart uses enabledOnly for the liveness probe and serverOnly for the readiness
// probe. As with nats-server, neither fails if the disk is full: a restart would not help, and consumers that free
// space have to be able to connect.
const (
	enabled     = "js-enabled"
	enabledOnly = "js-enabled-only"
	serverOnly  = "js-server-only"
	metaOnly    = "js-meta-only"
)

// hubsConnected is the flag that also requires a connection for each remote of leafnodes.
const hubsConnected = "leaf-remotes-connected"

// asksForStreams reports whether the result depends on JetStream being enabled. It reads all flags, so that invalid
// values are refused.
func asksForStreams(p *params) bool {
	on := p.flag(enabled)
	on = p.flag(enabledOnly) || on
	p.flag(serverOnly)
	return p.flag(metaOnly) || on
}

// health checks the server. A stream that has stopped does not make the server unhealthy, because the others continue:
// only a request about that stream or its account reports it. Without JetStream, every name is healthy, as with
// nats-server.
func (h *Handler) health(p *params) sysapi.Healthz {
	bad := func(text string) sysapi.Healthz {
		return sysapi.Healthz{Status: sysapi.HealthError, StatusCode: http.StatusBadRequest,
			Errors: []sysapi.HealthFault{{Type: sysapi.HealthBadRequest, Error: text}}}
	}
	switch {
	case p.text("consumer") != "" && p.text("stream") == "":
		return bad(`"stream" must not be empty when checking consumer health`)
	case p.text("stream") != "" && p.text("account") == "":
		return bad(`"account" must not be empty when checking stream health`)
	}
	if err := h.source.Health(); err != nil {
		return sysapi.Healthz{Status: sysapi.HealthError, StatusCode: http.StatusInternalServerError,
			Errors: []sysapi.HealthFault{{Type: sysapi.HealthConnection, Error: err.Error()}}}
	}
	if p.flag(hubsConnected) {
		var faults []sysapi.HealthFault
		for _, text := range h.source.LostHubs() {
			faults = append(faults, sysapi.HealthFault{Type: sysapi.HealthConnection, Error: text})
		}
		if faults != nil {
			return sysapi.Healthz{Status: sysapi.HealthUnavailable, StatusCode: http.StatusServiceUnavailable, Errors: faults}
		}
	}
	if p.flag(serverOnly) {
		return sysapi.Healthz{Status: sysapi.HealthOK, StatusCode: http.StatusOK}
	}
	if err := h.source.StreamsOff(); err != nil && asksForStreams(p) {
		return sysapi.Healthz{Status: sysapi.HealthUnavailable, StatusCode: http.StatusServiceUnavailable,
			Errors: []sysapi.HealthFault{{Type: sysapi.HealthJetStream, Error: err.Error()}}}
	}
	if p.flag(enabled) || p.flag(enabledOnly) {
		return sysapi.Healthz{Status: sysapi.HealthOK, StatusCode: http.StatusOK}
	}
	fault := h.source.ClusterHealth(p.flag(metaOnly))
	if fault == nil {
		fault = h.source.StreamHealth(p.text("account"), p.text("stream"), p.text("consumer"))
	}
	if fault != nil {
		code := http.StatusServiceUnavailable
		if fault.Missing {
			code = http.StatusNotFound
		}
		return sysapi.Healthz{Status: sysapi.HealthUnavailable, StatusCode: code, Errors: []sysapi.HealthFault{*fault}}
	}
	return sysapi.Healthz{Status: sysapi.HealthOK, StatusCode: http.StatusOK}
}

// judge is health in the requested form: without details, a single error is returned as plain text. It also logs the
// reason, since probes often discard it.
func (h *Handler) judge(p *params, details bool) sysapi.Healthz {
	health := h.health(p)
	if n := len(health.Errors); n > 0 && details {
		if health.Errors[0].Type != sysapi.HealthConnection || health.Status != sysapi.HealthUnavailable { // lost hubs keep their status
			health.Status = sysapi.HealthError
		}
		h.log.Warn(fmt.Sprintf("Healthcheck failed: %d errors", n))
	} else if n > 0 {
		health.Error, health.Errors = health.Errors[0].Error, nil
		h.log.Warn(fmt.Sprintf("Healthcheck failed: %q", health.Error))
	}
	return health
}
