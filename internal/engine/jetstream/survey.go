package jetstream

import (
	"fmt"
	"maps"
	"slices"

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
	if why := g.Losses.MissingReplicas(func(a *meta.Assignment) bool { return e.Serves(a.Account) && e.env.Partition(a.ID) == nil }); why != "" {
		return nil, why
	}
	leaders = map[consensus.Node]bool{}
	for _, t := range e.env.Enabled() {
		for _, p := range t.Partitions() {
			stopped := p.Replicated() && p.Fault() != nil // its leader only knows that the log is complete
			log := p.Log()
			if !stopped && (log == nil || p.IsLeader()) {
				continue
			}
			if stopped || log.Leader() == 0 {
				return nil, fmt.Sprintf("JetStream stream '%s > %s' is not current", t.Account.Name, p.Name)
			}
			leaders[log.Server(log.Leader())] = true
		}
	}
	e.surveyed.Store(&survey{basis, leaders})
	return maps.Clone(leaders), ""
}
