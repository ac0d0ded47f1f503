package system

import (
	"cmp"
	"math/rand/v2"
	"sync"

	"dunlin/internal/core/account"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/sysapi"
)

// Client is the client that an event is about.
type Client interface {
	// About is everything known about the client.
	About() sysapi.ClientInfo
	// Counts are the messages that the client has sent and received.
	Counts() (sent, received sysapi.MsgBytes)
}

// accountSubject is the subject of an event of an account.
func accountSubject(acc, what string) string { return "$SYS.ACCOUNT." + acc + "." + what }

// Connected reports that a client has logged in to acc.
func (s *System) Connected(c Client, acc *account.Account) {
	s.Changed(acc)
	subj := accountSubject(acc.Name, "CONNECT")
	if !s.wants(subj) {
		return
	}
	info := c.About()
	info.RTT, info.NameTag = 0, acc.Title()
	s.send(s.events, subj, "", func(i *sysapi.ServerInfo) any {
		return &sysapi.ConnectEvent{Event: event(sysapi.TypeConnect), Server: i, Client: info}
	})
}

// LeafConnected tells other clusters that acc has a leaf node, in addition to Connected.
func (s *System) LeafConnected(acc *account.Account) {
	if subj := accountSubject(acc.Name, "LEAFNODE.CONNECT"); s.wants(subj) {
		s.send(s.events, subj, "", func(i *sysapi.ServerInfo) any { return &sysapi.LeafConnectEvent{Server: i, Account: acc.Name} })
	}
}

// Disconnected reports that a client has left, which was in acc; nil if it never logged in.
func (s *System) Disconnected(c Client, acc *account.Account, why sysapi.CloseReason) {
	name := account.Global
	if acc != nil {
		s.Changed(acc)
		name = acc.Name
	}
	if subj := accountSubject(name, "DISCONNECT"); s.wants(subj) {
		s.tellEnd(s.events, subj, name, c, why.String())
	}
}

// Refused reports that a client could not log in, to the system account and to the client's current account, if it has
// one. reason is the reason of the service that has refused it, otherwise "".
func (s *System) Refused(c Client, acc *account.Account, why sysapi.CloseReason, reason string) {
	reason = cmp.Or(reason, why.String())
	if acc == nil {
		acc = s.Host.Account(account.Global)
	}
	if subj := "$SYS.SERVER." + s.id + ".CLIENT.AUTH.ERR"; s.wants(subj) {
		s.tellEnd(s.events, subj, acc.Name, c, reason)
	}
	const own = "$SYS.ACCOUNT.CLIENT.AUTH.ERR"
	if by := s.others.client(s, acc); by.Wanted(own) {
		s.tellEnd(by, own, acc.Name, c, reason)
	}
}

func (s *System) wants(subj string) bool { return subject.ValidLiteral(subj) && s.events.Wanted(subj) }

func (s *System) tellEnd(by *local.Client, subj, acc string, c Client, why string) {
	e := sysapi.DisconnectEvent{Event: event(sysapi.TypeDisconnect), Client: c.About(), Reason: why}
	e.Client.Stop, e.Client.Account, e.Client.NameTag = &e.Time, acc, acc
	if a := s.Host.Account(acc); a != nil {
		e.Client.NameTag = a.Title()
	}
	e.Sent, e.Received = c.Counts()
	s.send(by, subj, "", func(i *sysapi.ServerInfo) any {
		e.Server = i
		return &e
	})
}

// others publish in accounts other than the system account.
type others struct {
	mu     sync.Mutex
	by     map[*account.Account]*local.Client
	closed bool
}

func (o *others) client(s *System, acc *account.Account) *local.Client {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := o.by[acc]
	if c == nil {
		c = local.New(acc, s.Group, s.Host.ServerInfo().Cluster, rand.Uint64())
		c.Unmapped = true
		if o.by == nil {
			o.by = make(map[*account.Account]*local.Client)
		}
		if !o.closed {
			o.by[acc] = c
		}
	}
	return c
}

func (o *others) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	for _, c := range o.by {
		c.Close()
	}
	o.by = nil
}

// Throttled reports that clients of acc are slowed down by its rate limits.
func (s *System) Throttled(acc *account.Account) {
	if subj := "$SYS.ACCOUNT." + acc.Name + ".THROTTLED"; s.wants(subj) {
		e := sysapi.ThrottledEvent{Event: event(sysapi.TypeThrottled), Account: acc.Name, Name: acc.Title(), Throttled: ThrottledOf(acc)}
		s.send(s.events, subj, "", func(i *sysapi.ServerInfo) any {
			e.Server = i
			return &e
		})
	}
}

// ThrottledOf is the effect of acc's rate limits so far.
func ThrottledOf(acc *account.Account) (t sysapi.Throttled) {
	t.Pauses, t.Paused, t.RefusedLogins = acc.Throttled()
	return t
}
