package client

import (
	"fmt"
	"log/slog"
	"math"

	"dunlin/internal/core/account"
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// reservedQueue is a queue name that servers use among themselves.
const reservedQueue = "_sys_"

func (c *Client) subscribe(subj, queue, sid []byte) {
	if refusal := c.Subscribe(subj, queue, sid); refusal != "" {
		c.complain(refusal)
		return
	}
	c.ok()
}

// Subscribe adds a subscription. It returns "" or, if it was refused, the reason. Only the reader may call it.
func (c *Client) Subscribe(subj, queue, sid []byte) (refusal string) {
	// If several things are wrong, the reason is the first in nats-server's order.
	acc := c.account.Load()
	c.subsMu.Lock()
	perms := c.grant.Load().Permissions
	if string(queue) == reservedQueue || !perms.CanSubscribe(c.plain(subj), queue) {
		c.subsMu.Unlock()
		return c.deniedSub(subj, queue, sid)
	}
	if max := c.cfg.MaxSubTokens; max > 0 && subject.Tokens(subj) > max {
		c.subsMu.Unlock()
		return fmt.Sprintf("Permissions Violation for Subscription to %q, too many tokens", subj)
	}
	old := c.own.Find(sid)
	if old != nil && c.spent(old) {
		c.remove(old) // the goroutine that delivered its last message has not removed it yet
		old = nil
	}
	if c.own.Len() >= c.maxSubs(acc) {
		c.subsMu.Unlock()
		c.log(slog.LevelError, wire.TextMaxSubs)
		return wire.TextMaxSubs
	}
	if old != nil { // the first one stays, whatever the second one asks for
		c.subsMu.Unlock()
		return ""
	}
	if !subject.ValidInterest(subj, queue) {
		c.subsMu.Unlock()
		return wire.TextInvalidSubject
	}
	s := sublist.NewSub(c, subj, queue, sid)
	s.Filtered = perms.FiltersDelivery(c.plain(subj), queue)
	c.own.Add(s)
	acc.Subscribe(s)
	c.subs.Store(int64(c.own.Len()))
	c.batch.untold = acc.Servers != nil
	c.subsMu.Unlock()
	return ""
}

// spent reports whether s has received its maximum number of messages.
func (c *Client) spent(s *sublist.Sub) bool {
	msgs, max := c.SubCounts(s)
	return max > 0 && msgs >= max
}

// maxSubs is how many subscriptions a single connection of acc may have.
func (c *Client) maxSubs(acc *account.Account) int {
	most := int64(c.host.Config().MaxSubs)
	if most <= 0 {
		most = math.MaxInt
	}
	most = account.Stricter(most, acc.Limits().MaxSubscriptions)
	if g := c.grant.Load(); g != nil {
		most = account.Stricter(most, g.MaxSubscriptions)
	}
	return int(most)
}

// WithinLimits closes a client that has more subscriptions than a reload allows, and returns false. nats-server also
// closes clients with exactly as many, at each reload.
func (c *Client) WithinLimits() bool {
	acc := c.account.Load()
	if acc == nil {
		return true // not logged in yet
	}
	if c.subs.Load() <= int64(c.maxSubs(acc)) {
		return true
	}
	c.log(slog.LevelError, wire.TextMaxSubs)
	c.Dismiss(sysapi.MaxSubscriptionsExceeded, wire.TextMaxSubs)
	return false
}

func (c *Client) deniedSub(subj, queue, sid []byte) (refusal string) {
	log := fmt.Sprintf("Subscription Violation - Subject %q", subj)
	if len(queue) > 0 {
		log += fmt.Sprintf(", Queue: %q", queue)
	}
	c.log(slog.LevelError, fmt.Sprintf("%s, SID %s", log, sid))
	return subViolation(string(subj), string(queue))
}

// subViolation is the error for a subscription that is not allowed.
func subViolation(subj, queue string) string {
	text := fmt.Sprintf("Permissions Violation for Subscription to %q", subj)
	if queue != "" {
		text += fmt.Sprintf(" using queue %q", queue)
	}
	return text
}

func (c *Client) unsubscribe(sid []byte, max int) {
	gone := c.end(sid, max)
	c.ok()
	if gone != nil && c.cfg.Trace {
		c.traceGone(gone)
	}
}

// Unsubscribe ends a subscription. Only the reader may call it.
func (c *Client) Unsubscribe(sid []byte) { c.end(sid, 0) }

// end ends a subscription once it has received max messages, and returns it if that is the case now.
func (c *Client) end(sid []byte, max int) (gone *sublist.Sub) {
	c.subsMu.Lock()
	s := c.own.Find(sid)
	if s != nil {
		c.conn.Lock()
		wait := max > 0 && s.Delivered < uint64(max)
		if wait {
			s.Max = uint32(max)
		}
		c.conn.Unlock()
		if !wait {
			c.remove(s)
			c.batch.untold = true
			gone = s
		}
	}
	c.subsMu.Unlock()
	return gone
}

// remove ends s. The caller holds subsMu.
func (c *Client) remove(s *sublist.Sub) {
	c.conn.Lock()
	s.Gone = true
	c.conn.Unlock()
	c.own.Remove(s)
	if acc := c.account.Load(); acc != nil {
		acc.Unsubscribe(s)
	}
	c.subs.Store(int64(c.own.Len()))
}

// tell announces the changes in acc to other servers. The caller holds no lock. Only the client's own reader may wait
// for a server that is behind, and only for new subscriptions: ended ones are not urgent.
func (c *Client) tell(acc *account.Account, wait bool) (all bool) {
	return acc == nil || acc.Tell(wait)
}

// tellBatch announces what this batch has changed in the client's subscriptions. It runs before the client's next
// message, or a responder on another server would not know about the subscription for its reply.
func (c *Client) tellBatch() {
	c.batch.untold = false
	acc := c.account.Load()
	if c.tell(acc, false) {
		return
	}
	if c.pub != nil {
		broker.KeepPromises(&c.pub.Batch)
	}
	c.tell(acc, true)
}

// exhausted ends a subscription that has received its maximum. The goroutine that delivered the last message calls it.
func (c *Client) exhausted(s *sublist.Sub) {
	if c.host.Log().Enabled(c.ctx, slog.LevelDebug) {
		_, max := c.SubCounts(s)
		c.debug(fmt.Sprintf("Auto-unsubscribe limit of %d reached for sid '%s'", max, s.Sid()))
	}
	c.subsMu.Lock()
	c.remove(s)
	c.subsMu.Unlock()
	c.tell(c.account.Load(), false)
}

// dropStep is how many subscriptions end before the routes are notified: unread changes of interest take memory.
const dropStep = 1024

// dropSubs ends all subscriptions. Only the reader may call it.
func (c *Client) dropSubs() {
	c.withdraw()
	c.subsMu.Lock()
	c.own.Reset()
	c.subs.Store(0)
	c.subsMu.Unlock()
}

// withdraw ends the delivery to all subscriptions, which the client still has.
func (c *Client) withdraw() {
	acc := c.account.Load()
	if acc == nil {
		return
	}
	c.subsMu.Lock()
	all := make([]*sublist.Sub, 0, c.own.Len())
	c.conn.Lock()
	c.own.All(func(s *sublist.Sub) bool {
		s.Gone = true
		all = append(all, s)
		return true
	})
	c.conn.Unlock()
	c.subsMu.Unlock()
	if len(all) == 0 {
		c.tell(acc, false) // there may be earlier changes
		return
	}
	for len(all) > 0 {
		some := all[:min(len(all), dropStep)]
		all = all[len(some):]
		ended := some[:0]
		c.subsMu.Lock()
		for _, s := range some {
			if acc.Unsubscribe(s) {
				ended = append(ended, s)
			}
		}
		c.subsMu.Unlock()
		c.tell(acc, false)
		if c.host.Config().Trace {
			for _, s := range ended {
				c.traceGone(s)
			}
		}
	}
}

// revoke ends the subscriptions that perms does not allow, and returns them. The caller holds subsMu.
func (c *Client) revoke(perms *perm.Set) (denied []*sublist.Sub) {
	c.own.All(func(s *sublist.Sub) bool {
		subj, queue := c.plain([]byte(s.Subject())), []byte(s.Queue())
		if !perms.CanSubscribe(subj, queue) {
			denied = append(denied, s)
			return true
		}
		filtered := perms.FiltersDelivery(subj, queue)
		c.conn.Lock()
		s.Filtered = filtered
		c.conn.Unlock()
		return true
	})
	for _, s := range denied {
		c.remove(s)
	}
	return denied
}

// tellRevoked notifies the client of the subscriptions that it has lost.
func (c *Client) tellRevoked(denied []*sublist.Sub) {
	for _, s := range denied {
		if c.host.Config().Trace {
			c.traceGone(s)
		}
		if c.speaks == nil {
			answer := wire.AppendErr(nil, fmt.Sprintf("%s (sid %q)", subViolation(s.Subject(), s.Queue()), s.Sid()))
			if c.host.Config().Trace {
				c.traceOut(answer)
			}
			c.conn.Send(answer)
		}
		name := fmt.Sprintf("%q", s.Subject())
		if s.IsQueue() {
			name += fmt.Sprintf(" using queue %q", s.Queue())
		}
		c.log(slog.LevelInfo, fmt.Sprintf("Removed sub %s (sid %q) for User %q - not authorized", name, s.Sid(), c.Identity().User))
	}
}

// Subs calls fn for every subscription until it returns false. It is for monitoring, and blocks nobody.
func (c *Client) Subs(fn func(*sublist.Sub) bool) { c.own.All(fn) }
