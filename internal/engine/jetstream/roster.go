package jetstream

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

// roster is what the servers of a cluster agree on: the servers that keep streams, and the streams. The same orders
// lead to the same roster.
type roster struct {
	Servers map[consensus.Node]*server `json:"servers"`
	Streams map[journal.ID]*entry      `json:"streams"`
	Removed map[consensus.Node]bool    `json:"removed"` // servers that must not come back
	// Former describes the removed servers, so that a new server with the same name knows which replicas it replaces.
	// No order depends on it, because earlier versions do not keep it.
	Former []*server `json:"former,omitempty"`
	// Level is what all servers support: see ordersLevel.
	Level int `json:"level,omitempty"`
	// Joins is the group that this one is about to become part of. From then on, nothing changes here.
	Joins journal.ID `json:"joins,omitempty"`
	// Joined are groups that have become part of this one. Some servers may still belong to them.
	Joined map[journal.ID]bool `json:"joined,omitempty"`
	// Rescued are groups that had lost most of their servers, and have continued as this one. If one of them has a
	// leader after all, it joins like any other group; servers without a leader may join, too.
	Rescued []journal.ID `json:"rescued,omitempty"`
	// Ended are deleted streams, most recent last. A late order must not bring one back.
	Ended []ended `json:"ended,omitempty"`

	names map[streamName]journal.ID // only of those that are served
	aside map[journal.ID]bool       // streams that are not served
}

type streamName struct{ account, name string }

// ended is a deleted stream, with the index of the order that deleted it.
type ended struct {
	Stream journal.ID `json:"stream"`
	At     uint64     `json:"at"`
}

// lateMax is how many other orders may overtake an order before it is refused, so that streams deleted earlier need not
// be remembered.
const lateMax = 4096

// server is a server that stores streams.
type server struct {
	Node    consensus.Node `json:"node"`
	Name    string         `json:"name"`
	Cluster string         `json:"cluster,omitempty"`
	Tags    []string       `json:"tags,omitempty"`
	Level   int            `json:"level,omitempty"` // that its version supports
}

// ordersLevel counts the versions of what orders do. A new version begins with an order, once all servers support it:
// otherwise, their rosters would differ for ever. The first one introduced Bring and Join, and remembers what servers
// still have to remove.
const ordersLevel = 1

// copyOf is a replica of a stream: its own number, which is never reused, and that of its server.
type copyOf struct {
	Number consensus.Node `json:"number"`
	Server consensus.Node `json:"server"`
}

// order changes the roster. Apart from the ticket and similar fields, exactly one field is set.
type order struct {
	// Ticket is a random number by which the server that gives the order recognises it.
	Ticket uint64 `json:"ticket"`
	// Group is the group that the order is for, 0 if unknown.
	Group journal.ID `json:"group,omitempty"`
	// After is the last order that the server knew when it gave this one, 0 if unknown.
	After uint64 `json:"after,omitempty"`
	// Former describes the removed servers, so that a new server with the same name knows which replicas it replaces.
	// No order depends on it, because earlier versions do not keep it.
	Former []*server `json:"former,omitempty"`
	// Level is what all servers support from now on.
	Level int `json:"level,omitempty"`
	// Server is new, or has changed.
	Server *server `json:"server,omitempty"`
	// Remove removes a server that will never come back. Its replicas remain listed until others replace them.
	Remove consensus.Node `json:"remove,omitempty"`
	// Stream is a new stream, the next revision of one, or a deleted one.
	Stream *entry `json:"stream,omitempty"`
	// Settled: the group of a stream has exactly the members that this revision specifies.
	Settled *settled `json:"settled,omitempty"`
	// Gone: a server has removed everything that it had of a deleted stream, or of a replica that has left it.
	Gone *gone `json:"gone,omitempty"`
	// Bring contains streams that were created elsewhere.
	Bring *brought `json:"bring,omitempty"`
	// Join is the group that this one will become part of.
	Join journal.ID `json:"join,omitempty"`
}

// brought are existing streams with their servers: those of another group, or of a server that was on its own. The same
// streams may be sent more than once.
type brought struct {
	Group   journal.ID       `json:"group,omitempty"` // 0: a server's own
	Servers []*server        `json:"servers,omitempty"`
	Removed []consensus.Node `json:"removed,omitempty"`
	Streams []*entry         `json:"streams,omitempty"`
	// Complete: everything that the group has was sent. Joined are groups that had joined it before.
	Complete bool         `json:"complete,omitempty"`
	Joined   []journal.ID `json:"joined,omitempty"`
}

type settled struct {
	Stream   journal.ID `json:"stream"`
	Revision uint64     `json:"revision"`
}

type gone struct {
	Stream journal.ID     `json:"stream"`
	Server consensus.Node `json:"server"`
	// Replicas are its former replicas. Without them, the stream was deleted.
	Replicas []consensus.Node `json:"replicas,omitempty"`
}

func newRoster() roster {
	return roster{
		Servers: map[consensus.Node]*server{}, Streams: map[journal.ID]*entry{}, Removed: map[consensus.Node]bool{}, Joined: map[journal.ID]bool{},
		names: map[streamName]journal.ID{}, aside: map[journal.ID]bool{},
	}
}

var (
	errRevision = errors.New("the stream was changed meanwhile; try again")
	errNotThere = errors.New("the stream was deleted")
	errReplicas = errors.New("its replicas are inconsistent; this is a bug in dunlin")
	errJoins    = jsapi.ErrClusterNotAvail // soon, another group decides
	errLate     = jsapi.ErrClusterNotAvail // it is repeated, if a client still wants it
	errRemoved  = errors.New("the server was removed from the cluster; to let it come back, start it with an empty store_dir")
)

// apply executes the order at an index, or refuses it. touched are the streams that it affects.
func (r *roster) apply(at uint64, o *order) (touched []journal.ID, err error) {
	switch {
	case r.Level > 0 && o.After > 0 && at > o.After+lateMax:
		return nil, errLate
	case o.Level != 0:
		r.Level = max(r.Level, o.Level)
	case o.Join != 0:
		if r.Joins != 0 && r.Joins != o.Join {
			return nil, errJoins
		}
		r.Joins = o.Join
	case r.Joins != 0:
		return nil, errJoins
	case o.Server != nil && r.Removed[o.Server.Node]:
		return nil, errRemoved
	case o.Server != nil:
		r.Servers[o.Server.Node] = o.Server
	case o.Remove != 0:
		r.remove(at, o.Remove)
	case o.Stream != nil:
		if err := r.enter(o.Stream); err != nil {
			return nil, err
		}
		if r.Level > 0 && o.Stream.Deleted {
			r.forgetRemoved(at, o.Stream)
		}
		return append(r.admit(), o.Stream.ID), nil
	case o.Bring != nil:
		return r.bring(o.Bring), nil
	case o.Settled != nil:
		if e := r.Streams[o.Settled.Stream]; e != nil && e.Revision == o.Settled.Revision && !e.Deleted {
			next := *e
			next.Revision++ // decisions made in the meantime may still refer to the old replicas
			next.Leaving, next.Move = nil, nil
			next.Left = r.left(e, &next)
			r.Streams[e.ID] = &next
			return []journal.ID{e.ID}, nil
		}
	case o.Gone != nil:
		r.forget(at, o.Gone)
	}
	return nil, nil
}

// enter adds a stream in its current form.
func (r *roster) enter(e *entry) error {
	old := r.Streams[e.ID]
	switch {
	case old == nil && (e.Deleted || r.hasEnded(e.ID)) || old != nil && old.Deleted:
		return errNotThere
	case old == nil && e.Revision > 0 || old != nil && e.Revision != old.Revision+1:
		return errRevision
	case !e.Deleted && (len(e.Replicas) == 0 || len(e.Replicas) > 1 && e.Founders == nil):
		return errReplicas // each would have its own log
	case old == nil && r.named(e.Account, e.Config.Name) != nil:
		return jsapi.ErrStreamNameExist
	case !e.Deleted && e.Aside == "":
		switch other, taken := r.conflict(e); {
		case taken != "":
			return fmt.Errorf("%w: %q, of stream %q", jsapi.ErrStreamSubjectOverlap, taken, other.Config.Name)
		case other != nil:
			return jsapi.ErrStreamNameExist
		}
	}
	if old != nil {
		e.Left = r.left(old, e)
	}
	r.index(e)
	return nil
}

// index adds a stream to the indexes.
func (r *roster) index(e *entry) {
	r.Streams[e.ID] = e
	at, served := streamName{e.Account, e.Config.Name}, !e.Deleted && e.Aside == ""
	if served {
		r.names[at] = e.ID
	} else if r.names[at] == e.ID {
		delete(r.names, at)
	}
	if delete(r.aside, e.ID); !served && !e.Deleted {
		r.aside[e.ID] = true
	}
}

// bring adds existing streams. None is refused: if another stream has the name or subjects of one, the new one is set
// aside.
func (r *roster) bring(b *brought) (touched []journal.ID) {
	if r.Joined[b.Group] {
		return nil // it is a late repetition
	}
	for _, s := range b.Servers {
		if r.Servers[s.Node] == nil && !r.Removed[s.Node] {
			r.Servers[s.Node] = s
		}
	}
	for _, n := range b.Removed {
		r.Removed[n] = true
	}
	for _, e := range b.Streams {
		if old := r.Streams[e.ID]; old != nil && old.Revision >= e.Revision || r.hasEnded(e.ID) {
			continue
		}
		next := *e
		next.Aside = r.obstacle(e)
		r.index(&next)
		touched = append(touched, e.ID)
	}
	if b.Complete {
		r.Joined[b.Group] = true
		for _, g := range b.Joined {
			r.Joined[g] = true
		}
	}
	return touched
}

// admit makes streams available that were set aside, if nothing conflicts with them any more.
func (r *roster) admit() (touched []journal.ID) {
	waiting := slices.SortedFunc(maps.Keys(r.aside), func(a, b journal.ID) int {
		return cmp.Or(r.Streams[a].Created.Compare(r.Streams[b].Created), cmp.Compare(a, b))
	})
	for _, id := range waiting {
		e := r.Streams[id]
		if why := r.obstacle(e); why != e.Aside {
			next := *e
			next.Revision, next.Aside = e.Revision+1, why
			r.index(&next)
			touched = append(touched, id)
		}
	}
	return touched
}

// obstacle returns the reason why a stream cannot be served together with the others; "" if it can.
func (r *roster) obstacle(e *entry) string {
	if e.Deleted {
		return ""
	}
	switch other, taken := r.conflict(e); {
	case taken != "":
		return fmt.Sprintf("stream %q takes messages of %q, too", other.Config.Name, taken)
	case other != nil:
		return "another stream has its name"
	}
	return ""
}

// conflict is another stream that is being served and has the same name, or shares a subject, which taken returns. The
// result is the same on every server.
func (r *roster) conflict(e *entry) (first *entry, taken string) {
	if id := r.names[streamName{e.Account, e.Config.Name}]; id != 0 && id != e.ID {
		return r.Streams[id], ""
	}
	for _, other := range r.Streams {
		if other.ID == e.ID || other.Deleted || other.Aside != "" || other.Account != e.Account || first != nil && first.ID < other.ID {
			continue
		}
		at := slices.IndexFunc(e.Config.Subjects, func(own string) bool {
			return slices.ContainsFunc(other.Config.Subjects, func(s string) bool { return subject.Overlap(own, s) })
		})
		if at >= 0 {
			first, taken = other, e.Config.Subjects[at]
		}
	}
	return first, taken
}

// remove removes a server that will never come back. Nothing has to wait for what it stores.
func (r *roster) remove(at uint64, server consensus.Node) {
	if s := r.Servers[server]; s != nil {
		r.Former = append(r.Former, s)
	}
	delete(r.Servers, server)
	r.Removed[server] = true
	if r.Level == 0 {
		return
	}
	for _, id := range slices.Sorted(maps.Keys(r.Streams)) {
		if numbers := r.Streams[id].owed(server); numbers != nil {
			r.forget(at, &gone{id, server, numbers})
		}
	}
}

// forget records that a server no longer has anything of a stream, or of replicas that it had. A deleted stream is
// removed once this is true for all its servers.
func (r *roster) forget(at uint64, g *gone) {
	old := r.Streams[g.Stream]
	if old == nil || !old.Deleted && g.Replicas == nil {
		return
	}
	next := *old
	without := func(list []copyOf) []copyOf {
		return slices.DeleteFunc(slices.Clone(list), func(c copyOf) bool {
			return c.Server == g.Server && (g.Replicas == nil || slices.Contains(g.Replicas, c.Number))
		})
	}
	next.Left = without(old.Left)
	if r.Streams[g.Stream] = &next; !old.Deleted {
		return
	}
	next.Replicas, next.Leaving = without(old.Replicas), without(old.Leaving)
	if len(next.Replicas)+len(next.Leaving)+len(next.Left) > 0 {
		return
	}
	if delete(r.Streams, g.Stream); r.Level > 0 {
		r.Ended = append(slices.DeleteFunc(r.Ended, func(e ended) bool { return at > e.At+lateMax }), ended{g.Stream, at})
	}
}

// forgetRemoved records that removed servers will never report that they have nothing left of a deleted stream.
func (r *roster) forgetRemoved(at uint64, e *entry) {
	for _, c := range slices.Concat(e.Replicas, e.Leaving, e.Left) {
		if r.Removed[c.Server] {
			r.forget(at, &gone{e.ID, c.Server, []consensus.Node{c.Number}})
		}
	}
}

func (r *roster) hasEnded(stream journal.ID) bool {
	return slices.ContainsFunc(r.Ended, func(e ended) bool { return e.Stream == stream })
}

// left are former replicas of a stream that their servers may still have: a server that is down learns of the change
// later.
func (r *roster) left(e, next *entry) (list []copyOf) {
	if r.Level == 0 {
		return nil
	}
	for _, c := range slices.Concat(e.Left, e.Replicas, e.Leaving) {
		if !r.Removed[c.Server] && !slices.Contains(next.Replicas, c) && !slices.Contains(next.Leaving, c) && !slices.Contains(list, c) {
			list = append(list, c)
		}
	}
	return list
}

// upgraded reports whether all servers support more than before, including those that vote.
func (r *roster) upgraded(voters []consensus.Node) bool {
	if r.Level >= ordersLevel || slices.ContainsFunc(voters, func(n consensus.Node) bool { return r.Servers[n] == nil }) {
		return false
	}
	for _, s := range r.Servers {
		if s.Level < ordersLevel {
			return false
		}
	}
	return true
}

// named returns a stream of an account, nil if there is none. A stream that is set aside is returned only if no other
// one has its name.
func (r *roster) named(account, name string) *entry {
	if e := r.Streams[r.names[streamName{account, name}]]; e != nil {
		return e
	}
	var first *entry
	for id := range r.aside {
		if e := r.Streams[id]; e.Account == account && e.Config.Name == name && (first == nil || id < first.ID) {
			first = e
		}
	}
	return first
}

// of lists the streams of an account. Of those with the same name, at most one is being served.
func (r *roster) of(account string) (list []*entry) {
	for _, e := range r.Streams {
		if e.Account == account && !e.Deleted && (e.Aside == "" || r.named(account, e.Config.Name) == e) {
			list = append(list, e)
		}
	}
	return list
}
