package mqtt

import (
	"context"
	"errors"
	"fmt"

	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// takeoverTries is how often another server is asked to give up a session.
const takeoverTries = 10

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
	err := a.evictRemote(ctx, key)
	if err == nil && a.clustered() {
		cl.subs = append(cl.subs, a.subscribe(cl, takeoverPrefix+key))
	}
	return err
}

// evict closes the connection and waits until the claim is released.
func (cl *claim) evict(ctx context.Context, reason sysapi.CloseReason) error {
	cl.conn.client.Close(reason)
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return wait(ctx, cl.done)
}

// evictRemote returns when no other server has a connection of the session.
func (a *accountState) evictRemote(ctx context.Context, key string) error {
	for try := 0; a.connectedElsewhere(key); try++ {
		// There is no response if the connection has closed and the news is still on its way.
		attempt, cancel := context.WithTimeout(ctx, requestTimeout/takeoverTries)
		_, err := a.request(attempt, takeoverPrefix+key, nil)
		cancel()
		retry := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errNoStreams)
		if !retry || try == takeoverTries {
			return err
		}
	}
	return nil
}

// connectedElsewhere reports whether a server of the cluster has a claim on the session. A client that watches all
// subjects with a wildcard has none.
func (a *accountState) connectedElsewhere(key string) bool {
	return a.clustered() && a.account.Subs.HasLiteral(takeoverPrefix+key, "")
}

// Deliver implements sublist.Sink. It closes the connection; the requester is answered once the session is stored.
func (cl *claim) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) int {
	a := cl.conn.acct
	for i := range run {
		reply := string(run[i].Reply)
		a.mu.Lock()
		released := cl.released
		if !released {
			cl.waiting = append(cl.waiting, reply)
		}
		a.mu.Unlock()
		if released {
			a.client.Publish(reply, "", nil, nil)
		}
	}
	cl.conn.client.Close(sysapi.DuplicateClientID)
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
