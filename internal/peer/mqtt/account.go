package mqtt

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/rcu"
	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// Service are those of all accounts.
type Service struct {
	group   *task.Group
	log     *slog.Logger
	server  string // a token that no other server has
	options Options

	mu       sync.Mutex
	accounts map[string]*accountState
}

// Options of the hubs.
type Options struct {
	Replicas int // of the streams; 0 = 3 in a cluster, if there are so many servers
	Version  string
	Start    time.Time // of the server
	// SessionExpiry is how long a persistent session of MQTT 3.1.1 is kept without its client; 0 = for ever.
	SessionExpiry time.Duration
	// Last is the sequence of the newest message of a stream, 0 if there has been none; ok is false if other servers must be asked.
	Last func(account, stream string) (seq uint64, ok bool)
}

// expirySeconds is SessionExpiry as MQTT 5 has it.
func (o *Options) expirySeconds() uint32 {
	if o.SessionExpiry <= 0 {
		return neverExpires
	}
	return uint32(min(max(o.SessionExpiry/time.Second, 1), neverExpires-1))
}

// NewService makes the hubs of a server, which is a token that no other server has.
func NewService(group *task.Group, log *slog.Logger, server string, o Options) *Service {
	return &Service{group: group, log: log, server: server, options: o, accounts: make(map[string]*accountState)}
}

// AddAccount is the hub of acc.
func (sv *Service) AddAccount(acc *account.Account) *accountState {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	acct := sv.accounts[acc.Name]
	if acct == nil || acct.account != acc {
		acct = newAccountState(sv, acc)
		sv.accounts[acc.Name] = acct
	}
	return acct
}

// accountState connects the MQTT clients of one account with its streams: all their questions go out with a reply subject of the hub,
// which hands the answers to them.
type accountState struct {
	service *Service
	account *account.Account
	client  *local.Client
	reader  *local.Client // asks streams; what it asks does not wait until what client publishes is stored
	prefix  string        // of reply subjects

	prepareMu      sync.Mutex
	prepared       atomic.Bool // the streams are there
	sharedStore    atomic.Bool // other servers store sessions, too
	logEnd         atomic.Uint64
	retainedStores storeBarrier

	lastMessage, lastRetained lastSeqQuery
	groupAcks                 groupAcks
	wills                     delayedWills // under mu

	mu            sync.Mutex // guards what follows; devices can be read without it
	conns         rcu.Index[conn, *conn]
	online        map[string]*conn // connected ones, by key
	offline       map[string]*offlineSession
	unstored      map[string]*finalRecord // by key
	requests      map[uint64]*pendingRequest
	lastRequestID uint64 // requests so far
	remoteFloors  map[string]remoteFloor
	closedCounts  Counts        // of connections that have ended
	elected       chan struct{} // has an entry when the log of messages has a new leader
}

func newAccountState(sv *Service, acc *account.Account) *accountState {
	a := &accountState{
		service: sv, account: acc, client: local.New(acc, sv.group, "", rand.Uint64()), reader: local.New(acc, sv.group, "", rand.Uint64()), prefix: responsePrefix + sv.server + ".",
		online: make(map[string]*conn), offline: make(map[string]*offlineSession), unstored: make(map[string]*finalRecord), requests: make(map[uint64]*pendingRequest),
		remoteFloors: make(map[string]remoteFloor), elected: make(chan struct{}, 1),
	}
	acc.Subscribe(sublist.NewSub(a, []byte(a.prefix+">"), nil, nil))
	acc.Tell(false)
	a.watchServers()
	a.serveAdmin()
	return a
}

// Kinds of answers; each is a token of the reply subject.
const (
	kindRequest        = 'q'
	kindQoS1Stored     = 'a' // a message with QoS 1 is stored
	kindQoS2Held       = 'p' // the first half of QoS 2 is stored
	kindQoS2Stored     = 'c' // a message with QoS 2 is stored
	kindLog            = 'f' // a message of the log, or the end of those asked for
	kindScan           = 'r' // a retained message for a subscription with QoS 0, or the end
	kindReplay         = 'w' // a retained message for one with more, or the end
	kindRetainedStored = 'k' // a retained message is stored: its number among those, and in the last 16 bits its packet id
	kindRefetch        = 'o' // a message of a group that the session must finish
	kindSessionSaved   = 's' // the record of the session is stored
	kindGroupAck       = 'd' // the consumer of a group knows that a session has a message
)

// appendReply is the subject for the answer to a question of the device with the id cid, about the number n.
func (a *accountState) appendReply(dst []byte, cid uint64, kind byte, n uint64) []byte {
	dst = strconv.AppendUint(append(dst, a.prefix...), cid, 10)
	return strconv.AppendUint(append(dst, '.', kind, '.'), n, 10)
}

// Deliver implements sublist.Sink.
func (a *accountState) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		m := &run[i]
		to, _ := bytes.CutPrefix(m.Subject, []byte(a.prefix))
		cid, rest, _ := bytes.Cut(to, []byte("."))
		if len(rest) < 3 {
			continue
		}
		kind, n := rest[0], leadingNumber(rest[2:])
		if kind == kindRetainedStored {
			a.retainedStores.markStored(n >> 16)
			n &= 0xffff
		}
		switch {
		case kind == kindRequest:
			a.completeRequest(n, m)
			taken++
			continue
		case kind == kindGroupAck:
			if !isStatus(m.Body[:m.Header]) {
				a.groupAcks.confirm(n)
			}
			taken++
			continue
		}
		if c := a.conns.Find(uint32(sublist.Hash(cid)), cid); c != nil {
			c.handleResponse(kind, n, m, b)
			taken++
		}
	}
	return taken
}

// storeFailed reports whether a stream's response to a publish is a refusal. A bare status, which has no body, counts as one.
func storeFailed(ack []byte) bool { return len(ack) == 0 || bytes.HasPrefix(ack, []byte(`{"error"`)) }

// prepareStreams makes sure that the streams are there. The first client of the account waits for that.
func (a *accountState) prepareStreams(ctx context.Context) error {
	if a.prepared.Load() {
		return nil
	}
	a.prepareMu.Lock()
	defer a.prepareMu.Unlock()
	if a.prepared.Load() {
		return nil
	}
	replicas := a.service.options.Replicas
	if replicas == 0 && a.clustered() {
		replicas = 3
	}
	for _, c := range streamConfigs(replicas) {
		err := a.createStream(ctx, &c)
		if a.service.options.Replicas == 0 && c.Replicas > 1 && errors.As(err, new(*jsapi.Error)) {
			c.Replicas = 1 // there are not so many servers
			err = a.createStream(ctx, &c)
		}
		if err != nil {
			return err
		}
	}
	if err := a.loadSessions(ctx); err != nil {
		return err
	}
	a.prepared.Store(true)
	a.service.group.Go("mqtt-cleaner", a.runCleaner)
	return nil
}

// createTries is how often a stream is asked for that nobody answers for.
const createTries = 3

// createStream makes a stream. One that somebody has changed stays as it is.
func (a *accountState) createStream(ctx context.Context, c *jsapi.StreamConfig) error {
	body, err := json.Marshal(c)
	if err != nil {
		return err
	}
	var resp response
	for range createTries { // a cluster may have no leader yet
		if resp, err = a.request(ctx, "$JS.API.STREAM.CREATE."+c.Name, nil, body); !errors.Is(err, context.DeadlineExceeded) {
			break
		}
	}
	if err != nil {
		return err
	}
	var got struct {
		Error *jsapi.Error `json:"error"`
	}
	if err := json.Unmarshal(resp.body, &got); err != nil {
		return fmt.Errorf("stream %s: %w", c.Name, err)
	}
	switch {
	case got.Error == nil:
		return nil
	case errors.Is(got.Error, jsapi.ErrNotEnabledForAccount), errors.Is(got.Error, jsapi.ErrNotEnabled):
		return errNoStreams
	case errors.Is(got.Error, jsapi.ErrStreamNameExist):
		return a.checkStream(ctx, c)
	}
	return fmt.Errorf("stream %s: %w", c.Name, got.Error)
}

// checkStream refuses a stream that lacks what clients need of it: one of nats-server.
func (a *accountState) checkStream(ctx context.Context, want *jsapi.StreamConfig) error {
	resp, err := a.request(ctx, "$JS.API.STREAM.INFO."+want.Name, nil, nil)
	if err != nil {
		return err
	}
	var got struct{ Config jsapi.StreamConfig }
	if err := json.Unmarshal(resp.body, &got); err != nil {
		return fmt.Errorf("stream %s: %w", want.Name, err)
	}
	c := &got.Config
	if !c.AllowDirect || want.Republish != nil && c.Republish == nil || want.MaxMsgsPer != c.MaxMsgsPer {
		return fmt.Errorf("the stream %s is not one of Dunlin; remove it, and it is created anew", want.Name)
	}
	return nil
}
