package client

import (
	"context"
	"log/slog"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/base/tlsconf"
	"dunlin/internal/core/account"
	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

func (c *Client) logError(msg string, err error) {
	c.log(slog.LevelError, msg+": "+err.Error())
}

// connect handles CONNECT, the first one or a later one.
func (c *Client) connect(arg []byte) {
	before := wire.DefaultConnect()
	if c.sawConnect {
		before = *c.opts.Load()
		c.dropSubs()
	} else {
		c.sawPing = false
		c.conn.Answered(time.Since(c.start))
	}
	opts, err := wire.ParseConnect(arg, before)
	if err != nil {
		c.logError("CONNECT refused", err)
		c.fail(sysapi.ProtocolViolation, "")
		return
	}
	c.sawConnect = true
	c.web.fill(&opts)
	c.opts.Store(&opts)
	switch {
	case !c.login(&opts, false):
	case opts.Protocol < 0 || opts.Protocol > 1:
		c.fail(sysapi.BadClientProtocolVersion, wire.TextClientProtocol)
		c.log(slog.LevelError, wire.TextClientProtocol)
	case opts.NoResponders && !c.grant.Load().headers:
		c.fail(sysapi.NoRespondersRequiresHeaders, wire.TextNoRespHeaders)
		c.log(slog.LevelError, wire.TextNoRespHeaders)
	default:
		c.ok()
	}
}

// implicit logs in a client that sends something else before CONNECT. It returns false if that is not allowed.
func (c *Client) implicit() bool {
	opts := wire.DefaultConnect()
	c.web.fill(&opts)
	c.opts.Store(&opts)
	return c.login(&opts, true)
}

// login authenticates the client and assigns it to its account.
func (c *Client) login(opts *wire.Connect, implicit bool) bool {
	ctx, cancel := context.WithTimeout(c.ctx, c.cfg.AuthTimeout)
	ident, err := c.cfg.Auth.Authenticate(ctx, c.request(opts))
	cancel()
	if err != nil {
		c.refuseLogin(err)
		return false
	}
	acc := c.host.Account(ident.Account)
	if acc == nil {
		c.log(slog.LevelError, "The user's account does not exist", "account", ident.Account)
		c.fail(sysapi.MissingAccount, wire.TextAccountFailed)
		return false
	}
	if err := c.mayLogin(acc, ident); err != nil {
		c.refuseLogin(err)
		return false
	}
	old := c.account.Load()
	if old != acc && !c.bind(old, acc) {
		c.log(slog.LevelError, wire.TextMaxAccConnections)
		c.fail(sysapi.MaxAccountConnectionsExceeded, wire.TextMaxAccConnections)
		return false
	}
	if ident.IsDefault() && !ident.IsNkey && opts.User == "" {
		// If a later CONNECT omits the user, it means this one.
		named := *opts
		named.User = c.cfg.Auth.NoAuthUser()
		c.opts.Store(&named)
	}
	task.Locked(&c.subsMu, func() { c.setGrant(ident, opts) })
	// A reload may have skipped this client because it had no grant yet.
	if now := c.host.Config(); (now.Auth != c.cfg.Auth || now.Auth.Outdated(ident)) && !c.Reauthorize() {
		c.stopped = true
		return false
	}
	c.connected = true
	c.conn.Trust(int(c.cfg.MaxPayload))
	if old == acc {
		old = nil
	}
	c.host.LoggedIn(c, old)
	if c.speaks != nil {
		return true
	}
	c.adopt()
	first := firstPing
	if implicit {
		first = c.cfg.PingInterval
	}
	c.conn.WatchAlive(first)
	return true
}

// bind moves the client from one account to another. Nothing of the old one remains: subscriptions, counts, the
// publisher's cache.
func (c *Client) bind(old, acc *account.Account) bool {
	if !acc.Join() {
		return false
	}
	c.dropSubs()
	c.foldCounts()
	if old != nil {
		old.Leave()
	}
	c.account.Store(acc)
	if c.pub != nil {
		c.pub.Bind(acc)
	}
	return true
}

// adopt applies the current grant to everything that is read from now on.
func (c *Client) adopt() {
	g := c.grant.Load()
	if c.parser != nil {
		c.parser.NoHeaders = g == nil || !g.headers
		if acc := c.account.Load(); acc != nil && c.parser.Need == 0 {
			c.parser.MaxPayload = int(c.maxPayload(c.cfg, acc))
		}
	}
	if c.pub != nil && g != c.seen {
		c.pub.Settle()
		c.seen = g
		c.pub.Forget()
		c.pub.NoEcho = g.noEcho
	}
}

func (c *Client) request(opts *wire.Connect) *authn.Request {
	id := c.Identity()
	return &authn.Request{
		Addr: *c.addr.Load(), Default: id != nil && id.IsDefault(),
		User: opts.User, Password: opts.Pass, Token: opts.Token, Nkey: opts.Nkey, Sig: opts.Sig, JWT: opts.JWT,
		ID: c.id, Name: opts.Name, Lang: opts.Lang, Version: opts.Version, Protocol: opts.Protocol,
		ProxySig: opts.ProxySig, NamesAccount: opts.Account != "" || opts.NewAccount, Nonce: []byte(c.nonce), TLS: c.conn.TLSState(), ConnType: string(c.typ),
	}
}

// setGrant sets the identity and the permissions. It holds subsMu, so that each subscription is checked and added with
// the same grant.
func (c *Client) setGrant(ident *authn.Identity, opts *wire.Connect) {
	g := &grant{Identity: ident, noEcho: !opts.Echo, headers: opts.Headers && c.host.Config().Headers}
	var replies *perm.ReplyTracker
	if r := ident.Permissions.Responses(); r != nil {
		replies = perm.NewReplyTracker(r)
	}
	c.conn.Lock()
	c.replies = replies
	c.conn.Unlock()
	c.grant.Store(g)
	c.expireAt(ident.Until)
}

func (c *Client) maxPayload(cfg *Config, acc *account.Account) int32 {
	most := account.Stricter(int64(cfg.MaxPayload), acc.Limits().MaxPayload)
	if g := c.grant.Load(); g != nil {
		most = account.Stricter(most, g.MaxPayload)
	}
	return int32(most)
}

// Reauthorize applies new rules to a connected client after a reload. The client may lose its connection or some of its
// subscriptions. It returns false if the client has been closed.
func (c *Client) Reauthorize() bool {
	cfg := c.host.Config()
	opts := c.opts.Load()
	g := c.grant.Load()
	if opts == nil || g == nil {
		if !c.unasked.Load() || !cfg.Auth.Required() {
			return true // not logged in yet: the new rules will apply
		}
		c.Dismiss(sysapi.AuthenticationViolation, wire.TextAuthViolation)
		return false
	}
	if !cfg.Auth.Knows(g.Identity) {
		c.Close(sysapi.ClientClosed)
		return false
	}
	if len(cfg.PinnedCerts) > 0 {
		if st := c.conn.TLSState(); st != nil && tlsconf.CheckPinned(st, cfg.PinnedCerts) != nil {
			c.Close(sysapi.TLSHandshakeError)
			return false
		}
	}
	ctx, cancel := context.WithTimeout(c.ctx, cfg.AuthTimeout)
	ident, err := cfg.Auth.Renew(ctx, g.Identity, c.request(opts), true)
	cancel()
	if err != nil {
		c.log(slog.LevelError, err.Error())
		c.Dismiss(authn.Farewell(err))
		return false
	}
	acc := c.host.Account(ident.Account)
	if acc == nil || acc != c.account.Load() {
		c.Close(sysapi.ClientClosed)
		return false
	}
	if ident == g.Identity {
		c.expireAt(ident.Until)
		return true
	}
	c.subsMu.Lock()
	if c.grant.Load() != g { // in the meantime, there was a new CONNECT with the new rules, or another reload
		c.subsMu.Unlock()
		return true
	}
	c.setGrant(ident, opts)
	denied := c.revoke(ident.Permissions)
	c.subsMu.Unlock()
	c.tell(c.account.Load(), false)
	c.tellRevoked(denied)
	return true
}
