package broker

import (
	"math"
	"time"

	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/wire"
)

// chosen is a server that receives the message for one member of each of some groups.
type chosen struct {
	sub    *sublist.Sub // one of its queue subscriptions
	queues []string
}

// pick delivers the message in p.one to one of members, which are on this server.
func (p *Publisher) pick(members []*sublist.Sub) int {
	n := uint64(len(members))
	switch n {
	case 0:
		return 0
	case 1:
		return p.give(members[0])
	}
	return p.pickFrom(members, (p.next()>>32)*n>>32)
}

// pickFrom starts with the member at, and continues until one accepts the message.
func (p *Publisher) pickFrom(members []*sublist.Sub, at uint64) int {
	for range members {
		s := members[at]
		if p.give(s) > 0 {
			return 1
		}
		if at++; at == uint64(len(members)) {
			at = 0
		}
	}
	return 0
}

// choose selects one member of g, with equal chances for all members on all servers of the cluster. A member on this
// server gets the message now; another server is recorded for deliverPeers. Leaf nodes and the hub are only used if
// there is no member in this cluster, and other clusters after that.
func (p *Publisher) choose(g *sublist.Group) int {
	if len(g.Peers) == 0 || !p.spreads() {
		n := p.chooseHere(g)
		if n == 0 && !p.hasEdge(g) && len(g.Beyond) > 0 && forward.Reaches(p.Kind, forward.Gateway) {
			p.note(nearest(g.Beyond), g.Name)
		}
		return n
	}
	at := int((p.next() >> 32) * uint64(g.Weight) >> 32)
	if at < len(g.Subs) && p.pickFrom(g.Subs, uint64(at)) > 0 {
		return 1
	}
	at -= len(g.Subs)
	if at < 0 { // no member here accepts it
		at = int((p.next() >> 32) * uint64(g.Weight-len(g.Subs)) >> 32)
	}
	for _, s := range g.Peers {
		if at -= s.Weight(); at < 0 {
			p.note(s, g.Name)
			return 0
		}
	}
	return 0
}

// chooseHere is choose without other servers of the cluster and other clusters.
func (p *Publisher) chooseHere(g *sublist.Group) int {
	n := p.pick(g.Subs)
	if n == 0 {
		if s := p.edge(g); s != nil {
			p.note(s, g.Name)
		}
	}
	return n
}

// hasEdge reports whether this publisher reaches members of g, which may be nil, on leaf nodes or the hub.
func (p *Publisher) hasEdge(g *sublist.Group) bool {
	if g == nil {
		return false
	}
	for _, s := range g.Edges {
		if p.reaches(s) {
			return true
		}
	}
	return false
}

// edge selects a leaf node or hub with members of g, weighted by their number; nil if there is none.
func (p *Publisher) edge(g *sublist.Group) *sublist.Sub {
	sum := 0
	for _, s := range g.Edges {
		if p.reaches(s) {
			sum += s.Weight()
		}
	}
	if sum == 0 {
		return nil
	}
	at := int((p.next() >> 32) * uint64(sum) >> 32)
	for _, s := range g.Edges {
		if !p.reaches(s) {
			continue
		}
		if at -= s.Weight(); at < 0 {
			return s
		}
	}
	return nil
}

// nearest is the cluster with the shortest round trip.
func nearest(clusters []*sublist.Sub) *sublist.Sub {
	best, way := clusters[0], time.Duration(math.MaxInt64)
	for _, s := range clusters {
		if far, ok := s.Sink.(sublist.FarSink); ok && far.Distance() < way {
			best, way = s, far.Distance()
		}
	}
	return best
}

// giveQueues delivers the message in p.one to the server of s, for one member of each of queues.
func (p *Publisher) giveQueues(s *sublist.Sub, queues []string) bool {
	sink, ok := s.Sink.(sublist.PeerSink)
	if ok && p.trace != nil {
		return p.trace.send(p, s, func(m *wire.Msg) bool { return sink.DeliverQueues(m, s, queues, &p.Batch) })
	}
	return ok && sink.DeliverQueues(&p.forServers()[0], s, queues, &p.Batch)
}

// giveGroup is giveQueues for g only: plain subscribers there already have the message.
func (p *Publisher) giveGroup(s *sublist.Sub, g *sublist.Group) bool {
	sink, ok := s.Sink.(sublist.GroupSink)
	if ok && p.trace != nil {
		return p.trace.send(p, s, func(m *wire.Msg) bool { return sink.DeliverGroups(m, s, []string{g.Name}, &p.Batch) })
	}
	return ok && sink.DeliverGroups(&p.forServers()[0], s, []string{g.Name}, &p.Batch)
}

// note adds a queue group to those for which the server of s receives the message.
func (p *Publisher) note(s *sublist.Sub, queue string) {
	for i := range p.chosen {
		if c := &p.chosen[i]; c.sub.Sink == s.Sink {
			c.queues = append(c.queues, queue)
			return
		}
	}
	if n := len(p.chosen); n < cap(p.chosen) { // reuse the memory of an earlier one
		p.chosen = p.chosen[:n+1]
		p.chosen[n].sub = s
		p.chosen[n].queues = append(p.chosen[n].queues[:0], queue)
		return
	}
	p.chosen = append(p.chosen, chosen{sub: s, queues: []string{queue}})
}

// deliverPeers sends the message in p.one to every interested server, once for all its subscribers.
func (p *Publisher) deliverPeers(hit *sublist.Hit) (delivered int) {
	peers, beyond := p.elsewhere(hit)
	for _, list := range [2][]*sublist.Sub{peers, beyond} {
		for _, s := range list {
			if !p.isChosen(s) {
				delivered += p.give(s)
			}
		}
	}
	for _, s := range hit.Edges {
		if p.reaches(s) && !p.isChosen(s) {
			delivered += p.give(s)
		}
	}
	for i := range p.chosen {
		c := &p.chosen[i]
		if p.giveQueues(c.sub, c.queues) {
			delivered += len(c.queues)
			continue
		}
		for _, queue := range c.queues {
			delivered += p.offer(hit, queue, c.sub.Sink)
		}
	}
	p.forgetChosen()
	return delivered
}

func (p *Publisher) isChosen(s *sublist.Sub) bool {
	for i := range p.chosen {
		if p.chosen[i].sub.Sink == s.Sink {
			return true
		}
	}
	return false
}

// offer delivers the message in p.one to another member of queue, on this server or on one other than not, because the
// first choice did not accept it.
func (p *Publisher) offer(hit *sublist.Hit, queue string, not sublist.Sink) int {
	g := hit.Group(queue)
	if g == nil {
		return 0
	}
	if p.pick(g.Subs) > 0 {
		return 1
	}
	if p.offerPeers(hit, g, not) > 0 {
		return 1
	}
	for _, s := range g.Edges {
		if s.Sink != not && p.reaches(s) && p.offerTo(s, hit, g) {
			return 1
		}
	}
	if !forward.Reaches(p.Kind, forward.Gateway) {
		return 0
	}
	for _, s := range g.Beyond {
		if s.Sink != not && p.offerTo(s, hit, g) {
			return 1
		}
	}
	return 0
}

// offerPeers looks for another server with a member of g.
func (p *Publisher) offerPeers(hit *sublist.Hit, g *sublist.Group, not sublist.Sink) int {
	for _, s := range g.Peers {
		if s.Sink != not && p.offerTo(s, hit, g) {
			return 1
		}
	}
	return 0
}

// offerTo offers the message in p.one to the members of g on the server of s. If possible and necessary, only they
// receive it: if the server has plain subscriptions, it has already received the message for them, and a message from
// another server was not meant for plain subscriptions that were made later.
func (p *Publisher) offerTo(s *sublist.Sub, hit *sublist.Hit, g *sublist.Group) bool {
	has := hasSink(hit.Peers, s.Sink) || hasSink(hit.Beyond, s.Sink) || hasSink(hit.Edges, s.Sink) || p.isChosen(s)
	if has || forward.Reroutes(p.Kind) {
		if p.giveGroup(s, g) {
			return true
		}
	}
	if has {
		return false
	}
	if !p.giveQueues(s, []string{g.Name}) {
		return false
	}
	p.note(s, g.Name) // it already has the message for the next group
	return true
}

// forgetChosen resets the choices after a message. The lists of queues keep their memory.
func (p *Publisher) forgetChosen() {
	for i := range p.chosen {
		p.chosen[i].sub = nil // the subscription may end
	}
	p.chosen = p.chosen[:0]
}

func hasSink(subs []*sublist.Sub, sink sublist.Sink) bool {
	for _, s := range subs {
		if s.Sink == sink {
			return true
		}
	}
	return false
}

// PublishQueues delivers a message of another server: to the plain subscribers here, and to one member here of each
// group in queues, which that server has chosen. It returns how many accepted it.
func (p *Publisher) PublishQueues(m *wire.Msg, hit *sublist.Hit, queues [][]byte) (delivered int) {
	if mayWait(m) && p.hold(m, hit) {
		return 1
	}
	p.Settle()
	p.one[0] = *m
	for _, s := range hit.Plain {
		delivered += p.give(s)
	}
	delivered += p.cross(hit.Across)
	if p.spreads() { // it comes from another cluster
		for _, queue := range queues {
			if g := hit.GroupBytes(queue); g != nil {
				delivered += p.choose(g)
			}
		}
		return delivered + p.deliverPeers(hit)
	}
	// Leaf nodes receive the message once for all groups, before it is passed on to other servers.
	for _, queue := range queues {
		if g := hit.GroupBytes(queue); p.hasEdge(g) {
			delivered += p.chooseHere(g)
		}
	}
	if len(hit.Edges) > 0 || len(p.chosen) > 0 {
		delivered += p.deliverPeers(hit)
	}
	for _, queue := range queues {
		if !p.hasEdge(hit.GroupBytes(queue)) {
			delivered += p.publishGroup(hit, queue, true)
		}
	}
	p.forgetChosen()
	return delivered
}

// PublishAnew delivers a message of another server whose subject was changed by a mapping here: that server could not
// choose the queue groups.
func (p *Publisher) PublishAnew(m *wire.Msg, hit *sublist.Hit) (delivered int) {
	p.Settle()
	p.one[0] = *m
	for _, s := range hit.Plain {
		delivered += p.give(s)
	}
	delivered += p.cross(hit.Across)
	for i := range hit.Groups {
		delivered += p.choose(&hit.Groups[i])
	}
	return delivered + p.deliverPeers(hit)
}

// PublishGroups is PublishQueues without the plain subscribers: another server passes on a message for a group that no
// longer has a member there.
func (p *Publisher) PublishGroups(m *wire.Msg, hit *sublist.Hit, queues [][]byte) (delivered int) {
	p.Settle()
	p.one[0] = *m
	for _, queue := range queues {
		delivered += p.publishGroup(hit, queue, false)
	}
	p.forgetChosen()
	return delivered
}

// publishGroup delivers the message in p.one to a member of queue here, or passes it on. With back, it returns to the
// server that sent it, if that server has the only members, and did not pass the message on itself. This prevents it
// from going back and forth.
func (p *Publisher) publishGroup(hit *sublist.Hit, queue []byte, back bool) int {
	g := hit.GroupBytes(queue)
	if g == nil {
		return 0
	}
	n := p.pick(g.Subs)
	if n > 0 || !forward.Reroutes(p.Kind) {
		return n
	}
	if n = p.offerPeers(hit, g, p.Origin); n > 0 || !back {
		return n
	}
	for _, s := range g.Peers {
		if s.Sink != p.Origin {
			continue
		}
		if p.giveGroup(s, g) {
			return 1
		}
	}
	return 0
}
