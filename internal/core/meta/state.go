package meta

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"dunlin/internal/base/raftid"
	"dunlin/internal/proto/jsapi"
)

// State is what the servers of a cluster agree on: the servers that keep streams, and the streams. The same commands
// lead to the same State.
type State struct {
	Servers map[raftid.Node]*Server      `json:"servers"`
	Streams map[raftid.Group]*Assignment `json:"streams"`
	Removed map[raftid.Node]bool         `json:"removed"` // servers that must not come back
	// Former describes the removed servers, so that a new server with the same name knows which replicas it replaces.
	// No command depends on it, because earlier versions do not keep it.
	Former []*Server `json:"former,omitempty"`
	// Version is the version of the commands that is in force.
	Version int `json:"level,omitempty"`
	// Joins is the group that this one is about to become part of. From then on, nothing changes here.
	Joins raftid.Group `json:"joins,omitempty"`
	// Joined lists groups that have become part of this one. Some servers may still belong to them.
	Joined map[raftid.Group]bool `json:"joined,omitempty"`
	// Rescued lists groups that had lost a majority of their servers, and have continued as this one. If one of them
	// has a leader after all, it joins like any other group; servers without a leader may join, too.
	Rescued []raftid.Group `json:"rescued,omitempty"`
	// RescuedAt is when that last happened, as a Unix time in ns. No command depends on it.
	RescuedAt int64 `json:"rescued_at,omitempty"`
	// Tombstones are deleted streams, most recent last. A late command must not bring one back.
	Tombstones []Tombstone `json:"ended,omitempty"`

	names map[streamName]raftid.Group // streams that are served
	aside map[raftid.Group]bool       // streams that are not served

	// These tables describe the streams that are not deleted; see store.
	accounts map[string]*Index
	totals   map[raftid.Node]serverTotals
	onServer map[raftid.Node]streamSet
	rescued  streamSet
	lacking  streamSet // rescued streams with fewer replicas than configured
}

type streamName struct{ account, name string }

// Tombstone is a deleted stream, with the index of the command that deleted it.
type Tombstone struct {
	Stream raftid.Group `json:"stream"`
	At     uint64       `json:"at"`
}

// lateMax is how many other commands may overtake a command before it is refused, so that streams deleted earlier need
// not be remembered.
const lateMax = 4096

// Server is a server that stores streams.
type Server struct {
	Node    raftid.Node `json:"node"`
	Name    string      `json:"name"`
	Cluster string      `json:"cluster,omitempty"`
	Tags    []string    `json:"tags,omitempty"`
	Version int         `json:"level,omitempty"` // the latest Version that it supports
	// Twin means that it has run at the same time as another server with its name, so neither replaces the other. No
	// command depends on it.
	Twin bool `json:"twin,omitempty"`
	// Evacuated has the ID that the server had in INFO when its streams were moved away. It gets no new replicas until
	// it is restarted, and so has another ID. No command depends on it.
	Evacuated *string `json:"evacuated,omitempty"`
}

// Version is the latest version of the commands. A new version takes effect by a command, once all servers support it:
// otherwise, their states would differ for ever. Version 1 introduced Import and Join, and remembers what servers still
// have to remove.
const Version = 1

func NewState() State {
	return State{
		Servers: map[raftid.Node]*Server{}, Streams: map[raftid.Group]*Assignment{}, Removed: map[raftid.Node]bool{}, Joined: map[raftid.Group]bool{},
		names: map[streamName]raftid.Group{}, aside: map[raftid.Group]bool{},
		accounts: map[string]*Index{}, totals: map[raftid.Node]serverTotals{}, onServer: map[raftid.Node]streamSet{},
	}
}

// DecodeState reads a State from its JSON.
func DecodeState(text []byte) (State, error) {
	st := NewState()
	err := json.Unmarshal(text, &st)
	decoded := st.Streams
	st.Streams = make(map[raftid.Group]*Assignment, len(decoded))
	for _, a := range decoded {
		st.index(a)
	}
	return st, err
}

var (
	ErrRevision = errors.New("the stream was changed meanwhile; try again")
	ErrDeleted  = errors.New("the stream was deleted")
	errReplicas = errors.New("its replicas are inconsistent; this is a bug in dunlin")
	ErrMerging  = jsapi.ErrClusterNotAvail // another meta group is about to take over
	errLate     = jsapi.ErrClusterNotAvail // the client may retry
	ErrRemoved  = errors.New("the server was removed from the cluster; to let it come back, start it with an empty store_dir")
)

// Apply executes the command at an index, or refuses it. touched are the streams that it affects.
func (st *State) Apply(at uint64, cmd *Command) (touched []raftid.Group, err error) {
	switch {
	case st.Version > 0 && cmd.After > 0 && at > cmd.After+lateMax:
		return nil, errLate
	case cmd.Refused != nil:
		return nil, cmd.Refused
	case cmd.Version != 0:
		st.Version = max(st.Version, cmd.Version)
	case cmd.Join != 0:
		if st.Joins != 0 && st.Joins != cmd.Join {
			return nil, ErrMerging
		}
		st.Joins = cmd.Join
	case st.Joins != 0:
		return nil, ErrMerging
	case cmd.Server != nil && st.Removed[cmd.Server.Node]:
		return nil, ErrRemoved
	case cmd.Server != nil:
		st.Servers[cmd.Server.Node] = cmd.Server
	case cmd.Remove != 0:
		st.removeServer(at, cmd.Remove)
	case cmd.Stream != nil:
		if err := st.putStream(cmd.Stream); err != nil {
			return nil, err
		}
		if st.Version > 0 && cmd.Stream.Deleted {
			st.forgetRemoved(at, cmd.Stream)
		}
		return append(st.serveAsideStreams(), cmd.Stream.ID), nil
	case cmd.Import != nil:
		return st.importStreams(cmd.Import), nil
	case cmd.Settled != nil:
		if a := st.Streams[cmd.Settled.Stream]; a != nil && a.Revision == cmd.Settled.Revision && !a.Deleted {
			next := *a
			next.Revision++ // commands proposed in the meantime may still refer to the old replicas
			next.Leaving, next.Move = nil, nil
			next.Left = st.formerReplicas(a, &next)
			st.store(&next)
			return []raftid.Group{a.ID}, nil
		}
	case cmd.Gone != nil:
		st.forgetReplicas(at, cmd.Gone)
	}
	return nil, nil
}

// putStream adds a stream, or its next revision.
func (st *State) putStream(a *Assignment) error {
	old := st.Streams[a.ID]
	switch {
	case old == nil && (a.Deleted || st.hasTombstone(a.ID)) || old != nil && old.Deleted:
		return ErrDeleted
	case old == nil && a.Revision > 0 || old != nil && a.Revision != old.Revision+1:
		return ErrRevision
	case !a.Deleted && (len(a.Replicas) == 0 || len(a.Replicas) > 1 && a.InitialVoters == nil):
		return errReplicas // without a group, each replica would have its own log
	case old == nil && st.Lookup(a.Account, a.Config.Name) != nil:
		return jsapi.ErrStreamNameExist
	case !a.Deleted && a.Aside == "":
		switch other, taken := st.conflict(a); {
		case taken != "":
			return fmt.Errorf("%w: %q, of stream %q", jsapi.ErrStreamSubjectOverlap, taken, other.Config.Name)
		case other != nil:
			return jsapi.ErrStreamNameExist
		}
	}
	if old != nil {
		a.Left = st.formerReplicas(old, a)
	}
	st.index(a)
	return nil
}

// index adds a stream to the indexes.
func (st *State) index(a *Assignment) {
	st.store(a)
	at, served := streamName{a.Account, a.Config.Name}, !a.Deleted && a.Aside == ""
	if served {
		st.names[at] = a.ID
	} else if st.names[at] == a.ID {
		delete(st.names, at)
	}
	if delete(st.aside, a.ID); !served && !a.Deleted {
		st.aside[a.ID] = true
	}
}

// importStreams adds existing streams. None is refused: if another stream has the name or subjects of one, the new one
// is set aside.
func (st *State) importStreams(im *Import) (touched []raftid.Group) {
	if st.Joined[im.Group] {
		return nil // it is a late repetition
	}
	for _, s := range im.Servers {
		if st.Servers[s.Node] == nil && !st.Removed[s.Node] {
			st.Servers[s.Node] = s
		}
	}
	for _, s := range im.Former {
		if !st.Removed[s.Node] {
			st.Former = append(st.Former, s)
		}
	}
	for _, n := range im.Removed {
		st.Removed[n] = true
	}
	for _, a := range im.Streams {
		if old := st.Streams[a.ID]; old != nil && old.Revision >= a.Revision || st.hasTombstone(a.ID) {
			continue
		}
		next := *a
		next.Aside = st.asideReason(a)
		st.index(&next)
		touched = append(touched, a.ID)
	}
	if im.Complete {
		st.Joined[im.Group] = true
		for _, g := range im.Joined {
			st.Joined[g] = true
		}
	}
	return touched
}

// serveAsideStreams makes streams available that were set aside, if nothing conflicts with them any more.
func (st *State) serveAsideStreams() (touched []raftid.Group) {
	waiting := slices.SortedFunc(maps.Keys(st.aside), func(a, b raftid.Group) int {
		return cmp.Or(st.Streams[a].Created.Compare(st.Streams[b].Created), cmp.Compare(a, b))
	})
	for _, id := range waiting {
		a := st.Streams[id]
		if why := st.asideReason(a); why != a.Aside {
			next := *a
			next.Revision, next.Aside = a.Revision+1, why
			st.index(&next)
			touched = append(touched, id)
		}
	}
	return touched
}

// asideReason returns the reason why a stream cannot be served together with the others; "" if it can.
func (st *State) asideReason(a *Assignment) string {
	if a.Deleted {
		return ""
	}
	switch other, taken := st.conflict(a); {
	case taken != "":
		return fmt.Sprintf("stream %q takes messages of %q, too", other.Config.Name, taken)
	case other != nil:
		return "another stream has its name"
	}
	return ""
}

// conflict returns a served stream that has the same name as a, or else one whose subjects overlap a's subject taken.
// The result is the same on every server.
func (st *State) conflict(a *Assignment) (first *Assignment, taken string) {
	if id := st.names[streamName{a.Account, a.Config.Name}]; id != 0 && id != a.ID {
		return st.Streams[id], ""
	}
	for _, other := range st.Account(a.Account).Overlapping(a.Config.Subjects) {
		if other.ID != a.ID && other.Aside == "" {
			return other, a.Config.Subjects[firstOverlap(a.Config.Subjects, other.Config.Subjects)]
		}
	}
	return nil, ""
}

// removeServer removes a server that will never come back. Nothing has to wait for what it stores.
func (st *State) removeServer(at uint64, server raftid.Node) {
	if s := st.Servers[server]; s != nil {
		st.Former = append(st.Former, s)
	}
	delete(st.Servers, server)
	st.Removed[server] = true
	if st.Version == 0 {
		return
	}
	for _, id := range slices.Sorted(maps.Keys(st.Streams)) {
		if numbers := st.Streams[id].PendingRemovals(server); numbers != nil {
			st.forgetReplicas(at, &Gone{id, server, numbers})
		}
	}
}

// forgetReplicas records that a server no longer has anything of a stream, or of replicas that it had. A deleted stream
// is removed once this is true for all its servers.
func (st *State) forgetReplicas(at uint64, g *Gone) {
	old := st.Streams[g.Stream]
	if old == nil || !old.Deleted && g.Replicas == nil {
		return
	}
	next := *old
	without := func(list []ReplicaRef) []ReplicaRef {
		return slices.DeleteFunc(slices.Clone(list), func(c ReplicaRef) bool {
			return c.Server == g.Server && (g.Replicas == nil || slices.Contains(g.Replicas, c.Number))
		})
	}
	next.Left = without(old.Left)
	if st.store(&next); !old.Deleted {
		return
	}
	next.Replicas, next.Leaving = without(old.Replicas), without(old.Leaving)
	if len(next.Replicas)+len(next.Leaving)+len(next.Left) > 0 {
		return
	}
	if delete(st.Streams, g.Stream); st.Version > 0 {
		st.Tombstones = append(slices.DeleteFunc(st.Tombstones, func(t Tombstone) bool { return at > t.At+lateMax }), Tombstone{g.Stream, at})
	}
}

// forgetRemoved records that removed servers will never report that they have nothing left of a deleted stream.
func (st *State) forgetRemoved(at uint64, a *Assignment) {
	for _, c := range slices.Concat(a.Replicas, a.Leaving, a.Left) {
		if st.Removed[c.Server] {
			st.forgetReplicas(at, &Gone{a.ID, c.Server, []raftid.Node{c.Number}})
		}
	}
}

func (st *State) hasTombstone(stream raftid.Group) bool {
	return slices.ContainsFunc(st.Tombstones, func(t Tombstone) bool { return t.Stream == stream })
}

// formerReplicas returns the former replicas of a stream that their servers may still have: a server that is down
// learns of the change later.
func (st *State) formerReplicas(a, next *Assignment) (list []ReplicaRef) {
	if st.Version == 0 {
		return nil
	}
	for _, c := range slices.Concat(a.Left, a.Replicas, a.Leaving) {
		if !st.Removed[c.Server] && !slices.Contains(next.Replicas, c) && !slices.Contains(next.Leaving, c) && !slices.Contains(list, c) {
			list = append(list, c)
		}
	}
	return list
}

// CanUpgrade reports whether Version is not in force yet, although all servers support it and every voter is listed.
func (st *State) CanUpgrade(voters []raftid.Node) bool {
	if st.Version >= Version || slices.ContainsFunc(voters, func(n raftid.Node) bool { return st.Servers[n] == nil }) {
		return false
	}
	for _, s := range st.Servers {
		if s.Version < Version {
			return false
		}
	}
	return true
}

// Lookup returns a stream of an account, nil if there is none. A stream that is set aside is returned only if no other
// one has its name.
func (st *State) Lookup(account, name string) *Assignment {
	if a := st.Streams[st.names[streamName{account, name}]]; a != nil {
		return a
	}
	var first *Assignment
	for id := range st.aside {
		if a := st.Streams[id]; a.Account == account && a.Config.Name == name && (first == nil || id < first.ID) {
			first = a
		}
	}
	return first
}

// List returns the streams of an account, including the ones that are set aside, which may share a name.
func (st *State) List(account string) []*Assignment { return st.Account(account).List() }
