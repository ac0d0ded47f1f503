package audit

import (
	"fmt"
	"time"
)

// skewMax is how far apart clocks may be.
const skewMax = time.Second

// serverChecks are about the servers themselves.
var serverChecks = []check{
	{"server-silent", Critical, "Servers do not answer",
		"Other servers know them, but they have not answered for several seconds.",
		"Check that they run, and that the network between the servers works.",
		func(f *Facts) []string { return f.Silent }},
	{"server-unhealthy", Critical, "Servers are not healthy",
		"Their /healthz fails for the reason given.",
		"Remove the cause. Restart no other server of the cluster before that.",
		servers(func(_ *Facts, s *Server) string {
			if s.drained() {
				return ""
			}
			return s.Unwell
		})},
	{"server-drained", Note, "Servers are drained",
		"They are in lame duck mode: they accept no clients, and other servers lead their replicated streams.",
		"Stop or restart them once they have no clients left, and before you drain another server.",
		servers(func(_ *Facts, s *Server) string {
			if !s.drained() {
				return ""
			}
			return fmt.Sprintf("%d connections left", s.Varz.Connections)
		})},
	{"versions-differ", Warning, "Servers have different versions",
		"Some features work only when every server has the newer version.",
		"Finish the upgrade, one server at a time.", differentVersions},
	{"clocks-differ", Warning, "Clocks differ",
		"Message ages, the expiry of credentials and the times in logs depend on each server's clock.",
		"Synchronise the clocks, with chrony or systemd-timesyncd.",
		servers(func(_ *Facts, s *Server) string {
			switch {
			case s.Skew > skewMax:
				return fmt.Sprintf("%s ahead", s.Skew.Round(time.Second/10))
			case s.Skew < -skewMax:
				return fmt.Sprintf("%s behind", (-s.Skew).Round(time.Second/10))
			}
			return ""
		})},
	{"name-used-twice", Warning, "Servers have the same name",
		"Replicas of streams, and requests to one server, are addressed by its name.",
		"Give every server a server_name of its own.", sameNames},
	{"payload-limits-differ", Warning, "Servers of a cluster have different limits for messages",
		"A message that one server accepts may be too large for a client of another one.",
		"Set the same max_payload on every server.", differentPayloads},
	{"memory-nearly-full", Warning, "Servers use nearly all of their memory",
		"At the limit, the server spends its time freeing memory, or the system kills it.",
		"Give the server more memory, or move clients and streams in memory to others.",
		servers(func(_ *Facts, s *Server) string {
			if !nearly(s.Varz.Mem, s.Varz.MemLimit) {
				return ""
			}
			return fmt.Sprintf("%s of %s", size(s.Varz.Mem), size(s.Varz.MemLimit))
		})},
	{"cpu-busy", Warning, "Servers use all of their processors",
		"Messages wait for a processor, and so do answers to other servers.",
		"Add processors or servers, or move clients to other servers.",
		servers(func(_ *Facts, s *Server) string {
			if s.Varz.MaxProcs == 0 || s.Varz.CPU < 90*float64(s.Varz.MaxProcs) {
				return ""
			}
			return fmt.Sprintf("%.0f %% of %d cores", s.Varz.CPU/float64(s.Varz.MaxProcs), s.Varz.MaxProcs)
		})},
	{"connections-nearly-full", Warning, "Servers are close to their connection limit",
		"Clients above max_connections are refused.",
		"Raise max_connections, or add servers.",
		servers(func(_ *Facts, s *Server) string {
			if !nearly(s.Varz.Connections, s.Varz.MaxConnections) {
				return ""
			}
			return fmt.Sprintf("%d of %d connections", s.Varz.Connections, s.Varz.MaxConnections)
		})},
	{"connections-uneven", Warning, "Clients are spread unevenly over a cluster",
		"One server does most of the work, and many clients reconnect at once when it stops.",
		"Give clients the addresses of all servers. If your clients can reconnect, set balance_clients: true in the cluster block of every server, with no_advertise off: idle clients then move within a minute.", unevenConnections},
}

// byCluster groups the servers that are in one.
func byCluster(f *Facts) (names []string, members map[string][]*Server) {
	members = map[string][]*Server{}
	for i := range f.Servers {
		s := &f.Servers[i]
		name := s.Varz.Cluster.Name
		if name == "" {
			continue
		}
		if members[name] == nil {
			names = append(names, name)
		}
		members[name] = append(members[name], s)
	}
	return names, members
}

// differentVersions compares Dunlin only with Dunlin, and nats-server only with nats-server: a cluster may contain both
// permanently.
func differentVersions(f *Facts) (places []string) {
	dunlin, nats := map[string]bool{}, map[string]bool{}
	for i := range f.Servers {
		if v := &f.Servers[i].Varz; v.Dunlin != "" {
			dunlin[v.Dunlin] = true
		} else {
			nats[v.Version] = true
		}
	}
	for i := range f.Servers {
		s := &f.Servers[i]
		switch v := &s.Varz; {
		case v.Dunlin != "" && len(dunlin) > 1:
			places = append(places, s.Name+": Dunlin "+v.Dunlin)
		case v.Dunlin == "" && len(nats) > 1:
			places = append(places, s.Name+": nats-server "+v.Version)
		}
	}
	return places
}

func sameNames(f *Facts) (places []string) {
	count := map[string]int{}
	for i := range f.Servers {
		count[f.Servers[i].Name]++
	}
	for i := range f.Servers {
		if s := &f.Servers[i]; count[s.Name] > 1 {
			places = append(places, s.Name+": server id "+s.ID)
		}
	}
	return places
}

func differentPayloads(f *Facts) (places []string) {
	names, members := byCluster(f)
	for _, name := range names {
		limits := map[int]bool{}
		for _, s := range members[name] {
			limits[s.Varz.MaxPayload] = true
		}
		if len(limits) < 2 {
			continue
		}
		for _, s := range members[name] {
			places = append(places, fmt.Sprintf("%s: %s", s.Name, size(s.Varz.MaxPayload)))
		}
	}
	return places
}

// fewConnections may be distributed in any way.
const fewConnections = 100

func unevenConnections(f *Facts) (places []string) {
	names, members := byCluster(f)
	for _, name := range names {
		var counts []int
		var texts []string
		for _, s := range members[name] {
			if !s.drained() {
				counts = append(counts, s.Varz.Connections)
				texts = append(texts, fmt.Sprintf("%s: %d connections", s.Name, s.Varz.Connections))
			}
		}
		if uneven(counts, fewConnections) {
			places = append(places, texts...)
		}
	}
	return places
}
