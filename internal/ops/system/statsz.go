package system

import (
	"slices"

	"dunlin/internal/ops/monitor"
	"dunlin/internal/proto/sysapi"
)

func (s *System) statszSubject() string { return "$SYS.SERVER." + s.id + ".STATSZ" }

// TellStatsz publishes the server's figures, and remembers them.
func (s *System) TellStatsz() {
	subj := s.statszSubject()
	if !s.events.Wanted(subj) {
		return
	}
	stats := s.statsz()
	s.past.note(s.id, s.Host.ServerInfo().Name, &stats)
	s.send(s.events, subj, "", func(i *sysapi.ServerInfo) any { return &sysapi.StatszEvent{Server: i, Stats: stats} })
}

func (s *System) statsz() sysapi.Statsz {
	v := s.Monitor.Varz()
	out := sysapi.Statsz{
		Start: v.Start, Mem: v.Mem, Cores: v.Cores, CPU: v.CPU, MemLimit: v.MemLimit, MaxProcs: v.MaxProcs,
		Connections: v.Connections, TotalConnections: v.TotalConnections, Subscriptions: v.Subscriptions,
		Sent: sysapi.MsgBytes{Msgs: v.OutMsgs, Bytes: v.OutBytes}, SentToClients: sysapi.MsgBytes{Msgs: v.OutClientMsgs, Bytes: v.OutClientBytes},
		Received: sysapi.MsgBytes{Msgs: v.InMsgs, Bytes: v.InBytes}, ReceivedFromClients: sysapi.MsgBytes{Msgs: v.InClientMsgs, Bytes: v.InClientBytes},
		SlowConsumers: v.SlowConsumers, StaleConnections: v.StaleConnections, StalledClients: v.StalledClients,
		MovedClients: v.MovedClients, EvensOut: v.EvensOut, NearlyFull: v.NearlyFull,
		ActiveServers: s.Servers(),
	}
	if v.SlowConsumerStats != (sysapi.KindStats{}) {
		out.SlowConsumerStats = &v.SlowConsumerStats
	}
	if v.StaleStats != (sysapi.KindStats{}) {
		out.StaleStats = &v.StaleStats
	}
	if js := v.JetStream; js.Config != nil {
		js.Config.StoreDir = "" // like nats-server, because all servers receive this
		out.JetStream = &js
	}
	for _, a := range s.Host.Accounts() {
		if a.Connections() > 0 || a.IsSystem { // the server itself uses the system account
			out.ActiveAccounts++
		}
	}
	for _, r := range s.Source.Routes() {
		out.Routes = append(out.Routes, sysapi.RouteStat{
			ID: r.Rid, Name: r.RemoteName, Pending: r.PendingBytes,
			Sent: sysapi.MsgBytes{Msgs: r.OutMsgs, Bytes: r.OutBytes}, Received: sysapi.MsgBytes{Msgs: r.InMsgs, Bytes: r.InBytes},
		})
	}
	out.Gateways = gatewayStats(s.Source.Gateways())
	return out
}

// gatewayStats has one entry for each other cluster that is connected. A pool of connections counts as one.
func gatewayStats(all []monitor.Gateway) (list []sysapi.GatewayStat) {
	for _, first := range all {
		if !first.Outbound || slices.ContainsFunc(list, func(st sysapi.GatewayStat) bool { return st.Name == first.Cluster }) {
			continue
		}
		st, servers := sysapi.GatewayStat{ID: first.Conn.Cid, Name: first.Cluster}, map[string]bool{}
		for _, g := range all {
			switch {
			case g.Cluster != st.Name:
			case g.Outbound:
				st.Sent.Msgs += g.Conn.OutMsgs
				st.Sent.Bytes += g.Conn.OutBytes
			default:
				servers[g.Conn.Name] = true
				st.Received.Msgs += g.Conn.InMsgs
				st.Received.Bytes += g.Conn.InBytes
			}
		}
		st.Inbound = len(servers)
		list = append(list, st)
	}
	return list
}
