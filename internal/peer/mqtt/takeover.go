package mqtt

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// takeoverTries is how often another server is asked to give up a session.
const takeoverTries = 10

// Payloads between servers. A request with ifFree does not close the connection that holds the key, and is answered with
// inUse. Servers whose sessions have no owners ignore the payload.
const (
	ifFree = "if free"
	inUse  = "in use"
)

// claim makes a connection the only one of its session in the cluster. It subscribes to takeoverPrefix and the
// session's key, where other servers ask for the session. An inherited session has a second key; see session.inherit.
type claim struct {
	conn *conn
	keys []string
	subs []*sublist.Sub // none outside a cluster
	done chan struct{}  // closed when another connection may have the session

	// Guarded by accountState.mu.
	waiting  []string // reply subjects of the servers that have asked
	released bool     // further requests are answered at once
}

// acquire closes any other connection that holds key, and returns when that connection has stored the session.
func (cl *claim) acquire(ctx context.Context, key string) error {
	c, a := cl.conn, cl.conn.acct
	cl.keys = append(cl.keys, key)
	a.mu.Lock()
	old := a.online[key]
	a.online[key] = c
	if len(cl.keys) == 1 {
		a.conns.Insert(c)
	}
	a.wills.cancel(key)
	a.mu.Unlock()
	if old != nil {
		if err := old.session.claim.evict(ctx, sysapi.DuplicateClientID); err != nil {
			return fmt.Errorf("the other connection of this client id does not end: %w", err)
		}
	}
	_, err := a.evictRemote(ctx, key, nil)
	if err == nil {
		cl.announce(key)
	}
	return err
}

// acquireIfFree adds a second key, unless another connection holds it. That would be another user's, since the client's
// own connections have ended when it acquired its first key.
func (cl *claim) acquireIfFree(ctx context.Context, key string) (ok bool, err error) {
	if slices.Contains(cl.keys, key) {
		return true, nil
	}
	a := cl.conn.acct
	if refused, err := a.evictRemote(ctx, key, []byte(ifFree)); refused || err != nil {
		return false, err
	}
	a.mu.Lock()
	if ok = a.online[key] == nil; ok {
		a.online[key] = cl.conn
	}
	a.mu.Unlock()
	if ok {
		cl.keys = append(cl.keys, key)
		cl.announce(key)
	}
	return ok, nil
}

// announce lets other servers ask for the session under key.
func (cl *claim) announce(key string) {
	if a := cl.conn.acct; a.clustered() {
		cl.subs = append(cl.subs, a.subscribe(cl, takeoverPrefix+key))
	}
}

// evict closes the connection and waits until the claim is released.
func (cl *claim) evict(ctx context.Context, reason sysapi.CloseReason) error {
	cl.conn.client.Close(reason)
	ctx, cancel := context.WithTimeout(ctx, mqttstore.DefaultTimeout)
	defer cancel()
	return wait(ctx, cl.done)
}

// evictRemote returns when no other server has a connection of the session, or when one has refused a request whose
// payload is ifFree.
func (a *accountState) evictRemote(ctx context.Context, key string, payload []byte) (refused bool, err error) {
	for try := 0; a.connectedElsewhere(key); try++ {
		// There is no response if the connection has closed and the news is still on its way.
		attempt, cancel := context.WithTimeout(ctx, mqttstore.DefaultTimeout/takeoverTries)
		resp, err := a.store.Request(attempt, takeoverPrefix+key, payload)
		cancel()
		retry := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, mqttstore.ErrNoStreams)
		if !retry || try == takeoverTries {
			return string(resp.Body) == inUse, err
		}
	}
	return false, nil
}

// connectedElsewhere reports whether a server of the cluster has a claim on the session. A client that watches all
// subjects with a wildcard has none.
func (a *accountState) connectedElsewhere(key string) bool {
	return a.clustered() && a.account.Subs.HasLiteral(takeoverPrefix+key, "")
}

// Deliver implements sublist.Sink. Unless the payload is ifFree, it closes the connection, and the requester is answered
// once the session is stored.
func (cl *claim) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) int {
	a := cl.conn.acct
	for i := range run {
		m := &run[i]
		reply, evicts := string(m.Reply), string(m.Body[m.Header:]) != ifFree
		a.mu.Lock()
		released := cl.released
		if !released && evicts {
			cl.waiting = append(cl.waiting, reply)
		}
		a.mu.Unlock()
		switch {
		case released:
			a.client.Publish(reply, "", nil, nil)
		case evicts:
			cl.conn.client.Close(sysapi.DuplicateClientID)
		default:
			a.client.Publish(reply, "", nil, []byte(inUse))
		}
	}
	return len(run)
}

// release removes the connection from its account, and notifies the connections and servers that wait for the session.
func (cl *claim) release() {
	c, a := cl.conn, cl.conn.acct
	counts := c.snapshotCounts()
	a.mu.Lock()
	a.closedCounts.add(&counts)
	for _, key := range cl.keys {
		if a.online[key] == c {
			delete(a.online, key)
		}
	}
	a.conns.Remove(c)
	a.mu.Unlock()
	close(cl.done)
	for _, sub := range cl.subs {
		a.unsubscribe(sub)
	}
	a.mu.Lock()
	waiting := cl.waiting
	cl.waiting, cl.released = nil, true
	a.mu.Unlock()
	for _, reply := range waiting {
		a.client.Publish(reply, "", nil, nil)
	}
}
