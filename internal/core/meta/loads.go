package meta

import (
	"maps"
	"slices"

	"dunlin/internal/base/raftid"
	"dunlin/internal/proto/jsapi"
)

// Load is what streams put on one server. A replica counts until it has left.
type Load struct {
	Streams    int
	Replicated int   // how many of the streams have several replicas
	Reserved   int64 // in one type of storage
}

// serverTotals is the Load of a server, for both types of storage.
type serverTotals struct {
	streams, replicated int
	reserved            [2]Sum
}

// countReplicas adds a stream to the totals of its servers if sign is 1, and removes it if sign is -1.
func countReplicas(totals map[raftid.Node]serverTotals, a *Assignment, sign int) {
	for _, server := range a.servers() {
		t := totals[server]
		t.streams += sign
		if a.Config.Replicas > 1 {
			t.replicated += sign
		}
		t.reserved[a.Config.Storage].Add(int64(sign) * a.Reserved(a.Config.Storage))
		if totals[server] = t; t.streams == 0 {
			delete(totals, server)
		}
	}
}

// servers returns each server that has a replica of the stream, once.
func (a *Assignment) servers() (list []raftid.Node) {
	for _, c := range slices.Concat(a.Replicas, a.Leaving) {
		if !slices.Contains(list, c.Server) {
			list = append(list, c.Server)
		}
	}
	return list
}

// Loads returns the load of each server that has a replica, as it will be once the pending revisions are applied.
func (st *State) Loads(kind jsapi.Storage, pending []*Assignment) map[raftid.Node]Load {
	totals, latest := maps.Clone(st.totals), map[raftid.Group]*Assignment{}
	for _, a := range pending {
		latest[a.ID] = a
	}
	for id, a := range latest {
		if old := st.Streams[id]; old != nil && !old.Deleted {
			countReplicas(totals, old, -1)
		}
		countReplicas(totals, a, 1)
	}
	loads := make(map[raftid.Node]Load, len(totals))
	for server, t := range totals {
		loads[server] = Load{t.streams, t.replicated, t.reserved[kind].Int64()}
	}
	return loads
}

// StreamsOn returns the streams that have a replica on a server, sorted by ID.
func (st *State) StreamsOn(server raftid.Node) []*Assignment {
	return sorted(st.onServer[server], st.Streams)
}

// Degraded returns the streams that may need other replicas, sorted by ID: those with a replica on a removed server, and
// those that have lacked some since a rescue.
func (st *State) Degraded() []*Assignment {
	set := streamSet{}
	maps.Copy(set, st.lacking)
	for server := range st.Removed {
		maps.Copy(set, st.onServer[server])
	}
	return sorted(set, st.Streams)
}

// RescuedStreams returns the streams that have continued without a majority of their replicas, sorted by ID.
func (st *State) RescuedStreams() []*Assignment { return sorted(st.rescued, st.Streams) }

// Account returns the index of an account's streams, including the ones that are set aside. It must not be changed, and
// is valid until the next command.
func (st *State) Account(name string) *Index {
	if x := st.accounts[name]; x != nil {
		return x
	}
	return new(Index)
}

// HasStreams reports whether any account has a stream.
func (st *State) HasStreams() bool { return len(st.accounts) > 0 }

// store makes a the current revision of its stream. Every change of a stream has to go through here.
func (st *State) store(a *Assignment) {
	if old := st.Streams[a.ID]; old != nil && !old.Deleted {
		st.countStream(old, -1)
		if x := st.accounts[old.Account]; len(x.streams) > 1 {
			x.Remove(old.ID)
		} else {
			delete(st.accounts, old.Account)
		}
	}
	if st.Streams[a.ID] = a; !a.Deleted {
		st.countStream(a, 1)
		st.accounts[a.Account] = st.Account(a.Account)
		st.accounts[a.Account].Put(a)
	}
}

// countStream adds a stream to the tables about replicas if sign is 1, and removes it if sign is -1.
func (st *State) countStream(a *Assignment, sign int) {
	countReplicas(st.totals, a, sign)
	for _, server := range a.servers() {
		st.onServer[server] = st.onServer[server].update(a.ID, sign > 0)
	}
	rescued := sign > 0 && a.Rescue != nil
	st.rescued = st.rescued.update(a.ID, rescued)
	st.lacking = st.lacking.update(a.ID, rescued && len(a.Replicas) < a.Config.Replicas)
}
