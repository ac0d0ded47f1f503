package jetstream

import (
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
)

// system is the account in which operators receive the events of all other accounts; nil if it is not served.
func (e *Engine) system() *tenant {
	e.mu.RLock()
	defer e.mu.RUnlock()
	for _, t := range e.tenants {
		if t.account.IsSystem {
			return t
		}
	}
	return nil
}

// adviseStream publishes an event about a stream in the stream's account, and in the system account with the account's
// name. event creates it for each of them.
func (p *Partition) adviseStream(subject string, event func(account string) any) {
	p.adviseBoth(subject+p.name, event)
}

// adviseBoth is adviseStream with the complete subject.
func (p *Partition) adviseBoth(subject string, event func(account string) any) {
	if p.tenant.listens(subject) {
		p.tenant.client.Publish(subject, "", nil, marshal(event("")))
	}
	if t := p.engine.system(); t != nil && t.listens(subject) {
		t.client.Publish(subject, "", nil, marshal(event(p.tenant.account.Name)))
	}
}

// firstElectionWithin is how long after a stream was created its first election does not count as a change of leader.
const firstElectionWithin = 10 * time.Second

// adviseLeader publishes that this server now leads the stream. It runs in the loop.
func (p *Partition) adviseLeader() {
	log := p.log.Load()
	if log == nil {
		return
	}
	if time.Since(p.assignment.Load().Created) > firstElectionWithin {
		p.engine.takenOver.Add(1)
	}
	e := newEvent(jsapi.TypeStreamLeader)
	p.adviseStream(jsapi.SubjectStreamLeader, func(account string) any {
		return &jsapi.GroupLeader{
			Event: e, Account: account, Stream: p.name, Leader: p.engine.o.Server,
			Replicas: p.engine.peers(log.Status(), p.assignment.Load().Locations()), Domain: p.engine.o.Domain,
		}
	})
}

// severalReplicas reports whether a consumer has several replicas from the users' point of view: ephemeral consumers
// have one, unless the stream keeps messages for them.
func (p *Partition) severalReplicas(c *jsapi.ConsumerConfig) bool {
	replicas := c.Replicas
	if replicas == 0 && c.Durable == "" && p.replica.Machine.Config().Retention == jsapi.RetainLimits {
		replicas = 1
	}
	return replicas != 1 && p.Replicated()
}

// adviseConsumerLeader publishes that this server now leads a consumer, because it leads the stream, or because the
// consumer is new. It runs in the loop.
func (p *Partition) adviseConsumerLeader(name string, config *jsapi.ConsumerConfig) {
	if log := p.log.Load(); log != nil && p.severalReplicas(config) {
		e := newEvent(jsapi.TypeConsumerLeader)
		p.adviseBoth(jsapi.SubjectConsumerLeader+p.name+"."+name, func(account string) any {
			return &jsapi.GroupLeader{
				Event: e, Account: account, Stream: p.name, Consumer: name, Leader: p.engine.o.Server,
				Replicas: p.engine.peers(log.Status(), p.assignment.Load().Locations()), Domain: p.engine.o.Domain,
			}
		})
	}
}

// quorumLostAfter is how long a stream that this server has led may have no leader before that is reported.
const quorumLostAfter = 2 * time.Second

// adviseQuorumLost publishes that a stream has no leader, if most of its servers cannot be reached. It is called periodically.
func (p *Partition) adviseQuorumLost() {
	since, log := p.lostAt.Load(), p.log.Load()
	if since == 0 || log == nil || p.now()-since < int64(quorumLostAfter) {
		return
	}
	p.lostAt.Store(0)
	status, servers, there := log.Status(), p.assignment.Load().Locations(), 0
	for _, n := range status.Members.Voters {
		if p.engine.up(servers[n]) {
			there++
		}
	}
	if status.Leader != 0 || 2*there > len(status.Members.Voters) {
		return
	}
	e := newEvent(jsapi.TypeStreamQuorumLost)
	p.adviseStream(jsapi.SubjectStreamQuorumLost, func(account string) any {
		return &jsapi.QuorumLost{Event: e, Account: account, Stream: p.name, Replicas: p.engine.peers(status, servers), Domain: p.engine.o.Domain}
	})
	p.Do(func() { p.adviseConsumersLost(status) })
}

// adviseConsumersLost does the same for the consumers, which then have no leader either. It runs in the loop.
func (p *Partition) adviseConsumersLost(status consensus.Status) {
	if p.ended != nil {
		return
	}
	for name, c := range p.replica.Consumers.ByName {
		if !p.severalReplicas(c.Saved.Config) {
			continue
		}
		e := newEvent(jsapi.TypeConsumerQuorumLost)
		p.adviseBoth(jsapi.SubjectConsumerQuorumLost+p.name+"."+name, func(account string) any {
			return &jsapi.QuorumLost{
				Event: e, Account: account, Stream: p.name, Consumer: name, Replicas: p.engine.peers(status, p.assignment.Load().Locations()), Domain: p.engine.o.Domain,
			}
		})
	}
}

// watchStreams looks for streams that have lost their leader.
func (g *Group) watchStreams() {
	e := g.engine
	var lost, followed []*Partition
	e.mu.RLock()
	for _, p := range e.byID {
		if p.lostAt.Load() != 0 {
			lost = append(lost, p)
		}
		if !p.leads.Load() && p.assignment.Load().Config.AllowDirect {
			followed = append(followed, p)
		}
	}
	e.mu.RUnlock()
	for _, p := range lost {
		p.adviseQuorumLost()
	}
	for _, p := range followed {
		p.coverForLeader()
	}
}

// adviseLeader publishes, once in each term, that this server is the meta leader. It is called periodically.
func (g *Group) adviseLeader() {
	if !g.leads.Load() {
		return
	}
	status := g.log.Status()
	if status.Term == g.advisedTerm {
		return
	}
	g.advisedTerm = status.Term
	e := g.engine
	if t := e.system(); t != nil && t.listens(jsapi.SubjectDomainLeader) {
		t.client.Publish(jsapi.SubjectDomainLeader, "", nil, marshal(&jsapi.DomainLeader{
			Event: newEvent(jsapi.TypeDomainLeader), Leader: peerID(e.cluster.self), Replicas: e.peers(status, nil), Cluster: e.clusterName(), Domain: e.o.Domain,
		}))
	}
}
