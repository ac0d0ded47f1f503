package mqtt

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// What the servers of a cluster tell each other about an account. A connected client has a subscription to taking and its
// session's key, by which another server takes it over. Records of sessions go to all servers. needing is followed by the
// name of a server, and says from which message on its connected clients need the log.
const (
	takeoverPrefix = "$MQTT.take."
	floorPrefix    = "$MQTT.needs."
)

// clustered reports whether clients of the account can be connected to other servers.
func (a *accountState) clustered() bool { return a.account.Servers != nil }

// watchServers learns what other servers tell.
func (a *accountState) watchServers() {
	a.client.NoEcho = true
	a.client.Subscribe(sessionPrefix+"*", "", func(m *local.Msg) {
		a.sharedStore.Store(true)
		r, err := parseRecord(m.Payload)
		if err != nil {
			return // load complains
		}
		key := m.Subject[len(sessionPrefix):]
		a.dropFinal(key)
		if r != nil && r.Away {
			a.announceOffline(key, r, r.From)
		} else {
			a.removeOffline(key)
			a.mu.Lock()
			a.wills.cancel(key)
			a.mu.Unlock()
		}
	})
	if !a.clustered() {
		return // who has stored this is behind a leaf node
	}
	a.client.Subscribe("$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED."+messagesStream, "", func(*local.Msg) {
		select {
		case a.elected <- struct{}{}:
		default:
		}
	})
	a.client.Subscribe(floorPrefix+"*", "", func(m *local.Msg) {
		n, err := strconv.ParseUint(string(m.Payload), 10, 64)
		if err != nil {
			return
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		a.remoteFloors[m.Subject[len(floorPrefix):]] = remoteFloor{n, time.Now()}
	})
}

// remoteFloor is what another server has told last.
type remoteFloor struct {
	first uint64
	at    time.Time
}

// exchangeFloors tells other servers what is needed here, and returns what they need. Only one of them cleans.
func (a *accountState) exchangeFloors(here uint64) (first uint64, cleans bool) {
	first, cleans = here, true
	if !a.clustered() {
		return first, cleans
	}
	a.client.Publish(floorPrefix+a.service.server, "", nil, strconv.AppendUint(nil, here, 10))
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, n := range a.remoteFloors {
		if time.Since(n.at) > 3*tickInterval {
			delete(a.remoteFloors, name) // its connections have ended with it
			continue
		}
		first = min(first, n.first)
		cleans = cleans && strings.Compare(a.service.server, name) < 0
	}
	return first, cleans
}

// claim is the subscription by which another server takes a session over.
type claim struct {
	acct *accountState
	conn *conn
}

// Deliver implements sublist.Sink: the connection ends, and the server that has asked is answered when the session is stored.
func (c *claim) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) int {
	for i := range run {
		reply := string(run[i].Reply)
		c.acct.mu.Lock()
		ended := c.conn.released
		if !ended {
			c.conn.takers = append(c.conn.takers, reply)
		}
		c.acct.mu.Unlock()
		if ended {
			c.acct.client.Publish(reply, "", nil, nil)
		}
	}
	c.conn.client.Close(sysapi.DuplicateClientID)
	return len(run)
}

// takeoverTries is how often another server is asked for a session.
const takeoverTries = 10

// claimSession has other servers give the session of d up.
func (a *accountState) claimSession(ctx context.Context, c *conn) error {
	if !a.clustered() {
		return nil
	}
	if err := a.evictRemote(ctx, c.key); err != nil {
		return err
	}
	c.claimed = sublist.NewSub(&claim{a, c}, []byte(takeoverPrefix+c.key), nil, nil)
	a.account.Subscribe(c.claimed)
	a.account.Tell(false)
	return nil
}

// evictRemote returns when no other server has a connection of that session.
func (a *accountState) evictRemote(ctx context.Context, key string) error {
	for try := 0; a.clustered() && a.client.Wanted(takeoverPrefix+key); try++ {
		// Nobody answers where the connection has ended, and the news of that is on its way.
		one, cancel := context.WithTimeout(ctx, requestTimeout/takeoverTries)
		_, err := a.request(one, takeoverPrefix+key, nil, nil)
		cancel()
		if err == nil {
			break
		}
		if try == takeoverTries || !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, errNoStreams) {
			return err
		}
	}
	return nil
}

// releaseClaim ends the claim of d, and answers who has taken its session over.
func (a *accountState) releaseClaim(c *conn) {
	if c.claimed != nil {
		a.account.Unsubscribe(c.claimed)
		a.account.Tell(false)
	}
	a.mu.Lock()
	takers := c.takers
	c.takers, c.released = nil, true
	a.mu.Unlock()
	for _, reply := range takers {
		a.client.Publish(reply, "", nil, nil)
	}
}
