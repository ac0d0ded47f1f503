package mqtt

import (
	"context"
	"fmt"
	"time"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/mqttwire"
)

// A session is stored under the key of its owner. Earlier versions stored it, without an owner, under the user name in
// CONNECT, which only a password proves. Such a session gets its owner when a client resumes it. It then stays under the
// old key until it ends, so that it is still found by servers that have not been upgraded, and so are its QoS 2 messages.
// For the same reason, a new session gets the old key while the cluster has such a server.
// A session from nats-server is inherited in the same way, from mqttsession.ImportedUser.

// load returns the record to resume from, or nil. With clean, it deletes the record instead.
func (s *session) load(ctx context.Context, clean bool) (*mqttsession.Record, error) {
	c := s.conn
	named := mqttsession.Key(c.user, c.id)
	imported := c.acct.hasImported.Load()
	if named == s.key && !imported {
		return s.loadRecord(ctx, clean)
	}
	if clean { // it works without the streams, and waits for them only once
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.acct.store.Timeout)
		defer cancel()
	}
	own, found := s.key, false
	var err error
	if named != own {
		found, err = s.takeOver(ctx, named, clean)
	}
	if key := mqttsession.Key(mqttsession.ImportedUser, c.id); imported && !found && err == nil && key != named && key != own {
		_, err = s.takeOver(ctx, key, clean)
	}
	if err != nil && !clean {
		return nil, err
	}
	r, err := s.loadRecord(ctx, clean)
	if r == nil && err == nil && named != own && s.needsOldKey() {
		err = s.beginUnder(ctx, named)
	}
	return r, err
}

// takeOver makes the session under another key the client's, if it may have it. With clean, it deletes it instead.
func (s *session) takeOver(ctx context.Context, key string, clean bool) (found bool, err error) {
	r, err := s.inherit(ctx, key)
	switch {
	case r != nil && clean:
		s.delete(key, nil)
		s.conn.acct.removeOffline(key)
	case r != nil:
		err = s.adopt(ctx, key, r)
	}
	return r != nil, err
}

// needsOldKey reports whether the client could move to a server that only looks under the name in CONNECT.
func (s *session) needsOldKey() bool {
	c := s.conn
	older := c.acct.service.options.OlderServers
	return s.persistent && older != nil && older() && !c.client.Config().Auth.Reserves(c.user, c.client.Identity())
}

// beginUnder stores a new session under the name in CONNECT, unless another client has a session or a connection there.
func (s *session) beginUnder(ctx context.Context, named string) error {
	a := s.conn.acct
	if r, err := a.findRecord(ctx, named); r != nil || err != nil {
		return err
	}
	if ok, err := s.claim.acquireIfFree(ctx, named); !ok {
		return err
	}
	if r, err := a.findRecord(ctx, named); r != nil || err != nil { // the other connection has stored one
		return err
	}
	s.key, s.user = named, s.conn.user
	a.replaceFinal(named, nil) // the removal of an earlier session must not be repeated
	return s.ensureRecorded()  // the record names the owner, which keeps other users from taking the key
}

// inherit takes over the session that is stored under the name in CONNECT. It returns nil unless that is the client's.
func (s *session) inherit(ctx context.Context, named string) (*mqttsession.Record, error) {
	a := s.conn.acct
	r, err := a.findRecord(ctx, named)
	if err != nil || !s.mayInherit(r) {
		return nil, err
	}
	if err := s.claim.acquire(ctx, named); err != nil {
		return nil, err
	}
	if r, err = a.findRecord(ctx, named); err != nil || !s.mayInherit(r) { // the other connection has stored it again
		return nil, err
	}
	return r, nil
}

// adopt makes the inherited record r the client's session. If the client also has a session under its own key, it has
// been to an old server since, which has not found that one. The two then become one.
func (s *session) adopt(ctx context.Context, named string, r *mqttsession.Record) error {
	a, own := s.conn.acct, s.key
	earlier, err := a.findRecord(ctx, own)
	if err != nil {
		return err
	}
	s.key, s.user = named, r.User
	both := earlier != nil && earlier.Owner == s.owner
	if both {
		r.Absorb(earlier)
	} else if r.Owner != "" {
		return nil
	}
	r.Owner = s.owner
	r.HoldMessages(time.Now().Unix())
	a.addOffline(named, r, r.From, 0)
	a.account.Tell(false)
	// After an error, findRecord still returns this record, and the connection stores the next one.
	err = a.storeFinal(named, &finalRecord{header: mqttstore.TTLHeader(r.Expiry), body: mqttstore.EncodeJSON(r)})
	if both && err == nil {
		s.delete(own, nil)
		a.removeOffline(own)
	}
	return nil
}

// mayInherit reports whether r, which may be nil, belongs to the client. A record without an owner does not say who
// created it, so it goes to the first client that could have.
func (s *session) mayInherit(r *mqttsession.Record) bool {
	c, id := s.conn, s.conn.client.Identity()
	switch {
	case r == nil:
		return false
	case r.Owner != "":
		return r.Owner == s.owner
	case r.User == mqttsession.ImportedUser: // only the filters can tell
	case c.client.Config().Auth.Reserves(c.user, id):
		c.logError("MQTT client %q does not get the session that an earlier version stored for user %q: it belongs to the configured user of that name", c.user)
		return false
	case id.GoesBy(c.user):
		return true
	}
	for _, f := range r.Filters {
		sub, code := parseFilter([]byte(f.Text))
		if code == mqttwire.CodeSuccess && !id.Permissions.CanSubscribe([]byte(sub.subj), sub.group) {
			c.logError("MQTT client %q does not get the session that an earlier version stored for user %q: it may not subscribe to %q",
				r.User, f.Text)
			return false
		}
	}
	return true
}

// returnToOwner stores r under the key of its owner, unless that has a session already. It is needed when an inherited
// session occupies the key of a user who has been given that name since.
func (a *accountState) returnToOwner(ctx context.Context, r *mqttsession.Record) error {
	key := r.Owner.Key(r.Client)
	other, err := a.findRecord(ctx, key)
	if err == nil && other == nil {
		r.User = r.Owner.Name()
		r.HoldMessages(time.Now().Unix())
		if err = a.store.StoreMessage(ctx, mqttstore.SessionPrefix+key, mqttstore.TTLHeader(r.Expiry), mqttstore.EncodeJSON(r)); err == nil {
			a.addOffline(key, r, r.From, 0)
			a.account.Tell(false)
		}
	}
	if err != nil {
		return fmt.Errorf("moving the session of %s: %w", r.Owner, err)
	}
	return nil
}
