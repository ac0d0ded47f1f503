package link

import (
	"fmt"
	"log/slog"
	"slices"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/interest"
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/wire"
)

// Account is an account on one connection. It belongs to the reader.
type Account struct {
	*account.Account
	sink    sublist.PeerSink
	pub     *broker.Publisher
	home    *Account                   // publishes replies that have come back: see comeHome
	remote  *sublist.Remote            // the other server's interest
	origins map[string]*sublist.Remote // the interest of leaf nodes there, by their cluster
	changed map[string]*sublist.Remote // the origins with interest that has not been applied
	edge    []byte                     // memory for the name of the cluster from which messages come
	active  bool                       // has published since the last flush
	dirty   bool                       // some interest has not been applied
	remaps  bool                       // see Remap
	refused bool                       // refused interest has been logged
}

// Sink is the receiving end of what the other server wants.
func (in *Account) Sink() sublist.PeerSink { return in.sink }

// All yields the interest of the other server itself, and that of each cluster of its leaf nodes.
func (in *Account) All(yield func(*sublist.Remote) bool) {
	if !yield(in.remote) {
		return
	}
	for _, r := range in.origins {
		if !yield(r) {
			return
		}
	}
}

// Named returns the account with that name, nil if there are too many that only other servers name.
func (c *Conn) Named(name []byte) *Account {
	if in := c.last; in != nil && (c.only || in.Name == string(name)) {
		return in
	}
	in := c.accounts[string(name)]
	if in == nil {
		if in = c.open(string(name)); in == nil {
			return nil
		}
	}
	c.last = in
	return in
}

// Only dedicates the connection to one account, whose name is then left out of its lines.
func (c *Conn) Only(name string) {
	c.only = true
	c.last = c.open(name)
}

// open adds an account to the connection. It returns nil if there are too many.
func (c *Conn) open(name string) *Account {
	acc := c.Account(name)
	if acc == nil {
		return nil
	}
	acc.Links.Add(1)
	in := &Account{Account: acc, sink: c.Sink(acc), pub: broker.New(acc, c.ID)}
	in.remote = c.remote(in, c.Kind, c.Cluster, c.Own)
	if c.Kind.Edge() {
		account.Attach(acc, in.remote, in.sink, c.Kind, c.Narrow)
	}
	in.pub.Kind, in.pub.Origin, in.pub.Link = c.Kind, in.sink, c.pongs
	c.mu.Lock()
	c.accounts[name] = in
	c.mu.Unlock()
	return in
}

func (c *Conn) remote(in *Account, kind forward.Kind, cluster string, own *interest.Source) *sublist.Remote {
	r := sublist.NewRemote(&in.Subs, in.sink, kind)
	r.Changed = in.Notice
	if count := in.Counter(kind, cluster, own); count != nil {
		r.Count = count
	}
	return r
}

// Drop forgets an account and the other server's interest in it.
func (c *Conn) Drop(name string) {
	in := c.accounts[name]
	if in == nil {
		return
	}
	in.removeAll()
	c.mu.Lock()
	delete(c.accounts, name)
	c.mu.Unlock()
	if c.last == in {
		c.last = nil
	}
}

func (in *Account) removeAll() {
	in.changed = nil
	sublist.RemoveAll(slices.Collect(in.All)...)
	if in.Leaves != nil {
		in.Leaves.Detach(in.sink)
		for cluster := range in.origins {
			in.Leaves.Part(cluster)
		}
	}
	if in.remote.Count != nil {
		in.Tell(false)
	}
}

// Forget removes the other server's interest after the connection has ended.
func (c *Conn) Forget() {
	for _, in := range c.accounts {
		in.removeAll()
	}
	for _, in := range c.active {
		in.pub.FlushAll()
	}
	c.pongs.end()
}

// Accounts calls fn for each account in use on the connection. Only the reader may call it.
func (c *Conn) Accounts(fn func(*Account)) {
	for _, in := range c.accounts {
		fn(in)
	}
}

// Begin starts a batch of bytes that were read at now.
func (c *Conn) Begin(now int64) {
	c.batch.now = now
	c.Heard(now)
}

// Now is when the current batch was read.
func (c *Conn) Now() int64 { return c.batch.now }

// Received counts a message.
func (c *Conn) Received(m *wire.Msg) {
	c.batch.msgs++
	c.batch.bytes += int64(len(m.Body))
}

// Remap applies the mappings of the account to messages, as to those of clients of cluster. Between the servers of one
// cluster, the first server has already applied them.
func (in *Account) Remap(cluster string) { in.pub.Cluster, in.remaps = cluster, true }

// FromLeaf marks the next message as coming from the cluster origin of leaf nodes, nil if it comes from none.
func (in *Account) FromLeaf(origin []byte) {
	if string(in.pub.Edge) == string(origin) {
		return
	}
	in.pub.Settle()
	if len(origin) == 0 {
		in.pub.Edge = nil
		return
	}
	in.edge = append(in.edge[:0], origin...)
	in.pub.Edge = in.edge
}

// Publish delivers m, which the other server has sent. One member of each group in queues receives it; with alone,
// nobody else does.
func (c *Conn) Publish(in *Account, m *wire.Msg, queues [][]byte, alone bool) {
	if len(c.dirty) > 0 {
		c.applyInterest() // a reply must find the requester's interest
	}
	p := in.pub
	home := in.Clusters != nil && routewire.Returns(m.Subject)
	if home {
		if p = c.comeBack(in, m); p == nil {
			return
		}
	} else {
		c.use(in)
	}
	later := !c.Config().Trace && !home // a trace names each message that was delivered
	if routewire.Returns(m.Reply) {
		via := in.takeVia(m, c.Asked)
		p.Settle()
		p.Via, later = via, false
		defer func() { p.Via = nil }()
	}
	if len(m.Reply) > 0 && in.Distant != nil && account.Marked(m.Reply) {
		in.Distant.Arrived(in.Account, m.Reply)
	}
	if m.Header > 0 && p.MayTrace(m.Body[:m.Header]) {
		if !c.beginTrace(p, m) {
			return
		}
		defer p.EndTrace()
	}
	own, seen, delivery := jsapi.CutSeen(m.Reply)
	p.MayControl = !delivery && (!home && !in.remaps || isRequest(m))
	came, mapped := m.Subject, false
	if in.remaps {
		wanted := true
		if mapped, wanted = p.Remap(m, p.Cluster); !wanted || mapped && c.Mapped != nil && !c.Mapped(came, m.Subject) {
			return
		}
	}
	if !p.Check(m, came) {
		return
	}
	hit := stayHome(home, p.Lookup(m.Subject))
	if c.Kind == forward.Gateway && len(m.Reply) > 0 && !delivery && len(queues) == 0 && hit.Empty() {
		if standby := in.Standby(); standby != nil {
			standby.Missed(m)
		}
	}
	if delivery {
		p.Settle()
		p.SetAddress(m.Subject)
		defer p.SetAddress(nil)
		c.seen = append(c.seen[:0], seen...)
		m.Subject, later = c.seen, false
		// The bytes behind the reply subject stay where they are.
		cut := len(m.Reply) - len(own)
		copy(m.Tail[cut:], own)
		m.Tail = m.Tail[cut:]
		m.Reply = m.Tail[:len(own)]
	}
	switch {
	case alone:
		p.PublishGroups(m, hit, queues)
	case len(queues) > 0:
		p.PublishQueues(m, hit, queues)
	case mapped:
		p.PublishAnew(m, hit)
	default:
		p.Publish(m, hit, later)
	}
}

// takeVia removes the way back to another cluster from the reply subject of m, prepares for the reply, and returns the way.
func (in *Account) takeVia(m *wire.Msg, asked func(reply []byte)) []byte {
	via := m.Reply[:routewire.ViaLen]
	if in.Clusters != nil {
		own, _, _ := jsapi.CutSeen(m.Reply[len(via):]) // the requester's own reply subject
		in.Clusters.Returns.Expect(in.Account, m.Reply[:len(via)+len(own)])
		if in.Leaves != nil {
			in.Tell(false) // a leaf node that replies must know about the requester's interest
		}
	} else if asked != nil {
		asked(m.Reply)
	}
	m.Reply, m.Tail = m.Reply[len(via):], m.Tail[len(via):]
	return via
}

// isRequest reports whether this server's mappings and imports may turn m into a control message. The other server does
// not know them, so it has only held back its own messages to subjects that are control subjects there.
func isRequest(m *wire.Msg) bool { return jsapi.IsRequestReply(m.Reply) || perm.IsControl(m.Subject) }

// beginTrace reports whether m may be published.
func (c *Conn) beginTrace(p *broker.Publisher, m *wire.Msg) bool {
	goes, err := p.Trace(m, nil)
	if err != nil {
		c.Say(slog.LevelError, "Cannot trace a message: "+err.Error())
	}
	return goes
}

// use makes sure that the publisher of in is flushed when the batch ends.
func (c *Conn) use(in *Account) {
	if !in.active {
		in.active = true
		c.active = append(c.active, in)
		in.pub.Now = c.batch.now
	}
}

// stayHome returns hit without its return path for a reply that has reached its requester's cluster. A requester in
// another cluster has the same reply subject then, and that cluster would send the reply back.
func stayHome(home bool, hit *sublist.Hit) *sublist.Hit {
	if !home || hit.Return == nil {
		return hit
	}
	here := *hit
	here.Return = nil
	return &here
}

// comeBack returns a reply to the server of this cluster on which the request was made. If that is this server, or if
// it cannot be reached, the caller publishes m with the returned publisher, as if it came from a client. Otherwise
// comeBack returns nil.
func (c *Conn) comeBack(in *Account, m *wire.Msg) *broker.Publisher {
	to, ours := in.Clusters.Returns.Home(in.Account, m.Subject)
	if !ours {
		return nil
	}
	if in.home == nil {
		in.home = &Account{Account: in.Account, pub: broker.New(in.Account, c.ID)}
	}
	p := in.home.pub
	c.use(in.home)
	if to != nil && c.Kind != forward.Route && to.Deliver([]wire.Msg{*m}, nil, &p.Batch) > 0 {
		return nil
	}
	m.Subject = m.Subject[routewire.ViaLen:]
	return p
}

// Wants adds, or with wants false removes, interest of the other server, or of the leaf nodes there in the
// cluster origin.
func (c *Conn) Wants(in *Account, origin, subj, queue []byte, weight int, wants bool) {
	r := in.remote
	if origin != nil {
		r = c.origin(in, origin)
	}
	if wants {
		r.Add(subj, queue, weight)
	} else {
		r.Remove(subj, queue)
	}
	if !in.dirty {
		in.dirty = true
		c.dirty = append(c.dirty, in)
	}
}

// origin returns the interest of a cluster of leaf nodes, for a change.
func (c *Conn) origin(in *Account, cluster []byte) *sublist.Remote {
	if r := in.changed[string(cluster)]; r != nil {
		return r
	}
	name := string(cluster)
	r := in.origins[name]
	if r == nil {
		var own *interest.Source
		if in.Leaves != nil {
			own = in.Leaves.Join(name)
		}
		r = c.remote(in, forward.Distant, name, own)
		c.mu.Lock()
		if in.origins == nil {
			in.origins = make(map[string]*sublist.Remote)
		}
		in.origins[name] = r
		c.mu.Unlock()
	}
	if in.changed == nil {
		in.changed = make(map[string]*sublist.Remote)
	}
	in.changed[name] = r
	return r
}

// dropOrigin forgets a cluster of leaf nodes that has no interest left. Leaf nodes without a name have a new one after
// each restart.
func (in *Account) dropOrigin(c *Conn, name string) {
	c.mu.Lock()
	delete(in.origins, name)
	c.mu.Unlock()
	if in.Leaves != nil {
		in.Leaves.Part(name)
	}
}

// Settle applies everything that has been read so far.
func (c *Conn) Settle() {
	for _, in := range c.active {
		in.pub.Settle()
	}
	c.applyInterest()
}

func (c *Conn) applyInterest() {
	for i, in := range c.dirty {
		c.apply(in, in.remote)
		for name, r := range in.changed {
			if c.apply(in, r); r.Len() == 0 {
				in.dropOrigin(c, name)
			}
		}
		in.changed = nil
		in.dirty = false
		c.dirty[i] = nil
		if in.remote.Count != nil {
			in.Tell(false)
		}
	}
	c.dirty = c.dirty[:0]
}

func (c *Conn) apply(in *Account, r *sublist.Remote) {
	r.Apply()
	if n := r.Refused(); n > 0 && !in.refused {
		in.refused = true
		c.Say(slog.LevelError, fmt.Sprintf("Too many queue groups of one subject in account %q: the last ones get no messages from this server", in.Name))
	}
}

// EndBatch implements conn.Consumer.
func (c *Conn) EndBatch() {
	brought := c.batch.bytes
	if c.batch.msgs > 0 {
		c.inMsgs.Add(c.batch.msgs)
		c.inBytes.Add(c.batch.bytes)
		c.batch.msgs, c.batch.bytes = 0, 0
	}
	var all sublist.Batch
	for i, in := range c.active {
		p := in.pub
		p.EndBatch(brought)
		all.Behind(p.Slow, p.SlowBy)
		p.Slow, p.SlowBy = nil, 0
		in.active = false
		c.active[i] = nil
	}
	c.active = c.active[:0]
	if c.batch.self {
		c.batch.self = false
		c.Flush()
	}
	all.HoldBack(c.Ctx, true)
}

// part is the interest in one account.
type part struct {
	name string
	r    *sublist.Remote
}

// parts lists the interest for monitoring.
func (c *Conn) parts() (list []part) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, in := range c.accounts {
		if in.Gone() {
			continue // only kept in case a reload adds the account
		}
		for r := range in.All {
			list = append(list, part{name, r})
		}
	}
	return list
}

// Sinks are the sinks for the other server's interest, by account.
func (c *Conn) Sinks() map[string]sublist.PeerSink {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := make(map[string]sublist.PeerSink, len(c.accounts))
	for name, in := range c.accounts {
		if !in.Gone() {
			list[name] = in.sink
		}
	}
	return list
}

// NumSubs is the number of subscriptions that the other server has announced.
func (c *Conn) NumSubs() (n int) {
	for _, p := range c.parts() {
		n += p.r.Len()
	}
	return n
}

// Subs calls fn for every subscription that the other server has announced, with the name of its account,
// until fn returns false.
func (c *Conn) Subs(fn func(account string, s *sublist.Sub) bool) {
	going := true
	for _, p := range c.parts() {
		p.r.All(func(s *sublist.Sub) bool {
			going = fn(p.name, s)
			return going
		})
		if !going {
			return
		}
	}
}
