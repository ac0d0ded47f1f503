package streamapi

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

func (r *request) accountInfo() {
	s := r.svc
	r.later(func(ctx context.Context) {
		total := s.totalUsage(ctx)
		tier := jsapi.Tier{Memory: total.Memory, Storage: total.Storage, Consumers: total.Consumers}
		var tiers map[string]jsapi.Tier
		streams := s.streams()
		if l := s.Limits(); l != nil && len(l.Tiers) > 0 {
			tiers = s.tiers(l, streams, total.TierConsumers)
		} else if l != nil {
			tier.Limits = *l
		}
		for _, a := range streams {
			tier.Count(a.Config)
		}
		r.answer(&jsapi.AccountInfoResponse{Response: r.head(nil), AccountStats: &jsapi.AccountStats{
			Tier: tier, Tiers: tiers, Domain: s.Env.Domain,
			API: jsapi.APIStats{Level: jsapi.APILevel, Total: total.Calls, Errors: total.Errors},
		}})
	})
}

// tiers are the tiers of l, and those that were removed but still have streams, with the bytes of all their replicas.
func (s *Service) tiers(l *jsapi.AccountLimits, streams []*meta.Assignment, consumers map[string]int) map[string]jsapi.Tier {
	tiers := make(map[string]jsapi.Tier, len(l.Tiers))
	for name, limits := range l.Tiers {
		tiers[name] = jsapi.Tier{Limits: limits}
	}
	for _, a := range streams {
		name := jsapi.TierOf(a.Config.Replicas)
		one := tiers[name]
		one.Count(a.Config)
		tiers[name] = one
	}
	for name, one := range tiers {
		replicas, _ := strconv.Atoi(strings.TrimPrefix(name, "R"))
		stored := func(kind jsapi.Storage) uint64 { return uint64(int64(replicas) * s.Quota.InTier(kind, replicas)) }
		one.Memory, one.Storage, one.Consumers = stored(jsapi.MemoryStorage), stored(jsapi.FileStorage), consumers[name]
		tiers[name] = one
	}
	return tiers
}

// accountUsage is an account's use of one server.
type accountUsage struct {
	Memory    uint64 `json:"memory"`
	Storage   uint64 `json:"storage"`
	Consumers int    `json:"consumers"` // of the streams that this server leads
	Calls     uint64 `json:"calls"`
	Errors    uint64 `json:"errors"`
	// TierConsumers has the same consumers by the name of their tier.
	TierConsumers map[string]int `json:"tier_consumers,omitempty"`
}

// localUsage is the account's use of this server.
func (s *Service) localUsage() (u accountUsage) {
	u.Memory, u.Storage = uint64(s.Quota.Stored(jsapi.MemoryStorage)), uint64(s.Quota.Stored(jsapi.FileStorage))
	u.Calls, u.Errors = s.counts.total.Load(), s.counts.errors.Load()
	u.TierConsumers = map[string]int{}
	for _, p := range s.Partitions() {
		if counts := p.Usage.ConsumerCounts.Load(); counts != nil && p.IsLeader() {
			u.Consumers += int(p.Usage.Consumers.Load())
			counts.ByTier(u.TierConsumers, p.Assignment().Config, s.Limits())
		}
	}
	return u
}

// totalUsage is the account's use of all servers that can be reached.
func (s *Service) totalUsage(ctx context.Context) accountUsage {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	sum := s.localUsage()
	n := s.Env.Net
	if n == nil {
		return sum
	}
	peerrpc.Ask(ctx, n, n.Others(), usageRequest{s.Account.Name, true}, func(_ consensus.Node, resp *usageResponse) bool {
		sum.Memory += resp.Usage.Memory
		sum.Storage += resp.Usage.Storage
		sum.Consumers += resp.Usage.Consumers
		sum.Calls += resp.Usage.Calls
		sum.Errors += resp.Usage.Errors
		for name, consumers := range resp.Usage.TierConsumers {
			sum.TierConsumers[name] += consumers
		}
		return false
	})
	return sum
}

// usageRequest asks a server how much of it an account uses.
type usageRequest struct {
	Account string `json:"account"`
	Usage   bool   `json:"usage"`
}

type usageResponse struct {
	Usage accountUsage `json:"usage,omitzero"`
}

func (a *API) answerUsage(_ consensus.Node, q *usageRequest) (r usageResponse) {
	if s := a.service(q.Account); s != nil {
		r.Usage = s.localUsage()
	}
	return r
}

var (
	errAccountPath = errors.New("account name can not contain path separators") // the text of nats-server
	// ErrAccountBusy refuses a deletion while the account is being reconfigured or is overloaded.
	ErrAccountBusy = errors.New("the account is getting other limits, or has too much to do; ask again")
)

// purgeAccount deletes all streams of an account on request of the system account. Outside a cluster, if the account's
// streams are in use, its own client does that, in order with the account's other requests.
func (r *request) purgeAccount() {
	api, name := r.svc.api, r.to.Account
	if strings.ContainsAny(name, `\/`) {
		r.fail(jsapi.ErrStreamGeneral.With(errAccountPath))
		return
	}
	s := api.service(name)
	purge := func(*local.Msg) {
		if err := api.purge(name, s); err != nil {
			r.fail(jsapi.ErrStreamDelete.With(api.Env.PublicText(err)))
			return
		}
		r.answer(&jsapi.AccountPurgeResponse{Response: r.head(nil), Initiated: true})
	}
	if r.svc.group() != nil || s == nil || s.Limits() == nil {
		purge(nil)
	} else if !s.Client.Take(purge, new(wire.Msg)) {
		r.fail(jsapi.ErrStreamDelete.With(ErrAccountBusy))
	}
}

// purge deletes all streams of an account. s is nil if the server does not know the account.
func (a *API) purge(account string, s *Service) error {
	if s != nil && s.Closing.Load() {
		return ErrAccountBusy
	}
	dir := a.Directory()
	for _, old := range dir.List(account) {
		if err := dir.Delete(old); err != nil && !errors.Is(err, meta.ErrDeleted) {
			return err
		}
		if s != nil {
			s.adviseStream(jsapi.SubjectStreamDeleted, "delete", old.Config.Name)
		}
	}
	return nil
}
