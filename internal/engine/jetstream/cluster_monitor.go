package jetstream

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/sysapi"
)

// Raftz returns the Raft groups of an account that this server takes part in. Without an account, it returns the meta
// group. It returns nil if this server is not in a cluster.
func (e *Engine) Raftz(account, group string) sysapi.Raftz {
	if e.env.Net == nil {
		return nil
	}
	out := sysapi.Raftz{}
	add := func(account, name string, g *sysapi.RaftGroup) {
		if group != "" && group != name {
			return
		}
		if out[account] == nil {
			out[account] = map[string]*sysapi.RaftGroup{}
		}
		out[account][name] = g
	}
	if m, t := e.member.Group(), e.env.SystemTenant(); m != nil && t != nil && (account == "" || account == t.Account.Name) {
		add(t.Account.Name, "_meta_", e.env.Net.DescribeGroup(m.Log(), nil))
	}
	t := e.env.Tenant(account)
	if t == nil {
		return out
	}
	for _, p := range t.Partitions() {
		if log := p.Log(); log != nil {
			a := p.Assignment()
			g := e.env.Net.DescribeGroup(log, a.Locations())
			if since := p.LedSince(); since > 0 {
				g.LeaderSince = new(time.Unix(0, since).UTC())
			}
			add(account, peerrpc.GroupName(a.ID, a.Config), g)
		}
	}
	return out
}

// behindCall asks, with true, which streams have a replica on the asking server that is not current. The response has
// their names.
type behindCall[T any] struct {
	Behind T `json:"behind,omitempty"`
}

// answerBehind lists the streams that this server leads, and whose replica on the given server is not current.
func (e *Engine) answerBehind(server consensus.Node, _ *behindCall[bool]) (list behindCall[[]string]) {
	for _, id := range e.env.Net.Groups.MayLag(server) {
		p := e.env.Partition(id)
		if p == nil || p.Log() == nil || !p.IsLeader() || isStarting(p.Assignment()) {
			continue
		}
		servers := p.Assignment().Locations()
		for _, r := range p.Log().Status().Replicas {
			if servers[r.Replica] == server && !peerrpc.IsCurrent(r) {
				list.Behind = append(list.Behind, p.Tenant.Account.Name+" > "+p.Name)
			}
		}
	}
	return list
}

// healthTimeout is how long other servers may take to report what this one is missing.
const healthTimeout = time.Second

// ClusterHealth looks for replicas on this server that are missing or not current. If there are none, the next server
// may be restarted. With metaOnly, it only checks the meta group. The texts are those of nats-server, where it has one.
func (e *Engine) ClusterHealth(metaOnly bool) *sysapi.HealthFault {
	if e.env.Net == nil {
		return nil
	}
	fault := func(format string, args ...any) *sysapi.HealthFault {
		return &sysapi.HealthFault{Type: sysapi.HealthJetStream, Error: fmt.Sprintf(format, args...)}
	}
	if e.member.WasRemoved() {
		return fault("this server was removed from the cluster; start it with an empty store_dir")
	}
	if why := cmp.Or(e.member.Witness.Fault(), e.member.Stranded()); why != "" {
		return fault("%s", why)
	}
	g := e.member.Group()
	if g == nil || g.Log().Leader() == 0 {
		return fault("JetStream has not established contact with a meta leader")
	}
	ctx, cancel := context.WithTimeout(e.tasks.Context(), healthTimeout)
	defer cancel()
	if !g.CaughtUp(ctx) || g.Starting() {
		return fault("JetStream is not current with the meta leader")
	}
	if metaOnly {
		return nil
	}
	if why := g.Losses.Unjoined(); why != "" {
		return fault("%s", why)
	}
	leaders, why := e.surveyReplicas(g) // the leaders have to confirm that this server's replicas are current
	if why != "" {
		return fault("%s", why)
	}
	var behind []string
	peerrpc.Ask(ctx, e.env.Net, e.env.Net.Others(), behindCall[bool]{true}, func(from consensus.Node, f *behindCall[[]string]) bool {
		delete(leaders, from)
		behind = append(behind, f.Behind...)
		return len(behind) > 0
	})
	if len(behind) > 0 {
		return fault("JetStream stream '%s' is not current", behind[0])
	}
	for server := range leaders {
		return fault("server %s leads streams that are here, and does not answer", e.env.Net.ServerName(server))
	}
	return nil
}
