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

// Hubs are those of all accounts.
type Hubs struct {
	group   *task.Group
	log     *slog.Logger
	server  string // a token that no other server has
	options Options

	mu     sync.Mutex
	byName map[string]*Hub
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

// expiry is SessionExpiry as MQTT 5 has it.
func (o *Options) expiry() uint32 {
	if o.SessionExpiry <= 0 {
		return never
	}
	return uint32(min(max(o.SessionExpiry/time.Second, 1), never-1))
}

// NewHubs makes the hubs of a server, which is a token that no other server has.
func NewHubs(group *task.Group, log *slog.Logger, server string, o Options) *Hubs {
	return &Hubs{group: group, log: log, server: server, options: o, byName: make(map[string]*Hub)}
}

// Of is the hub of acc.
func (h *Hubs) Of(acc *account.Account) *Hub {
	h.mu.Lock()
	defer h.mu.Unlock()
	hub := h.byName[acc.Name]
	if hub == nil || hub.account != acc {
		hub = newHub(h, acc)
		h.byName[acc.Name] = hub
	}
	return hub
}

// Hub connects the MQTT clients of one account with its streams: all their questions go out with a reply subject of the hub,
// which hands the answers to them.
type Hub struct {
	hubs    *Hubs
	account *account.Account
	client  *local.Client
	reader  *local.Client // asks streams; what it asks does not wait until what client publishes is stored
	prefix  string        // of reply subjects

	opening  sync.Mutex
	open     atomic.Bool // the streams are there
	foreign  atomic.Bool // other servers store sessions, too
	end      atomic.Uint64
	retained queue

	newestMessage, newestRetained newest
	acks                          groupAcks
	wills                         wills // under mu

	mu       sync.Mutex // guards what follows; devices can be read without it
	devices  rcu.Index[device, *device]
	sessions map[string]*device // connected ones, by key
	absent   map[string]*absent
	late     map[string]*lastRecord // by key
	requests map[uint64]*question
	asked    uint64 // requests so far
	others   map[string]need
	ended    Counts        // of connections that have ended
	elected  chan struct{} // has an entry when the log of messages has a new leader
}

func newHub(of *Hubs, acc *account.Account) *Hub {
	h := &Hub{
		hubs: of, account: acc, client: local.New(acc, of.group, "", rand.Uint64()), reader: local.New(acc, of.group, "", rand.Uint64()), prefix: answering + of.server + ".",
		sessions: make(map[string]*device), absent: make(map[string]*absent), late: make(map[string]*lastRecord), requests: make(map[uint64]*question),
		others: make(map[string]need), elected: make(chan struct{}, 1),
	}
	acc.Subscribe(sublist.NewSub(h, []byte(h.prefix+">"), nil, nil))
	acc.Tell(false)
	h.listen()
	h.serve()
	return h
}

// Kinds of answers; each is a token of the reply subject.
const (
	toRequest  = 'q'
	published  = 'a' // a message with QoS 1 is stored
	halfStored = 'p' // the first half of QoS 2 is stored
	completed  = 'c' // a message with QoS 2 is stored
	fetched    = 'f' // a message of the log, or the end of those asked for
	kept       = 'r' // a retained message for a subscription with QoS 0, or the end
	passing    = 'w' // a retained message for one with more, or the end
	keeping    = 'k' // a retained message is stored: its number among those, and in the last 16 bits its packet id
	finishing  = 'o' // a message of a group that the session must finish
	saved      = 's' // the record of the session is stored
	confirmed  = 'd' // the consumer of a group knows that a session has a message
)

// reply is the subject for the answer to a question of the device with the id cid, about the number n.
func (h *Hub) reply(dst []byte, cid uint64, kind byte, n uint64) []byte {
	dst = strconv.AppendUint(append(dst, h.prefix...), cid, 10)
	return strconv.AppendUint(append(dst, '.', kind, '.'), n, 10)
}

// Deliver implements sublist.Sink.
func (h *Hub) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		m := &run[i]
		to, _ := bytes.CutPrefix(m.Subject, []byte(h.prefix))
		cid, rest, _ := bytes.Cut(to, []byte("."))
		if len(rest) < 3 {
			continue
		}
		kind, n := rest[0], number(rest[2:])
		if kind == keeping {
			h.retained.reach(n >> 16)
			n &= 0xffff
		}
		switch {
		case kind == toRequest:
			h.answered(n, m)
			taken++
			continue
		case kind == confirmed:
			if !isStatus(m.Body[:m.Header]) {
				h.acks.confirm(n)
			}
			taken++
			continue
		}
		if d := h.devices.Find(uint32(sublist.Hash(cid)), cid); d != nil {
			d.answer(kind, n, m, b)
			taken++
		}
	}
	return taken
}

// failed reports whether a stream's response to a publish is a refusal. A bare status, which has no body, counts as one.
func failed(ack []byte) bool { return len(ack) == 0 || bytes.HasPrefix(ack, []byte(`{"error"`)) }

// Prepare makes sure that the streams are there. The first client of the account waits for that.
func (h *Hub) Prepare(ctx context.Context) error {
	if h.open.Load() {
		return nil
	}
	h.opening.Lock()
	defer h.opening.Unlock()
	if h.open.Load() {
		return nil
	}
	replicas := h.hubs.options.Replicas
	if replicas == 0 && h.spread() {
		replicas = 3
	}
	for _, c := range streams(replicas) {
		err := h.create(ctx, &c)
		if h.hubs.options.Replicas == 0 && c.Replicas > 1 && errors.As(err, new(*jsapi.Error)) {
			c.Replicas = 1 // there are not so many servers
			err = h.create(ctx, &c)
		}
		if err != nil {
			return err
		}
	}
	if err := h.load(ctx); err != nil {
		return err
	}
	h.open.Store(true)
	h.hubs.group.Go("mqtt-cleaner", h.clean)
	return nil
}

// createTries is how often a stream is asked for that nobody answers for.
const createTries = 3

// create makes a stream. One that somebody has changed stays as it is.
func (h *Hub) create(ctx context.Context, c *jsapi.StreamConfig) error {
	body, err := json.Marshal(c)
	if err != nil {
		return err
	}
	var a answer
	for range createTries { // a cluster may have no leader yet
		if a, err = h.request(ctx, "$JS.API.STREAM.CREATE."+c.Name, nil, body); !errors.Is(err, context.DeadlineExceeded) {
			break
		}
	}
	if err != nil {
		return err
	}
	var got struct {
		Error *jsapi.Error `json:"error"`
	}
	if err := json.Unmarshal(a.body, &got); err != nil {
		return fmt.Errorf("stream %s: %w", c.Name, err)
	}
	switch {
	case got.Error == nil:
		return nil
	case errors.Is(got.Error, jsapi.ErrNotEnabledForAccount), errors.Is(got.Error, jsapi.ErrNotEnabled):
		return errNoStreams
	case errors.Is(got.Error, jsapi.ErrStreamNameExist):
		return h.check(ctx, c)
	}
	return fmt.Errorf("stream %s: %w", c.Name, got.Error)
}

// check refuses a stream that lacks what clients need of it: one of nats-server.
func (h *Hub) check(ctx context.Context, want *jsapi.StreamConfig) error {
	a, err := h.request(ctx, "$JS.API.STREAM.INFO."+want.Name, nil, nil)
	if err != nil {
		return err
	}
	var got struct{ Config jsapi.StreamConfig }
	if err := json.Unmarshal(a.body, &got); err != nil {
		return fmt.Errorf("stream %s: %w", want.Name, err)
	}
	c := &got.Config
	if !c.AllowDirect || want.Republish != nil && c.Republish == nil || want.MaxMsgsPer != c.MaxMsgsPer {
		return fmt.Errorf("the stream %s is not one of Dunlin; remove it, and it is created anew", want.Name)
	}
	return nil
}
