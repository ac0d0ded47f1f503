package mqtt

import (
	"bytes"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/rcu"
	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Service holds the MQTT state of all accounts on a server.
type Service struct {
	group    *task.Group
	log      *slog.Logger
	server   string
	options  Options
	settings atomic.Pointer[Settings]

	mu       sync.Mutex
	accounts map[string]*accountState
}

// Options configures a Service.
type Options struct {
	Settings      Settings      // at the start
	Version       string        // of the server
	Start         time.Time     // when the server started
	SessionExpiry time.Duration // how long an offline MQTT 3.1.1 session is kept; 0 means for ever
	Store         mqttstore.Options
	// OlderServers reports whether a connected server finds sessions only by the name in CONNECT. It may be nil.
	OlderServers func() bool
	// HasStream reports whether this server knows of a stream, with or without a leader. It may be nil.
	HasStream func(account, stream string) bool
}

// expirySeconds returns SessionExpiry as an MQTT 5 session expiry.
func (o *Options) expirySeconds() uint32 {
	if o.SessionExpiry <= 0 {
		return neverExpires
	}
	return uint32(min(max(o.SessionExpiry/time.Second, 1), neverExpires-1))
}

// NewService returns the service for a server. server is a subject token that is unique to it.
func NewService(group *task.Group, log *slog.Logger, server string, o Options) *Service {
	sv := &Service{group: group, log: log, server: server, options: o, accounts: make(map[string]*accountState)}
	sv.Configure(o.Settings)
	return sv
}

// AddAccount starts serving acc, unless it is served already, and returns its state.
func (sv *Service) AddAccount(acc *account.Account) *accountState {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	a := sv.accounts[acc.Name]
	if a == nil || a.account != acc {
		a = newAccountState(sv, acc)
		sv.accounts[acc.Name] = a
	}
	return a
}

// Close closes all connections and waits until their sessions are stored.
func (sv *Service) Close() {
	sv.mu.Lock()
	accounts := slices.Collect(maps.Values(sv.accounts))
	sv.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), mqttstore.DefaultTimeout) // the server's context is done already
	defer cancel()
	for _, a := range accounts {
		list := slices.Collect(a.conns.All)
		for _, c := range list {
			c.client.Close(sysapi.ServerShutdown)
		}
		for _, c := range list {
			_ = wait(ctx, c.session.claim.done) // the shutdown continues after a timeout
		}
	}
}

// accountState connects an account's MQTT clients with its streams. All their requests have a reply subject of the
// accountState, which routes the responses back to them.
type accountState struct {
	service *Service
	account *account.Account
	store   *mqttstore.Store
	client  *local.Client // the store's Writer
	prefix  string        // of reply subjects

	prepareMu   task.LongMutex
	foundingMu  task.LongMutex // held while a group without members is ended or created
	prepared    atomic.Bool    // the streams exist
	cleaning    bool           // the cleaner runs; guarded by prepareMu
	hasImported atomic.Bool    // some sessions come from nats-server
	sharedStore atomic.Bool    // other servers store sessions too

	retainedStores mqttstore.Barrier
	cleaner        cleaner

	mu           sync.Mutex // guards the rest; conns may be read without it
	conns        rcu.Index[conn, *conn]
	online       map[string]*conn           // by session key
	offline      map[string]*offlineSession // by session key
	unstored     map[string]*finalRecord    // by session key
	wills        delayedWills
	closedCounts Counts // the totals of closed connections
}

func newAccountState(sv *Service, acc *account.Account) *accountState {
	a := &accountState{
		service: sv, account: acc, prefix: responsePrefix + sv.server + ".",
		online: map[string]*conn{}, offline: map[string]*offlineSession{}, unstored: map[string]*finalRecord{},
		wills: delayedWills{},
	}
	a.store = mqttstore.New(acc, sv.group, func(n uint64) []byte { return a.appendReply(nil, 0, kindRequest, n) }, &sv.options.Store)
	a.client = a.store.Writer
	a.cleaner = cleaner{acct: a, floors: map[string]timedFloor{}, elections: elections{signal: make(chan struct{}, 1)}}
	a.subscribe(a, a.prefix+">")
	a.client.NoEcho = true
	a.client.Subscribe(mqttstore.SessionPrefix+"*", "", a.handleRemoteRecord)
	if a.clustered() {
		a.cleaner.watchCluster()
	}
	a.serveAdmin()
	return a
}

// clustered reports whether the account's clients can be connected to other servers.
func (a *accountState) clustered() bool { return a.account.Servers != nil }

// possibleGaps counts the events in which messages that the log republishes may have been lost: its elections, and new
// links to other servers. It rises before any later message arrives.
func (a *accountState) possibleGaps() uint64 {
	return a.cleaner.elections.count.Load() + a.account.Links.Load()
}

// subscribe subscribes sink to subj and announces the interest to other servers.
func (a *accountState) subscribe(sink sublist.Sink, subj string) *sublist.Sub {
	s := sublist.NewSub(sink, []byte(subj), nil, nil)
	a.account.Subscribe(s)
	a.account.Tell(false)
	return s
}

// unsubscribe undoes subscribe. s may be nil.
func (a *accountState) unsubscribe(s *sublist.Sub) {
	if s != nil {
		a.account.Unsubscribe(s)
		a.account.Tell(false)
	}
}

// Kinds of responses. The kind and a number are tokens of the reply subject.
const (
	kindRequest        = 'q' // the response to a request of the store
	kindQoS1Stored     = 'a' // a QoS 1 message is in the log
	kindQoS2Held       = 'p' // an unreleased QoS 2 message is in the stream of sessions
	kindQoS2Stored     = 'c' // a released QoS 2 message is in the log
	kindRetainedStored = 'k' // a retained message is stored; the number is the barrier's << 16 | the packet ID
	kindLog            = 'f' // a message of the log, or the end of a batch
	kindScan           = 'r' // a retained message for a scan, or the end of a batch
	kindReplay         = 'w' // a retained message for a replay, or the end of a batch
	kindRefetch        = 'o' // a group's message that the session must finish
	kindResend         = 'u' // a message that the client has not acknowledged in time; the number is its packet ID
	kindSessionSaved   = 's' // the session's record is stored
)

// appendReply appends the reply subject for a request of connection cid.
func (a *accountState) appendReply(dst []byte, cid uint64, kind byte, n uint64) []byte {
	dst = strconv.AppendUint(append(dst, a.prefix...), cid, 10)
	return strconv.AppendUint(append(dst, '.', kind, '.'), n, 10)
}

// Deliver implements sublist.Sink. It routes responses by their subject.
func (a *accountState) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		m := &run[i]
		cid, rest, _ := bytes.Cut(bytes.TrimPrefix(m.Subject, []byte(a.prefix)), []byte("."))
		if len(rest) < 3 {
			continue
		}
		kind, n := rest[0], mqttstore.LeadingNumber(rest[2:])
		switch kind {
		case kindRequest:
			a.store.HandleResponse(n, m)
		case kindRetainedStored:
			a.retainedStores.MarkStored(n >> 16)
			fallthrough
		default:
			c := a.conns.Find(uint32(sublist.Hash(cid)), cid)
			if c == nil {
				continue
			}
			c.handleResponse(kind, n, m, b)
		}
		taken++
	}
	return taken
}
