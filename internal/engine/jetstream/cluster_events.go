package jetstream

import (
	"sync/atomic"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
)

// system is the account in which operators receive the events of all other accounts; nil if it is not served.
func (e *Env) system() *Tenant {
	e.mu.RLock()
	defer e.mu.RUnlock()
	for _, t := range e.tenants {
		if t.Account.IsSystem {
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
	ad.publishBoth(subject+ad.p.Name, event)
}

// publishBoth is publishStream with the complete subject.
func (ad *advisories) publishBoth(subject string, event func(account string) any) {
	p := ad.p
	if p.Tenant.listens(subject) {
		p.Tenant.Client.Publish(subject, "", nil, jsapi.Encode(event("")))
	}
	if t := p.env.system(); t != nil && t.listens(subject) {
		t.Client.Publish(subject, "", nil, jsapi.Encode(event(p.Tenant.Account.Name)))
	}
}

// firstElectionWithin is how long after a stream was created its first election does not count as a change of leader.
const firstElectionWithin = 10 * time.Second

// streamLeader publishes that this server now leads the stream. It runs in the loop.
func (ad *advisories) streamLeader() {
	p := ad.p
	log := p.Log()
	if log == nil {
		return
	}
	if time.Since(p.Assignment().Created) > firstElectionWithin {
		p.env.TakenOver.Add(1)
	}
	e := newEvent(jsapi.TypeStreamLeader)
	ad.publishStream(jsapi.SubjectStreamLeader, func(account string) any {
		return &jsapi.GroupLeader{
			Event: e, Account: account, Stream: p.Name, Leader: p.env.Server,
			Replicas: p.env.Net.peers(log.Status(), p.Assignment().Locations()), Domain: p.env.Domain,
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
	if log := p.Log(); log != nil && ad.severalReplicas(config) {
		e := newEvent(jsapi.TypeConsumerLeader)
		ad.publishBoth(jsapi.SubjectConsumerLeader+p.Name+"."+name, func(account string) any {
			return &jsapi.GroupLeader{
				Event: e, Account: account, Stream: p.Name, Consumer: name, Leader: p.env.Server,
				Replicas: p.env.Net.peers(log.Status(), p.Assignment().Locations()), Domain: p.env.Domain,
			}
		})
	}
}

// quorumLostAfter is how long a stream that this server has led may have no leader before that is reported.
const quorumLostAfter = 2 * time.Second

// QuorumLost publishes that a stream has no leader, if most of its servers cannot be reached. It is called periodically.
func (ad *advisories) quorumLost() {
	p := ad.p
	since, log := ad.lostAt.Load(), p.Log()
	if since == 0 || log == nil || p.now()-since < int64(quorumLostAfter) {
		return
	}
	ad.lostAt.Store(0)
	status, servers, there := log.Status(), p.Assignment().Locations(), 0
	for _, n := range status.Members.Voters {
		if p.env.Net.up(servers[n]) {
			there++
		}
	}
	if status.Leader != 0 || 2*there > len(status.Members.Voters) {
		return
	}
	e := newEvent(jsapi.TypeStreamQuorumLost)
	ad.publishStream(jsapi.SubjectStreamQuorumLost, func(account string) any {
		return &jsapi.QuorumLost{Event: e, Account: account, Stream: p.Name, Replicas: p.env.Net.peers(status, servers), Domain: p.env.Domain}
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
		ad.publishBoth(jsapi.SubjectConsumerQuorumLost+p.Name+"."+name, func(account string) any {
			return &jsapi.QuorumLost{
				Event: e, Account: account, Stream: p.Name, Consumer: name, Replicas: p.env.Net.peers(status, p.Assignment().Locations()), Domain: p.env.Domain,
			}
		})
	}
}

// adviseLeader publishes that this server is the meta leader, unless it has done so in this term. It returns the last
// term that was announced.
func (rc *reconciler) adviseLeader(g *Group, advised uint64) uint64 {
	if !g.IsLeader() {
		return advised
	}
	status, n := g.Log().Status(), rc.env.Net
	if status.Term != advised {
		rc.env.adviseSystem(jsapi.SubjectDomainLeader, &jsapi.DomainLeader{
			Event: newEvent(jsapi.TypeDomainLeader), Leader: peerID(n.Self), Replicas: n.peers(status, nil), Cluster: n.clusterName(), Domain: rc.o.Domain,
		})
	}
	return status.Term
}
