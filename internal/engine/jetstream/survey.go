package jetstream

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/metagroup"
)

// survey records that all replicas of this server were in order. It holds until something that it is based on changes,
// so that health checks need not visit every stream.
type survey struct {
	basis   surveyBasis
	leaders map[consensus.Node]bool // the other servers that lead streams here
}

type surveyBasis struct {
	group                           *metagroup.Group
	metaIndex, partitions, accounts uint64
	servers                         string // the meta group's members, and the servers that are up
}

func (e *Engine) surveyBasis(g *metagroup.Group) surveyBasis {
	return surveyBasis{
		group: g, metaIndex: g.Stamp(meta.Assignment{}).MetaIndex, partitions: e.env.Changes(), accounts: e.accountChanges.Load(),
		servers: fmt.Sprint(g.Log().Status().Members, slices.Sorted(slices.Values(e.env.Net.Others()))),
	}
}

// surveyReplicas explains which replica is missing here, stopped or without a leader. If there is none, it returns the
// other servers that lead them.
func (e *Engine) surveyReplicas(g *metagroup.Group) (leaders map[consensus.Node]bool, why string) {
	basis := e.surveyBasis(g)
	if last := e.surveyed.Load(); last != nil && last.basis == basis {
		return maps.Clone(last.leaders), ""
	}
	final := true
	excused := func(a *meta.Assignment) bool {
		starting := isStarting(a)
		final = final && !starting
		return starting
	}
	missing := func(a *meta.Assignment) bool {
		return e.Serves(a.Account) && e.env.Partition(a.ID) == nil && !excused(a)
	}
	if why := g.Losses.MissingReplicas(missing); why != "" {
		return nil, why
	}
	leaders = map[consensus.Node]bool{}
	for _, t := range e.env.Enabled() {
		for _, p := range t.Partitions() {
			stopped := p.Replicated() && p.Fault() != nil // its leader only knows that the log is complete
			log := p.Log()
			if !stopped && (log == nil || p.IsLeader() || excused(p.Assignment())) {
				continue
			}
			if stopped || log.Leader() == 0 {
				return nil, fmt.Sprintf("JetStream stream '%s > %s' is not current", t.Account.Name, p.Name)
			}
			leaders[log.Server(log.Leader())] = true
		}
	}
	if final {
		e.surveyed.Store(&survey{basis, leaders})
	}
	return maps.Clone(leaders), ""
}

// startTime is how long a new stream may take to open its replicas and elect a leader. Until then it does not make a
// server unhealthy, or a client that creates streams would make probes fail.
const startTime = 3 * time.Second

func isStarting(a *meta.Assignment) bool {
	return a.Revision == 0 && time.Since(a.Created).Abs() < startTime // another server's clock may be ahead
}
