package local

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

const (
	// queueMax and bytesMax limit what is waiting for a client's handlers.
	queueMax = 1 << 16
	bytesMax = 64 << 20
)

// Handler handles one message. It must not keep any part of it.
type Handler func(m *Msg)

// Msg is a message for a handler.
type Msg struct {
	Subject, Reply string
	Header         []byte // nil if there is none
	Payload        []byte
	client         *Client
}

// Respond publishes the reply to m; without a reply subject, it does nothing.
func (m *Msg) Respond(header, payload []byte) {
	if m.Reply != "" {
		m.client.send(m.Reply, "", header, payload, false)
	}
}

// Client is a client of one account.
type Client struct {
	// These are set before the client is used. NoEcho: it does not receive its own messages. Trace is called for each
	// SUB, with the queue group and the id, and for each PUB, with the reply subject and the size.
	NoEcho bool
	Trace  func(op, subj, more string, last int, m *wire.Msg)
	// Unmapped exempts its messages from the account's mappings. Set it before the first one.
	Unmapped bool

	account *account.Account
	group   *task.Group

	mu     sync.Mutex
	queue  []item
	bytes  int
	busy   bool // a goroutine is working on the queue
	closed bool
	subs   map[*sublist.Sub]bool // true: announced to other servers
	lastID int

	// Only the working goroutine uses these.
	pub  *broker.Publisher
	tail []byte
}

// item is an element of the queue: a message for handler or, if that is nil, a message to publish.
type item struct {
	handler Handler
	msg     Msg
	control bool // see Request
}

func (i *item) size() int { return len(i.msg.Header) + len(i.msg.Payload) }

// New returns a client of acc whose goroutines belong to group. cluster is the name that mappings of acc can use to
// distinguish servers; seed should differ between clients.
func New(acc *account.Account, group *task.Group, cluster string, seed uint64) *Client {
	c := &Client{account: acc, group: group, pub: broker.New(acc, seed), subs: make(map[*sublist.Sub]bool)}
	c.pub.Cluster, c.pub.Origin = cluster, &sink{client: c}
	return c
}

// Account is the client's.
func (c *Client) Account() *account.Account { return c.account }

// Subscription ends with Unsubscribe.
type Subscription struct {
	client *Client
	sub    *sublist.Sub
}

// sink receives the messages of one subscription.
type sink struct {
	client  *Client
	handler Handler
}

// IsOrigin reports whether a message that comes from who was published by a Client.
func IsOrigin(who sublist.Sink) bool {
	_, ok := who.(*sink)
	return ok
}

// RequestInfo implements broker.Requestor: the server sends requests on behalf of the account.
func (s *sink) RequestInfo(dst []byte, _ broker.Detail, service string) []byte {
	text, err := json.Marshal(&sysapi.ClientInfo{Account: s.client.account.Name, Service: service})
	if err != nil { // cannot happen: all fields are plain
		return dst
	}
	return append(dst, text...)
}

// Subscribe calls handler for messages to subj, which must be valid; as a member of the queue group queue unless that
// is "". When it returns, the subscription has been announced to other servers.
func (c *Client) Subscribe(subj, queue string, handler Handler) *Subscription {
	return c.subscribe(subj, queue, handler, true)
}

// SubscribeHere is Subscribe for messages published on this server: the subscription is not announced to others.
func (c *Client) SubscribeHere(subj string, handler Handler) *Subscription {
	return c.subscribe(subj, "", handler, false)
}

func (c *Client) subscribe(subj, queue string, handler Handler, told bool) *Subscription {
	c.mu.Lock()
	c.lastID++
	s := sublist.NewSub(&sink{c, handler}, []byte(subj), []byte(queue), strconv.AppendInt(nil, int64(c.lastID), 10))
	id := c.lastID
	c.mu.Unlock()
	if c.Trace != nil {
		c.Trace("SUB", subj, queue, id, nil)
	}
	if told {
		c.account.Subscribe(s)
	} else {
		c.account.Subs.Insert(s)
	}
	c.mu.Lock()
	closed := c.closed
	if !closed {
		c.subs[s] = told // Close only ends subscriptions that have begun
	}
	c.mu.Unlock()
	if closed {
		c.drop(s, told)
	}
	if told {
		c.account.Tell(false)
	}
	return &Subscription{c, s}
}

// Unsubscribe ends the subscription. Waiting messages are still handled.
func (s *Subscription) Unsubscribe() {
	s.client.mu.Lock()
	told, there := s.client.subs[s.sub]
	delete(s.client.subs, s.sub)
	s.client.mu.Unlock()
	if !there { // Close ends it
		return
	}
	s.client.drop(s.sub, told)
	s.client.account.Tell(false)
}

func (c *Client) drop(s *sublist.Sub, told bool) {
	if told {
		c.account.Unsubscribe(s)
	} else {
		c.account.Subs.Remove(s)
	}
}

// Close ends all subscriptions; waiting messages are neither handled nor published.
func (c *Client) Close() {
	c.mu.Lock()
	subs := c.subs
	c.subs, c.queue, c.bytes, c.closed = nil, nil, 0, true
	c.mu.Unlock()
	for s, told := range subs {
		c.drop(s, told)
	}
	c.account.Tell(false)
}

// matches are for Wanted, which many goroutines call.
var matches = sync.Pool{New: func() any { return new(sublist.Result) }}

// Wanted reports whether anybody but the client itself has subscribed to subj.
func (c *Client) Wanted(subj string) bool {
	c.mu.Lock()
	closed := c.closed
	c.mu.Unlock()
	if closed {
		return false
	}
	r := matches.Get().(*sublist.Result)
	defer matches.Put(r)
	c.account.Subs.Match([]byte(subj), r)
	for _, s := range r.Plain {
		if own, ok := s.Sink.(*sink); !ok || own.client != c {
			return true
		}
	}
	others := *r
	others.Plain = nil
	return !others.Empty()
}

// Publish queues a message for sending. It copies the arguments. It returns false if too much is waiting. The
// message never reaches a control subject (perm.IsControl), so subj may come from a user.
func (c *Client) Publish(subj, reply string, header, payload []byte) bool {
	return c.add(item{msg: Msg{Subject: subj, Reply: reply, Header: header, Payload: payload}})
}

// Request is Publish for API calls, acknowledgements and system requests. Servers execute them without checking any
// permissions, so subj must be the server's own choice, or one that a user was allowed to publish to.
func (c *Client) Request(subj, reply string, header, payload []byte) bool {
	return c.add(item{msg: Msg{Subject: subj, Reply: reply, Header: header, Payload: payload}, control: true})
}

// Settle returns when everything published before has been sent, or when ctx is done.
func (c *Client) Settle(ctx context.Context) {
	done := make(chan struct{})
	last := func(*Msg) {
		c.pub.FlushAll()
		close(done)
	}
	if c.add(item{handler: last}) {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// Take calls handler for m as if the client had subscribed to it, for callers that choose handlers by more than the
// subject. It returns false if too much is waiting.
func (c *Client) Take(handler Handler, m *wire.Msg) bool {
	msg := Msg{Subject: string(m.Subject), Reply: string(m.Reply), Header: m.Body[:m.Header], Payload: m.Body[m.Header:]}
	return c.add(item{handler: handler, msg: msg})
}

// Deliver implements sublist.Sink.
func (s *sink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	if from, own := b.Origin.(*sink); own && from.client == s.client && s.client.NoEcho {
		return 0
	}
	for i := range run {
		if s.client.Take(s.handler, &run[i]) {
			taken++
		}
	}
	return taken
}

// add adds a message to the queue, with copies of header and payload.
func (c *Client) add(i item) bool {
	m := i.msg
	i.msg.client = c
	c.mu.Lock()
	if c.closed || len(c.queue) >= queueMax || c.bytes > 0 && c.bytes+i.size() > bytesMax {
		c.mu.Unlock()
		return false
	}
	body := append(append(make([]byte, 0, i.size()), m.Header...), m.Payload...)
	if i.msg.Payload = body[len(m.Header):]; len(m.Header) > 0 {
		i.msg.Header = body[:len(m.Header):len(m.Header)]
	}
	c.queue = append(c.queue, i)
	c.bytes += len(body)
	start := !c.busy
	c.busy = true
	c.mu.Unlock()
	if start && !c.group.Go("local client", c.work) {
		c.mu.Lock()
		c.busy, c.queue, c.bytes = false, nil, 0
		c.mu.Unlock()
		return false
	}
	return true
}

// work empties the queue.
func (c *Client) work(ctx context.Context) {
	for {
		c.mu.Lock()
		batch := c.queue
		c.queue, c.bytes = nil, 0
		c.busy = len(batch) > 0
		c.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		c.pub.Now = time.Now().UnixNano()
		for i := range batch {
			c.do(&batch[i])
		}
		c.pub.FlushAll()
		c.pub.HoldBack(ctx, true)
	}
}

// do handles or publishes one message. A panic costs only that message.
func (c *Client) do(i *item) {
	m := &i.msg
	label := func() string { return fmt.Sprintf("Message to %.100q in account %q", m.Subject, c.account.Name) }
	err := c.group.Contain(task.Request, label, func() {
		if i.handler != nil {
			i.handler(m)
		} else {
			c.send(m.Subject, m.Reply, m.Header, m.Payload, i.control)
		}
	})
	if old := c.pub; err != nil {
		old.Abandon()
		c.pub = broker.New(c.account, uint64(old.Now))
		c.pub.Cluster, c.pub.Origin, c.pub.Now = old.Cluster, old.Origin, old.Now
	}
}

// send publishes immediately. Only the working goroutine may call it.
func (c *Client) send(subj, reply string, header, payload []byte, control bool) {
	c.pub.MayControl = control
	var m wire.Msg
	c.tail = m.Compose(c.tail, []byte(subj), []byte(reply), header, payload)
	m.Copied = true
	if c.Trace != nil {
		c.Trace("PUB", subj, reply, len(m.Body), &m)
	}
	wanted := true
	if !c.Unmapped {
		_, wanted = c.pub.Remap(&m, c.pub.Cluster)
	}
	if wanted {
		c.pub.Publish(&m, c.pub.Lookup(m.Subject), false)
	}
	if cap(c.tail) > tailKept {
		c.tail = nil
	}
}

// tailKept is the most memory for a message that is kept for the next one.
const tailKept = 64 << 10
