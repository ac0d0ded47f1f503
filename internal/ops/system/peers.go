package system

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/balance"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/sysapi"
)

// lostAfter is how long a silent server still counts.
const lostAfter = 6 * statszEvery

// peersMax limits the number of known servers; anything that sends a name counts as one.
const peersMax = 10_000

// peers are the other servers that use the system account.
type peers struct {
	mu   sync.Mutex
	byID map[string]*peer
	// limited are the accounts whose connections are counted across all servers, with the subscriptions to the other
	// servers' counts.
	limited map[*account.Account]*local.Subscription
}

type peer struct {
	name    string
	heard   time.Time
	streams bool             // it is a nats-server that stores streams
	conns   map[string]int64 // by account

	evensOut bool // it balances clients in its cluster, and this is how many it had when it said so
	cluster  string
	clients  int
	full     bool // it accepts no more clients
}

// followServers subscribes to what other servers publish about themselves.
func (s *System) followServers() {
	s.events.Subscribe("$SYS.SERVER.*.STATSZ", "", func(m *local.Msg) {
		var e sysapi.StatszEvent
		if json.Unmarshal(m.Payload, &e) != nil || e.Server == nil {
			return
		}
		s.hear(e.Server.ID)
		s.past.note(e.Server.ID, e.Server.Name, &e.Stats)
		if s.noteFigures(&e) {
			s.Host.StreamsAt(e.Server.Name, e.Server.Domain)
		}
	})
	for _, what := range []string{"SHUTDOWN", "LAMEDUCK"} {
		s.events.Subscribe("$SYS.SERVER.*."+what, "", func(m *local.Msg) { s.Gone(strings.Split(m.Subject, ".")[2]) })
	}
	s.events.Subscribe(s.connsInbox(), "", s.countConns)
}

// connsInbox is the subject for answers about the number of an account's connections on other servers.
func (s *System) connsInbox() string { return "$SYS._INBOX_." + s.id }

// hear records that a server is alive. A new server gets an announcement of this one, and is asked for its figures.
func (s *System) hear(id string) {
	if id == "" || id == s.id {
		return
	}
	p := &s.peers
	p.mu.Lock()
	known := p.byID[id]
	if known != nil {
		known.heard = time.Now()
		p.mu.Unlock()
		return
	}
	full := len(p.byID) >= peersMax
	if !full {
		p.byID[id] = &peer{heard: time.Now(), conns: make(map[string]int64)}
	}
	p.mu.Unlock()
	if !full {
		s.Greet()
		s.compareClaims()
	}
}

// askAll asks about all accounts with a limited number of connections.
func (s *System) askAll() {
	s.peers.mu.Lock()
	limited := slices.Collect(maps.Keys(s.peers.limited))
	s.peers.mu.Unlock()
	for _, a := range limited {
		s.askConns(a)
	}
}

// askConns asks all servers how many connections of acc they have.
func (s *System) askConns(acc *account.Account) {
	s.send(s.events, "$SYS.REQ.ACCOUNT."+acc.Name+".CONNS", s.connsInbox(), func(i *sysapi.ServerInfo) any {
		return &sysapi.ConnsRequest{Server: i, Account: acc.Name}
	})
}

// Servers is the number of servers, including this one.
func (s *System) Servers() int {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	return len(s.peers.byID) + 1
}

// noteFigures records a server's figures, and reports whether it is a nats-server that stores streams.
func (s *System) noteFigures(e *sysapi.StatszEvent) bool {
	of := e.Server
	keeps := of.Flags&sysapi.CanSnapshot != 0
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	if p := s.peers.byID[of.ID]; p != nil {
		p.streams, p.name = keeps, of.Name
		p.evensOut, p.cluster, p.clients, p.full = e.Stats.EvensOut, of.Cluster, max(0, e.Stats.Connections), e.Stats.NearlyFull
	}
	return keeps
}

// BalancingPeers returns the other servers of a cluster that balance clients.
func (s *System) BalancingPeers(cluster string) (list []balance.Server) {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	for id, p := range s.peers.byID {
		if p.evensOut && p.cluster == cluster {
			list = append(list, balance.Server{ID: id, Clients: p.clients, Full: p.full})
		}
	}
	return list
}

// OthersKeepStreams reports whether there is a nats-server that stores streams.
func (s *System) OthersKeepStreams() bool {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	for _, p := range s.peers.byID {
		if p.streams {
			return true
		}
	}
	return false
}

// Gone forgets a server.
func (s *System) Gone(id string) {
	s.past.gone(id)
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	s.forget(id)
}

// forget is Gone for a caller that holds the lock.
func (s *System) forget(id string) {
	gone := s.peers.byID[id]
	if gone == nil {
		return
	}
	delete(s.peers.byID, id)
	for a := range s.peers.limited {
		if gone.conns[a.Name] != 0 {
			a.SetElsewhere(s.elsewhere(a.Name, nil))
		}
	}
}

// sweep forgets servers that have disappeared without notice.
func (s *System) sweep(now time.Time) {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	for id, p := range s.peers.byID {
		if now.Sub(p.heard) > lostAfter {
			s.forget(id)
		}
	}
}

// elsewhere is the sum of an account's connections on some or all other servers. The caller holds the lock.
func (s *System) elsewhere(acc string, which func(id string) bool) (n int64) {
	for id, p := range s.peers.byID {
		if which == nil || which(id) {
			n += p.conns[acc]
		}
	}
	return n
}

// Limits starts to follow the connections on other servers for accounts that now have a limit, and stops for others. It
// is called after each change of the accounts, never concurrently.
func (s *System) Limits() {
	p := &s.peers
	p.mu.Lock()
	gone := maps.Clone(p.limited)
	p.mu.Unlock()
	var limited, fresh []*account.Account
	for _, a := range s.Host.Accounts() {
		subj := accountSubject(a.Name, "SERVER.CONNS")
		if a.Limits().MaxConnections == 0 || !subject.ValidLiteral(subj) {
			continue
		}
		limited = append(limited, a)
		if gone[a] != nil {
			delete(gone, a)
			continue
		}
		sub := s.events.Subscribe(subj, "", s.countConns)
		p.mu.Lock()
		p.limited[a] = sub
		p.mu.Unlock()
		fresh = append(fresh, a)
	}
	for a, sub := range gone {
		sub.Unsubscribe()
		p.mu.Lock()
		delete(p.limited, a)
		p.mu.Unlock()
		a.SetElsewhere(0)
	}
	if s.Servers() > 1 {
		for _, a := range fresh {
			s.askConns(a)
		}
	}
	for _, a := range limited {
		s.enforce(a)
	}
}

// LimitOf is Limits for one account that has changed.
func (s *System) LimitOf(a *account.Account) {
	p := &s.peers
	subj := accountSubject(a.Name, "SERVER.CONNS")
	limited := a.Limits().MaxConnections != 0 && subject.ValidLiteral(subj)
	p.mu.Lock()
	sub := p.limited[a]
	if !limited {
		delete(p.limited, a)
	}
	p.mu.Unlock()
	switch {
	case limited && sub == nil:
		sub = s.events.Subscribe(subj, "", s.countConns)
		p.mu.Lock()
		p.limited[a] = sub
		p.mu.Unlock()
		if s.Servers() > 1 {
			s.askConns(a)
		}
	case !limited && sub != nil:
		sub.Unsubscribe()
		a.SetElsewhere(0)
	}
	if limited {
		s.enforce(a)
	}
}

// countConns records how many connections of an account another server has.
func (s *System) countConns(m *local.Msg) {
	var e struct {
		Server  sysapi.ServerInfo `json:"server"`
		Account string            `json:"acc"`
		Conns   int64             `json:"conns"`
	}
	if json.Unmarshal(m.Payload, &e) != nil || e.Server.ID == s.id || e.Conns < 0 || e.Account == "" {
		return
	}
	s.hear(e.Server.ID)
	acc := s.Host.Account(e.Account)
	p := &s.peers
	p.mu.Lock()
	from := p.byID[e.Server.ID]
	counted := from != nil && acc != nil && p.limited[acc] != nil
	if counted {
		from.conns[e.Account] = e.Conns
		acc.SetElsewhere(s.elsewhere(e.Account, nil))
	}
	p.mu.Unlock()
	if counted {
		s.enforce(acc)
	}
}

// enforce closes clients of acc if there are too many across all servers, because some were accepted at the same time.
// Servers with a smaller id keep theirs, so exactly the surplus is closed.
func (s *System) enforce(acc *account.Account) {
	if !acc.Crowded() {
		return
	}
	s.peers.mu.Lock()
	before := s.elsewhere(acc.Name, func(id string) bool { return id < s.id })
	s.peers.mu.Unlock()
	s.Host.Evict(acc, before)
}
