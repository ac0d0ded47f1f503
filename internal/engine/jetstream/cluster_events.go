package jetstream

import (
	"sync/atomic"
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

// advisories publishes the changes of a partition's leader.
type advisories struct {
	p      *Partition
	lostAt atomic.Int64 // when this server stopped leading; 0 once there is another leader, or the loss was reported
}

// publishStream publishes an event about a stream in the stream's account, and in the system account with the account's
// name. event creates it for each of them.
func (ad *advisories) publishStream(subject string, event func(account string) any) {
	ad.publishBoth(subject+ad.p.name, event)
}

// publishBoth is publishStream with the complete subject.
func (ad *advisories) publishBoth(subject string, event func(account string) any) {
	p := ad.p
	if p.tenant.listens(subject) {
		p.tenant.client.Publish(subject, "", nil, marshal(event("")))
	}
	if t := p.engine.system(); t != nil && t.listens(subject) {
		t.client.Publish(subject, "", nil, marshal(event(p.tenant.account.Name)))
	}
}

// firstElectionWithin is how long after a stream was created its first election does not count as a change of leader.
const firstElectionWithin = 10 * time.Second

// streamLeader publishes that this server now leads the stream. It runs in the loop.
func (ad *advisories) streamLeader() {
	p := ad.p
	log := p.log.Load()
	if log == nil {
		return
	}
	if time.Since(p.assignment.Load().Created) > firstElectionWithin {
		p.engine.takenOver.Add(1)
	}
	e := newEvent(jsapi.TypeStreamLeader)
	ad.publishStream(jsapi.SubjectStreamLeader, func(account string) any {
		return &jsapi.GroupLeader{
			Event: e, Account: account, Stream: p.name, Leader: p.engine.o.Server,
			Replicas: p.engine.peers(log.Status(), p.assignment.Load().Locations()), Domain: p.engine.o.Domain,
		}
	})
}

// severalReplicas reports whether a consumer has several replicas from the users' point of view: ephemeral consumers
// have one, unless the stream keeps messages for them.
func (ad *advisories) severalReplicas(c *jsapi.ConsumerConfig) bool {
	replicas := c.Replicas
	if replicas == 0 && c.Durable == "" && ad.p.replica.Machine.Config().Retention == jsapi.RetainLimits {
		replicas = 1
	}
	return replicas != 1 && ad.p.Replicated()
}

// consumerLeader publishes that this server now leads a consumer, because it leads the stream, or because the
// consumer is new. It runs in the loop.
func (ad *advisories) consumerLeader(name string, config *jsapi.ConsumerConfig) {
	p := ad.p
	if log := p.log.Load(); log != nil && ad.severalReplicas(config) {
		e := newEvent(jsapi.TypeConsumerLeader)
		ad.publishBoth(jsapi.SubjectConsumerLeader+p.name+"."+name, func(account string) any {
			return &jsapi.GroupLeader{
				Event: e, Account: account, Stream: p.name, Consumer: name, Leader: p.engine.o.Server,
				Replicas: p.engine.peers(log.Status(), p.assignment.Load().Locations()), Domain: p.engine.o.Domain,
			}
		})
	}
}

// quorumLostAfter is how long a stream that this server has led may have no leader before that is reported.
const quorumLostAfter = 2 * time.Second

// quorumLost publishes that a stream has no leader, if most of its servers cannot be reached. It is called periodically.
func (ad *advisories) quorumLost() {
	p := ad.p
	since, log := ad.lostAt.Load(), p.log.Load()
	if since == 0 || log == nil || p.now()-since < int64(quorumLostAfter) {
		return
	}
	ad.lostAt.Store(0)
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
	ad.publishStream(jsapi.SubjectStreamQuorumLost, func(account string) any {
		return &jsapi.QuorumLost{Event: e, Account: account, Stream: p.name, Replicas: p.engine.peers(status, servers), Domain: p.engine.o.Domain}
	})
	p.Do(func() { ad.consumersLost(status) })
}

// consumersLost does the same for the consumers, which then have no leader either. It runs in the loop.
func (ad *advisories) consumersLost(status consensus.Status) {
	p := ad.p
	if p.ended != nil {
		return
	}
	for name, c := range p.replica.Consumers.ByName {
		if !ad.severalReplicas(c.Saved.Config) {
			continue
		}
		e := newEvent(jsapi.TypeConsumerQuorumLost)
		ad.publishBoth(jsapi.SubjectConsumerQuorumLost+p.name+"."+name, func(account string) any {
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
		if p.advisories.lostAt.Load() != 0 {
			lost = append(lost, p)
		}
		if !p.leads.Load() && p.assignment.Load().Config.AllowDirect {
			followed = append(followed, p)
		}
	}
	e.mu.RUnlock()
	for _, p := range lost {
		p.advisories.quorumLost()
	}
	for _, p := range followed {
		p.directGets.coverForLeader()
	}
}

// streamLeader publishes, once in each term, that this server is the meta leader. It is called periodically.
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
