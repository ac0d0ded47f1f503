package broker

import (
	"bytes"
	"strings"

	"dunlin/internal/core/forward"
	"dunlin/internal/core/perm"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// A user chooses destinations for the server in three places: the body of an API request, a header, and the reply
// subject of a request that the server answers. Only the server where a message enters knows the user, and another one
// may act on it. So the first one checks every destination, and adds a mark (marks.go) for those that it does not grant.

// Check applies the sender's rights to the destinations in m, and may replace its header. m has been mapped, and came is
// its subject before that. The result is false if m must not be published, because of its reply subject.
func (p *Publisher) Check(m *wire.Msg, came []byte) bool {
	if p.Kind == forward.Route || p.Kind == forward.Gateway { // only the mark of a reply subject is left to check
		return m.Header == 0 || !mayWait(m) || p.check(m, came)
	}
	return !NeedsCheck(m) || p.check(m, came)
}

// NeedsCheck reports whether m may name a destination. It is false for the usual messages, pulls and acknowledgements.
func NeedsCheck(m *wire.Msg) bool {
	const inbox = "_INBOX"
	return len(m.Reply) > 0 && (len(m.Reply) < len(inbox) || string(m.Reply[:len(inbox)]) != inbox) ||
		m.Header > 0 && mayNameSubjects(m.Body[:m.Header]) || mayWait(m) && jsapi.Configures(m.Subject)
}

// mayNameSubjects reports whether a line of header begins like the fields of schedules, traces and servers.
func mayNameSubjects(header []byte) bool {
	const n = len("Nats-Sc")
	for len(header) > n {
		if start := header[:n]; string(start) == "Nats-Sc" || string(start) == "Nats-Tr" || string(start) == serverField {
			return true
		}
		end := bytes.IndexByte(header, '\n')
		if end < 0 {
			break
		}
		header = header[end+1:]
	}
	return false
}

func (p *Publisher) check(m *wire.Msg, came []byte) bool {
	r := p.rightsOfSender()
	limited := r.limited()
	if limited && m.Header > 0 {
		if perm.IsControl(m.Subject) {
			dropServerFields(m)
		}
		// A consumer's message is a copy of a stored one, which a mirror must get as it is.
		if header, changed := r.checkHeader(m.Body[:m.Header], !bytes.HasPrefix(m.Reply, []byte(ackPrefix))); changed {
			replaceHeader(nil, m, header)
		}
	}
	if len(m.Reply) > 0 && !p.checkReply(r, m, limited) {
		return false
	}
	if limited && p.MayControl && jsapi.Configures(m.Subject) {
		r.checkRequest(m, came)
	}
	return true
}

// serverField begins the header fields with which servers tell each other how to handle a request.
const serverField = "Dunlin-"

// dropServerFields removes those fields from a user's request, except for marks. With them, the request could use up
// what the account has for requests between servers.
func dropServerFields(m *wire.Msg) {
	drop := func(line []byte) bool {
		return bytes.HasPrefix(line, []byte(serverField)) && !bytes.HasPrefix(line, []byte(hdrDenied))
	}
	if header := m.Body[:m.Header]; hasLine(header, drop) {
		replaceHeader(nil, m, append(wire.OpenHeader(nil, header, drop), "\r\n"...))
	}
}

// hasLine reports whether is accepts a line of header.
func hasLine(header []byte, is func(line []byte) bool) bool {
	for len(header) > 0 {
		var line []byte
		if line, header, _ = bytes.Cut(header, []byte{'\n'}); is(line) {
			return true
		}
	}
	return false
}

// checkRequest marks the destinations in the body of an API request.
func (r *Rights) checkRequest(m *wire.Msg, came []byte) {
	to, ok := jsapi.ParseAddress(string(m.Subject))
	if !ok {
		return
	}
	api := jsapi.Prefix(to.Domain)
	if own, same := strings.CutSuffix(string(came), string(m.Subject[len(api):])); same && r.remote {
		api = own
	}
	fields := r.appendMarks(nil, jsapi.Destinations(to.Call, api, m.Body[m.Header:]))
	if to.Call == jsapi.StreamRestore {
		fields = r.appendLists(fields)
	}
	if len(fields) > 0 {
		replaceHeader(nil, m, withFields(nil, m.Body[:m.Header], fields))
	}
}

// replaceHeader makes m a copy with another header, in room if that is large enough. It returns the memory of the copy.
func replaceHeader(room []byte, m *wire.Msg, header []byte) []byte {
	room = m.Compose(room, m.Subject, m.Reply, header, m.Body[m.Header:])
	m.Copied = true
	return room
}

// markedKept is the most memory that a publisher keeps for the next request whose reply subject it marks.
const markedKept = 1 << 10

// CheckHeader returns header with the user's rights applied to the destinations in it, for messages that do not pass
// through Publisher.Check. It returns header itself if nothing has to change.
func (r *Rights) CheckHeader(header []byte) []byte {
	if len(header) > 0 && r.limited() {
		header, _ = r.checkHeader(header, true)
	}
	return header
}

// checkHeader turns off a trace to a denied subject and, if schedules is set, marks the denied subjects of a schedule.
// It looks at every line, because a later server may repair a malformed header and then find more fields.
func (r *Rights) checkHeader(header []byte, schedules bool) (checked []byte, changed bool) {
	if !mayNameSubjects(header) {
		return header, false
	}
	var target, source, scheduler, trace, defines bool
	for rest := header; len(rest) > 0; {
		var line []byte
		line, rest, _ = bytes.Cut(rest, []byte{'\n'})
		name, value, _ := bytes.Cut(line, []byte{':'})
		if value = bytes.Trim(value, " \t\r"); len(value) == 0 {
			continue
		}
		switch string(name) {
		case wire.TraceDest:
			trace = trace || string(value) != wire.TraceDisabled && !r.mayTrace(value)
		case jsapi.HdrSchedule:
			defines = true
		case jsapi.HdrScheduleTarget:
			target = target || !r.mayPublishAsIs(value)
		case jsapi.HdrScheduleSource:
			source = source || !r.mayPublishAsIs(value) && !r.mayReceive(value, nil)
		case jsapi.HdrScheduler: // the schedule to cancel
			scheduler = scheduler || !r.mayPublishAsIs(value)
		}
	}
	if trace {
		header = wire.SetField(nil, header, wire.TraceDest, []byte(wire.TraceDisabled))
	}
	if !schedules {
		return header, trace
	}
	var fields []byte
	for i, refused := range [...]bool{defines && target, defines && source, scheduler} {
		if refused {
			fields = appendMark(fields, scheduleFields[i], denied)
		}
	}
	if len(fields) == 0 {
		return header, trace
	}
	return withFields(nil, header, fields), true
}

// scheduleFields are the header fields in which a schedule names other subjects of its stream.
var scheduleFields = [...]string{jsapi.HdrScheduleTarget, jsapi.HdrScheduleSource, jsapi.HdrScheduler}

// mayTrace reports whether the user may have a trace published to dest. A trace that has crossed an import goes back to
// a reply subject that the server has chosen, and that cannot be guessed.
func (r *Rights) mayTrace(dest []byte) bool {
	if bytes.HasPrefix(dest, []byte("_R_.")) {
		return true
	}
	return !jsapi.IsReserved(string(dest)) && r.mayPublish(dest)
}

// checkReply reports whether m may be published with its reply subject. A pull or a direct get makes the server publish
// stored messages there, so the reply subject of a request to the server needs the same rights as a deliver subject.
func (p *Publisher) checkReply(r *Rights, m *wire.Msg, limited bool) bool {
	first, reply := p, m.Reply
	for first.from != nil { // an import replaces the reply subject with one that leads back to it
		first = first.from
		reply = first.one[0].Reply
	}
	switch {
	case jsapi.IsInbox(reply):
		return true
	case perm.IsControl(reply): // the server sends nothing there, but a subscriber would, with its own permissions
		return !perm.IsCall(reply) || first.rightsOfSender().Sender == nil
	case !perm.IsControl(m.Subject): // a stream responds, too; other subscribers are responsible for their responses
		return !limited || first.inboxes.judge(first.rightsOfSender(), reply, p.Now) != denied || !p.inboxes.responds(r, m.Subject, p.Now)
	case first != p:
		user := first.rightsOfSender()
		return first.inboxes.judge(user, reply, p.Now) != denied && first.inboxes.mayFill(user, reply, p.Now)
	case m.Header > 0 && marked(m.Body[:m.Header], settingReply, unstored) && p.inboxes.stored(r, reply, p.Now):
		return false
	case !limited:
		return true
	}
	a := p.inboxes.judge(r, reply, p.Now)
	if a == unstored && (!r.Account.Stored.Known() || !bytes.HasPrefix(m.Subject, ownAPI)) { // the other server may know more streams
		var room [128]byte
		if p.marked = replaceHeader(p.marked, m, withFields(room[:0], m.Body[:m.Header], replyMark)); cap(p.marked) > markedKept {
			p.marked = nil
		}
	}
	return a != denied && p.inboxes.mayFill(r, reply, p.Now)
}

// settingReply is the name of the reply subject in a mark.
const settingReply = "reply"

var replyMark, ownAPI = appendMark(nil, settingReply, unstored), []byte(jsapi.Prefix(""))
