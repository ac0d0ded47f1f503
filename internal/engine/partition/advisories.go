package partition

import (
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
)

func NewEvent(kind string) jsapi.Event {
	return jsapi.Event{Type: kind, ID: NewID(), Time: time.Now().UTC()}
}

func NewID() string { return jsapi.NewID(rand.IntN) }

// AdviseSystem publishes an event in the system account, if it has a subscriber.
func (e *Env) AdviseSystem(subject string, event any) {
	if t := e.SystemTenant(); t != nil && t.Listens(subject) {
		t.Client.Publish(subject, "", nil, jsapi.Encode(event))
	}
}

// AdviseDiskFull publishes that the disk is full.
func (e *Env) AdviseDiskFull() {
	cluster := ""
	if e.Net != nil {
		cluster = e.Net.ClusterName()
	}
	e.AdviseSystem(jsapi.SubjectServerOutOfSpace, &jsapi.ServerEvent{
		Event: NewEvent(jsapi.TypeServerOutOfSpace), Server: e.Server, ServerID: e.ID, Cluster: cluster, Domain: e.Domain,
	})
}

// SystemTenant is the account in which operators receive the events of all other accounts; nil if it is not served.
func (e *Env) SystemTenant() *Tenant {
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

// publishStream publishes an event in the stream's account and in the system account. event builds it; account is the
// name to include, which only the system account gets.
func (ad *advisories) publishStream(subject string, event func(account string) any) {
	ad.publishBoth(subject+ad.p.Name, event)
}

// publishBoth is publishStream with the complete subject.
func (ad *advisories) publishBoth(subject string, event func(account string) any) {
	p := ad.p
	switch {
	case !p.Tenant.Listens(subject):
	case strings.HasPrefix(subject, jsapi.SubjectStreamLeader) && p.out.pub != nil:
		p.out.send([]byte(subject), nil, nil, jsapi.Encode(event(""))) // before anything that the new leader republishes
	default:
		p.Tenant.Client.Publish(subject, "", nil, jsapi.Encode(event("")))
	}
	if t := p.env.SystemTenant(); t != nil && t.Listens(subject) {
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
	e := NewEvent(jsapi.TypeStreamLeader)
	ad.publishStream(jsapi.SubjectStreamLeader, func(account string) any {
		return &jsapi.GroupLeader{
			Event: e, Account: account, Stream: p.Name, Leader: p.env.Server,
			Replicas: p.env.Net.DescribeMembers(log.Status(), p.Assignment().Locations()), Domain: p.env.Domain,
		}
	})
}

// severalReplicas reports whether users see a consumer as replicated. An ephemeral consumer has one replica, unless the
// stream keeps messages for it.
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
		e := NewEvent(jsapi.TypeConsumerLeader)
		ad.publishBoth(jsapi.SubjectConsumerLeader+p.Name+"."+name, func(account string) any {
			return &jsapi.GroupLeader{
				Event: e, Account: account, Stream: p.Name, Consumer: name, Leader: p.env.Server,
				Replicas: p.env.Net.DescribeMembers(log.Status(), p.Assignment().Locations()), Domain: p.env.Domain,
			}
		})
	}
}

// quorumLostAfter is how long a stream that this server has led may have no leader before that is reported.
const quorumLostAfter = 2 * time.Second

// quorumLost publishes that a stream has no leader, if a majority of its servers is unreachable. It is called
// periodically.
func (ad *advisories) quorumLost() {
	p := ad.p
	since, log := ad.lostAt.Load(), p.Log()
	if since == 0 || log == nil || p.now()-since < int64(quorumLostAfter) {
		return
	}
	ad.lostAt.Store(0)
	status, servers, up := log.Status(), p.Assignment().Locations(), 0
	for _, n := range status.Members.Voters {
		if p.env.Net.IsUp(servers[n]) {
			up++
		}
	}
	if status.Leader != 0 || 2*up > len(status.Members.Voters) {
		return
	}
	e := NewEvent(jsapi.TypeStreamQuorumLost)
	ad.publishStream(jsapi.SubjectStreamQuorumLost, func(account string) any {
		return &jsapi.QuorumLost{Event: e, Account: account, Stream: p.Name, Replicas: p.env.Net.DescribeMembers(status, servers), Domain: p.env.Domain}
	})
	p.Do(func() { ad.consumersLost(status) })
}

// consumersLost publishes that the stream's consumers have lost their quorum, too. It runs in the loop.
func (ad *advisories) consumersLost(status consensus.Status) {
	p := ad.p
	if p.ended != nil {
		return
	}
	for name, c := range p.replica.Consumers.ByName {
		if !ad.severalReplicas(c.Saved.Config) {
			continue
		}
		e := NewEvent(jsapi.TypeConsumerQuorumLost)
		ad.publishBoth(jsapi.SubjectConsumerQuorumLost+p.Name+"."+name, func(account string) any {
			return &jsapi.QuorumLost{
				Event: e, Account: account, Stream: p.Name, Consumer: name, Replicas: p.env.Net.DescribeMembers(status, p.Assignment().Locations()), Domain: p.env.Domain,
			}
		})
	}
}
