package status

import (
	"cmp"
	"net"
	"slices"

	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/ops/config"
	"dunlin/internal/peer/leafnode"
	"dunlin/internal/proto/sysapi"
)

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

// numLeaves returns how many connections to leaf nodes and hubs an account has.
func (s *Source) numLeaves(a *account.Account) (n int) {
	if s.srv.Leaves == nil {
		return 0
	}
	for _, c := range s.srv.Leaves.Conns() {
		if c.BelongsTo() == a {
			n++
		}
	}
	return n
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
