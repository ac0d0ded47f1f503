package status

import (
	"cmp"
	"fmt"
	"iter"
	"net"
	"slices"
	"strconv"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/monitor"
	"dunlin/internal/peer/gateway"
	"dunlin/internal/peer/leafnode"
	"dunlin/internal/peer/route"
	"dunlin/internal/proto/sysapi"
)

// Routes takes a snapshot of the routes.
func (s *Source) Routes() []sysapi.RouteInfo {
	list := s.routes()
	out := make([]sysapi.RouteInfo, 0, len(list))
	now := time.Now()
	for _, r := range list {
		if r.Registration() != nil { // otherwise the handshake is not done
			out = append(out, describeRoute(r, now))
		}
	}
	slices.SortFunc(out, func(a, b sysapi.RouteInfo) int { return cmp.Compare(a.Rid, b.Rid) })
	return out
}

func (s *Source) routes() []*route.Conn {
	if s.srv.Cluster == nil {
		return nil
	}
	return s.srv.Cluster.Routes()
}

func describeRoute(r *route.Conn, now time.Time) sysapi.RouteInfo {
	reg := r.Registration()
	d := r.Describe()
	out := sysapi.RouteInfo{
		Rid: r.ID, RemoteID: reg.Peer.ID, RemoteName: reg.Peer.Name, DidSolicit: reg.Solicited, IsConfigured: reg.Configured,
		Start: d.Start, LastActivity: d.LastActivity, RTT: sysapi.RTT(d.RTT),
		Uptime: sysapi.Age(now.Sub(d.Start)), Idle: sysapi.Age(max(now.Sub(d.LastActivity), 0)),
		PendingBytes: d.Pending, InMsgs: d.In.Msgs, InBytes: d.In.Bytes, OutMsgs: d.Out.Msgs, OutBytes: d.Out.Bytes,
		NumSubs: uint32(d.Subs), Account: reg.Slot.Account, Compression: d.Compression,
	}
	out.IP, out.Port = splitAddress(r.Address())
	if info := r.Remote(); info != nil {
		out.Import, out.Export = (*sysapi.SubjectPermission)(info.Import), (*sysapi.SubjectPermission)(info.Export)
	}
	if reg.Peer.Pool > 0 && reg.Slot.Account == "" {
		index := reg.Slot.Index
		out.PoolIndex = &index
	}
	return out
}

// RouteSubs yields the interest that the other server has announced on a route.
func (s *Source) RouteSubs(id uint64) iter.Seq[[]monitor.Sub] {
	return func(yield func([]monitor.Sub) bool) {
		for _, r := range s.routes() {
			if r.ID != id {
				continue
			}
			reg := r.Registration()
			pinned := reg != nil && reg.Slot.Account != ""
			batches(yield, func(each func(monitor.Sub) bool) {
				r.Subs(func(account string, sub *sublist.Sub) bool {
					one := snapshotSub(account, sub)
					one.ConnID, one.Sid = r.ID, routeSid(account, pinned, sub)
					return each(one)
				})
			})
		}
	}
}

// routeSid names the interest of another server as nats-server does. On a route for a single account, it leaves out the
// account.
func routeSid(account string, pinned bool, sub *sublist.Sub) string {
	sid := "R " + sub.Subject()
	if !pinned {
		sid = "R " + account + " " + sub.Subject()
	}
	if queue := sub.Queue(); queue != "" {
		sid += " " + queue
	}
	return sid
}

// ReportCluster adds the traffic of the routes to /varz, and the cluster block with the actual name and port.
func (s *Source) ReportCluster(o *config.Options, all *sysapi.Varz) {
	all.SlowConsumerStats.Routes, all.StaleStats.Routes = addTotals(all, s.srv.Cluster.Totals())
	routes, peers := s.srv.Cluster.Routes(), make(map[string]struct{})
	for _, r := range routes {
		d := r.Describe()
		addTraffic(all, d.In, d.Out)
		if reg := r.Registration(); reg != nil {
			peers[reg.Peer.ID] = struct{}{}
		}
	}
	all.Routes, all.Remotes = len(routes), len(peers)
	c, v := &o.Cluster, &all.Cluster
	v.Name, v.Host, v.Port, v.PoolSize = s.srv.Cluster.Name(), c.Host, c.Port, c.PoolSize
	v.AuthTimeoutSeconds, v.TLSTimeoutSeconds = c.AuthTimeout.Seconds(), config.DefaultTLSTimeout.Seconds()
	if a, ok := s.srv.Cluster.Addr().(*net.TCPAddr); ok {
		v.Port = a.Port
	}
	if c.TLS != nil {
		v.TLSTimeoutSeconds, v.TLSRequired, v.TLSVerify = c.TLS.Timeout.Seconds(), true, true
		if cfg := s.srv.Cluster.Config(); cfg != nil {
			v.TLSCertNotAfter = EarliestExpiry(cfg.TLS)
		}
	}
	v.WriteDeadlineNanos, v.WriteTimeout = writePolicy(o, c.WriteDeadline, c.WriteTimeout)
}

// Gateways takes a snapshot of the connections to other clusters.
func (s *Source) Gateways() []monitor.Gateway {
	if s.srv.Gateways == nil {
		return nil
	}
	var list []monitor.Gateway
	for _, c := range s.srv.Gateways.Conns() {
		d := c.Describe()
		one := monitor.Gateway{Cluster: d.Cluster, Outbound: d.Dialed, Configured: d.Configured}
		one.Conn = sysapi.ConnInfo{
			Cid: c.ID, Kind: sysapi.KindGateway, Start: c.Start.UTC(), LastActivity: d.LastActivity.UTC(), RTT: sysapi.RTT(d.RTT), PendingBytes: d.Pending,
			InMsgs: d.In.Msgs, InBytes: d.In.Bytes, OutMsgs: d.Out.Msgs, OutBytes: d.Out.Bytes, NumSubs: uint32(c.NumSubs()), Name: d.RemoteID,
		}
		one.Conn.IP, one.Conn.Port = splitAddress(c.Address())
		list = append(list, one)
	}
	return list
}

// GatewayAccounts returns the interest on a connection to another cluster.
func (s *Source) GatewayAccounts(id uint64, name string, subs, detail bool) []sysapi.GatewayAccount {
	if s.srv.Gateways == nil {
		return nil
	}
	at := slices.IndexFunc(s.srv.Gateways.Conns(), func(c *gateway.Conn) bool { return c.ID == id })
	if at < 0 {
		return nil
	}
	c := s.srv.Gateways.Conns()[at]
	byName := make(map[string]*sysapi.GatewayAccount)
	add := func(account string, in gateway.Interest) {
		if name == "" || name == account {
			byName[account] = &sysapi.GatewayAccount{
				Name: account, InterestMode: in.Mode, NoInterestCount: in.Refused, Threshold: sysapi.InterestOnlyThreshold,
			}
		}
	}
	if !c.Describe().Dialed { // the other side knows the interest of each account here
		for _, account := range s.Accounts() {
			add(account, gateway.Interest{Mode: sysapi.ModeInterestOnly})
		}
	} else {
		for account, in := range c.Interests() {
			add(account, in)
		}
		c.Subs(func(account string, sub *sublist.Sub) bool {
			if a := byName[account]; a != nil {
				describeInterest(a, c.ID, sub, subs, detail)
			}
			return true
		})
	}
	out := make([]sysapi.GatewayAccount, 0, len(byName))
	for _, a := range byName {
		out = append(out, *a)
	}
	slices.SortFunc(out, func(a, b sysapi.GatewayAccount) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

func describeInterest(a *sysapi.GatewayAccount, cid uint64, sub *sublist.Sub, subs, detail bool) {
	if a.NumSubs++; sub.IsQueue() {
		a.NumQueueSubs++
	}
	switch {
	case detail:
		a.SubsDetail = append(a.SubsDetail, sysapi.SubDetail{Subject: sub.Subject(), Queue: sub.Queue(), Sid: sub.Subject(), Cid: cid})
	case subs:
		a.Subs = append(a.Subs, sub.Subject())
	}
}

// ReportGateways adds the traffic of the gateways to /varz, and the gateway block with the actual port and the addresses
// found so far.
func (s *Source) ReportGateways(o *config.Options, all *sysapi.Varz) {
	all.SlowConsumerStats.Gateways, all.StaleStats.Gateways = addTotals(all, s.srv.Gateways.Totals())
	for _, c := range s.srv.Gateways.Conns() {
		d := c.Describe()
		addTraffic(all, d.In, d.Out)
	}
	g, v := &o.Gateway, &all.Gateway
	*v = sysapi.GatewayVarz{
		Name: g.Name, Host: g.Host, Port: g.Port, AuthTimeoutSeconds: g.AuthTimeout.Seconds(), TLSTimeoutSeconds: config.DefaultTLSTimeout.Seconds(),
		Advertise: g.Advertise, ConnectRetries: g.ConnectRetries, RejectUnknown: g.RejectUnknown,
	}
	if a, ok := s.srv.Gateways.Addr().(*net.TCPAddr); ok {
		v.Port = a.Port
	}
	if g.TLS != nil {
		v.TLSTimeoutSeconds, v.TLSRequired, v.TLSVerify = g.TLS.Timeout.Seconds(), true, true
		if cfg := s.srv.Gateways.Config(); cfg != nil {
			v.TLSCertNotAfter = EarliestExpiry(cfg.TLS)
		}
	}
	v.WriteDeadlineNanos, v.WriteTimeout = writePolicy(o, g.WriteDeadline, g.WriteTimeout)
	known := s.srv.Gateways.Known()
	for _, r := range g.Remotes {
		one := sysapi.RemoteGatewayVarz{Name: r.Name, URLs: known[r.Name]}
		if r.TLS != nil {
			one.TLSTimeoutSeconds = r.TLS.Timeout.Seconds()
		}
		for _, u := range r.URLs {
			if !slices.Contains(one.URLs, u.Host) {
				one.URLs = append(one.URLs, u.Host)
			}
		}
		v.Gateways = append(v.Gateways, one)
	}
}

// GatewayLinks lists the connections to other clusters for metrics.
func (s *Source) GatewayLinks() []sysapi.RouteInfo {
	list := s.Gateways()
	out := make([]sysapi.RouteInfo, 0, len(list))
	for i := range list {
		c := &list[i].Conn
		out = append(out, sysapi.RouteInfo{
			Rid: c.Cid, RemoteName: list[i].Cluster, RTT: c.RTT, NumSubs: c.NumSubs, PendingBytes: c.PendingBytes,
			InMsgs: c.InMsgs, OutMsgs: c.OutMsgs, InBytes: c.InBytes, OutBytes: c.OutBytes,
		})
	}
	return out
}

// Leaves implements monitor.Source.
func (s *Source) Leaves(account string, subs bool) []sysapi.Leaf {
	list := []sysapi.Leaf{}
	if s.srv.Leaves == nil {
		return list
	}
	for _, c := range s.srv.Leaves.Conns() {
		d := c.Describe()
		if account != "" && account != d.Account {
			continue
		}
		one := sysapi.Leaf{
			Cid: c.ID, Name: d.Name, IsSpoke: !d.Leaf, Account: d.Account, RTT: sysapi.RTT(d.RTT),
			InMsgs: d.In.Msgs, InBytes: d.In.Bytes, OutMsgs: d.Out.Msgs, OutBytes: d.Out.Bytes, NumSubs: uint32(c.NumSubs()), Compression: d.Compression, WebSocket: d.WebSocket,
		}
		one.IP, one.Port = splitAddress(c.Address())
		if subs {
			c.Subs(func(_ string, sub *sublist.Sub) bool {
				one.Subs = append(one.Subs, sub.Subject())
				return true
			})
		}
		list = append(list, one)
	}
	slices.SortFunc(list, func(a, b sysapi.Leaf) int { return cmp.Compare(a.Cid, b.Cid) })
	return list
}

// ReportLeafNodes adds the traffic of leaf nodes to /varz, and the leafnodes block with the actual port and the state
// of each hub.
func (s *Source) ReportLeafNodes(o *config.Options, all *sysapi.Varz) {
	all.SlowConsumerStats.Leafs, all.StaleStats.Leafs = addTotals(all, s.srv.Leaves.Totals())
	conns := s.srv.Leaves.Conns()
	for _, c := range conns {
		d := c.Describe()
		addTraffic(all, d.In, d.Out)
	}
	all.Leafs = len(conns)
	l, v := &o.LeafNodes, &all.LeafNode
	if at, ok := s.srv.Leaves.Addr().(*net.TCPAddr); ok {
		v.Host, v.Port, v.AuthTimeoutSeconds, v.TLSTimeoutSeconds = l.Host, at.Port, l.AuthTimeout.Seconds(), config.DefaultTLSTimeout.Seconds()
		if l.TLS != nil {
			v.TLSTimeoutSeconds, v.TLSRequired, v.TLSVerify = l.TLS.Timeout.Seconds(), true, l.TLS.Verify
			v.TLSOCSPPeerVerify = ChecksRevocation(l.TLS)
			if cfg := s.srv.Leaves.Config(); cfg != nil {
				v.TLSCertNotAfter = EarliestExpiry(cfg.TLS)
			}
		}
	}
	v.WriteDeadlineNanos, v.WriteTimeout = writePolicy(o, l.WriteDeadline, l.WriteTimeout)
	for _, r := range l.Remotes {
		if r.Disabled {
			v.Remotes = append(v.Remotes, remoteVarz(&leafnode.Hub{Remote: &leafnode.Remote{URLs: r.URLs, Account: r.Account}}, true))
		}
	}
	for _, h := range s.srv.Leaves.Hubs() {
		v.Remotes = append(v.Remotes, remoteVarz(&h, false))
	}
}

// LostHubs implements monitor.Source. The text is that of nats-server, but without any credentials: a URL may have a token
// in place of a user name.
func (s *Source) LostHubs() (list []string) {
	if s.srv.Leaves == nil {
		return nil
	}
	for _, h := range s.srv.Leaves.Hubs() {
		if h.Up {
			continue
		}
		var urls []string
		for _, u := range h.URLs {
			urls = append(urls, u.Scheme+"://"+u.Host)
		}
		list = append(list, fmt.Sprintf("leafnode remote for account %q (urls=%q) is not connected", h.Account, urls))
	}
	slices.Sort(list)
	return list
}

func remoteVarz(h *leafnode.Hub, disabled bool) sysapi.RemoteLeafVarz {
	v := sysapi.RemoteLeafVarz{
		LocalAccount: h.Account, Disabled: disabled, Connected: h.Up, Since: h.Since, Error: h.Error, Attempts: h.Attempts, RTT: h.RTT,
	}
	if h.TLS != nil {
		v.TLSTimeoutSeconds = h.TLSTimeout.Seconds()
	}
	for _, u := range h.URLs {
		v.URLs = append(v.URLs, u.Host)
	}
	if len(h.DenyExports)+len(h.DenyImports) > 0 {
		v.Deny = &sysapi.LeafDenies{Exports: h.DenyExports, Imports: h.DenyImports}
	}
	return v
}

// countLeaves adds the connections to leaf nodes and hubs to the statistics of their accounts.
func (s *Source) countLeaves(at map[*account.Account]*sysapi.AccountStat) {
	if s.srv.Leaves == nil {
		return
	}
	count := func(st *sysapi.AccountStat, in, out sysapi.MsgBytes) {
		add(&st.Received.MsgBytes, in)
		add(&st.Received.Leafs, in)
		add(&st.Sent.MsgBytes, out)
		add(&st.Sent.Leafs, out)
	}
	for a, st := range at {
		past := &a.Leaves.Past
		count(st, sysapi.MsgBytes{Msgs: past.InMsgs.Load(), Bytes: past.InBytes.Load()}, sysapi.MsgBytes{Msgs: past.OutMsgs.Load(), Bytes: past.OutBytes.Load()})
	}
	for _, c := range s.srv.Leaves.Conns() {
		if st := at[c.BelongsTo()]; st != nil {
			d := c.Describe()
			st.LeafNodes++
			st.TotalConns++
			count(st, sysapi.MsgBytes(d.In), sysapi.MsgBytes(d.Out))
		}
	}
}

// LeafEvent is a connection to a leaf node or hub, as events describe it.
type LeafEvent struct{ *leafnode.Conn }

// About implements system.Client.
func (e LeafEvent) About() sysapi.ClientInfo {
	d := e.Describe()
	info := sysapi.ClientInfo{
		Start: &d.Start, ID: e.ID, Account: d.Account, User: d.User, Name: d.Name, Version: d.Version, RTT: d.RTT, NameTag: d.Account, Kind: sysapi.KindLeafnode,
	}
	info.Host, _ = splitAddress(e.Address())
	return info
}

// Counts implements system.Client.
func (e LeafEvent) Counts() (sent, received sysapi.MsgBytes) {
	d := e.Describe()
	return sysapi.MsgBytes(d.In), sysapi.MsgBytes(d.Out)
}

func (s *Source) RoutePermissions() (imports, exports *sysapi.SubjectPermission) {
	c := &s.srv.Options().Cluster
	if !c.Enabled() || c.Permissions == nil {
		return nil, nil
	}
	return (*sysapi.SubjectPermission)(c.Permissions.Import), (*sysapi.SubjectPermission)(c.Permissions.Export)
}

// splitAddress returns the parts of "host:port". A part that cannot be parsed is zero.
func splitAddress(addr string) (host string, port int) {
	host, digits, _ := net.SplitHostPort(addr)
	port, _ = strconv.Atoi(digits)
	return host, port
}

// writePolicy returns the write deadline and timeout policy of a block as /varz shows them: zero unless the block sets
// its own.
func writePolicy(o *config.Options, deadline time.Duration, timeout string) (nanos int64, policy string) {
	if deadline != o.WriteDeadline {
		nanos = int64(deadline)
	}
	if timeout != "default" {
		policy = timeout
	}
	return nanos, policy
}
