package mqttdiffer

import (
	"maps"
	"slices"
	"strings"
)

// move is a step that can be played, with facts about the state in which it is.
type move struct {
	step
	facts words
	will  *message // is published because of this step
}

func (m move) String() string {
	if len(m.facts) == 0 {
		return m.step.String()
	}
	return m.step.String() + " [" + m.facts.String() + "]"
}

// session is what the planner knows about a client.
type session struct {
	online     bool
	connect    step // the latest
	filters    map[string]filter
	unreleased map[int]*message
	repeated   map[int]bool // packet ids of unreleased messages that were sent twice
	replayed   bool         // it has subscribed to retained messages while it withheld acknowledgements
	delayed    *message     // a will that waits for the end of the session
	unacked    int          // at most so many ack steps finish the messages that the client has received, unless it has a window
}

// planner follows the sessions through a case.
type planner struct {
	sessions map[string]*session
	seen     map[content]bool
	skips    func(move) bool
	retained bool // there may be a retained message
	moves    []move
}

// plan returns the steps that are possible and that skips does not refuse, so any step can be removed from a case. If
// inspect is set, it adds steps that reveal what the servers still hold at the end.
func plan(steps []step, skips func(move) bool, inspect bool) []move {
	p := &planner{sessions: map[string]*session{}, seen: map[content]bool{}, skips: skips}
	for _, s := range steps {
		p.add(s)
	}
	if !inspect {
		return p.moves
	}
	for _, client := range slices.Sorted(maps.Keys(p.sessions)) {
		if c := p.sessions[client].connect; c.kept {
			p.add(step{verb: acknowledge, client: client})
			p.add(step{verb: disconnect, client: client})
			p.add(step{verb: connect, client: client, server: c.server + 1, version: c.version, kept: true})
		}
	}
	p.add(step{verb: connect, client: inspector, version: v311, clean: true})
	p.add(step{verb: subscribe, client: inspector, filters: []filter{{text: "r/@/#", qos: 2}, {text: "/@/#", qos: 2}, {text: "$r/@/#", qos: 2}}})
	return p.moves
}

func (p *planner) add(s step) {
	c := p.sessions[s.client]
	if c == nil {
		c = &session{}
	}
	if !p.possible(c, s) {
		return
	}
	m := move{step: s, facts: c.facts(s), will: c.dueWill(s)}
	replays := p.retained && s.verb == subscribe && slices.ContainsFunc(s.filters, func(f filter) bool { return f.qos > 0 && f.handling != noRetained })
	m.facts.add("may-get-retained", replays)
	m.facts.add("will-due", m.will != nil)
	if p.skips(m) {
		return
	}
	p.moves, p.sessions[s.client] = append(p.moves, m), c
	c.apply(s)
	c.replayed = c.replayed || replays && c.connect.withholds != ""
	p.retained = p.retained || s.message != nil && s.message.retain
	if s.verb == publish {
		p.seen[content{s.message.topic, s.message.payload}] = true
	}
	for _, other := range p.sessions {
		if other.online && other.connect.withholds != "" && (s.verb != acknowledge || other.connect.window > 0) {
			for _, f := range other.filters {
				other.unacked = max(other.unacked, int(f.qos))
			}
		}
	}
}

func (p *planner) possible(c *session, s step) bool {
	if s.verb == connect {
		return true
	}
	if !c.online || c.connect.version != v5 && s.needsV5() {
		return false
	}
	switch s.verb {
	case acknowledge:
		return c.connect.withholds != ""
	case subscribe:
		return !strings.Contains(plainClients, s.client) || !c.overlaps(s.filters)
	case publish:
		if held := c.unreleased[s.id]; held != nil {
			return held == s.message && s.dup
		}
		// Two messages that look the same would count as copies of one.
		return p.sessions[overlapping] == nil || !p.seen[content{s.message.topic, s.message.payload}]
	}
	return true
}

func (s step) needsV5() bool {
	options := func(f filter) bool { return f.noLocal || f.asPublished || f.handling > 0 }
	return s.withWill || s.ends || s.subID > 0 || s.alias > 0 || slices.ContainsFunc(s.filters, options) ||
		s.message != nil && len(s.message.properties) > 0
}

// facts describes the state of a client before a step, for the reader of a case and for deviations.txt.
func (c *session) facts(s step) (w words) {
	if c.online {
		w = c.connect.settings()
	}
	w.add("takeover", c.online && s.verb == connect)
	w.add("resumes", c.resumes(s))
	w.add("session-ends", c.endsAt(s))
	w.add("has-will", c.online && c.connect.message != nil)
	w.add("delayed-will", c.delayed != nil || c.online && c.connect.willDelay)
	w.add("unacked", c.unacked)
	w.add("unacked-retained", c.unacked > 0 && c.replayed)
	w.add("holds-qos2", len(c.unreleased) > 0)
	w.add("repeated", c.repeated[s.id])
	w.add("held-id", c.unreleased[s.id] != nil)
	w.add("in-group", slices.ContainsFunc(slices.Collect(maps.Keys(c.filters)), isShared))
	for _, f := range s.filters {
		if old, ok := c.filters[f.text]; ok {
			w = append(w, "had-qos="+string('0'+old.qos))
			w.add("new-qos", s.verb == subscribe && old.qos != f.qos)
			w.add("new-options", s.verb == subscribe && (old.noLocal != f.noLocal || old.asPublished != f.asPublished))
		}
	}
	return w
}

func isShared(filter string) bool { return strings.HasPrefix(filter, "$share/") }

func (c *session) resumes(s step) bool { return s.verb == connect && !s.clean && c.connect.kept }

// endsAt reports whether the session exists, and s ends it.
func (c *session) endsAt(s step) bool {
	return (c.online || c.connect.kept) && s.closes() && (s.clean || s.ends || !c.connect.kept)
}

// dueWill returns the will that the standard has the server publish at s, or nil.
func (c *session) dueWill(s step) *message {
	switch {
	case !c.online && s.clean:
		return c.delayed
	case !c.online || !s.closes() || s.verb == disconnect && !s.withWill:
		return nil
	case c.connect.willDelay && !c.endsAt(s):
		return nil
	}
	return c.connect.message
}

// closes reports whether the step ends the connection that its client has.
func (s step) closes() bool {
	return s.verb == connect || s.verb == disconnect || s.verb == drop || s.verb == violate
}

func (c *session) apply(s step) {
	switch s.verb {
	case connect:
		if !c.resumes(s) {
			*c = session{filters: map[string]filter{}, unreleased: map[int]*message{}, repeated: map[int]bool{}}
		}
		c.online, c.connect, c.delayed = true, s, nil
		if s.withholds == "" {
			c.unacked, c.replayed = 0, false
		}
	case disconnect, drop, violate:
		if c.dueWill(s) == nil && (s.verb != disconnect || s.withWill) {
			c.delayed = c.connect.message
		}
		if c.endsAt(s) {
			*c = session{}
		}
		c.online = false
	case subscribe:
		for _, f := range s.filters {
			c.filters[f.text] = f
		}
	case unsubscribe:
		for _, f := range s.filters {
			delete(c.filters, f.text)
		}
	case publish:
		c.repeated[s.id] = s.unreleased && c.unreleased[s.id] != nil
		if delete(c.unreleased, s.id); s.unreleased {
			c.unreleased[s.id] = s.message
		}
	case release:
		delete(c.unreleased, s.id)
	case acknowledge:
		c.unacked = max(0, c.unacked-1)
	}
}

// overlaps reports whether a topic would match two of the session's filters after more are added.
func (c *session) overlaps(more []filter) bool {
	all := slices.Collect(maps.Keys(c.filters))
	for i, f := range more {
		if slices.ContainsFunc(more[:i], func(g filter) bool { return g.text == f.text }) {
			return true
		}
		if !slices.Contains(all, f.text) {
			all = append(all, f.text)
		}
	}
	return slices.ContainsFunc(topics, func(topic string) bool {
		return len(slices.DeleteFunc(slices.Clone(all), func(f string) bool { return !matches(f, topic) })) > 1
	})
}

func matches(filter, topic string) bool {
	want, have := strings.Split(filter, "/"), strings.Split(topic, "/")
	if isShared(filter) {
		want = want[2:]
	}
	if want[0] == "+" && strings.HasPrefix(topic, "$") {
		return false
	}
	for i, level := range want {
		if level == "#" {
			return true
		}
		if i == len(have) || level != "+" && level != have[i] {
			return false
		}
	}
	return len(want) == len(have)
}
