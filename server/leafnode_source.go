package server

import (
	"cmp"
	"net"
	"slices"
	"strconv"

	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/ops/config"
	"dunlin/internal/peer/leafnode"
	"dunlin/internal/proto/sysapi"
)

// Leaves implements monitor.Source.
func (s *source) Leaves(account string, subs bool) []sysapi.Leaf {
	list := []sysapi.Leaf{}
	if s.leaves == nil {
		return list
	}
	for _, c := range s.leaves.Conns() {
		d := c.Describe()
		if account != "" && account != d.Account {
			continue
		}
		one := sysapi.Leaf{
			Cid: c.ID, Name: d.Name, IsSpoke: !d.Leaf, Account: d.Account, RTT: sysapi.RTT(d.RTT),
			InMsgs: d.In.Msgs, InBytes: d.In.Bytes, OutMsgs: d.Out.Msgs, OutBytes: d.Out.Bytes, NumSubs: uint32(c.NumSubs()), Compression: d.Compression, WebSocket: d.WebSocket,
		}
		if host, port, err := net.SplitHostPort(c.Address()); err == nil {
			one.IP = host
			if n, err := strconv.Atoi(port); err == nil {
				one.Port = n
			}
		}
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

// reportLeafNodes shows the configuration, with the actual port and the state of each hub.
func (s *source) reportLeafNodes(o *Options, all *sysapi.Varz) {
	t := s.leaves.Totals()
	in := sysapi.MsgBytes{Msgs: t.InMsgs.Load(), Bytes: t.InBytes.Load()}
	out := sysapi.MsgBytes{Msgs: t.OutMsgs.Load(), Bytes: t.OutBytes.Load()}
	conns := s.leaves.Conns()
	for _, c := range conns {
		d := c.Describe()
		in.Msgs, in.Bytes = in.Msgs+d.In.Msgs, in.Bytes+d.In.Bytes
		out.Msgs, out.Bytes = out.Msgs+d.Out.Msgs, out.Bytes+d.Out.Bytes
	}
	all.Leafs = len(conns)
	all.SlowConsumerStats.Leafs, all.StaleStats.Leafs = addTotals(all, in, out, &t.Slow, &t.Stale)
	l, v := &o.LeafNodes, &all.LeafNode
	if at, ok := s.leaves.Addr().(*net.TCPAddr); ok {
		v.Host, v.Port, v.AuthTimeoutSeconds, v.TLSTimeoutSeconds = l.Host, at.Port, l.AuthTimeout.Seconds(), config.DefaultTLSTimeout.Seconds()
		if l.TLS != nil {
			v.TLSTimeoutSeconds, v.TLSRequired, v.TLSVerify = l.TLS.Timeout.Seconds(), true, l.TLS.Verify
			v.TLSOCSPPeerVerify = checksRevocation(l.TLS)
			if cfg := s.leaves.Config(); cfg != nil {
				v.TLSCertNotAfter = earliestExpiry(cfg.TLS)
			}
		}
	}
	if l.WriteDeadline != o.WriteDeadline {
		v.WriteDeadlineNanos = int64(l.WriteDeadline)
	}
	if l.WriteTimeout != "default" {
		v.WriteTimeout = l.WriteTimeout
	}
	for _, r := range l.Remotes {
		if r.Disabled {
			v.Remotes = append(v.Remotes, remoteVarz(&leafnode.Hub{Remote: &leafnode.Remote{URLs: r.URLs, Account: r.Account}}, true))
		}
	}
	for _, h := range s.leaves.Hubs() {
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

// numLeaves is how many connections to leaf nodes and hubs an account has.
func (s *source) numLeaves(a *account.Account) (n int) {
	if s.leaves == nil {
		return 0
	}
	for _, c := range s.leaves.Conns() {
		if c.BelongsTo() == a {
			n++
		}
	}
	return n
}

// countLeaves adds the connections to leaf nodes and hubs to the statistics of their accounts.
func (s *source) countLeaves(at map[*account.Account]*sysapi.AccountStat) {
	if s.leaves == nil {
		return
	}
	add := func(st *sysapi.AccountStat, in, out sysapi.MsgBytes) {
		for _, n := range []*sysapi.MsgBytes{&st.Received.MsgBytes, &st.Received.Leafs} {
			n.Msgs, n.Bytes = n.Msgs+in.Msgs, n.Bytes+in.Bytes
		}
		for _, n := range []*sysapi.MsgBytes{&st.Sent.MsgBytes, &st.Sent.Leafs} {
			n.Msgs, n.Bytes = n.Msgs+out.Msgs, n.Bytes+out.Bytes
		}
	}
	for a, st := range at {
		past := &a.Leaves.Past
		add(st, sysapi.MsgBytes{Msgs: past.InMsgs.Load(), Bytes: past.InBytes.Load()}, sysapi.MsgBytes{Msgs: past.OutMsgs.Load(), Bytes: past.OutBytes.Load()})
	}
	for _, c := range s.leaves.Conns() {
		if st := at[c.BelongsTo()]; st != nil {
			d := c.Describe()
			st.LeafNodes++
			st.TotalConns++
			add(st, sysapi.MsgBytes(d.In), sysapi.MsgBytes(d.Out))
		}
	}
}
