package account

import (
	"crypto/rand"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"dunlin/internal/core/forward"
	"dunlin/internal/core/interest"
	"dunlin/internal/core/mapping"
	"dunlin/internal/core/sublist"
)

// Leaves holds what an account needs for leaf nodes and hubs. Imported services and mapped subjects are announced to
// both, because only this server knows that they lead somewhere.
type Leaves struct {
	// Up is announced to hubs: the interest of this server's clients and leaf nodes.
	Up interest.Ledger
	// Here is Up without the interest of leaf nodes, for hubs that must not learn of it; nil if there are none.
	Here *interest.Ledger
	// Down is announced to leaf nodes: all interest except their own. It is nil if no leaf node can connect.
	Down *interest.Ledger
	// Center is Down without the interest of other leaf nodes, for leaf nodes that must not learn of it.
	Center *interest.Ledger
	// Loop is a subject that only this server subscribes to. A server that gets it announced by another one is part of
	// a loop.
	Loop string
	// Latest is the most recent connection, even if it has ended: most likely the one that closes a loop.
	Latest atomic.Uint64
	// Joined is how many leaf nodes are connected to this server.
	Joined atomic.Int64
	// Past is the traffic of connections to leaf nodes and hubs that have ended.
	Past Traffic

	imported interest.Source // the shadows of other accounts' leaf nodes

	mu      sync.Mutex
	sources map[string]*source
	edges   map[sublist.Sink]*edge
}

// LoopPrefix begins the subjects with which servers detect loops.
const LoopPrefix = "$LDS."

// Traffic counts messages and their bytes.
type Traffic struct{ InMsgs, InBytes, OutMsgs, OutBytes atomic.Int64 }

// Add adds the traffic of one connection.
func (t *Traffic) Add(inMsgs, inBytes, outMsgs, outBytes int64) {
	t.InMsgs.Add(inMsgs)
	t.InBytes.Add(inBytes)
	t.OutMsgs.Add(outMsgs)
	t.OutBytes.Add(outBytes)
}

// Edges tells which ledgers a server's accounts need.
type Edges struct {
	Accepts  bool // leaf nodes may connect
	Isolated bool // no leaf node may learn of the others' interest
	Reserved bool // some hub must not learn of the leaf nodes' interest
}

// source is the interest of the leaf nodes of one cluster.
type source struct {
	interest.Source
	users int
}

// NewLeaves returns the state for one account.
func NewLeaves(e Edges) *Leaves {
	v := &Leaves{sources: make(map[string]*source), edges: make(map[sublist.Sink]*edge)}
	if e.Reserved {
		v.Here = new(interest.Ledger)
	}
	if e.Accepts {
		v.Center = new(interest.Ledger)
		if !e.Isolated {
			v.Down = &interest.Ledger{Shared: true}
		}
	}
	v.Loop = LoopPrefix + rand.Text()
	v.change(v.Loop, "", 1)
	return v
}

// Admit adds a leaf node on this server. It returns false if the limit is reached. replaces: the leaf node takes the
// place of one that is still counted.
func (a *Account) Admit(replaces bool) bool {
	others := a.Leaves.Joined.Add(1) - 1
	if replaces {
		others--
	}
	if Full(a.Limits().MaxLeafNodes, others) {
		a.Leaves.Joined.Add(-1)
		return false
	}
	return true
}

// Join returns the interest of a cluster's leaf nodes, as Down counts it, until Part.
func (v *Leaves) Join(cluster string) *interest.Source {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.sources[cluster]
	if s == nil {
		s = new(source)
		v.sources[cluster] = s
	}
	s.users++
	return &s.Source
}

// Part undoes Join, once the interest has been removed.
func (v *Leaves) Part(cluster string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.sources[cluster]
	if s.users--; s.users == 0 {
		delete(v.sources, cluster)
	}
}

// change counts interest on this server.
func (v *Leaves) change(subj, queue string, delta int32) {
	if v == nil {
		return
	}
	v.Up.Change(subj, queue, delta)
	if v.Here != nil {
		v.Here.Change(subj, queue, delta)
	}
	v.changeDown(subj, queue, delta)
}

// changeDown counts interest other than that of leaf nodes.
func (v *Leaves) changeDown(subj, queue string, delta int32) {
	if v.Center != nil {
		v.Center.Change(subj, queue, delta)
	}
	if v.Down != nil {
		v.Down.Change(subj, queue, delta)
	}
}

// Await asks leaf nodes to send messages for subj here, or with delta -1 no longer to do so. Call Tell afterwards.
func (a *Account) Await(subj string, delta int32) {
	if a.Leaves != nil {
		a.Leaves.changeDown(subj, "", delta)
	}
}

// EdgeAnswers reports whether a leaf node or hub of this cluster serves a call of a's JetStream API.
func EdgeAnswers(a *Account, call []byte) bool {
	serves := func(s *sublist.Sub) bool { return s.Kind.Falls() && strings.HasPrefix(s.Subject(), "$JS.API.") }
	var found sublist.Result
	a.Subs.Match(call, &found)
	return slices.ContainsFunc(found.Edges, serves) || slices.ContainsFunc(found.Peers, serves) || a.Subs.Below([]byte("$JS.API"), serves)
}

// remap counts the source subjects of mappings.
func (v *Leaves) remap(old, now *mapping.Table) {
	if v == nil {
		return
	}
	for _, subj := range now.Sources() {
		v.change(subj, "", 1)
	}
	for _, subj := range old.Sources() {
		v.change(subj, "", -1)
	}
}

// counter counts another server's interest in every ledger in which it is announced.
type counter struct {
	*Account
	kind   forward.Kind
	source *interest.Source
	// cluster is the cluster of the leaf nodes, as announced to the other servers of this cluster, after Origin; "" =
	// none.
	cluster string
}

// Counter returns the counter for a server of this kind, or for one cluster of leaf nodes. It is nil if the interest is
// not announced.
func (a *Account) Counter(kind forward.Kind, cluster string, leaf *interest.Source) sublist.Counter {
	if a.Leaves == nil && (a.Clusters == nil || kind != forward.Route && kind != forward.Distant) {
		return nil
	}
	return &counter{Account: a, kind: kind, source: leaf, cluster: string(interest.Origin) + cluster}
}

// Change implements sublist.Counter.
func (c *counter) Change(subj, queue string, delta int32) {
	direct := c.kind == forward.Leaf
	if c.Clusters != nil && (direct || c.kind == forward.Route || c.kind == forward.Distant) {
		if direct && delta > 0 {
			c.Clusters.Recent.note(subj)
		}
		c.Clusters.Interest.Change(subj, queue, delta)
	}
	if direct && c.Interest != nil {
		c.Interest.Change(subj+c.cluster, queue, delta)
	}
	v := c.Leaves
	if v == nil {
		return
	}
	if direct {
		v.Up.Change(subj, queue, delta)
	}
	switch {
	case c.source == nil:
		v.changeDown(subj, queue, delta)
	case v.Down != nil:
		v.Down.ChangeOf(c.source, subj, queue, delta)
	}
}
