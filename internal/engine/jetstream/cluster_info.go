package jetstream

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
)

// Server is the roster's entry for a server, nil if there is none.
func (g *Group) Server(node consensus.Node) *Server {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Servers[node]
}

// serverName is the name that users know for a server.
func (n *Network) serverName(node consensus.Node) string {
	if node == n.Self {
		return n.Name
	}
	if name := n.NameOf(node); name != "" {
		return name
	}
	for _, p := range n.Peers() { // it may be new
		if p.Node == node {
			return p.Name
		}
	}
	return fmt.Sprintf("%016x", uint64(node)) // it was removed
}

// peerID is the number that users see for a server: its name may later belong to another one.
func peerID(node consensus.Node) string { return jsapi.Hash(strconv.FormatUint(uint64(node), 16)) }

// publicID is the id that a running server has in INFO, otherwise its number.
func (n *Network) publicID(node consensus.Node) string {
	for _, p := range n.Peers() {
		if p.Node == node && p.ID != "" {
			return p.ID
		}
	}
	return peerID(node)
}

// up reports whether another server can be reached.
func (n *Network) up(node consensus.Node) bool {
	return node == n.Self || slices.ContainsFunc(n.Peers(), func(p Peer) bool { return p.Node == node })
}

func (n *Network) clusterName() string {
	if name := n.Cluster; name != nil {
		return name()
	}
	return ""
}

// raftGroup is the name that users know for the group of a log, such as S-R3F-7scbzE4G.
func raftGroup(id journal.ID, config *jsapi.StreamConfig) string {
	return fmt.Sprintf("S-R%d%s-%s", config.Replicas, strings.ToUpper(config.Storage.String()[:1]), jsapi.Hash(strconv.FormatUint(uint64(id), 16)))
}

// peers describes the members of a group, whose servers are given. Only the leader knows how far each one is.
func (n *Network) peers(status consensus.Status, servers map[consensus.Node]consensus.Node) (list []*jsapi.PeerInfo) {
	of := func(replica consensus.Node) *jsapi.PeerInfo {
		server, ok := servers[replica]
		if !ok {
			server = replica // as in the meta group
		}
		return &jsapi.PeerInfo{Name: n.serverName(server), Peer: peerID(server), Offline: !n.up(server), Current: replica == status.Leader}
	}
	for _, r := range status.Replicas {
		p := of(r.Replica)
		p.Current, p.Lag = !p.Offline && current(r), r.Lacks
		if !r.Heard.IsZero() {
			p.Active = time.Since(r.Heard)
		}
		list = append(list, p)
	}
	if status.Replicas == nil {
		for _, nodes := range [...][]consensus.Node{status.Members.Voters, status.Members.Learners} {
			for _, member := range nodes {
				list = append(list, of(member))
			}
		}
	}
	slices.SortFunc(list, func(a, b *jsapi.PeerInfo) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// without removes a server from a list of peers.
func without(list []*jsapi.PeerInfo, server consensus.Node) []*jsapi.PeerInfo {
	id := peerID(server)
	return slices.DeleteFunc(list, func(p *jsapi.PeerInfo) bool { return p.Peer == id })
}

// ClusterInfo describes which server leads the stream, and how far the others are; nil if this server is not in a cluster.
func (p *Partition) ClusterInfo() *jsapi.ClusterInfo {
	e := p.env
	if e.Net == nil {
		return nil
	}
	info, log, a := &jsapi.ClusterInfo{Name: e.Net.clusterName(), Leader: e.Server}, p.Log(), p.Assignment()
	if log == nil || len(a.Replicas) == 1 && a.Move == nil && p.IsLeader() {
		return info // there are no other replicas
	}
	status, servers := log.Status(), a.Locations()
	info.RaftGroup, info.Leader = raftGroup(a.ID, a.Config), ""
	if status.Leader != 0 {
		info.Leader = e.Net.serverName(servers[status.Leader])
	}
	if since := p.ledSince.Load(); since > 0 {
		info.LeaderSince = new(time.Unix(0, since).UTC())
	}
	info.Replicas = without(e.Net.peers(status, servers), e.Net.Self)
	if a.Move != nil {
		info.Desired = e.desired(info.Name, a)
	}
	return info
}

// consumerClusterInfo does the same for a consumer, which may ask for fewer replicas than its stream has.
func (p *Partition) consumerClusterInfo(c *jsapi.ConsumerConfig) *jsapi.ClusterInfo {
	info := p.ClusterInfo()
	if info != nil && c.Replicas > 0 && len(info.Replicas) >= c.Replicas {
		info.Replicas = info.Replicas[:c.Replicas-1]
	}
	return info
}

// alternates lists a stream and its mirrors, if it has any: clients may read from each of them.
func (s *Service) alternates(p *Partition) (list []jsapi.StreamAlternate) {
	g := s.group()
	if g == nil {
		return nil
	}
	origin := func(c *jsapi.StreamConfig) string {
		if c.Mirror != nil {
			return c.Mirror.Name
		}
		return c.Name
	}
	mine := origin(p.Assignment().Config)
	for _, other := range s.streams() {
		if origin(other.Config) == mine {
			list = append(list, jsapi.StreamAlternate{Name: other.Config.Name, Domain: s.Env.Domain, Cluster: g.ClusterOf(other)})
		}
	}
	if len(list) < 2 {
		return nil
	}
	slices.SortFunc(list, func(a, b jsapi.StreamAlternate) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// ClusterOf is the name of the cluster that stores a stream.
func (g *Group) ClusterOf(a *Assignment) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if at := g.state.Servers[a.Replicas[0].Server]; at != nil {
		return at.Cluster
	}
	return g.net.clusterName() // it may just have been removed
}

// desired describes where a stream is moving to.
func (e *Env) desired(cluster string, a *Assignment) *jsapi.DesiredCluster {
	m := a.Move
	d := &jsapi.DesiredCluster{
		Created: m.Since, Name: cluster, Origin: &jsapi.DesiredOrigin{Replicas: len(m.From), Placement: m.Placement},
		Status: &jsapi.DesiredStatus{Type: "catchup", Description: "waiting for desired peers to catch up"},
	}
	for _, c := range a.Replicas {
		d.Replicas = append(d.Replicas, &jsapi.DesiredPeer{Name: e.Net.serverName(c.Server), Offline: !e.Net.up(c.Server), Peer: peerID(c.Server)})
	}
	return d
}
