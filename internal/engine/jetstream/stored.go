package jetstream

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/quota"
)

const (
	exchangeEvery = 250 * time.Millisecond // how often changes are sent, and reports are added up
	reportEvery   = 2 * time.Second        // how often an unchanged report is repeated, because it may have been lost
	reportValid   = 3 * reportEvery
)

// storedExchange makes an account's stored bytes count on every server. A server knows the size of its own replicas.
// The others report the streams of which it has none, for accounts that have a limit.
type storedExchange struct {
	env  *partition.Env
	sent map[consensus.Node]storedReport // the last report to each server

	mu       sync.Mutex
	received map[consensus.Node]storedReport // the last report from each server
}

type storedReport struct {
	Accounts map[string]quota.Stored `json:"stored"`
	at       time.Time
}

func (x *storedExchange) receive(from consensus.Node, r *storedReport) struct{} {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.received[from] = storedReport{r.Accounts, time.Now()}
	return struct{}{}
}

func (x *storedExchange) run(ctx context.Context) {
	for task.Sleep(ctx, exchangeEvery) {
		limited := slices.DeleteFunc(x.env.Enabled(), func(t *partition.Tenant) bool { return !t.Quota.LimitsBytes() })
		if len(limited) > 0 {
			others := x.env.Net.Others()
			x.send(limited, others)
			x.addUp(limited, others)
		}
	}
}

// send reports to each of the other servers what it cannot know.
func (x *storedExchange) send(tenants []*partition.Tenant, others []consensus.Node) {
	own := map[string][]*partition.Partition{}
	for _, t := range tenants {
		own[t.Account.Name] = slices.DeleteFunc(t.Partitions(), func(p *partition.Partition) bool { return !x.isReporter(p.Assignment(), others) })
	}
	for _, to := range others {
		r := storedReport{map[string]quota.Stored{}, time.Now()}
		for account, list := range own {
			var sum quota.Stored
			for _, p := range list {
				if a := p.Assignment(); a.ReplicaOn(to) == nil {
					sum.Count(a.Config, int64(p.Usage.Bytes.Load()))
					r.Accounts[account] = sum
				}
			}
		}
		if last := x.sent[to]; !maps.Equal(r.Accounts, last.Accounts) || len(r.Accounts) > 0 && r.at.Sub(last.at) >= reportEvery {
			x.sent[to] = r
			x.env.Net.Tell(to, r)
		}
	}
}

// isReporter reports whether this server has the first complete replica of a stream among those that are up. Unlike the
// leader, that replica hardly ever changes, so a stream is not counted twice during an election.
func (x *storedExchange) isReporter(a *meta.Assignment, others []consensus.Node) bool {
	replicas := a.Replicas
	if a.Move != nil {
		replicas = slices.Concat(a.Move.From, replicas)
	}
	first := slices.IndexFunc(replicas, func(c meta.ReplicaRef) bool { return c.Server == x.env.Net.Self || slices.Contains(others, c.Server) })
	return first < 0 || replicas[first].Server == x.env.Net.Self
}

// addUp passes the current reports to the quotas.
func (x *storedExchange) addUp(tenants []*partition.Tenant, others []consensus.Node) {
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.received, func(from consensus.Node, r storedReport) bool {
		return time.Since(r.at) > reportValid || !slices.Contains(others, from)
	})
	for _, t := range tenants {
		var sum quota.Stored
		for _, r := range x.received {
			sum.Add(r.Accounts[t.Account.Name])
		}
		t.Quota.SetElsewhere(sum)
	}
}
