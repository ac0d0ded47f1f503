package jetstream

import (
	"slices"

	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// Service answers the calls of one account.
type Service struct {
	*Tenant
	api     *API
	subs    []*sublist.Sub // guarded by api.mu
	counts  apiCounts
	line    callQueue // of the calls that change the cluster's list of streams
	arrived arrivedCalls
}

// Deliver implements sublist.Sink for API calls.
func (s *Service) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		m := &run[i]
		if s.GetLast(m, b) {
			taken++
		} else if to, ok := jsapi.ParseAddress(string(m.Subject)); ok && s.dispatch(&to, m, b) {
			taken++
		}
	}
	return taken
}

// group is the meta group, or nil if the server belongs to none.
func (s *Service) group() *Group { return s.api.member.group() }

// streams returns the account's streams on all servers, with at most one for each name.
func (s *Service) streams() []*Assignment {
	dir, account := s.api.Directory(), s.Account.Name
	return slices.DeleteFunc(dir.List(account), func(a *Assignment) bool { return a.Aside != "" && dir.Lookup(account, a.Config.Name) != a })
}

// adviseStream publishes that a stream was created, changed or deleted.
func (s *Service) adviseStream(prefix, action, name string) {
	s.Client.Publish(prefix+name, "", nil, jsapi.Encode(&jsapi.StreamAction{Event: newEvent(jsapi.TypeStreamAction), Stream: name, Action: action, Domain: s.Env.Domain}))
}
