package status

import (
	"cmp"
	"iter"
	"net"
	"slices"
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/monitor"
	"dunlin/internal/peer/route"
	"dunlin/internal/proto/routewire"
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
		out.Import, out.Export = announcedPermissions(info.Import), announcedPermissions(info.Export)
	}
	if reg.Peer.Pool > 0 && reg.Slot.Account == "" {
		index := reg.Slot.Index
		out.PoolIndex = &index
	}
	return out
}

// announcedPermissions converts permissions that the other server has announced.
func announcedPermissions(s *routewire.Subjects) *sysapi.SubjectPermission {
	if s == nil {
		return nil
	}
	return &sysapi.SubjectPermission{Allow: s.Allow, Deny: s.Deny}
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
