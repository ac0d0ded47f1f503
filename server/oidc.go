package server

import "dunlin/internal/engine/oidc"

// issuerHost is the server as the verification of OpenID Connect tokens needs it.
type issuerHost Server

// compile prepares the verification of tokens.
func (h *issuerHost) compile(r *rules) (err error) {
	if entries := r.opts.Auth.OIDC; len(entries) > 0 {
		r.tokens, err = oidc.New(entries, h.tokens.Load(), oidc.Host{Group: h.group, Log: h.log, Withdrawn: h.checkTokens})
	}
	return err
}

// checkTokens closes the connections whose tokens are no longer valid.
func (h *issuerHost) checkTokens() {
	for _, c := range h.clients.all() {
		if c.Identity().FromIssuer() {
			c.Reauthorize()
		}
	}
	if h.leaves != nil {
		h.leaves.CheckTokens()
	}
}
