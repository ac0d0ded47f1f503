package mqtt

import (
	"context"
	"errors"
	"fmt"
	"math"

	"dunlin/internal/core/sublist"
	"dunlin/internal/peer/client"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/sysapi"
)

// Host is what an MQTT client needs of its server.
type Host interface {
	client.Host
	// Service are those of the server's accounts.
	Service() *Service
	// Elsewhere is the address of another server for this client, "" unless this one is in lame duck mode. Any goroutine may ask.
	Elsewhere() string
}

// IndexHash and IndexKey find the device of a connection.
func (c *conn) IndexHash() uint32 { return uint32(sublist.Hash([]byte(c.cid))) }

// IndexKey is the number of the connection.
func (c *conn) IndexKey() string { return c.cid }

// attachConn has d be the one connection of its session. Another one is closed, and has stored the session when take returns.
func (a *accountState) attachConn(ctx context.Context, c *conn) error {
	a.mu.Lock()
	old := a.online[c.key]
	a.online[c.key] = c
	a.conns.Insert(c)
	a.wills.cancel(c.key)
	a.mu.Unlock()
	if old == nil {
		return nil
	}
	old.client.Close(sysapi.DuplicateClientID)
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	select {
	case <-old.detached:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the other connection of this client id does not end: %w", ctx.Err())
	}
}

// detachConn notes that d has left its session.
func (a *accountState) detachConn(c *conn) {
	counts := c.counted()
	a.mu.Lock()
	a.closedCounts.add(&counts)
	if a.online[c.key] == c {
		delete(a.online, c.key)
	}
	a.conns.Remove(c)
	a.mu.Unlock()
	close(c.detached)
	a.releaseClaim(c)
}

// Close closes all connections and returns when their sessions are stored.
func (sv *Service) Close() {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout) // the server's own is done
	defer cancel()
	for _, acct := range sv.accounts {
		var list []*conn
		acct.conns.All(func(c *conn) bool { list = append(list, c); return true })
		for _, c := range list {
			c.client.Close(sysapi.ServerShutdown)
		}
		for _, c := range list {
			select {
			case <-c.detached:
			case <-ctx.Done():
			}
		}
	}
}

// Session expiry of MQTT 5.
const neverExpires = math.MaxUint32

// begin finds the session of the client, or makes one. r is nil for a new one.
func (c *conn) begin(h *mqttwire.Hello) (r *record, err error) {
	expiry, _ := h.Props.Get(mqttwire.SessionExpiry)
	c.persistent = expiry.Num > 0 || h.Version == mqttwire.V311 && !h.Clean
	if c.expiry = expiry.Num; h.Version == mqttwire.V311 {
		c.expiry = c.host.Service().options.expirySeconds()
	}
	ctx := c.client.Context()
	acct := c.host.Service().AddAccount(c.client.Account())
	switch err := acct.prepareStreams(ctx); {
	case errors.Is(err, errNoStreams):
		if c.persistent {
			return nil, errPersistent
		}
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("%w: %w", errUnavailable, err)
	}
	c.acct, c.cid, c.detached = acct, fmt.Sprint(c.client.ID()), make(chan struct{})
	c.key = sessionKey(c.user, c.id)
	err = acct.attachConn(ctx, c)
	if err == nil {
		err = acct.claimSession(ctx, c)
	}
	if err == nil {
		r, err = c.loadRecord(ctx, h.Clean)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnavailable, err)
	}
	return r, nil
}

// loadRecord returns the session that the client goes on with, nil if it begins a new one.
func (c *conn) loadRecord(ctx context.Context, clean bool) (*record, error) {
	r, err := c.acct.findRecord(ctx, c.key)
	if err != nil && !clean {
		return nil, err
	}
	last := c.acct.replaceFinal(c.key, nil) // the stream has not taken it, and gets a newer one from this connection
	if clean {
		if r != nil {
			r, err = nil, c.acct.deleteRecord(ctx, c.key)
		}
		c.acct.removeOffline(c.key)
	}
	if last == nil && err == nil {
		return r, nil
	}
	// An earlier session may be stored. A lasting one replaces its record, and a clean one removes it when it ends.
	q := c.client.Queue()
	q.Lock()
	defer q.Unlock()
	c.recorded = !c.persistent
	if last != nil {
		c.acks = last.acks
	}
	return r, nil
}

// resume goes on with the session r. The CONNACK stands in the queue already.
func (c *conn) resume(r *record) {
	q := c.client.Queue()
	q.Lock()
	c.flow.Floor, c.flow.Flights = r.Floor, r.Flights
	c.flow.Connect(c.window)
	c.flow.Released(func(id uint16) { c.writePacket(mqttwire.AppendAck(nil, mqttwire.Pubrel, id, 0, c.version)) })
	c.enterPasses(r.Retained)
	c.behind = true // messages come in their order, when all subscriptions are there
	c.recorded = true
	q.Unlock()
	c.resuming = true
	for _, f := range r.Filters {
		c.add(&mqttwire.Filter{Text: []byte(f.Text), QoS: f.QoS, NoLocal: f.NoLocal, RetainAsPublished: f.RetainAsPublished, RetainHandling: 2}, f.ID)
	}
	c.resuming = false
	c.catchUp()
	c.goOn(r.Own)
	q.Lock()
	c.readPass()
	q.Unlock()
	c.acct.removeOffline(c.key)
	if c.acct.clustered() {
		c.save(nil) // so that other servers know that the client is back
	}
}

// end stores a persistent session, and lets the next connection have it.
func (c *conn) end() {
	if c.acct == nil || c.detached == nil {
		return
	}
	defer c.acct.detachConn(c)
	if c.answers != nil {
		c.acct.account.Unsubscribe(c.answers)
		c.acct.account.Tell(false)
	}
	for _, s := range c.subs {
		if s != nil {
			s.member.leaveGroup()
		}
	}
	q := c.client.Queue()
	q.Lock()
	c.persistent = c.persistent && !c.removed
	own := c.giveBack()
	ended := c.recorded && !c.persistent
	acks := c.acks
	c.acks = nil // an answer to an earlier record does not stand for the last one
	q.Unlock()
	if ended { // the client has said so with DISCONNECT, or when it came back
		if err := c.acct.storeFinal(c.key, &finalRecord{header: ttlHeader(1), acks: acks}); err != nil {
			c.client.LogError(fmt.Sprintf("MQTT client %q: its session has ended and is not removed yet; trying again: %v", c.id, err))
		}
	}
	if !c.persistent || c.version == 0 {
		return
	}
	q.Lock()
	from := uint64(0)
	if c.behind || c.reading || len(c.flow.Flights) > 0 {
		from = c.flow.Floor + 1
	}
	from = firstOwned(own, from)
	last := &finalRecord{header: ttlHeader(c.lifetime()), body: c.record(true, from, own), acks: acks}
	q.Unlock()
	if err := c.acct.storeFinal(c.key, last); err != nil {
		c.client.LogError(fmt.Sprintf("MQTT client %q: its session is not stored yet; trying again: %v", c.id, err))
	}
	if r, err := parseRecord(last.body); err == nil {
		c.acct.announceOffline(c.key, r, from)
	}
}
