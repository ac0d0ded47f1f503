package jetstream

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"dunlin/internal/core/placement"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
)

const (
	// balanceEvery is how often a server checks whether it leads more streams than others.
	balanceEvery = 5 * time.Second
	// leadMin is how long a stream keeps its leader, and how long a server has to be up before it gets any streams to
	// lead.
	leadMin = 10 * time.Second
)

// balance hands some of the streams that this server leads to servers that have just started, and therefore lead none.
func (e *Engine) balance(ctx context.Context) {
	look := time.NewTicker(balanceEvery)
	defer look.Stop()
	since := map[consensus.Node]time.Time{} // servers that can lead
	gifts := map[*Partition]leaderTransfer{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		if leaving := e.o.Members.Leaving; leaving != nil && leaving() {
			e.HandOver() // a leader may have come back, or found no successor earlier
			continue
		}
		if e.o.KeepLeaders {
			continue
		}
		there := map[consensus.Node]bool{}
		for _, p := range e.o.Members.Peers() {
			if !p.Leaving {
				there[p.Node] = true
			}
		}
		for node := range since {
			if !there[node] {
				delete(since, node)
			}
		}
		for node := range there {
			if since[node].IsZero() {
				since[node] = time.Now()
			}
		}
		maps.DeleteFunc(gifts, func(_ *Partition, g leaderTransfer) bool { return time.Since(g.at) > returnedMax })
		e.transferLeaders(func(node consensus.Node) bool { return there[node] && time.Since(since[node]) >= leadMin }, func(s *Partition, node consensus.Node) bool {
			if before, ok := gifts[s]; ok && before.to == node && before.at.After(since[node]) {
				return false // it did not keep the stream, so its replica has a problem
			}
			if !s.transferLeadership(node) {
				return false
			}
			gifts[s] = leaderTransfer{node, time.Now()}
			return true
		})
	}
}

// leaderTransfer is a stream that was handed over to another server.
type leaderTransfer struct {
	to consensus.Node
	at time.Time
}

// returnedMax is for how long a stream stays that was handed over and has come back.
const returnedMax = 10 * time.Minute

// transferLeaders hands over some streams to each server that leads fewer of the streams that it shares with this one.
func (e *Engine) transferLeaders(ready func(consensus.Node) bool, give func(*Partition, consensus.Node) bool) {
	own, theirs := map[consensus.Node][]*Partition{}, map[consensus.Node]int{}
	for _, t := range e.enabled() {
		for _, p := range t.list() {
			log := p.log.Load()
			if log == nil {
				continue
			}
			leader := leaderOf(log, p.assignment.Load().Locations())
			for _, c := range p.assignment.Load().Replicas {
				switch {
				case c.Server == e.cluster.self:
				case p.leads.Load():
					own[c.Server] = append(own[c.Server], p)
				case c.Server == leader:
					theirs[leader]++
				}
			}
		}
	}
	given := map[*Partition]bool{}
	for node, list := range own {
		n := placement.Excess(len(list), theirs[node])
		if n == 0 || !ready(node) {
			continue
		}
		// Idle streams first: clients will not notice.
		slices.SortStableFunc(list, func(a, b *Partition) int { return cmp.Compare(whether(!a.isIdle()), whether(!b.isIdle())) })
		for _, p := range list {
			if n > 0 && !given[p] && give(p, node) {
				given[p] = true
				n--
			}
		}
	}
}

// transferLeadership makes another server lead the stream. It returns false if that is not possible now.
func (p *Partition) transferLeadership(node consensus.Node) bool {
	log := p.log.Load()
	if time.Since(time.Unix(0, p.ledSince.Load())) < leadMin || p.assignment.Load().Move != nil {
		return false
	}
	servers := p.assignment.Load().Locations()
	for _, r := range log.Status().Replicas {
		if servers[r.Replica] != node || r.Learner || !current(r) {
			continue
		}
		if p.isIdle() {
			log.HandOverTo(r.Replica)
		} else {
			p.enqueue(nil, op{run: func() { p.leader.handOver(func() { log.HandOverTo(r.Replica) }) }, refuse: func(*jsapi.Error) {}})
		}
		return true
	}
	return false
}

// hasSuccessor reports whether another server could lead the stream now.
func (p *Partition) hasSuccessor() bool {
	log, servers := p.log.Load(), p.assignment.Load().Locations()
	return slices.ContainsFunc(log.Status().Replicas, func(r consensus.ReplicaStatus) bool {
		node := servers[r.Replica]
		return node != p.engine.cluster.self && p.engine.up(node) && !r.Learner && current(r)
	})
}
