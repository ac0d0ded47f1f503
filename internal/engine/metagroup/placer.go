package metagroup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/core/placement"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
)

// Placer decides which servers get the replicas of a stream. The rules are in core/placement.
type Placer struct{ g *Group }

// Matches reports whether a server is in the required cluster and has the required tags.
func (pl *Placer) Matches(node consensus.Node, p *jsapi.Placement) bool {
	s := pl.g.Server(node)
	return s != nil && (p.Cluster == "" || p.Cluster == s.Cluster) && !slices.ContainsFunc(p.Tags, func(tag string) bool {
		return !slices.ContainsFunc(s.Tags, func(t string) bool { return strings.EqualFold(t, tag) })
	})
}

// Relocate chooses new replicas for a stream that has to leave servers, or whose requirements have changed.
func (pl *Placer) Relocate(old *meta.Assignment, config *jsapi.StreamConfig, leave ...consensus.Node) (*meta.Assignment, *jsapi.Error) {
	next := *old
	next.Config, next.Revision = config, old.Revision+1
	if err := pl.chooseReplicas(&next, old, leave...); err != nil {
		return nil, err
	}
	return &next, nil
}

// Evacuate moves the replicas on a server to other servers. It returns how many have to stay because no other server is
// available.
func (pl *Placer) Evacuate(node consensus.Node) (left int) {
	for _, old := range Query(pl.g, func(st *meta.State) []*meta.Assignment { return st.StreamsOn(node) }) {
		if !slices.ContainsFunc(old.Replicas, func(c meta.ReplicaRef) bool { return c.Server == node }) {
			continue
		}
		if !pl.g.net.IsUp(node) && !slices.ContainsFunc(slices.Concat(old.Replicas, old.Leaving), func(c meta.ReplicaRef) bool { return c.Server != node }) {
			left++ // no other replica can send a snapshot
			continue
		}
		_, err := pl.g.Revise(old, func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error) { return pl.Relocate(old, old.Config, node) })
		if err != nil && !errors.Is(err, meta.ErrDeleted) {
			left++
		}
	}
	return left
}

// Close keeps new replicas away from a server that has been evacuated, until it is restarted.
func (pl *Placer) Close(ctx context.Context, s *meta.Server) error {
	next, servers := *s, pl.g.member.liveServers()
	next.Evacuated = new("")
	if at := slices.IndexFunc(servers, func(p peerrpc.Peer) bool { return p.Node == s.Node }); at >= 0 {
		next.Evacuated = &servers[at].ID
	}
	return pl.g.Propose(ctx, &meta.Command{Server: &next})
}

// PlaceNew chooses the servers for a new stream, preferably in the cluster near.
func (pl *Placer) PlaceNew(a *meta.Assignment, near string) (err *jsapi.Error) {
	a.Replicas, err = pl.placeNear(near, a.Config, nil, 0)
	if len(a.Replicas) > 1 {
		a.InitialVoters = a.Replicas
	}
	return err
}

// PlaceRestored chooses the servers for a restored stream as for a new one, keeping any earlier choice. The stream
// begins with one replica on this server; the others get a snapshot of it, and may replace it.
func (pl *Placer) PlaceRestored(next *meta.Assignment, near string) *jsapi.Error {
	replicas, err := pl.placeNear(near, next.Config, next.Replicas, 0)
	if err != nil {
		return err
	}
	next.Replicas, next.InitialVoters, next.Leaving = replicas, nil, nil
	mine := next.ReplicaOn(pl.g.net.Self)
	if mine == nil {
		mine = &meta.ReplicaRef{Number: RandomNode(), Server: pl.g.net.Self}
		next.Leaving = []meta.ReplicaRef{*mine}
	} else if len(replicas) == 1 && next.Config.Storage == jsapi.FileStorage {
		return nil // the journal is its log
	}
	next.InitialVoters = []meta.ReplicaRef{*mine}
	return nil
}

// chooseReplicas chooses the replicas for a stream's new configuration. Replicas that are no longer needed stay until
// others have taken their place. leave are servers that the stream has to leave.
func (pl *Placer) chooseReplicas(next, old *meta.Assignment, leave ...consensus.Node) *jsapi.Error {
	self := pl.g.net.Self
	if limit := pl.g.member.Quota.Limits().Replicated; limit > 0 && max(1, old.Config.Replicas) < min(2, next.Config.Replicas) {
		loads := pl.loads(old.Config.Storage) // the stream becomes replicated, and counts towards its server's limit
		if slices.ContainsFunc(old.Replicas, func(c meta.ReplicaRef) bool { return loads[c.Server].Replicated >= limit }) {
			return jsapi.ErrInsufficientResources
		}
	}
	have := slices.Clone(old.Replicas)
	slices.SortStableFunc(have, func(a, b meta.ReplicaRef) int {
		return cmp.Compare(oneIf(a.Server != self), oneIf(b.Server != self))
	})
	chosen, err := pl.placeNear(pl.g.net.ClusterName(), next.Config, have, max(0, old.Config.MaxBytes), leave...)
	if err != nil {
		return err
	}
	for i, c := range chosen { // a server that still has a replica need not replace it with an empty one
		if at := slices.IndexFunc(old.Leaving, func(l meta.ReplicaRef) bool { return l.Server == c.Server }); at >= 0 && !slices.Contains(old.Replicas, c) {
			chosen[i] = old.Leaving[at]
		}
	}
	next.Replicas, next.Leaving = chosen, nil
	for _, c := range slices.Concat(old.Leaving, old.Replicas) {
		if !slices.Contains(chosen, c) {
			next.Leaving = append(next.Leaving, c)
		}
	}
	if slices.Equal(next.Replicas, old.Replicas) {
		return nil
	}
	if old.InitialVoters == nil && old.Config.Storage == jsapi.MemoryStorage && !pl.g.Upgraded() {
		return jsapi.ErrStreamUpdate.With("a stream in memory with one replica cannot move or get others before all servers have been upgraded")
	}
	if old.InitialVoters == nil {
		next.InitialVoters = old.Replicas // from now on, a group keeps the log
	}
	if old.Move == nil {
		next.Move = &meta.Move{Since: time.Now().UTC(), From: old.Replicas, Placement: old.Config.Placement}
	}
	return nil
}

// placeNear chooses the servers for the replicas of a stream, in the given cluster unless its configuration names
// another one. have are the existing replicas, the leader's first, each of which has reserved bytes.
func (pl *Placer) placeNear(cluster string, config *jsapi.StreamConfig, have []meta.ReplicaRef, reserved int64, leave ...consensus.Node) ([]meta.ReplicaRef, *jsapi.Error) {
	want := placement.Want{
		Replicas: max(1, config.Replicas), Near: cluster, UniqueTag: pl.g.net.UniqueTag,
		MaxBytes: config.MaxBytes, Reserved: reserved, ReplicatedMax: pl.g.member.Quota.Limits().Replicated,
	}
	if len(leave) > 0 { // replacing a lost server matters more than the limit
		want.ReplicatedMax = 0
	}
	if p := config.Placement; p != nil {
		want.Cluster, want.Tags = p.Cluster, p.Tags
	}
	for _, n := range leave {
		want.Without = append(want.Without, uint64(n))
	}
	numbers := make([]uint64, len(have))
	for i, c := range have {
		numbers[i] = uint64(c.Server)
	}
	chosen, err := placement.Choose(pl.candidates(config.Storage), want, numbers)
	var refused *jsapi.Error
	if errors.As(err, &refused) {
		return nil, refused
	}
	list := make([]meta.ReplicaRef, len(chosen))
	for i, server := range chosen {
		list[i] = meta.ReplicaRef{Number: RandomNode(), Server: consensus.Node(server)}
		if at := slices.IndexFunc(have, func(c meta.ReplicaRef) bool { return uint64(c.Server) == server }); at >= 0 {
			list[i] = have[at]
		}
	}
	return list, nil
}

// candidates are the servers that may store streams. Members of other groups may not yet. Their load comes from the
// metadata, because what they announce is always a little behind. A server that is down announces nothing, and
// is assumed to be as large as the largest one.
func (pl *Placer) candidates(kind jsapi.Storage) (list []placement.Server) {
	loads, up, largest := pl.loads(kind), map[consensus.Node]bool{}, int64(0)
	add := func(node consensus.Node, cluster string, tags []string, free int64) {
		l, listed := loads[node], pl.g.Server(node)
		closed := listed != nil && listed.Evacuated != nil
		list = append(list, placement.Server{Number: uint64(node), Closed: closed, Cluster: cluster, Tags: tags, Up: up[node], Free: free, Streams: l.Streams, Replicated: l.Replicated})
	}
	for _, p := range pl.g.member.liveServers() {
		if up[p.Node] = p.Meta == pl.g.ID && !pl.g.IsRemoved(p.Node); up[p.Node] {
			capacity, free := pl.capacityOf(p, kind)
			largest = max(largest, capacity)
			if capacity > 0 {
				free = max(0, capacity-loads[p.Node].Reserved)
			}
			add(p.Node, p.Cluster, p.Tags, free)
			list[len(list)-1].Unfit = p.Unfit
		}
	}
	for _, s := range pl.g.Servers() {
		if !up[s.Node] {
			add(s.Node, s.Cluster, s.Tags, max(0, largest-loads[s.Node].Reserved))
		}
	}
	return list
}

// capacityOf returns how much streams may reserve on a server in total. If that is 0, free is what it has announced.
func (pl *Placer) capacityOf(p peerrpc.Peer, kind jsapi.Storage) (capacity, free int64) {
	switch {
	case p.Node == pl.g.net.Self:
		return pl.g.member.Quota.Capacity(kind), 0
	case kind == jsapi.MemoryStorage:
		return p.MemoryCapacity, p.FreeMemory
	}
	return p.Capacity, p.Free
}

// loads returns the load of each server, including the changes that the meta leader is about to apply.
func (pl *Placer) loads(kind jsapi.Storage) map[consensus.Node]meta.Load {
	return Query(pl.g, func(st *meta.State) map[consensus.Node]meta.Load { return st.Loads(kind, pl.g.pendingStreams()) })
}

// budget returns the limits into which a stream has to fit, or nil if none can apply.
func (pl *Placer) budget(a *meta.Assignment) *meta.Budget {
	b := meta.NewBudget(pl.g.member.Host.Limits(a.Account), a.Config)
	if a.Deleted || a.Config.MaxBytes <= 0 && b.Streams <= 0 {
		return nil
	}
	b.Capacity = map[consensus.Node]int64{}
	for _, p := range pl.g.member.liveServers() {
		if capacity, _ := pl.capacityOf(p, a.Config.Storage); capacity > 0 && slices.ContainsFunc(a.Replicas, func(c meta.ReplicaRef) bool { return c.Server == p.Node }) {
			b.Capacity[p.Node] = capacity
		}
	}
	return b
}

// restoreEvery is how often the meta leader looks for streams that lack replicas.
const restoreEvery = time.Second

// maintain restores the number of replicas of all streams, while this server is the meta leader.
func (pl *Placer) maintain(ctx context.Context) {
	for task.Sleep(ctx, restoreEvery) {
		if pl.g.IsLeader() {
			pl.restoreReplicaCounts()
		}
	}
}

// restoreReplicaCounts gives streams their full number of replicas as soon as there are servers for them: streams that
// were rescued, and streams with a replica on a server that was removed before another one could replace it.
func (pl *Placer) restoreReplicaCounts() {
	for _, old := range Query(pl.g, (*meta.State).Degraded) {
		lost := pl.removedServers(old)
		rescued := old.Rescue != nil && old.Move == nil && len(old.Replicas) < old.Config.Replicas
		if !rescued && (lost == nil || !pl.keepsMajority(old)) { // without a majority, see Losses.WithoutLost
			continue
		}
		if _, err := pl.g.Revise(old, pl.passToSuccessors); errors.Is(err, meta.ErrServerFull) {
			_, _ = pl.g.Revise(old, func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error) {
				return pl.Relocate(old, old.Config, pl.removedServers(old)...)
			}) // it is tried again soon
		}
	}
}

// keepsMajority reports whether a stream can have a leader without the removed servers. While it moves, the votes may
// still be with its earlier replicas.
func (pl *Placer) keepsMajority(a *meta.Assignment) bool {
	keeps := func(replicas []meta.ReplicaRef) bool {
		left := slices.DeleteFunc(slices.Clone(replicas), func(c meta.ReplicaRef) bool { return pl.g.IsRemoved(c.Server) })
		return 2*len(left) > len(replicas)
	}
	return keeps(a.Replicas) || a.Move != nil && keeps(a.Move.From)
}

// removedServers are the removed servers that should have replicas of a stream.
func (pl *Placer) removedServers(a *meta.Assignment) (servers []consensus.Node) {
	for _, c := range a.Replicas {
		if pl.g.IsRemoved(c.Server) {
			servers = append(servers, c.Server)
		}
	}
	return servers
}

// oneIf converts a condition to 1 or 0.
func oneIf(is bool) int {
	if is {
		return 1
	}
	return 0
}
