package leafnode

import (
	"cmp"
	"context"
	"log/slog"
	"reflect"
	"slices"

	"dunlin/internal/core/account"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Reload applies the configuration to the connected servers, and connects to new remotes.
func (n *Nodes) Reload() {
	n.Dial()
	n.evict()
	for _, c := range n.Conns() {
		if c.StillPinned() && c.stillWelcome() && c.recompress() {
			c.teller.Tell(c.account) // mappings and imports may have changed
		}
	}
}

// CheckTokens disconnects the leaf nodes whose tokens of OpenID Connect issuers are no longer valid.
func (n *Nodes) CheckTokens() {
	for _, c := range n.Conns() {
		if c.user.FromIssuer() {
			c.stillWelcome()
		}
	}
}

// evict closes the newest leaf nodes of accounts that may no longer have as many.
func (n *Nodes) evict() {
	for acc, list := range *n.up.Load() {
		list = slices.DeleteFunc(slices.Clone(list), func(c *Conn) bool { return !c.counted })
		slices.SortFunc(list, func(a, b *Conn) int { return cmp.Compare(a.ID, b.ID) })
		for i, c := range list {
			if account.Full(acc.Limits().MaxLeafNodes, int64(i)) {
				c.End(sysapi.MaxAccountConnectionsExceeded, wire.TextMaxAccConnections)
			}
		}
	}
}

// stillWelcome reports whether the leaf node could log in again as the same user with the same permissions. If not, the
// connection ends. If only the permissions have changed, the leaf node reconnects at once and learns the new ones.
func (c *Conn) stillWelcome() bool {
	if c.remote != nil {
		return true
	}
	cfg := c.nodes.cfg.Load()
	ctx, cancel := context.WithTimeout(c.Ctx, cfg.AuthTimeout)
	defer cancel()
	now, err := cfg.auth(c.web).Renew(ctx, c.user, c.request, true)
	switch {
	case err != nil:
		c.Say(slog.LevelError, err.Error())
		c.End(sysapi.AuthenticationViolation, wire.TextAuthViolation)
		return false
	case c.nodes.server.Account(now.Account) != c.account, !reflect.DeepEqual(now.RawPermissions, c.user.RawPermissions):
		c.End(sysapi.ClientClosed, "")
		return false
	}
	return true
}

// recompress applies a changed compression mode. If both sides have to negotiate it again, it ends the connection and
// returns false.
func (c *Conn) recompress() bool {
	next, thresholds := c.compression()
	if c.asked.Load() == nil || *c.asked.Load() == next {
		return true
	}
	if !compresses(c.agreed()) || !compresses(next) || next == link.ModeAccept {
		c.End(sysapi.ClientClosed, "")
		return false
	}
	level := link.LevelOf(next)
	if next == link.ModeAuto {
		level = link.AutoLevel(c.RTT(), thresholds)
	}
	c.asked.Store(&next)
	c.mode.Store(&next)
	c.SetLevel(level)
	return true
}
