package leafnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"dunlin/internal/core/forward"
	"dunlin/internal/core/mapping"
	"dunlin/internal/core/perm"
	"dunlin/internal/engine/authn"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// This file contains the side that accepts connections.

// Errors for refused leaf nodes. nats-server bases its log lines and delays on these texts.
const (
	textWrongPort   = "attempted to connect to leaf node port"
	textSameCluster = "remote leafnode has same cluster name"
	textDuplicate   = "Duplicate Remote LeafNode Connection"
)

// admit serves an accepted connection.
func (n *Nodes) admit(nc net.Conn) {
	n.serve(n.newConn(nc, nil, nil))
}

// serve starts reading what a leaf node sends. It does not wait for the end of the connection.
func (n *Nodes) serve(c *Conn) {
	if !n.begun(c) || !n.group.Go("leaf node", func(context.Context) {
		if c.greet() {
			c.Serve(c)
		}
		c.end()
	}) {
		c.Close(sysapi.ServerShutdown)
		c.Shut()
	}
}

// greet sends INFO and handles everything before CONNECT. It returns false if the connection has ended.
func (c *Conn) greet() bool {
	c.Say(slog.LevelInfo, "Leafnode connection created")
	c.nonce = authn.NewNonce()
	err := c.secureFirst()
	if err == nil {
		c.Send(routewire.AppendLeafInfo(nil, c.introduction(false)))
		if c.TLSState() == nil && !c.web {
			err = c.SecureAccepted(&c.cfg.Config)
		}
	}
	if err != nil {
		level := slog.LevelError
		if conn.PeerLeft(err) {
			level = slog.LevelDebug // usually a health check
		}
		c.Say(level, "TLS leafnode handshake error: "+err.Error())
		c.Close(sysapi.TLSHandshakeError)
		return false
	}
	c.SetTimer(c.cfg.AuthTimeout, c.expire)
	return true
}

// secureFirst does the TLS handshake before INFO, if the configuration requires that or the leaf node starts it.
func (c *Conn) secureFirst() error {
	if c.cfg.TLS == nil || !c.cfg.TLSFirst || c.web {
		return nil
	}
	wait := cmp.Or(c.cfg.TLSFallback, c.cfg.TLSTimeout)
	var first [1]byte
	n, err := c.First(first[:], wait)
	if late, ok := errors.AsType[net.Error](err); ok && late.Timeout() && c.cfg.TLSFallback > 0 {
		return nil
	}
	if err != nil {
		return err
	}
	return c.SecureBegun(&c.cfg.Config, first[:n])
}

// introduction returns an INFO: the first one or, with welcome, the one that accepts the leaf node.
func (c *Conn) introduction(welcome bool) *routewire.LeafInfo {
	info := c.cfg.Info
	info.ClientID, info.IP, info.Cluster = c.ID, c.cfg.Advertise, c.nodes.server.Cluster()
	if at := c.Net.LocalAddr(); info.IP == "" && at != nil {
		info.IP = at.String() // the leaf node has reached this server at that address
	}
	if at, ok := c.nodes.Addr().(*net.TCPAddr); ok {
		info.Port = at.Port
	}
	info.LeafNodeURLs = c.announcement(info.IP)
	if info.Compression, _ = c.compression(); c.agreed() != "" {
		info.Compression = c.agreed()
	}
	if c.web {
		info.TLSRequired, info.TLSVerify = false, false // TLS has already been negotiated
		if c.told != nil && !c.cfg.NoAdvertise {
			info.WSConnectURLs = c.told.web
		}
	}
	if !welcome {
		info.Nonce = c.nonce
		return &info
	}
	info.ConnectInfo, info.RemoteAccount, info.Compression, info.IsSystem = true, c.account.Name, "", c.account.IsSystem
	return &info
}

// expire starts the timer for CONNECT.
func (c *Conn) expire() {
	if c.peer.Load() == nil {
		c.Say(slog.LevelDebug, "Authentication timeout")
		c.End(sysapi.AuthenticationTimeout, wire.TextAuthTimeout)
	}
}

// connected handles CONNECT.
func (c *Conn) connected(arg []byte) {
	m, err := routewire.ParseLeafConnect(arg)
	if err != nil {
		c.Violation(err.Error())
		return
	}
	if c.mode.Load() == nil {
		c.agree(link.ModeOff)
	}
	if reason, text := c.unfit(m); reason != sysapi.NotClosed {
		c.Say(slog.LevelError, text)
		c.Fail(reason, text)
		return
	}
	id := c.login(m)
	if id == nil {
		return
	}
	server := m.ServerID
	if !isName(server) { // routes need a name for the origin of its interest, which no other leaf node has
		server = fmt.Sprintf("%s-%d", c.cfg.Info.ServerID, c.ID)
	}
	p := &peer{
		id: server, name: m.Name, cluster: cmp.Or(m.Cluster, server), account: m.RemoteAccount, headers: m.Headers && c.cfg.Info.Headers, traces: m.Traces(),
		streams: m.JetStream, domain: m.Domain, version: m.Version,
	}
	if !c.account.Admit(c.nodes.replaces(c.account, p)) {
		c.Say(slog.LevelError, "The account has as many leaf nodes as max_leafnodes allows", "account", c.account.Name)
		c.Fail(sysapi.MaxAccountConnectionsExceeded, wire.TextMaxAccConnections)
		return
	}
	c.counted = true
	denied := resolveDenied(c, mapping.Accounts{Own: m.RemoteAccount, LeafRemote: c.account.Name}, m.DenyPub)
	r, err := ofUser(c.cfg.home(c.account.Name), id.RawPermissions, denied)
	if err != nil {
		c.Violation("The leaf node denies what is not a subject: " + err.Error())
		return
	}
	if c.isolated = m.Isolate; m.Hub {
		c.Kind = forward.Hub
	}
	if other := c.nodes.circle(c, p); other != nil {
		c.circular(p, other)
		return
	}
	info := c.welcome(id.RawPermissions)
	c.accepted(p, &r)
	if c.Stopped = c.ClosedFor() != sysapi.NotClosed; !c.Stopped {
		c.Reply(routewire.AppendLeafInfo(nil, info))
		c.catchUp()
		c.begin()
	}
}

// unfit returns why a server cannot be a leaf node, whatever its user. It returns NotClosed if it can.
func (c *Conn) unfit(m *routewire.LeafConnect) (reason sysapi.CloseReason, text string) {
	switch own := c.nodes.server.Cluster(); {
	case m.Lang != "" || m.Gateway != "":
		return sysapi.WrongPort, textWrongPort
	case c.cfg.MinVersion != "" && olderThan(m.Version, c.cfg.MinVersion):
		return sysapi.MinimumVersionRequired, fmt.Sprintf("connection rejected since minimum version required is %q", c.cfg.MinVersion)
	case own != "" && m.Cluster == own:
		return sysapi.ClusterNamesIdentical, textSameCluster
	case m.Cluster != "" && !isName(m.Cluster):
		return sysapi.ProtocolViolation, "the leaf node has no valid cluster name"
	}
	return sysapi.NotClosed, ""
}

// nameMax limits the names of clusters, which are part of protocol lines to other servers.
const nameMax = 256

// isName reports whether a cluster can have this name. On routes, "_" stands for none.
func isName(name string) bool {
	return name != "" && name != "_" && len(name) <= nameMax && !strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r == 0x7f })
}

// welcome returns the INFO that accepts a leaf node, with the permissions p of its user.
func (c *Conn) welcome(p *perm.Permissions) *routewire.LeafInfo {
	info := c.introduction(true)
	info.MaxPayload = int32(c.payloadMax())
	if p != nil {
		info.Import, info.Export = told(p.Subscribe), told(p.Publish)
		if a := p.Responses; a != nil {
			info.Answers, info.AnswersFor = a.MaxMsgs, a.Expires
		}
	}
	return info
}

// login returns the identity of the leaf node, or nil if it is refused.
func (c *Conn) login(m *routewire.LeafConnect) *authn.Identity {
	ctx, cancel := context.WithTimeout(c.Ctx, c.cfg.AuthTimeout)
	defer cancel()
	c.request = &authn.Request{
		Addr: c.Address(), User: m.User, Password: m.Pass, Token: m.Token, Nkey: m.Nkey, Sig: m.Sig, JWT: m.JWT,
		Nonce: []byte(c.nonce), TLS: c.TLSState(), ConnType: c.connType(),
	}
	id, err := c.cfg.auth(c.web).Authenticate(ctx, c.request)
	switch {
	case errors.Is(err, authn.ErrTimeout):
		c.Say(slog.LevelError, err.Error())
		c.refuse(sysapi.AuthenticationTimeout, wire.TextAuthTimeout)
		return nil
	case err != nil:
		c.Say(slog.LevelError, err.Error())
		c.refuse(sysapi.AuthenticationViolation, wire.TextAuthViolation)
		return nil
	}
	if c.account = c.nodes.server.Account(id.Account); c.account == nil {
		c.Say(slog.LevelError, "The user's account does not exist", "account", id.Account)
		c.Fail(sysapi.MissingAccount, wire.TextAccountFailed)
		return nil
	}
	c.user = id
	if !id.Until.IsZero() {
		c.until = time.AfterFunc(time.Until(id.Until), func() { c.Group.Run(c.expired) })
	}
	return id
}

// refuse disconnects a leaf node that may not log in. If many logins from its address have recently been refused, the
// response is delayed.
func (c *Conn) refuse(reason sysapi.CloseReason, text string) {
	wait := c.nodes.server.Refused(c)
	if wait == 0 {
		c.Fail(reason, text)
		return
	}
	c.Stopped, c.turned = true, true
	c.SetTimer(wait, func() { c.End(reason, text) })
}

// expired closes the connection when the leaf node's credentials expire. If it has newer ones, it reconnects at once.
func (c *Conn) expired() {
	if c.ClosedFor() != sysapi.NotClosed {
		return
	}
	cfg := c.nodes.cfg.Load()
	ctx, cancel := context.WithTimeout(c.Ctx, cfg.AuthTimeout)
	defer cancel()
	if _, err := cfg.auth(c.web).Renew(ctx, c.user, c.request, true); err != nil {
		c.Say(slog.LevelError, err.Error())
		c.End(authn.Farewell(err))
		return
	}
	c.Say(slog.LevelInfo, "The login of the leaf node has ended; it has to connect again")
	c.End(sysapi.ClientClosed, "")
}

// Judge disconnects leaf nodes that are no longer allowed, or whose permissions have changed, after accounts in
// operator mode have changed.
func (n *Nodes) Judge() {
	n.evict()
	for _, c := range n.Conns() {
		c.judge()
	}
}

func (c *Conn) judge() {
	id := c.user
	if id == nil || id.Signed == nil || c.ClosedFor() != sysapi.NotClosed {
		return
	}
	now, err := c.nodes.cfg.Load().auth(c.web).Renew(c.Ctx, id, c.request, false)
	switch {
	case err != nil:
		c.Say(slog.LevelError, err.Error())
		c.End(authn.Farewell(err))
	case now != id:
		c.Say(slog.LevelInfo, "The rights of the leaf node have changed; it has to connect again")
		c.End(sysapi.ClientClosed, "")
	}
}

// connType returns the name of leaf nodes in allowed_connection_types.
func (c *Conn) connType() string {
	if c.web {
		return "LEAFNODE_WS"
	}
	return "LEAFNODE"
}
