package mqtt

import (
	"context"
	"fmt"

	"dunlin/internal/core/mqttsession"
	"dunlin/internal/proto/mqttwire"
)

// A session is stored under the key of its owner. Earlier versions stored it, without an owner, under the user name in
// CONNECT, which only a password proves. Such a session gets its owner when a client resumes it. It then stays under the
// old key until it ends, so that it is still found by servers that have not been upgraded, and so are its QoS 2 messages.

// load returns the record to resume from, or nil. With clean, it deletes the record instead.
func (s *session) load(ctx context.Context, clean bool) (*mqttsession.Record, error) {
	c, own := s.conn, s.key
	named := mqttsession.Key(c.user, c.id)
	r, err := s.loadRecord(ctx, clean)
	if r != nil || err != nil || named == own {
		return r, err
	}
	found, err := s.inherit(ctx, named)
	switch {
	case found && clean:
		s.delete(named, nil)
		c.acct.removeOffline(named)
		return nil, nil
	case clean: // a clean session works without the streams
		return nil, nil
	case found:
		s.key, s.user = named, c.user
		return s.loadRecord(ctx, false)
	case err == nil && s.claim.holds(named): // the other connection has ended the session, or moved it to the own key
		return s.loadRecord(ctx, false)
	}
	return nil, err
}

// inherit takes over the session that is stored under the name in CONNECT, and reports whether it is the client's.
func (s *session) inherit(ctx context.Context, named string) (found bool, err error) {
	a := s.conn.acct
	r, err := a.findRecord(ctx, named)
	if err != nil || !s.mayInherit(r) {
		return false, err
	}
	if err := s.claim.acquire(ctx, named); err != nil {
		return false, err
	}
	if r, err = a.findRecord(ctx, named); err != nil || !s.mayInherit(r) { // the other connection has stored it again
		return false, err
	}
	if r.Owner == "" {
		r.Owner = s.owner
		// After an error, findRecord still returns this record, and the connection stores the next one.
		_ = a.storeFinal(named, &finalRecord{header: ttlHeader(r.Expiry), body: encodeJSON(r)})
	}
	return true, nil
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
	case c.client.Config().Auth.Reserves(c.user, id):
		return false
	case id.GoesBy(c.user):
		return true
	}
	for _, f := range r.Filters {
		sub, code := parseFilter([]byte(f.Text))
		if code == mqttwire.CodeSuccess && !id.Permissions.CanSubscribe([]byte(sub.subj), sub.group) {
			c.logError("MQTT client %q does not get the session that an earlier version stored for user %q: it may not subscribe to %q",
				c.user, f.Text)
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
		if err = a.storeMessage(ctx, sessionPrefix+key, ttlHeader(r.Expiry), encodeJSON(r)); err == nil {
			a.addOffline(key, r, mqttsession.FirstOwned(r.Own), r.Floor+1)
			a.account.Tell(false)
		}
	}
	if err != nil {
		return fmt.Errorf("moving the session of %s: %w", r.Owner, err)
	}
	return nil
}
