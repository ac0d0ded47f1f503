package streamapi

import (
	"slices"

	"dunlin/internal/core/account"
	"dunlin/internal/core/meta"
	"dunlin/internal/proto/jsapi"
)

// accountStreams finds an account's streams on all servers, with at most one for each name. It implements
// jsapi.AccountStreams.
type accountStreams struct {
	dir     Directory
	account string
}

func (s *Service) accountStreams() accountStreams {
	return accountStreams{s.api.Directory(), s.Account.Name}
}

// confirms implements partition.Env.Confirms.
func (a *API) confirms(acc *account.Account, subj string) bool {
	if t := acc.Mappings(); t != nil {
		if _, mapped := t.Map(nil, []byte(subj), 0, ""); mapped {
			return false
		}
	}
	return slices.ContainsFunc(accountStreams{a.Directory(), acc.Name}.Overlapping([]string{subj}), func(c *jsapi.StreamConfig) bool { return !c.NoAck })
}

// isHidden reports whether a stream is set aside, and its name belongs to another one.
func (as accountStreams) isHidden(a *meta.Assignment) bool {
	return a.Aside != "" && as.dir.Lookup(as.account, a.Config.Name) != a
}

// find returns the streams that a query of the index finds, without the hidden ones.
func (as accountStreams) find(query func(*meta.Index) []*meta.Assignment) (list []*meta.Assignment) {
	as.dir.Inspect(as.account, func(x *meta.Index) { list = query(x) })
	return slices.DeleteFunc(list, as.isHidden)
}

func (as accountStreams) Named(name string) *jsapi.StreamConfig {
	if a := as.dir.Lookup(as.account, name); a != nil {
		return a.Config
	}
	return nil
}

func (as accountStreams) Overlapping(subjects []string) (list []*jsapi.StreamConfig) {
	for _, a := range as.find(func(x *meta.Index) []*meta.Assignment { return x.Overlapping(subjects) }) {
		list = append(list, a.Config)
	}
	return list
}

func (as accountStreams) Count(replicas int) (n int) {
	var aside []*meta.Assignment
	as.dir.Inspect(as.account, func(x *meta.Index) { n, aside = x.Count(replicas), x.Aside() })
	for _, a := range aside {
		if (replicas == 0 || max(1, a.Config.Replicas) == replicas) && as.isHidden(a) {
			n--
		}
	}
	return n
}

// withMirrors returns the mirrors of a stream, and the stream itself if it exists and is not a mirror of another one.
func (as accountStreams) withMirrors(name string) []*meta.Assignment {
	list := slices.DeleteFunc(as.find(func(x *meta.Index) []*meta.Assignment { return slices.Clone(x.Copiers(name)) }), func(a *meta.Assignment) bool {
		return a.Config.Mirror == nil || a.Config.Mirror.Name != name
	})
	if origin := as.dir.Lookup(as.account, name); origin != nil && origin.Config.Mirror == nil {
		list = append(list, origin)
	}
	return list
}
