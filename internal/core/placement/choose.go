package placement

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"dunlin/internal/proto/jsapi"
)

// Server is a server that can store streams.
type Server struct {
	Number  uint64
	Cluster string
	Tags    []string
	Closed  bool // it keeps its replicas, but gets no others
	Up      bool
	Unfit   bool  // it is up, but its disk cannot store messages now
	Free    int64 // bytes that streams may still reserve, in the type of storage in question
	Streams int   // that have a replica there

	Replicated int // how many of these have several replicas
}

// Want is what a stream requires of its servers.
type Want struct {
	Replicas  int
	Cluster   string   // "": any, preferably Near
	Near      string   // the cluster of the client that creates the stream
	Tags      []string // a server must have all of them, and none that is written with a "!"
	UniqueTag string   // no two servers may have the same tag with this prefix; "": they may
	MaxBytes  int64    // that each replica reserves; 0 or less: none
	Reserved  int64    // the part of MaxBytes that existing replicas have already reserved
	Without   []uint64 // servers that the stream has to leave

	ReplicatedMax int // how many streams with several replicas a server may have; 0: any number
}

// Choose returns the servers for a stream's replicas. The servers in have already store one, and are kept if they still
// meet the requirements. Earlier ones are preferred, so the leader should come first. New replicas go to servers that
// are up, and have few streams and much space. Servers that are down are chosen only if there are no others, and if
// most of the replicas can work without them. They never replace a server that is up: the stream would give up a
// working replica for one that does not work. An error is a *jsapi.Error, for the client.
func Choose(servers []Server, want Want, have []uint64) ([]uint64, error) {
	var first *refusals
	for _, cluster := range clusters(servers, want, have) {
		chosen, r := choose(servers, cluster, want, have)
		if r == nil {
			return chosen, nil
		}
		if first == nil {
			first = r
		}
	}
	return nil, first.error(want)
}

// clusters returns the clusters that may store the stream, best first. An existing stream stays in its cluster unless
// the request names another one.
func clusters(servers []Server, want Want, have []uint64) []string {
	if want.Cluster != "" {
		return []string{want.Cluster}
	}
	all := map[string]bool{}
	for _, s := range servers {
		if slices.Contains(have, s.Number) {
			return []string{s.Cluster}
		}
		all[s.Cluster] = true
	}
	return slices.SortedFunc(maps.Keys(all), func(a, b string) int {
		return cmp.Or(whether(b == want.Near)-whether(a == want.Near), cmp.Compare(a, b))
	})
}

func choose(servers []Server, cluster string, want Want, have []uint64) ([]uint64, *refusals) {
	r := &refusals{leavesUp: slices.ContainsFunc(servers, func(s Server) bool { return s.Up && slices.Contains(want.Without, s.Number) })}
	var fit []Server
	for _, s := range servers {
		if s.Cluster == cluster && !slices.Contains(want.Without, s.Number) && r.fits(s, want, slices.Contains(have, s.Number)) {
			fit = append(fit, s)
		}
	}
	slices.SortFunc(fit, func(a, b Server) int { return better(a, b, have) })

	var chosen []uint64
	up, kept, unique := 0, 0, map[string]bool{}
	for _, s := range fit {
		if len(chosen) == want.Replicas {
			break
		}
		if !r.unique(s, want.UniqueTag, unique) {
			continue
		}
		chosen = append(chosen, s.Number)
		up += whether(s.Up)
		kept += whether(slices.Contains(have, s.Number))
	}
	if len(chosen) < want.Replicas {
		return nil, r
	}
	if kept < len(chosen) && up <= len(chosen)/2 {
		r.offline = true
		return nil, r
	}
	return chosen, nil
}

// better sorts servers: first those that have a replica, then those that are up, those whose disk works, those with fewer
// streams, and those with more space.
func better(a, b Server, have []uint64) int {
	hasA, hasB := slices.Index(have, a.Number), slices.Index(have, b.Number)
	return cmp.Or(
		whether(hasB >= 0)-whether(hasA >= 0),
		whether(b.Up)-whether(a.Up),
		cmp.Compare(hasA, hasB),
		whether(a.Unfit)-whether(b.Unfit),
		cmp.Compare(a.Streams, b.Streams),
		cmp.Compare(b.Free, a.Free),
		cmp.Compare(a.Number, b.Number),
	)
}

func whether(b bool) int {
	if b {
		return 1
	}
	return 0
}

// refusals are the reasons why servers were not chosen, in the form that clients of nats-server know.
type refusals struct {
	offline, full, taken bool
	crowded              bool     // it has the maximum number of replicated streams
	missing, excluded    []string // tags

	leavesUp bool // a server that is up has to be replaced
}

// fits reports whether a server on its own meets the requirements, and records the first one that it does not.
func (r *refusals) fits(s Server, want Want, has bool) bool {
	if !has && (s.Closed || !s.Up && r.leavesUp) {
		r.offline = true
		return false
	}
	for _, tag := range want.Tags {
		unwanted, exclude := strings.CutPrefix(tag, "!")
		is := slices.ContainsFunc(s.Tags, func(t string) bool { return strings.EqualFold(t, unwanted) })
		if is != exclude {
			continue
		}
		into := &r.missing
		if exclude {
			into = &r.excluded
		}
		if !slices.Contains(*into, unwanted) {
			*into = append(*into, unwanted)
		}
		return false
	}
	need := want.MaxBytes
	if has {
		need -= want.Reserved
	}
	if need > 0 && s.Free < need {
		r.full = true
		return false
	}
	if !has && want.Replicas > 1 && want.ReplicatedMax > 0 && s.Replicated >= want.ReplicatedMax {
		r.crowded = true
		return false
	}
	return true
}

// unique reports whether a server has a tag with this prefix that no other server has used.
func (r *refusals) unique(s Server, prefix string, taken map[string]bool) bool {
	if prefix == "" {
		return true
	}
	for _, tag := range s.Tags {
		if tag = strings.ToLower(tag); strings.HasPrefix(tag, strings.ToLower(prefix)) && !taken[tag] {
			taken[tag] = true
			return true
		}
	}
	r.taken = true
	return false
}

func (r *refusals) error(want Want) error {
	text := "no suitable peers for placement"
	if r == nil { // the cluster has no servers
		return jsapi.ErrClusterNoPeers.With(text)
	}
	for _, reason := range []struct {
		is   bool
		text string
	}{
		{r.offline, "peer offline"},
		{r.full, "insufficient storage"},
		{r.taken, "server tag not unique"},
		{r.crowded, "miscellaneous issue"},
		{len(r.missing) > 0, "tags not matched " + list(r.missing, want.Tags)},
		{len(r.excluded) > 0, "tags excluded " + list(r.excluded, want.Tags)},
	} {
		if reason.is {
			text += ", " + reason.text
		}
	}
	return jsapi.ErrClusterNoPeers.With(text)
}

// list formats tags in the order of the request.
func list(tags, order []string) string {
	at := func(tag string) int {
		return slices.IndexFunc(order, func(t string) bool { return strings.TrimPrefix(t, "!") == tag })
	}
	slices.SortFunc(tags, func(a, b string) int { return at(a) - at(b) })
	return "['" + strings.Join(tags, "', '") + "']"
}
