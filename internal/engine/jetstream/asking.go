package jetstream

import (
	"context"
	"maps"
	"slices"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
)

// accountUse is an account's use of one server.
type accountUse struct {
	Memory    uint64 `json:"memory"`
	Storage   uint64 `json:"storage"`
	Consumers int    `json:"consumers"` // of the streams that this server leads
	Calls     uint64 `json:"calls"`
	Errors    uint64 `json:"errors"`
}

// answeringMax is how many requests of other servers are answered at the same time. Further ones are dropped, as may
// happen on any network.
const answeringMax = 1000

// localUsage is the account's use of this server.
func (s *Service) localUsage() (u accountUse) {
	u.Memory, u.Storage = uint64(s.Stored(jsapi.MemoryStorage)), uint64(s.Stored(jsapi.FileStorage))
	u.Calls, u.Errors = s.counts.total.Load(), s.counts.errors.Load()
	for _, p := range s.Partitions() {
		if p.IsLeader() {
			u.Consumers += int(p.Usage.Consumers.Load())
		}
	}
	return u
}

// How long the leaders of streams may take to answer for a list. Clients wait for five seconds.
const (
	listMax   = 2 * time.Second
	listAgain = 50 * time.Millisecond // a stream may be about to elect a leader
)

// infosRequest asks a server for the info of the streams that it leads.
type infosRequest struct {
	Account string   `json:"account"`
	Streams []string `json:"streams"`
}

type infosResponse struct {
	Streams []*jsapi.StreamInfo `json:"streams,omitempty"`
	Offline map[string]string   `json:"offline,omitempty"` // why a stream has no info, by name
}

func (a *API) answerInfos(_ consensus.Node, q *infosRequest) *infosResponse {
	r, t := &infosResponse{Offline: map[string]string{}}, a.Env.Tenant(q.Account)
	if t == nil {
		return r
	}
	for _, name := range q.Streams {
		p := t.Partition([]byte(name))
		if p == nil || !p.IsLeader() && p.Fault() == nil {
			continue
		}
		if info, err := p.Info(); info != nil {
			r.Streams = append(r.Streams, info)
		} else if err != nil && err != jsapi.ErrClusterNotAvail { // otherwise another server leads the stream now
			r.Offline[name] = err.Description
		}
	}
	return r
}

// streamInfos gets the info of streams from the servers that lead them, or the reason why a stream has none. Streams
// without an answer in time have neither.
func (a *API) streamInfos(ctx context.Context, account string, names []string) (infos map[string]*jsapi.StreamInfo, offline map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, listMax)
	defer cancel()
	infos, offline = map[string]*jsapi.StreamInfo{}, map[string]string{}
	n, q := a.Env.Net, &infosRequest{account, slices.Clone(names)}
	for _, name := range names {
		if listed := a.member.Lookup(account, name); listed != nil {
			if why := reachable(n, listed); why != nil {
				offline[name] = why.Description
			}
		}
	}
	add := func(_ consensus.Node, r *infosResponse) (enough bool) {
		for _, i := range r.Streams {
			infos[i.Config.Name] = i
		}
		maps.Copy(offline, r.Offline) // another replica may still be available
		q.Streams = slices.DeleteFunc(q.Streams, func(name string) bool { return infos[name] != nil })
		return len(q.Streams) == 0
	}
	for !add(0, a.answerInfos(0, q)) && n != nil {
		Ask(ctx, n, n.Others(), q, add)
		if !slices.ContainsFunc(q.Streams, func(name string) bool { return offline[name] == "" }) || !task.Sleep(ctx, listAgain) {
			break
		}
	}
	return infos, offline
}

// usageRequest asks a server how much of it an account uses.
type usageRequest struct {
	Account string `json:"account"`
	Usage   bool   `json:"usage"`
}

type usageResponse struct {
	Usage accountUse `json:"usage,omitzero"`
}

func (a *API) answerUsage(_ consensus.Node, q *usageRequest) (r usageResponse) {
	if s := a.service(q.Account); s != nil {
		r.Usage = s.localUsage()
	}
	return r
}

// totalUsage is the account's use of all servers that can be reached.
func (s *Service) totalUsage(ctx context.Context) accountUse {
	ctx, cancel := context.WithTimeout(ctx, listMax)
	defer cancel()
	sum := s.localUsage()
	n := s.Env.Net
	if n == nil {
		return sum
	}
	Ask(ctx, n, n.Others(), usageRequest{s.Account.Name, true}, func(_ consensus.Node, f *usageResponse) bool {
		sum.Memory += f.Usage.Memory
		sum.Storage += f.Usage.Storage
		sum.Consumers += f.Usage.Consumers
		sum.Calls += f.Usage.Calls
		sum.Errors += f.Usage.Errors
		return false
	})
	return sum
}

// later sends a response once other servers have answered. It does not block other calls.
func (r *request) later(answer func(ctx context.Context)) {
	if r.svc.Env.Net == nil {
		answer(r.svc.Env.Tasks.Context())
		return
	}
	if !r.svc.Env.Tasks.Go("ask other servers", answer) {
		r.fail(jsapi.ErrClusterNotAvail)
	}
}
