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
	for _, old := range pl.g.Streams() {
		if !slices.ContainsFunc(old.Replicas, func(c meta.ReplicaRef) bool { return c.Server == node }) {
			continue
		}
		if !pl.g.net.IsUp(node) && !slices.ContainsFunc(slices.Concat(old.Replicas, old.Leaving), func(c meta.ReplicaRef) bool { return c.Server != node }) {
			left++ // there is no other replica to copy
			continue
		}
		_, err := pl.g.Revise(old, func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error) { return pl.Relocate(old, old.Config, node) })
		if err != nil && !errors.Is(err, meta.ErrDeleted) {
			left++
		}
	}
	return left
}

// maintain restores the number of replicas of all streams, while this server is the meta leader.
func (pl *Placer) maintain(ctx context.Context) {
	for task.Sleep(ctx, restoreEvery) {
		if pl.g.IsLeader() {
			pl.restoreReplicaCounts()
		}
	}
}

// PlaceNew chooses the servers for a new stream, preferably in the cluster near.
func (pl *Placer) PlaceNew(a *meta.Assignment, near string) (err *jsapi.Error) {
	if a.Replicas, err = pl.placeNear(near, a.Config, nil, 0); len(a.Replicas) > 1 {
		a.InitialVoters = a.Replicas
	}
	return err
}

// chooseReplicas chooses the replicas for a stream's new configuration. Replicas that are no longer needed stay until others
// have taken their place. leave are servers that the stream has to leave.
func (pl *Placer) chooseReplicas(next, old *meta.Assignment, leave ...consensus.Node) *jsapi.Error {
	self := pl.g.net.Self
	if most := pl.g.member.Quota.Limits().Replicated; most > 0 && max(1, old.Config.Replicas) < min(2, next.Config.Replicas) {
		count := pl.countReplicated() // the server that has it may then have one more
		if slices.ContainsFunc(old.Replicas, func(c meta.ReplicaRef) bool { return count[c.Server] >= most }) {
			return jsapi.ErrInsufficientResources
		}
	}
	have := slices.Clone(old.Replicas)
	slices.SortStableFunc(have, func(a, b meta.ReplicaRef) int {
		return cmp.Compare(whether(a.Server != self), whether(b.Server != self))
	})
	chosen, err := pl.place(next.Config, have, max(0, old.Config.MaxBytes), leave...)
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

// place chooses the servers for the replicas of a stream. have are the existing replicas, the leader's first.
func (pl *Placer) place(config *jsapi.StreamConfig, have []meta.ReplicaRef, reserved int64, leave ...consensus.Node) ([]meta.ReplicaRef, *jsapi.Error) {
	return pl.placeNear(pl.g.net.ClusterName(), config, have, reserved, leave...)
}

// placeNear is place for a stream that belongs in a certain cluster, unless its configuration names another one.
func (pl *Placer) placeNear(cluster string, config *jsapi.StreamConfig, have []meta.ReplicaRef, reserved int64, leave ...consensus.Node) ([]meta.ReplicaRef, *jsapi.Error) {
	want := placement.Want{
		Replicas: max(1, config.Replicas), Near: cluster, UniqueTag: pl.g.net.UniqueTag,
		MaxBytes: config.MaxBytes, Reserved: reserved, ReplicatedMax: pl.g.member.Quota.Limits().Replicated,
	}
	if len(leave) > 0 { // a stream that has lost a server needs a new one more than the limit matters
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

// candidates are the servers that may store streams. Those of other groups may not do so yet.
func (pl *Placer) candidates(storage jsapi.Storage) (list []placement.Server) {
	g := pl.g
	replicated := pl.countReplicated()
	there := slices.DeleteFunc(pl.g.member.present(), func(p peerrpc.Peer) bool { return p.Meta != g.ID })
	for _, p := range there {
		if p.Node == pl.g.net.Self {
			p = g.member.Host.Self()
		}
		free := p.Free
		if storage == jsapi.MemoryStorage {
			free = p.FreeMemory
		}
		list = append(list, placement.Server{Number: uint64(p.Node), Cluster: p.Cluster, Tags: p.Tags, Up: true, Free: free, Streams: p.Streams, Replicated: replicated[p.Node]})
	}
	for _, s := range g.Servers() {
		if !slices.ContainsFunc(there, func(p peerrpc.Peer) bool { return p.Node == s.Node }) {
			list = append(list, placement.Server{Number: uint64(s.Node), Cluster: s.Cluster, Tags: s.Tags, Replicated: replicated[s.Node]})
		}
	}
	return list
}

// countReplicated counts the streams with several replicas that each server has.
func (pl *Placer) countReplicated() map[consensus.Node]int {
	count := map[consensus.Node]int{}
	if pl.g.member.Quota.Limits().Replicated == 0 {
		return count // there is no limit
	}
	for _, a := range pl.g.Streams() {
		if a.Config.Replicas > 1 {
			for _, c := range slices.Concat(a.Replicas, a.Leaving) {
				count[c.Server]++
			}
		}
	}
	return count
}

// PlaceRestored chooses the servers for a restored stream as for a new one, and repeats its earlier choice. The stream
// begins with one replica on this server; the others copy that one, and may replace it.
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

// restoreReplicaCounts gives streams their full number of replicas as soon as there are servers for them: streams that were
// rescued, and streams with a replica on a server that was removed before another one could replace it.
func (pl *Placer) restoreReplicaCounts() {
	for _, old := range pl.g.Streams() {
		lost := pl.lostBy(old)
		rescued := old.Rescue != nil && old.Move == nil && len(old.Replicas) < old.Config.Replicas
		if !rescued && (lost == nil || 2*len(lost) >= len(old.Replicas)) { // most are lost: see surviving
			continue
		}
		_, _ = pl.g.Revise(old, func(old *meta.Assignment) (*meta.Assignment, *jsapi.Error) {
			return pl.Relocate(old, old.Config, pl.lostBy(old)...)
		}) // it is tried again soon
	}
}

// lostBy are the removed servers that should have replicas of a stream.
func (pl *Placer) lostBy(a *meta.Assignment) (servers []consensus.Node) {
	for _, c := range a.Replicas {
		if pl.g.IsRemoved(c.Server) {
			servers = append(servers, c.Server)
		}
	}
	return servers
}

// restoreEvery is how often the meta leader looks for streams that lack replicas.
const restoreEvery = time.Second

func whether(is bool) int {
	if is {
		return 1
	}
	return 0
}
