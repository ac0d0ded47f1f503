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

	others  []consensus.Node                           // the servers for which totals is valid, sorted
	shares  map[*partition.Partition]storedShare       // what each partition with messages has added to totals
	totals  map[consensus.Node]map[string]quota.Stored // what each of the others cannot know, by account
	updated map[string]bool                            // the accounts for which the last reports had anything

	mu       sync.Mutex
	received map[consensus.Node]storedReport // the last report from each server
}

// storedShare is the size of a partition, with the assignment that decides which servers have to be told.
type storedShare struct {
	assignment *meta.Assignment
	bytes      int64
}

func newStoredExchange(env *partition.Env) *storedExchange {
	return &storedExchange{
		env: env, sent: map[consensus.Node]storedReport{}, received: map[consensus.Node]storedReport{},
		shares: map[*partition.Partition]storedShare{},
	}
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
		x.setOthers(slices.Sorted(slices.Values(x.env.Net.Others())))
		x.env.VisitResized(x.recount)
		x.send()
		x.addUp()
	}
}

// setOthers computes the totals again if a server has come or gone.
func (x *storedExchange) setOthers(others []consensus.Node) {
	if slices.Equal(others, x.others) {
		return
	}
	x.others, x.totals = others, map[consensus.Node]map[string]quota.Stored{}
	for _, to := range others {
		x.totals[to] = map[string]quota.Stored{}
	}
	for _, share := range x.shares {
		x.count(share.assignment, share.bytes)
	}
}

// recount replaces a partition's share of the totals.
func (x *storedExchange) recount(p *partition.Partition) {
	if old, ok := x.shares[p]; ok {
		x.count(old.assignment, -old.bytes)
		delete(x.shares, p)
	}
	if now := (storedShare{p.Assignment(), int64(p.Usage.Bytes.Load())}); now.bytes > 0 && x.env.IsOpen(p) && !p.Tenant.Closing.Load() {
		x.count(now.assignment, now.bytes)
		x.shares[p] = now
	}
}

// count adds bytes of a stream to the totals for the servers that have no replica of it.
func (x *storedExchange) count(a *meta.Assignment, bytes int64) {
	if !x.isReporter(a, x.others) {
		return
	}
	for to, accounts := range x.totals {
		if a.ReplicaOn(to) != nil {
			continue
		}
		sum := accounts[a.Account]
		sum.Count(a.Config, bytes)
		if accounts[a.Account] = sum; sum == (quota.Stored{}) {
			delete(accounts, a.Account)
		}
	}
}

// send reports to each of the other servers what it cannot know.
func (x *storedExchange) send() {
	for _, to := range x.others {
		r := storedReport{map[string]quota.Stored{}, time.Now()}
		for account, sum := range x.totals[to] {
			if t := x.env.Tenant(account); t != nil && t.Quota.LimitsBytes() {
				r.Accounts[account] = sum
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
func (x *storedExchange) addUp() {
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.received, func(from consensus.Node, r storedReport) bool {
		return time.Since(r.at) > reportValid || !slices.Contains(x.others, from)
	})
	sums := map[string]quota.Stored{}
	for account := range x.updated {
		sums[account] = quota.Stored{} // unless it is still reported
	}
	x.updated = map[string]bool{}
	for _, r := range x.received {
		for account, stored := range r.Accounts {
			sum := sums[account]
			sum.Add(stored)
			sums[account], x.updated[account] = sum, true
		}
	}
	for account, sum := range sums {
		if t := x.env.Tenant(account); t != nil {
			t.Quota.SetElsewhere(sum)
		}
	}
}
