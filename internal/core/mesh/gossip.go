package mesh

import (
	"slices"
	"time"
)

// arrived announces a server to the others when its first pool connection is registered. A pinned account's
// connection is announced to nats-servers: they open theirs only if it is announced or configured.
//
// A server that another one has announced (GossipDisabled) is left to that one. But if two servers join at the
// same time at different places, neither of those that announce them may know both. So they are announced
// again a little later, when most servers know them and ignore it.
func (m *Mesh) arrived(s *server, c *conn) {
	mode := c.info.GossipMode
	if c.dialed {
		mode = c.gossip
	}
	switch {
	case c.slot.Account != "":
		if mode != GossipDisabled || s.told && !s.introduce.set {
			m.introduceAccount(s, c)
		}
	case s.told:
	case mode == GossipDisabled:
		s.told, s.introduce = true, m.in(introduceWait)
	default:
		s.told = true
		m.introduce(s, c)
	}
}

// introduce forwards the INFO of a server to all others. Servers that this side dials by configuration may belong to
// another part of the cluster, so they are asked to pass it on.
func (m *Mesh) introduce(s *server, about *conn) {
	s.introduce = plan{}
	if s.said == "" || s.leaving || m.lameDuck {
		return
	}
	var usual, bridge []ConnID
	for _, other := range m.servers {
		if other == s || other.peer.ID == s.toldBy {
			continue
		}
		if to := other.talk(); to != nil && other.leading && m.configured(other) {
			bridge = append(bridge, to.id)
		} else if to != nil {
			usual = append(usual, to.id)
		}
	}
	f := Forward{To: usual, About: about.id, IP: s.peer.IP, Cluster: m.cluster, GossipMode: GossipDisabled}
	if len(usual) > 0 {
		m.emit(f)
	}
	if len(bridge) > 0 {
		f.To, f.GossipMode = bridge, GossipOverride
		m.emit(f)
	}
}

// introduceLate announces a server that was left to others at first.
func (m *Mesh) introduceLate(s *server) {
	m.introduce(s, s.talk())
	for _, c := range s.conns {
		if c.slot.Account != "" {
			m.introduceAccount(s, c)
		}
	}
}

func (m *Mesh) introduceAccount(s *server, about *conn) {
	if s.said == "" || s.leaving || m.lameDuck {
		return
	}
	var to []ConnID
	for _, other := range m.servers {
		if c := other.conn(about.slot); other != s && c != nil && other.peer.Dunlin == "" {
			to = append(to, c.id)
		}
	}
	if len(to) > 0 {
		m.emit(Forward{To: to, About: about.id, Account: about.slot.Account, IP: s.peer.IP, Cluster: m.cluster, GossipMode: GossipDisabled})
	}
}

// talk returns the connection for announcements and changes: index 0 of the pool, or another one while that is missing.
func (s *server) talk() *conn {
	if c := s.conn(Slot{}); c != nil {
		return c
	}
	for _, c := range s.conns {
		if c.slot.Account == "" {
			return c
		}
	}
	if len(s.conns) > 0 {
		return s.conns[0]
	}
	return nil
}

func (m *Mesh) configured(s *server) bool {
	for _, t := range m.targets {
		if t.explicit && (t.peer == s.peer.ID || s.at(t.addr)) {
			return true
		}
	}
	return false
}

// gossip handles the INFO of a server that another one is connected to.
func (m *Mesh) gossip(from string, info *Info) {
	if s := m.byID[info.ID]; s != nil && info.Account != "" {
		if o := s.opening(Slot{Account: info.Account}); o != nil && o.dialing == 0 && !o.refused && !m.lameDuck {
			m.open(s, o)
		}
		return
	}
	switch {
	case m.lameDuck || info.LameDuck || info.Gateway != "":
		return
	case info.ID == "" || len(info.ID) > textMax || info.ID == m.self.ID || m.byID[info.ID] != nil:
		return
	}
	addr := dialAddr(info.IP)
	if slices.ContainsFunc(m.servers, func(s *server) bool { return s.at(addr) }) {
		return // it replaces a server there whose end was not noticed yet
	}
	t := m.learn(addr, info.ID)
	if t == nil || t.dialing != 0 {
		return
	}
	t.gossip, t.toldBy, t.told = info.GossipMode, from, info.ID
	switch {
	case t.fails == 0: // never tried, or not since it was connected
		m.try(t)
	case !t.explicit && t.next.at.Sub(m.now) > retryEvery: // another server has just seen it
		t.next = m.in(retryEvery)
	}
}

// update handles a later INFO of a connected server.
func (m *Mesh) update(c *conn, info *Info) {
	s := m.byID[c.server]
	if info.AccAddReqID != "" {
		if info.Account != "" && len(info.AccAddReqID) <= textMax {
			answer := m.ownInfo(c)
			answer.AccAddReqID, answer.Account, answer.PoolIdx, answer.GossipMode = info.AccAddReqID, "", 0, 0
			m.emit(Send{Conn: c.id, Info: answer})
			m.pinnedElsewhere(s, info.Account)
		}
		return
	}
	b := bounded(*info)
	s.urls, s.ws, s.mqtt, s.leafURLs = b.ConnectURLs, b.WSConnectURLs, b.MQTTURLs, b.LeafURLs
	s.leaving, s.coreOnly = s.leaving || info.LameDuck, info.CoreOnly
	if s.shares != info.Replicates {
		s.shares = info.Replicates
		defer m.share(s) // may close c
	}
	if b.IP != "" && s.peer.IP != b.IP {
		s.peer.IP, s.said = b.IP, dialAddr(b.IP)
		c.info.IP = b.IP
	}
}

// pinnedElsewhere handles a server that has pinned an account since it connected. If this server has not pinned it, it
// joins in for as long as the other one wants, so that nothing is lost while the servers of a cluster are reloaded one
// after the other.
func (m *Mesh) pinnedElsewhere(s *server, account string) {
	slot := Slot{Account: account}
	switch o := s.opening(slot); {
	case o != nil && o.dialing == 0 && o.refused: // before it was pinned there
		o.fails, o.refused = 0, false
		o.next = m.in(retryEvery)
	case o != nil || s.conn(slot) != nil || s.peer.Pool == 0:
	case !slices.Contains(m.opts.Accounts, account) && len(s.asked) < AccountsMax:
		s.asked = append(s.asked, account)
		o := &opening{slot: slot, next: m.in(takeOverAfter)}
		if s.leading {
			o.next = m.in(retryEvery) // not at once: a nats-server accepts no routes during a reload
		}
		s.openings = append(s.openings, o)
	}
}

// tellClients announces the list of client addresses if it has changed: this server's first, then those of other
// servers in the order of their arrival. The list is empty until another server has connected.
func (m *Mesh) tellClients() {
	m.tellLeafNodes()
	list := ClientURLs{}
	if !m.opts.NoAdvertise {
		known := m.told.URLs != nil || m.told.WS != nil || m.told.MQTT != nil
		for _, s := range m.servers {
			known = known || len(s.urls)+len(s.ws)+len(s.mqtt) > 0
		}
		if known {
			if !m.lameDuck {
				list.URLs = append(list.URLs, m.opts.ClientURLs...)
				list.WS = append(list.WS, m.opts.WSClientURLs...)
				list.MQTT = append(list.MQTT, m.opts.MQTTURLs...)
			}
			for _, s := range m.servers {
				if !s.leaving {
					list.URLs = appendNew(list.URLs, s.urls)
					list.WS = appendNew(list.WS, s.ws)
					list.MQTT = appendNew(list.MQTT, s.mqtt)
				}
			}
		}
	}
	if !slices.Equal(list.URLs, m.told.URLs) || !slices.Equal(list.WS, m.told.WS) || !slices.Equal(list.MQTT, m.told.MQTT) {
		m.told = list
		m.emit(ClientURLs{URLs: slices.Clone(list.URLs), WS: slices.Clone(list.WS), MQTT: slices.Clone(list.MQTT)})
	}
}

// tellLeafNodes does the same for the addresses at which leaf nodes reach the cluster.
func (m *Mesh) tellLeafNodes() {
	var list []string
	if !m.lameDuck {
		list = append(list, m.opts.LeafURLs...)
	}
	for _, s := range m.servers {
		if !s.leaving {
			list = appendNew(list, s.leafURLs)
		}
	}
	if !slices.Equal(list, m.toldLeaves) {
		m.toldLeaves = list
		m.emit(LeafURLs{URLs: slices.Clone(list)})
	}
}

func appendNew(list, more []string) []string {
	for _, x := range more {
		if !slices.Contains(list, x) {
			list = append(list, x)
		}
	}
	return list
}

// LameDuck stops dialing and notifies the other servers, so that they no longer send clients here.
func (m *Mesh) LameDuck(now time.Time) []Effect {
	m.now = now
	if m.lameDuck {
		return nil
	}
	m.lameDuck = true
	for _, t := range m.targets {
		t.next = plan{}
	}
	for _, s := range m.servers {
		s.introduce = plan{}
		for _, o := range s.openings {
			o.next = plan{}
		}
	}
	m.sayAgain()
	return m.done()
}

// sayAgain sends all others what has changed about this server.
func (m *Mesh) sayAgain() {
	m.changes++
	for _, s := range m.servers {
		m.sayTo(s)
	}
}

func (m *Mesh) sayTo(s *server) {
	if to := s.talk(); to != nil {
		info := m.ownInfo(to)
		info.PoolIdx, info.Account, info.GossipMode = 0, "", GossipDefault
		m.emit(Send{Conn: to.id, Info: info})
	}
}
