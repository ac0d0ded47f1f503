package sublist

import (
	"dunlin/internal/core/forward"
	"dunlin/internal/proto/subject"
)

// Group is a queue group among the matches.
type Group struct {
	Name  string
	Subs  []*Sub // members on this server
	Peers []*Sub // members on other servers
	// Beyond are other clusters with members.
	Beyond []*Sub
	// Edges are leaf nodes and hubs with members, and servers of the cluster whose leaf nodes have members.
	Edges []*Sub
	// Weight is the number of members on all servers of the cluster.
	Weight int
}

// Result is what a subject matches. It belongs to one goroutine; Match fills it again and reuses its memory.
type Result struct {
	Plain []*Sub
	// Peers are the other servers with plain subscriptions: one Sub for each, since a message is sent to a server only
	// once.
	Peers []*Sub
	// Beyond are the other clusters with plain subscriptions, also one Sub for each.
	Beyond []*Sub
	// Edges are the leaf nodes and hubs with plain subscriptions, also one Sub for each.
	Edges []*Sub
	// Return leads back to the cluster that waits for a reply: only that cluster gets the message.
	Return *Sub
	// Across are service imports, which lead to other accounts.
	Across []*Sub
	Groups []Group
	// byName finds a group if there are many.
	byName map[string]int
}

// groupsLinear is up to how many groups are searched linearly.
const groupsLinear = 8

// Empty reports whether nothing matched.
func (r *Result) Empty() bool {
	return len(r.Plain) == 0 && len(r.Peers) == 0 && len(r.Beyond) == 0 && len(r.Edges) == 0 && len(r.Across) == 0 &&
		len(r.Groups) == 0 && r.Return == nil
}

// Group returns the queue group with that name, nil if it is not among the matches.
func (r *Result) Group(name string) *Group {
	for i := range r.Groups {
		if r.Groups[i].Name == name {
			return &r.Groups[i]
		}
	}
	return nil
}

// GroupBytes is Group for a name in a buffer.
func (r *Result) GroupBytes(name []byte) *Group { return r.Group(bytesToString(name)) }

// size is the number of subscriptions.
func (r *Result) size() int {
	n := len(r.Plain) + len(r.Peers) + len(r.Beyond) + len(r.Edges) + len(r.Across)
	for i := range r.Groups {
		n += len(r.Groups[i].Subs) + len(r.Groups[i].Peers) + len(r.Groups[i].Beyond) + len(r.Groups[i].Edges)
	}
	return n
}

func (r *Result) reset() {
	clear(r.Plain) // release subscriptions that have ended
	r.Plain = r.Plain[:0]
	clear(r.Peers)
	r.Peers = r.Peers[:0]
	clear(r.Beyond)
	r.Beyond, r.Return = r.Beyond[:0], nil
	clear(r.Edges)
	r.Edges = r.Edges[:0]
	clear(r.Across)
	r.Across = r.Across[:0]
	for i := range r.Groups {
		r.Groups[i].reset()
	}
	r.Groups = r.Groups[:0]
	clear(r.byName)
}

func (g *Group) reset() {
	clear(g.Subs)
	clear(g.Peers)
	clear(g.Beyond)
	clear(g.Edges)
	g.Subs, g.Peers, g.Beyond, g.Edges, g.Weight = g.Subs[:0], g.Peers[:0], g.Beyond[:0], g.Edges[:0], 0
}

func (r *Result) addChain(s *Sub) {
	for ; s != nil; s = s.next.Load() {
		switch {
		case s.IsQueue():
			r.addQueue(s)
		case s.Kind.Crosses():
			r.Across = append(r.Across, s)
		case s.Kind.Local():
			r.Plain = append(r.Plain, s)
		case s.Kind == forward.Gateway:
			r.Beyond = addPeer(r.Beyond, s)
		case s.Kind == forward.Return:
			if r.Return == nil { // the newest is first; an older requester may have left
				r.Return = s
			}
		case s.Kind.Edge():
			r.Edges = addPeer(r.Edges, s)
		default:
			r.Peers = addPeer(r.Peers, s)
		}
	}
}

// addPeer adds s unless its server or cluster is already in list, which is short.
func addPeer(list []*Sub, s *Sub) []*Sub {
	for _, other := range list {
		if other.Sink == s.Sink {
			return list
		}
	}
	return append(list, s)
}

func (r *Result) addQueue(s *Sub) {
	name := s.Queue()
	at := -1
	if len(r.Groups) <= groupsLinear {
		for i := range r.Groups {
			if r.Groups[i].Name == name {
				at = i
				break
			}
		}
	} else {
		if len(r.byName) == 0 {
			if r.byName == nil {
				r.byName = make(map[string]int)
			}
			for i := range r.Groups {
				r.byName[r.Groups[i].Name] = i
			}
		}
		if i, ok := r.byName[name]; ok {
			at = i
		}
	}
	if at < 0 {
		at = len(r.Groups)
		if at < cap(r.Groups) { // reuse the memory of an earlier group
			r.Groups = r.Groups[:at+1]
			r.Groups[at].Name = name
			r.Groups[at].reset()
		} else {
			r.Groups = append(r.Groups, Group{Name: name})
		}
		if len(r.byName) > 0 { // otherwise it is filled on first use, including this one
			r.byName[name] = at
		}
	}
	g := &r.Groups[at]
	switch {
	case s.Kind == forward.Gateway:
		g.Beyond = addPeer(g.Beyond, s)
		return
	case s.Kind.Falls():
		g.Edges = append(g.Edges, s)
		return
	}
	g.Weight += s.Weight()
	if s.Kind.Local() {
		g.Subs = append(g.Subs, s)
	} else {
		g.Peers = append(g.Peers, s)
	}
}

// HasLiteral reports whether there is a subscription to exactly subj in the given queue group, or without a group if
// queue is empty. Subscriptions with wildcards do not count, nor do the return paths of replies.
func (t *Table) HasLiteral(subj, queue string) bool {
	name := []byte(subj)
	for s := (*Sub)(t.literals.Find(uint32(Hash(name)), name)); s != nil; s = s.next.Load() {
		if s.Queue() == queue && s.Kind != forward.Return {
			return true
		}
	}
	return false
}

// Below calls fn for the subscriptions to prefix followed by ".*" or ".>", until it returns true, and reports whether it
// did. Unlike a match, it finds no subscription with an earlier wildcard.
func (t *Table) Below(prefix []byte, fn func(*Sub) bool) bool {
	n := t.wild.find(bytesToString(prefix))
	if n == nil {
		return false
	}
	for _, last := range [...]*node{n.any.Load(), n.rest.Load()} {
		if last == nil {
			continue
		}
		for s := last.subs.Load(); s != nil; s = s.next.Load() {
			if fn(s) {
				return true
			}
		}
	}
	return false
}

// Match fills r with the subscriptions that match subj. None matches a subject with an empty token.
func (t *Table) Match(subj []byte, r *Result) { t.match(subj, Hash(subj), r) }

func (t *Table) match(subj []byte, hash uint64, r *Result) {
	r.reset()
	if head := t.literals.Find(uint32(hash), subj); head != nil {
		r.addChain((*Sub)(head))
	}
	if t.wildSubs.Load() != 0 && !subject.HasEmptyToken(subj) {
		t.wild.match(subj, r)
	}
}

// match adds the subscriptions below n that match the tokens of subj.
func (n *node) match(subj []byte, r *Result) {
	for {
		if rest := n.rest.Load(); rest != nil {
			r.addChain(rest.subs.Load())
		}
		token, tail, more := subject.Next(subj)
		lit := n.children.Find(uint32(Hash(token)), token)
		any := n.any.Load()
		switch {
		case !more:
			if lit != nil {
				r.addChain(lit.subs.Load())
			}
			if any != nil {
				r.addChain(any.subs.Load())
			}
			return
		case lit == nil && any == nil:
			return
		case lit == nil:
			n = any
		case any == nil:
			n = lit
		default:
			any.match(tail, r)
			n = lit
		}
		subj = tail
	}
}
