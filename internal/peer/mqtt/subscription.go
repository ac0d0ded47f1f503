package mqtt

import (
	"bytes"
	"strconv"
	"strings"

	"dunlin/internal/base/task"
	"dunlin/internal/core/mqttsession"
	"dunlin/internal/engine/authn"
	"dunlin/internal/engine/mqttstore"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// subscription is one filter of the client. It has up to four NATS subscriptions, whose sids are its index and marks.
type subscription struct {
	mqttwire.Filter
	subj            string // the filter as a NATS subject
	group           []byte // the queue group, if the subscription is shared
	id              uint32 // the MQTT 5 subscription identifier
	parent          bool   // the filter also matches the level above its wildcard, as a/# matches a
	leadingWildcard bool
	shared          bool
	member          *member // set if the subscription is shared and has QoS 1 or 2
	presence        string  // where members with QoS 1 or 2 announce themselves, if the subscription is shared and has QoS 0
	since           uint64  // messages of the log up to this sequence are older than the subscription
	scan            mqttsession.Scan
	user            *authn.Identity // whose permissions allowed it
}

// Marks after the index in a sid.
const (
	parentMark = '^' // for the level above the wildcard
	storedMark = 's' // for what the log republishes, with QoS 1 or 2
)

// readsLog reports whether the client gets messages of the log directly, rather than through a group. s may be nil.
func (s *subscription) readsLog() bool { return s != nil && s.QoS > 0 && !s.shared }

// awaitsLogCopy reports whether the stored copy of m is delivered instead of m itself. In a group, that goes to a member
// with QoS 1 or 2 if there is one. a may be nil.
func (s *subscription) awaitsLogCopy(a *accountState, m *wire.Msg) bool {
	if s.QoS == 0 && s.presence == "" {
		return false
	}
	qos, _ := mqttwire.PublishedQoS(m.Body[:m.Header])
	return qos > 0 && (s.QoS > 0 || a.account.Subs.HasLiteral(s.presence, ""))
}

// logQoS returns the QoS with which a message of the log is sent.
func (s *subscription) logQoS(m *wire.Msg) byte {
	if published, ok := mqttwire.PublishedQoS(m.Body[:m.Header]); ok {
		return min(s.QoS, max(published, 1))
	}
	return s.QoS
}

// hides reports whether plain begins with $, which a leading wildcard does not match.
func (s *subscription) hides(plain []byte) bool { return s.leadingWildcard && plain[0] == '$' }

func (s *subscription) matches(plain []byte) bool {
	return subject.Matches(plain, s.subj) || s.parent && subject.Matches(plain, strings.TrimSuffix(s.subj, ".>"))
}

// appendSubjects appends the one or two subjects that the filter has in a stream.
func (s *subscription) appendSubjects(list []string, prefix string) []string {
	list = append(list, prefix+s.subj)
	if s.parent {
		list = append(list, prefix+strings.TrimSuffix(s.subj, ".>"))
	}
	return list
}

// parseFilter returns the subscription for a filter, and any code of refusal.
func parseFilter(text []byte) (s subscription, code byte) {
	group, rest, err := mqttwire.Share(text)
	if err != nil {
		return s, mqttwire.CodeFilterInvalid
	}
	subj, parent, err := mqttwire.AppendFilter(nil, rest)
	if err != nil {
		return s, mqttwire.CodeFilterInvalid
	}
	if group != nil { // spaces are escaped as in subjects; between servers, one would end the name and break the route
		s.group = bytes.ReplaceAll(group, []byte(" "), []byte("/_"))
	}
	if len(subj) > subjectMax || !subject.ValidInterest(subj, s.group) {
		return s, mqttwire.CodeFilterInvalid
	}
	if isReserved(rest) {
		code = mqttwire.CodeNotAuthorized
	}
	s.subj, s.parent, s.shared = string(subj), parent, group != nil
	s.leadingWildcard = subj[0] == '*' || subj[0] == '>'
	return s, code
}

// subscriptions is a client's table of filters. Only the reader changes it, and holds the lock for list and its counts.
type subscriptions struct {
	conn    *conn
	list    []*subscription // nil at free indexes
	logged  int             // how many read the log
	grouped int             // how many are shared and have QoS 1 or 2
	noLocal int             // how many have the option "no local"
	indexes map[string]int  // by filter
	free    []int
	codes   []byte // buffer for SUBACK and UNSUBACK
}

// all iterates over the subscriptions.
func (t *subscriptions) all(yield func(*subscription) bool) {
	for _, s := range t.list {
		if s != nil && !yield(s) {
			return
		}
	}
}

// find returns the first subscription that match accepts, or nil.
func (t *subscriptions) find(match func(*subscription) bool) *subscription {
	for s := range t.all {
		if match(s) {
			return s
		}
	}
	return nil
}

// findSid returns the subscription for a sid, or nil if it has ended, and whether the sid has storedMark.
func (t *subscriptions) findSid(sid string) (sub *subscription, fromLog bool) {
	at := 0
	for _, char := range []byte(sid) {
		if char <= '9' {
			at = at*10 + int(char-'0')
		} else if char == storedMark {
			fromLog = true
		}
	}
	if at >= len(t.list) {
		return nil, false
	}
	return t.list[at], fromLog
}

// bestMatch returns the subscription with the highest QoS that wants a message of the log, or nil. The client gets the
// message once, so the identifiers of all other subscriptions that want it are appended to ids.
func (t *subscriptions) bestMatch(header, plain []byte, seq uint64, ids []uint32) (best *subscription, others []uint32) {
	own := t.noLocal > 0 && string(wire.Field(header, mqttwire.FieldOrigin)) == t.conn.session.key
	for _, s := range t.list {
		if !s.readsLog() || seq <= s.since || own && s.NoLocal || s.hides(plain) || !s.matches(plain) {
			continue
		}
		if best == nil || s.QoS > best.QoS {
			best, s = s, best
		}
		if s != nil && s.id != 0 {
			ids = append(ids, s.id)
		}
	}
	return best, ids
}

func (t *subscriptions) handleSubscribe(p mqttwire.Packet) error {
	c := t.conn
	var r mqttwire.Request
	if err := r.Parse(p, c.version); err != nil {
		return err
	}
	t.codes = t.codes[:0]
	var retained []int // indexes of the subscriptions that get retained messages
	for f := (mqttwire.Filter{}); r.Next(&f); {
		_, known := t.indexes[string(f.Text)]
		if c.settings().DowngradeQoS2 {
			f.QoS = min(f.QoS, 1)
		}
		if c.bridge {
			f.NoLocal, f.RetainAsPublished = !bytes.HasPrefix(f.Text, []byte("$share/")), true
		}
		code := t.addFilter(&f, r.SubscriptionID, 0)
		t.codes = append(t.codes, code)
		if code > 2 || c.acct == nil || f.RetainHandling == 2 || f.RetainHandling == 1 && known {
			continue
		}
		if at := t.indexes[string(f.Text)]; !t.list[at].shared {
			retained = append(retained, at)
		}
	}
	c.client.Settle()
	if t.logged > 0 && c.acct.clustered() {
		c.log.catchUp()
	}
	c.retained.queueReplays(retained)
	c.session.saveThenSend(mqttwire.AppendSuback(nil, mqttwire.Suback, r.ID, t.codes, c.version))
	for _, at := range retained {
		if s := t.list[at]; s != nil && s.QoS == 0 { // nil if the packet repeats the filter and that was refused
			c.retained.startScan(at, s)
		}
	}
	task.Locked(c.queue, func() { c.fillWindow() }) // the client may count as behind since before it had a filter
	return nil
}

// addFilter adds or replaces a subscription, and returns its code for the SUBACK. since is from the stored session.
func (t *subscriptions) addFilter(f *mqttwire.Filter, id uint32, since uint64) byte {
	c := t.conn
	s, code := parseFilter(f.Text)
	if code != mqttwire.CodeSuccess {
		return code
	}
	s.Filter, s.id, s.since, s.user = *f, id, since, c.client.Identity()
	s.Text = bytes.Clone(f.Text)
	if c.acct == nil {
		s.QoS = 0
	} else if s.shared && s.QoS == 0 {
		s.presence = groupPrefix + groupName(string(s.Text))
	}
	at, known := t.indexes[string(f.Text)]
	hadQoS := known && t.list[at].QoS > 0
	intact := known && t.list[at].user == s.user // otherwise a reload may have ended its NATS subscriptions
	if known {
		s.member, s.since = t.list[at].member, t.list[at].since
	} else if n := len(t.free); n > 0 {
		at, t.free = t.free[n-1], t.free[:n-1]
	} else {
		at = len(t.list)
	}
	if s.QoS == 0 {
		s.member.leaveGroup()
		s.member = nil
	}
	if s.readsLog() && !hadQoS && !c.session.resuming {
		s.since = c.log.skipExisting()
	}
	t.setIndex(at, &s)
	refusal := ""
	if !intact {
		refusal = t.subscribeNATS(at, "", s.group, nil)
	}
	if refusal == "" && s.QoS > 0 && !(hadQoS && intact) {
		refusal = t.subscribeNATS(at, mqttstore.RepublishPrefix, nil, []byte{storedMark})
	}
	if refusal == "" && s.shared && s.QoS > 0 && s.member == nil {
		if err := c.groups.joinGroup(&s); err != nil {
			refusal = err.Error()
			c.logError("MQTT client %q cannot join the group of %q: %s", s.Text, refusal)
		}
	}
	if refusal != "" {
		t.removeIndex(at)
		if refusal == wire.TextMaxSubs {
			return mqttwire.CodeQuotaExceeded
		}
		return mqttwire.CodeNotAuthorized
	}
	if t.indexes == nil {
		t.indexes = make(map[string]int)
	}
	t.indexes[string(f.Text)] = at
	return s.QoS
}

// subscribeNATS creates the one or two NATS subscriptions below prefix for the filter at an index.
func (t *subscriptions) subscribeNATS(at int, prefix string, group, mark []byte) (refusal string) {
	s, sid := t.list[at], append(strconv.AppendInt(nil, int64(at), 10), mark...)
	subj := []byte(prefix + s.subj)
	refusal = t.conn.client.Subscribe(subj, group, sid)
	if refusal == "" && s.parent {
		refusal = t.conn.client.Subscribe(mqttwire.Parent(subj), group, append(sid, parentMark))
	}
	return refusal
}

// removeIndex ends the subscription at an index, with its NATS subscriptions and its membership in a group.
func (t *subscriptions) removeIndex(at int) {
	s := t.list[at]
	s.member.leaveGroup()
	for _, mark := range [][]byte{nil, {storedMark}} {
		sid := append(strconv.AppendInt(nil, int64(at), 10), mark...)
		t.conn.client.Unsubscribe(sid)
		if s.parent {
			t.conn.client.Unsubscribe(append(sid, parentMark))
		}
	}
	t.setIndex(at, nil)
	t.free = append(t.free, at)
	delete(t.indexes, string(s.Text))
}

// setIndex puts s, which may be nil, at an existing index or at the end of the list.
func (t *subscriptions) setIndex(at int, s *subscription) {
	t.conn.queue.Lock()
	defer t.conn.queue.Unlock()
	if at == len(t.list) {
		t.list = append(t.list, nil)
	}
	if t.list[at].readsLog() && !s.readsLog() {
		t.conn.log.endFilter(string(t.list[at].Text))
	}
	t.count(t.list[at], -1)
	t.count(s, 1)
	t.list[at] = s
}

// count adds n to the counts that s, which may be nil, belongs to.
func (t *subscriptions) count(s *subscription, n int) {
	if s.readsLog() {
		t.logged += n
	} else if s != nil && s.QoS > 0 {
		t.grouped += n
	}
	if s != nil && s.NoLocal {
		t.noLocal += n
	}
}

func (t *subscriptions) handleUnsubscribe(p mqttwire.Packet) error {
	c := t.conn
	var r mqttwire.Request
	if err := r.Parse(p, c.version); err != nil {
		return err
	}
	c.client.Settle() // the client still gets what it published before this packet
	t.codes = t.codes[:0]
	for f := (mqttwire.Filter{}); r.Next(&f); {
		code := byte(mqttwire.CodeNoSubscription)
		if at, ok := t.indexes[string(f.Text)]; ok {
			t.removeIndex(at)
			code = mqttwire.CodeSuccess
		}
		t.codes = append(t.codes, code)
	}
	task.Locked(c.queue, func() { c.retained.Prune(func(filter string) bool { _, ok := t.indexes[filter]; return ok }) })
	c.client.Settle()
	c.session.saveThenSend(mqttwire.AppendSuback(nil, mqttwire.Unsuback, r.ID, t.codes, c.version))
	return nil
}
