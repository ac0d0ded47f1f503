package peerrpc

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dunlin/internal/core/placement"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
)

// A replica is current if it lacks at most currentWithin entries, and was heard from within heardWithin.
const (
	currentWithin = 100
	heardWithin   = 2 * time.Second
)

// IsCurrent reports whether a replica could vote without delaying the others.
func IsCurrent(r consensus.ReplicaStatus) bool {
	return r.Lacks <= currentWithin && time.Since(r.Heard) < heardWithin
}

// LeaderOf is the server that leads a group, 0 if there is none.
func LeaderOf(log *consensus.Log, servers map[consensus.Node]consensus.Node) consensus.Node {
	return serverOf(log.Leader(), servers)
}

// serverOf is the server of a replica. The meta group needs no map: its replicas have the numbers of their servers.
func serverOf(replica consensus.Node, servers map[consensus.Node]consensus.Node) consensus.Node {
	if server, ok := servers[replica]; ok {
		return server
	}
	return replica
}

// HasLeader reports whether a group has a leader, on a server that is up.
func (n *Network) HasLeader(log *consensus.Log, servers map[consensus.Node]consensus.Node) bool {
	leader := LeaderOf(log, servers)
	return leader != 0 && n.IsUp(leader)
}

func nodes(numbers []uint64) (list []consensus.Node) {
	for _, n := range numbers {
		list = append(list, consensus.Node(n))
	}
	return list
}

// ChangeOf converts a step into a change of the group.
func ChangeOf(step placement.Step) consensus.Change {
	change := consensus.Change{Promote: nodes(step.Promote), Remove: nodes(step.Remove)}
	for _, r := range step.Learn {
		change.Learn = append(change.Learn, consensus.Node(r.Number))
	}
	return change
}

// GroupName is the name that users know for the group of a log, such as S-R3F-7scbzE4G.
func GroupName(id journal.ID, config *jsapi.StreamConfig) string {
	return fmt.Sprintf("S-R%d%s-%s", config.Replicas, strings.ToUpper(config.Storage.String()[:1]), jsapi.Hash(strconv.FormatUint(uint64(id), 16)))
}

// DescribeMembers describes a group's members; servers maps replicas to servers. Only the leader knows their progress.
func (n *Network) DescribeMembers(status consensus.Status, servers map[consensus.Node]consensus.Node) (list []*jsapi.PeerInfo) {
	of := func(replica consensus.Node) *jsapi.PeerInfo {
		server := serverOf(replica, servers)
		return &jsapi.PeerInfo{Name: n.ServerName(server), Peer: PeerID(server), Offline: !n.IsUp(server), Current: replica == status.Leader}
	}
	for _, r := range status.Replicas {
		p := of(r.Replica)
		p.Current, p.Lag = !p.Offline && IsCurrent(r), r.Lacks
		if !r.Heard.IsZero() {
			p.Active = time.Since(r.Heard)
		}
		list = append(list, p)
	}
	if status.Replicas == nil {
		for _, member := range slices.Concat(status.Members.Voters, status.Members.Learners) {
			list = append(list, of(member))
		}
	}
	slices.SortFunc(list, func(a, b *jsapi.PeerInfo) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// WithoutServer removes a server from a list of peers.
func WithoutServer(list []*jsapi.PeerInfo, server consensus.Node) []*jsapi.PeerInfo {
	id := PeerID(server)
	return slices.DeleteFunc(list, func(p *jsapi.PeerInfo) bool { return p.Peer == id })
}

func (n *Network) DescribeGroup(log *consensus.Log, servers map[consensus.Node]consensus.Node) *sysapi.RaftGroup {
	status := log.Status()
	g := &sysapi.RaftGroup{
		ID: PeerID(n.Self), State: sysapi.RaftFollower, Size: len(status.Members.Voters), Quorum: len(status.Members.Voters)/2 + 1,
		Committed: status.Committed, Applied: status.Applied, Term: status.Term, LastIndex: status.Last, Peers: map[string]sysapi.RaftPeer{},
	}
	if status.Leader != 0 {
		if g.Leader = PeerID(serverOf(status.Leader, servers)); g.Leader == g.ID {
			g.State = sysapi.RaftLeader
		}
	}
	for _, member := range slices.Concat(status.Members.Voters, status.Members.Learners) {
		if at := serverOf(member, servers); at != n.Self {
			g.Peers[PeerID(at)] = sysapi.RaftPeer{Name: n.ServerName(at), Known: true}
		}
	}
	for _, r := range status.Replicas {
		if p, ok := g.Peers[PeerID(serverOf(r.Replica, servers))]; ok {
			if p.Match = r.Match; !r.Heard.IsZero() {
				p.LastSeen = time.Since(r.Heard).String()
			}
			g.Peers[PeerID(serverOf(r.Replica, servers))] = p
		}
	}
	return g
}
