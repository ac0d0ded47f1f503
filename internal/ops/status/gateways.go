package status

import (
	"cmp"
	"net"
	"slices"

	"dunlin/internal/core/sublist"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/monitor"
	"dunlin/internal/peer/gateway"
	"dunlin/internal/proto/sysapi"
)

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
