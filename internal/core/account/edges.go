package account

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"dunlin/internal/core/forward"
	"dunlin/internal/core/interest"
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// Subscribers behind a leaf node or hub belong to the account, so their interest has shadows like that of a client. Such a
// shadow keeps the kind of its connection. The rules of core/forward therefore hold across the import: what comes from a
// hub never goes to a hub, so imports on both sides cannot form a loop.

// noOrigin stands for the cluster of a leaf node's shadows on routes, as in nats-server. In the exporting account, the
// interest is new to every cluster, including the one that it comes from.
const noOrigin = string(interest.Origin) + "_"

// edge keeps the shadows of one connection to a leaf node or hub.
type edge struct {
	account *Account
	kind    forward.Kind
	remote  *sublist.Remote
	sink    sublist.PeerSink
	count   sublist.Counter // in account itself
	narrow  func(sublist.Counter) sublist.Counter

	mu      sync.Mutex
	shadows map[edgeKey][]edgeShadow
	// relays has the sink for each import that renames or names acknowledgements, and under nil the one for all others. A
	// publisher sends a message once for each sink, however many subscriptions match.
	relays map[*StreamImport]*relay
}

// edgeKey identifies a subscription of the other side.
type edgeKey struct{ subject, queue string }

// edgeShadow is the part of a subscription of the other side that one import covers.
type edgeShadow struct {
	im   *StreamImport
	sub  *sublist.Sub
	here string // the subject of sub in the importing account
}

// Attach makes the imports of a apply to the interest of a leaf node or hub, until Detach. r must be new, and deliver to
// sink. narrow, unless nil, wraps the counters of that interest, to reduce it to what the other side may receive.
func Attach(a *Account, r *sublist.Remote, sink sublist.PeerSink, kind forward.Kind, narrow func(sublist.Counter) sublist.Counter) {
	if narrow == nil {
		narrow = func(count sublist.Counter) sublist.Counter { return count }
	}
	e := &edge{account: a, kind: kind, remote: r, sink: sink, count: narrow(r.Count), narrow: narrow}
	r.Count = e
	a.Leaves.mu.Lock()
	defer a.Leaves.mu.Unlock()
	a.Leaves.edges[sink] = e
}

// Detach undoes Attach, once the interest has been removed.
func (v *Leaves) Detach(sink sublist.PeerSink) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.edges, sink)
}

// attached returns the connections of the account by their sinks.
func (v *Leaves) attached() map[sublist.Sink]*edge {
	v.mu.Lock()
	defer v.mu.Unlock()
	return maps.Clone(v.edges)
}

// Change implements sublist.Counter.
func (e *edge) Change(subj, queue string, delta int32) {
	e.count.Change(subj, queue, delta)
	if e.account.imports.Load() != nil {
		e.update(edgeKey{subj, queue})
	}
}

// recastEdges gives the interest of leaf nodes and hubs the shadows that the imports in force require, and removes all
// others.
func recastEdges(a *Account) {
	if a.Leaves == nil {
		return
	}
	edges := a.Leaves.attached()
	if len(edges) > 0 && len(a.imports.Load().Streams) > 0 {
		a.Subs.All(func(s *sublist.Sub) bool {
			if s.Kind.Edge() && edges[s.Sink] != nil {
				edges[s.Sink].update(edgeKey{s.Subject(), s.Queue()})
			}
			return true
		})
	}
	for _, e := range edges {
		for _, key := range e.prune() {
			e.update(key)
		}
	}
}

// prune forgets the relays of imports that have ended, and returns the subscriptions that have shadows.
func (e *edge) prune() []edgeKey {
	e.mu.Lock()
	defer e.mu.Unlock()
	streams := e.account.imports.Load().Streams
	maps.DeleteFunc(e.relays, func(im *StreamImport, _ *relay) bool { return im != nil && !slices.Contains(streams, im) })
	return slices.Collect(maps.Keys(e.shadows))
}

// update makes the shadows of a subscription match its present state and the imports in force. It reads both under the
// lock, so the connection's reader and a reload may call it in any order.
func (e *edge) update(key edgeKey) {
	for _, d := range e.recast(key) {
		d.im.From.notice(d.sub)
	}
}

// recast is update without the notifications. It returns the shadows that were added or removed.
func (e *edge) recast(key edgeKey) (changed []edgeShadow) {
	e.mu.Lock()
	defer e.mu.Unlock()
	streams, old := e.account.imports.Load().Streams, e.shadows[key]
	if len(streams)+len(old) == 0 {
		return nil
	}
	var now []edgeShadow
	s := e.remote.Find(key.subject, key.queue)
	if s == nil || isBetweenServers(s.Subject()) {
		streams = nil
	}
	for _, im := range streams {
		if !subject.Overlap(s.Subject(), im.here) {
			continue
		}
		both, _ := subject.Intersect(s.Subject(), im.here)
		d := edgeShadow{im, sublist.NewStandIn(e.relay(im), im.Out(nil, []byte(both)), s), both}
		now = append(now, d)
		at := slices.IndexFunc(old, func(d edgeShadow) bool { return d.im == im })
		if at < 0 {
			im.From.Subs.Insert(d.sub)
			e.announce(d, s.Weight())
			changed = append(changed, d)
			continue
		}
		im.From.Subs.Replace(old[at].sub, d.sub)
		e.announce(d, s.Weight()-old[at].sub.Weight())
		old = slices.Delete(old, at, at+1)
	}
	for _, d := range old { // last: messages that another import also brings must not have a gap
		d.im.From.Subs.Remove(d.sub)
		e.announce(d, -d.sub.Weight())
	}
	if delete(e.shadows, key); len(now) > 0 {
		if e.shadows == nil {
			e.shadows = make(map[edgeKey][]edgeShadow)
		}
		e.shadows[edgeKey{s.Subject(), s.Queue()}] = now // the strings of key may be borrowed
	}
	return append(changed, old...)
}

// isBetweenServers reports whether servers subscribe to subj for their own purposes, which concern only one account.
func isBetweenServers(subj string) bool {
	return strings.HasPrefix(subj, LoopPrefix) || strings.HasPrefix(subj, "_GR_.") || strings.HasPrefix(subj, "$GR.") || perm.IsCall([]byte(subj))
}

// announce changes the weight of d in the interest of the exporting account.
func (e *edge) announce(d edgeShadow, delta int) {
	c := counter{Account: d.im.From, kind: e.kind, cluster: noOrigin}
	if e.kind == forward.Leaf && c.Leaves != nil {
		c.source = &c.Leaves.imported
	}
	e.narrow(&exported{c, d.im}).Change(d.here, d.sub.Queue(), int32(delta))
}

// exported counts subjects of the importing account under their names in the exporting one.
type exported struct {
	counter
	im *StreamImport
}

// Change implements sublist.Counter.
func (x *exported) Change(subj, queue string, delta int32) {
	x.counter.Change(string(x.im.Out(nil, []byte(subj))), queue, delta)
}

// relay returns the sink for the shadows of im. The caller holds mu.
func (e *edge) relay(im *StreamImport) *relay {
	if im.unchanged() && !im.namesAcks() {
		im = nil
	}
	if e.relays[im] == nil {
		if e.relays == nil {
			e.relays = make(map[*StreamImport]*relay)
		}
		e.relays[im] = &relay{edge: e, im: im}
	}
	return e.relays[im]
}

// relay passes messages of an exporting account to a leaf node or hub of the importing one.
type relay struct {
	edge *edge
	im   *StreamImport // nil if it serves several imports, whose subjects keep their names
}

// Deliver implements sublist.Sink.
func (r *relay) Deliver(run []wire.Msg, s *sublist.Sub, b *sublist.Batch) int {
	if r.echoes(b) {
		return 0
	}
	from := b.Edge
	b.Edge = nil // the publisher's own cluster does not have the messages in this account
	n := r.edge.sink.Deliver(r.rename(run, b), s, b)
	b.Edge = from
	clear(b.Renamed.Run)
	return n
}

// DeliverQueues implements sublist.PeerSink.
func (r *relay) DeliverQueues(m *wire.Msg, s *sublist.Sub, queues []string, b *sublist.Batch) bool {
	if r.echoes(b) {
		return false
	}
	from := b.Edge
	b.Edge, b.Renamed.Run = nil, append(b.Renamed.Run[:0], *m)
	run := r.rename(b.Renamed.Run, b)
	taken := len(run) > 0 && r.edge.sink.DeliverQueues(&run[0], s, queues, b)
	b.Edge = from
	clear(b.Renamed.Run)
	return taken
}

// echoes reports whether the messages of b have come from the relay's own connection. A service import takes them into
// the exporting account, and the other side would get its own request back.
func (r *relay) echoes(b *sublist.Batch) bool { return b.Origin == r.edge.sink }

// rename returns run under the subjects of the importing account. The other side cannot tell imported messages from
// others, so control messages are left out, except for the acknowledgements that an import names: see mayFeed.
func (r *relay) rename(run []wire.Msg, b *sublist.Batch) []wire.Msg {
	barred := perm.IsControl
	switch {
	case r.im == nil:
	case r.im.unchanged():
		barred = perm.IsCall
	default:
		return slices.DeleteFunc(r.im.renameRun(run, b), func(m wire.Msg) bool { return perm.IsControl(m.Subject) })
	}
	for i := range run {
		if barred(run[i].Subject) {
			b.Renamed.Run = append(b.Renamed.Run[:0], run...)
			return slices.DeleteFunc(b.Renamed.Run, func(m wire.Msg) bool { return barred(m.Subject) })
		}
	}
	return run
}

// EdgeImporter returns the importing account if s is the shadow of a leaf node's or hub's interest, and the name that subj
// has there. Otherwise it returns nil.
func EdgeImporter(s *sublist.Sub, subj []byte) (importer *Account, as []byte) {
	r, ok := s.Sink.(*relay)
	switch {
	case !ok:
		return nil, nil
	case r.im != nil:
		subj = r.im.In(nil, subj)
	}
	return r.edge.account, subj
}
