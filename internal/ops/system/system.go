package system

import (
	"context"
	"encoding/json"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/resolver"
	"dunlin/internal/ops/monitor"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Host is the server.
type Host interface {
	// ServerInfo describes the server for others, without Seq and Time.
	ServerInfo() sysapi.ServerInfo
	// StreamsAt reports a nats-server with streams, in this cluster or another one. domain may be "".
	StreamsAt(name, domain string)
	// Account returns the account with this name, or nil. Accounts returns all.
	Account(name string) *account.Account
	Accounts() []*account.Account
	// Evict closes the newest clients of acc that exceed its limit. before is the number of clients that count first.
	Evict(acc *account.Account, before int64)
	// User returns what a client may know about its user, except for the accounts.
	User(client uint64) sysapi.UserInfo
	// Trace logs an operation of the server's internal clients if that is enabled; see local.Client.
	Trace(op, subj, more string, last int, m *wire.Msg)
	// Reload reads the configuration again.
	Reload() error
	// Drain moves all clients and leaders to other servers. It returns the progress, while the draining continues.
	Drain() (*sysapi.Drained, error)
	// Kick closes a client, and LameDuck asks it to reconnect elsewhere.
	Kick(client uint64) error
	LameDuck(client uint64) error
}

// Config contains the dependencies of a System.
type Config struct {
	Account *account.Account // the system account
	Host    Host
	Monitor *monitor.Handler
	Source  monitor.Source
	Group   *task.Group
	Log     *slog.Logger
	// Claims manages the accounts in operator mode, and is nil otherwise. The accounts are regularly compared with
	// those of other servers.
	Claims       Claims
	CompareEvery time.Duration
}

// System publishes events and answers requests for one server.
type System struct {
	Config
	id string

	// There are several clients, so that many requests to one of them do not delay the others.
	events   *local.Client // events, and operators' requests with a short response
	long     *local.Client // operators' requests that go through all clients or subscriptions
	slow     *local.Client // profiles, which take seconds
	accounts *local.Client // requests about an account, which every client may send
	claims   *local.Client // changes to accounts, which may affect many clients

	order sync.Mutex // guards sequence numbers, and the order in which they are sent
	seq   uint64

	due     dues
	peers   peers
	others  others
	inboxes inboxes
	compare chan struct{}          // contains a token if there is a server whose accounts may be newer
	missed  chan resolver.Deletion // deletions that other servers repeat
	twins   chan string            // accounts that servers may disagree about: see settleAll

	gatherings gatherings
	past       past
}

// New returns a System that publishes and answers nothing by itself until Start.
func New(c Config) *System {
	s := &System{Config: c, id: c.Host.ServerInfo().ID}
	s.events, s.long, s.slow, s.accounts, s.claims = s.newClient(), s.newClient(), s.newClient(), s.newClient(), s.newClient()
	s.compare = make(chan struct{}, 1)
	s.missed = make(chan resolver.Deletion, missedRoom)
	s.twins = make(chan string, twinsRoom)
	s.due.wake = make(chan struct{}, 1)
	s.due.conns = make(map[*account.Account]struct{})
	s.peers.byID = make(map[string]*peer)
	s.peers.limited = make(map[*account.Account]*local.Subscription)
	s.openInboxes()
	return s
}

func (s *System) newClient() *local.Client {
	l := local.New(s.Account, s.Group, s.Host.ServerInfo().Cluster, rand.Uint64())
	l.NoEcho, l.Trace = true, s.Host.Trace
	return l
}

// Start subscribes and starts publishing.
func (s *System) Start() {
	s.serveRequests()
	s.followServers()
	s.Limits()
	s.Group.Go("system account", s.run)
	s.serveClaims()
}

// lastWords is how long the shutdown waits until other servers have been told.
const lastWords = time.Second

// Stop tells other servers that this one is shutting down. Nothing is published after that.
func (s *System) Stop() {
	s.tellState("SHUTDOWN")
	for _, c := range []*local.Client{s.events, s.long, s.slow, s.accounts, s.claims} {
		c.Close()
	}
	s.others.close()
	s.gatherings.close()
}

// LameDuck tells other servers that this one will soon shut down.
func (s *System) LameDuck() { s.tellState("LAMEDUCK") }

func (s *System) tellState(what string) {
	s.say("$SYS.SERVER."+s.id+"."+what, func(i *sysapi.ServerInfo) any { return i })
	ctx, cancel := context.WithTimeout(context.Background(), lastWords)
	defer cancel()
	s.events.Settle(ctx)
}

// say publishes the result of make if there are subscribers.
func (s *System) say(subj string, make func(*sysapi.ServerInfo) any) {
	if s.events.Wanted(subj) {
		s.send(s.events, subj, "", make)
	}
}

// send publishes the result of make, in the order of the sequence numbers.
func (s *System) send(by *local.Client, subj, reply string, make func(*sysapi.ServerInfo) any) {
	info := s.Host.ServerInfo()
	if by == s.events && info.Cluster != "" {
		info.JetStream, info.Flags = false, 0 // otherwise nats-server would expect this one to vote about its streams
	}
	s.order.Lock()
	defer s.order.Unlock()
	s.number(&info)
	text, err := json.Marshal(make(&info))
	if err != nil {
		s.Log.Error("Cannot encode an event", "subject", subj, "error", err)
		return
	}
	if reply == "" { // an event, or a response to a subject that the requester chose
		by.Publish(subj, "", nil, text)
		return
	}
	by.Request(subj, reply, nil, text)
}

// number sets the next sequence number in info. The caller holds order.
func (s *System) number(info *sysapi.ServerInfo) {
	s.seq++
	info.Seq, info.Time = s.seq, time.Now().UTC()
}

// info describes the server in a response.
func (s *System) info() *sysapi.ServerInfo {
	info := s.Host.ServerInfo()
	s.order.Lock()
	defer s.order.Unlock()
	s.number(&info)
	return &info
}

const digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"

// event returns the common part of an event.
func event(kind string) sysapi.Event {
	var id [22]byte
	for i := range id {
		id[i] = digits[rand.IntN(len(digits))]
	}
	return sysapi.Event{Type: kind, ID: string(id[:]), Time: time.Now().UTC()}
}
