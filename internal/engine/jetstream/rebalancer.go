package jetstream

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/placement"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/peerrpc"
)

const (
	// balanceEvery is how often a server checks whether it leads more streams than others.
	balanceEvery = 5 * time.Second
	// leadMin is how long a stream keeps its leader, and how long a server has to be up before it gets any streams to
	// lead.
	leadMin = 10 * time.Second
)

// transferBackoff is how long a stream that was handed over and came back is not sent to that server again.
const transferBackoff = 10 * time.Minute

// leaderTransfer records where and when a stream was handed over.
type leaderTransfer struct {
	to consensus.Node
	at time.Time
}

// rebalancer hands some of the streams that this server leads to servers that have just started, and therefore lead
// none.
type rebalancer struct {
	*Engine
	since     map[consensus.Node]time.Time // since when each server has been able to lead
	transfers map[*partition.Partition]leaderTransfer
	balanced  balance // the last situation in which there was nothing to hand over
}

// balance identifies everything on which the distribution of leaders depends.
type balance struct {
	changes uint64 // see partition.Env.Changes
	ready   []consensus.Node
}

func (rb *rebalancer) run(ctx context.Context) {
	for task.Sleep(ctx, balanceEvery) {
		if leaving := rb.o.Members.Leaving; leaving != nil && leaving() {
			rb.HandOver() // a leader may have come back, or found no successor earlier
			continue
		}
		if rb.o.KeepLeaders {
			continue
		}
		since := map[consensus.Node]time.Time{}
		for _, p := range rb.o.Members.Peers() {
			if !p.Leaving && !p.Unfit {
				since[p.Node] = cmp.Or(rb.since[p.Node], time.Now())
			}
		}
		rb.since = since
		maps.DeleteFunc(rb.transfers, func(_ *partition.Partition, t leaderTransfer) bool { return time.Since(t.at) > transferBackoff })
		rb.rebalance()
	}
}

// rebalance counts the leaders, unless they were even the last time and nothing has changed since.
func (rb *rebalancer) rebalance() {
	now := balance{rb.env.Changes(), slices.Sorted(maps.Keys(rb.since))}
	now.ready = slices.DeleteFunc(now.ready, func(node consensus.Node) bool { return !rb.isReady(node) })
	if now.changes == rb.balanced.changes && slices.Equal(now.ready, rb.balanced.ready) {
		return
	}
	if even := rb.transferLeaders(); even {
		rb.balanced = now
	}
}

// isReady reports whether a server has been up for long enough to get streams.
func (rb *rebalancer) isReady(node consensus.Node) bool {
	since, up := rb.since[node]
	return up && time.Since(since) >= leadMin
}

// transfer makes another server lead a partition, and reports whether it has tried.
func (rb *rebalancer) transfer(p *partition.Partition, node consensus.Node) bool {
	if before, ok := rb.transfers[p]; ok && before.to == node && before.at.After(rb.since[node]) {
		return false // the server did not keep the stream, so its replica has a problem
	}
	if time.Since(time.Unix(0, p.LedSince())) < leadMin || p.Assignment().Move != nil || !p.Group.TransferLeadership(node) {
		return false
	}
	rb.transfers[p] = leaderTransfer{node, time.Now()}
	return true
}

// transferLeaders hands over some streams to each server that leads fewer of the streams that it shares with this one.
// It returns true if there is no such server.
func (rb *rebalancer) transferLeaders() (even bool) {
	own, theirs := map[consensus.Node][]*partition.Partition{}, map[consensus.Node]int{}
	for _, t := range rb.env.Enabled() {
		for _, p := range t.Partitions() {
			log := p.Log()
			if log == nil {
				continue
			}
			leader := peerrpc.LeaderOf(log, p.Assignment().Locations())
			for _, c := range p.Assignment().Replicas {
				switch {
				case c.Server == rb.env.Net.Self:
				case p.IsLeader():
					own[c.Server] = append(own[c.Server], p)
				case c.Server == leader:
					theirs[leader]++
				}
			}
		}
	}
	given, even := map[*partition.Partition]bool{}, true
	for node, list := range own {
		n := placement.Excess(len(list), theirs[node])
		if n == 0 || !rb.isReady(node) {
			continue
		}
		even = false
		// Idle streams come first: clients will not notice.
		for _, p := range append(slices.DeleteFunc(slices.Clone(list), func(p *partition.Partition) bool { return !p.IsIdle() }), list...) {
			if n > 0 && !given[p] && rb.transfer(p, node) {
				given[p] = true
				n--
			}
		}
	}
	return even
}
