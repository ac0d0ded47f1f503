package differ

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
)

func (t *Topology) maker(seed uint64) *maker {
	return &maker{Rand: rand.New(rand.NewPCG(seed, uint64(crc32.ChecksumIEEE([]byte(t.Name))))), allowed: map[string][]string{}}
}

// GenerateMessages returns a case with accounts, imports, mappings and permissions, whose clients exchange messages
// through random servers. Unlike those of [GenerateConfig], the accounts are always valid, because many cases share one
// configuration file.
func (t *Topology) GenerateMessages(seed uint64) Case {
	m := &planner{maker: t.maker(seed), topology: t}
	m.accounts = accountNames[:one(1, 2, 2, 2, 3, 3)(m.maker).(int)]
	m.subjects = []string{"a.1", "b.1"}
	for range 2 + m.IntN(3) {
		m.servers = append(m.servers, anyOf(t.allServers())(m.maker).(string))
	}
	m.declareImports()
	for _, name := range m.accounts {
		m.declareAccount(name)
	}
	for phase := range 1 + m.IntN(2) {
		for range phase * m.IntN(4) {
			m.leave()
		}
		for range (3 + m.IntN(6)) / (1 + 2*phase) {
			m.subscribe()
		}
		for range 4 + m.IntN(8) {
			m.send()
		}
		m.add(Step{Verb: gather})
	}
	return m.steps
}

// planner generates one case of messages for a topology.
type planner struct {
	*maker
	topology *Topology
	accounts []string
	servers  []string // those that have clients
	subjects []string // those that a declaration names; clients prefer them
}

func (m *planner) pick(list []string) string { return list[m.IntN(len(list))] }

func (m *planner) place() place {
	if !m.topology.hasLeaves() {
		return everywhere
	}
	return one(onHub, onHub, onLeaves, everywhere)(m.maker).(place)
}

// declareImports lets the imports of each kind lead in one direction, so that they form no cycle.
func (m *planner) declareImports() {
	if len(m.accounts) == 1 {
		return
	}
	order := map[declarationKind][]int{streamImport: m.Perm(len(m.accounts)), serviceImport: m.Perm(len(m.accounts))}
	for range 1 + m.IntN(4) {
		d := &declaration{kind: one(streamImport, serviceImport)(m.maker).(declarationKind), place: m.place()}
		pair := m.Perm(len(m.accounts))[:2]
		d.exporter, d.account = m.accounts[order[d.kind][slices.Min(pair)]], m.accounts[order[d.kind][slices.Max(pair)]]
		s := Step{Verb: declare, Declares: d, Subject: m.pick(exportable)}
		if d.wanted = s.Subject; m.chance(25) {
			d.wanted = literal(s.Subject)
		}
		if m.chance(60) {
			d.to = m.renamed(d.wanted)
		}
		options := object{}
		m.fill(options, []field{{"private", one(true)}}, 1)
		if d.kind == serviceImport {
			m.fill(options, []field{{"response", one("singleton", "stream", "chunked")}, {"share", one(true)}}, 1)
		}
		if s.Body = options; !slices.ContainsFunc(m.steps, s.conflicts) {
			m.add(s)
			m.subjects = append(m.subjects, d.wanted, d.local())
		}
	}
}

var exportable = []string{"a", "b", "a.*", "a.>", "b.*", "b.>", "c.>", "a.1", "b.1", "*.1", "t.>", "p.>", "t.*", "a.*.*"}

// renamed returns a subject for an import that uses all wildcards of from, as JWTs require.
func (m *planner) renamed(from string) string {
	if strings.HasSuffix(from, ">") {
		return m.pick([]string{"t.>", "p.>", "b.>", "p." + from})
	}
	return m.pick([][]string{{"t", "t.1", "b.1", "a.1", "p.a"}, {"t.$1", "b.$1", "$1.t", "p.a.$1"}, {"t.$2.$1", "t.$1.$2"}}[strings.Count(from, "*")])
}

// local returns the subject that an import has in the importing account.
func (d *declaration) local() string {
	if d.to == "" {
		return d.wanted
	}
	return strings.NewReplacer("$1", "*", "$2", "*").Replace(d.to)
}

// conflicts reports whether a server could refuse two imports or mappings together, or choose either of them.
func (s *Step) conflicts(earlier Step) bool {
	d, e := s.Declares, earlier.Declares
	switch {
	case d.kind != e.kind:
		return false
	case d.kind == mapping:
		return d.account == e.account && overlap(s.Subject, earlier.Subject)
	case d.exporter == e.exporter && overlap(s.Subject, earlier.Subject):
		return true
	}
	return d.kind == serviceImport && d.account == e.account && overlap(d.local(), e.local())
}

// overlap reports whether a subject matches both patterns.
func overlap(a, b string) bool {
	x, y := strings.Split(a, "."), strings.Split(b, ".")
	for i := range min(len(x), len(y)) {
		if x[i] == ">" || y[i] == ">" {
			return true
		}
		if x[i] != y[i] && x[i] != "*" && y[i] != "*" {
			return false
		}
	}
	return len(x) == len(y)
}

func literal(pattern string) string { return strings.NewReplacer("*", "1", ">", "1").Replace(pattern) }

func (m *planner) declareAccount(name string) {
	for m.chance(20) {
		from := m.pick(exportable)
		d := &declaration{kind: mapping, account: name, to: m.renamed(from), place: m.place()}
		if s := (Step{Verb: declare, Declares: d, Subject: from}); !slices.ContainsFunc(m.steps, s.conflicts) {
			m.add(s)
			m.subjects = append(m.subjects, from, d.local())
		}
	}
	if m.chance(40) {
		given := m.permissions()
		if m.chance(30) {
			given["allow_responses"] = object{"max": 100}
		}
		if allowed, ok := restricted(given); ok {
			m.allowed[name+"1"] = allowed
		}
		m.add(Step{Verb: declare, Declares: &declaration{kind: userPermissions}, User: name + "1", Body: given})
	}
	if !m.topology.hasLeaves() {
		return
	}
	if m.chance(25) {
		m.add(Step{Verb: declare, Declares: &declaration{kind: userPermissions}, User: name + linkUser, Body: m.permissions()})
	}
	if m.chance(15) {
		denied := part(field{"deny_imports", m.subjectList}, field{"deny_exports", m.subjectList})(m.maker)
		m.add(Step{Verb: declare, Declares: &declaration{kind: linkFilter, account: name}, Body: denied})
	}
}

func (m *planner) permissions() object {
	given := object{}
	for _, key := range []string{"publish", "subscribe"} {
		rule := object{}
		if m.chance(40) {
			rule["allow"] = append(m.subjectList(nil).([]any), one("_INBOX.>", "_INBOX.>", "t.>")(m.maker))
		}
		if m.chance(40) {
			rule["deny"] = m.subjectList(nil)
		}
		if len(rule) > 0 {
			given[key] = rule
		}
	}
	return given
}

// subjectList returns subjects for permissions. None of them matches the markers of barriers.
func (m *planner) subjectList(*maker) any {
	var list []any
	for range 1 + m.IntN(3) {
		list = append(list, m.pick([]string{m.pick(m.subjects), m.pick(exportable)}))
	}
	return list
}

func (m *planner) client() Step {
	return Step{User: m.pick(m.accounts) + m.pick([]string{"0", "1"}), Server: m.pick(m.servers)}
}

func (m *planner) subscribe() {
	s := m.client()
	s.Verb, s.Answers = subscribe, m.chance(50)
	if queue := m.queue(s.User[:1]); m.chance(30) && queue != "" {
		// Its members must behave identically, because any of them may get a message.
		s.User, s.Queue, s.Answers = s.User[:1]+"0", queue, true
	}
	if _, limited := m.allowed[s.User]; limited || m.chance(40) {
		s.Subject = m.readable(s.User)
	} else if s.Subject = m.pick(m.subjects); m.chance(30) {
		s.Subject = literal(s.Subject)
	}
	m.add(s)
	for s.Queue != "" && m.chance(50) {
		s.Server = m.pick(m.servers)
		m.add(s)
	}
}

// queue returns a name for the queue group of an account that avoids two faults of nats-server, or "" if there is none.
// Across a stream import, it makes one group of those with the same name. If a request comes over a leaf node connection
// for a group of the importing account, it leaves out the service's groups with other names.
func (m *planner) queue(account string) string {
	has := func(kind declarationKind) bool {
		return slices.ContainsFunc(m.steps, func(s Step) bool { return s.Verb == declare && s.Declares.kind == kind })
	}
	switch {
	case !m.topology.hasLeaves() || !has(serviceImport):
		return "q" + account
	case !has(streamImport):
		return "q"
	}
	return ""
}

// leave ends a subscription, or its connection.
func (m *planner) leave() {
	subscribed := slices.DeleteFunc(slices.Clone(m.steps), func(s Step) bool { return s.Verb != subscribe })
	s := subscribed[m.IntN(len(subscribed))]
	s.Verb = one(unsubscribe, unsubscribe, disconnect)(m.maker).(verb)
	m.add(s)
}

func (m *planner) send() {
	s := m.client()
	s.Verb, s.Subject = one(publish, demand)(m.maker).(verb), m.pick(narrow)
	if m.chance(70) {
		s.Subject = literal(m.pick(m.subjects))
	}
	if m.chance(10) {
		s.Header = map[string]string{"K": "v"}
	}
	s.Body = fmt.Sprintf("m%d from %s", len(m.steps), s.who())
	m.add(s)
}
