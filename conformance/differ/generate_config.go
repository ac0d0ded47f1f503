package differ

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// GenerateConfig returns a case with a configuration file that contains accounts, followed by the actions of their
// clients.
func GenerateConfig(seed uint64) Case {
	m := &maker{Rand: rand.New(rand.NewPCG(seed, 0xc0f)), allowed: map[string][]string{}}
	config, users := object{}, []string{}
	if m.chance(15) {
		list := []any{}
		for _, name := range []string{"g1", "g2"} {
			list, users = append(list, m.user(name)), append(users, name)
		}
		config["authorization"] = object{"users": list}
		if m.chance(70) {
			config["mappings"] = m.mappings()
		}
		if m.chance(20) {
			m.byDefault(config["authorization"].(object), users)
		}
	} else {
		accounts := object{}
		for _, name := range accountNames[:2+m.IntN(2)] {
			account, logins := object{}, []any{}
			for i := range 1 + m.IntN(2) {
				user := fmt.Sprintf("%s%d", name, i)
				logins, users = append(logins, m.user(user)), append(users, user)
			}
			account["users"] = logins
			if m.chance(15) {
				limited := object{}
				m.set(limited, limits, 2)
				account["limits"] = limited
			}
			accounts[name] = account
		}
		m.share(accounts)
		config["accounts"] = accounts
	}
	if m.chance(5) {
		config["no_auth_user"] = users[m.IntN(len(users))]
	}
	if m.chance(40) {
		m.set(config, options, 3)
	}
	m.add(Step{Verb: serve, Body: config})
	for range 3 + m.IntN(5) {
		user := users[m.IntN(len(users))]
		s := Step{Verb: subscribe, User: user, Subject: m.readable(user)}
		s.Answers = m.chance(50)
		if m.chance(25) {
			// Its members must behave identically, because any of them may get a message.
			s.User, s.Queue, s.Answers = users[0], "q", true
			s.Subject = m.readable(s.User)
		}
		m.add(s)
	}
	for range 4 + m.IntN(12) {
		s := Step{Verb: publish, User: users[m.IntN(len(users))], Subject: narrow[m.IntN(len(narrow))], Body: "m"}
		if m.chance(50) {
			s.Verb = demand
		}
		if m.chance(10) {
			s.Header = map[string]string{"K": "v"}
		}
		m.add(s)
	}
	return m.steps
}

var (
	accountNames = []string{"A", "B", "C"}
	narrow       = []string{"a", "b", "a.1", "a.2", "b.1", "b.2", "c.1", "c.1.x", "a.1.y", "p.a.1", "p.b.1", "t.1", "t.a.1", "t", "t.1.2", "p.a"}
	wide         = []string{"a", "b", "a.*", "a.>", "b.*", "b.>", "c.>", ">", "a.1", "*.1", "t.>", "p.>", "t.1", "t.*", "*", "*.*"}
	// changed are destinations of subject mappings.
	changed = []string{"t", "t.1", "t.*", "t.>", "t.$1", "t.{{wildcard(1)}}", "t.$2.$1", "t.$1.$2", "b.1", "a.>", "b.$1", "t.{{partition(3,1)}}",
		"t.{{wildcard(2)}}", "t.{{split(1,-)}}", "t.{{left(1,1)}}", "t.{{partition(4)}}", "t..x", "$1.t", "t.{{split(1,-)}}.$1"}
	// fitting are valid destinations, by the number of wildcards in the source.
	fitting = [][]string{
		{"t", "t.1", "b.1", "a.1"},
		{"t", "t.*", "t.$1", "t.{{wildcard(1)}}", "b.$1", "$1.t", "t.{{partition(3,1)}}", "t.{{left(1,1)}}", "t.{{split(1,-)}}.$1"},
		{"t", "t.*.*", "t.$2.$1", "t.$1.$2", "t.{{wildcard(2)}}", "t.{{partition(3,1,2)}}", "$1.$2", "t.$1"},
	}
)

// fit returns a destination for from that is usually valid.
func (m *maker) fit(from string) any {
	if m.chance(15) {
		to := anyOf(changed)(m)
		if to == "t.{{partition(4)}}" && !strings.ContainsAny(from, "*>") {
			return "t.1" // nats-server hashes the subject or an empty one, depending on the order of its map
		}
		return to
	}
	if strings.HasSuffix(from, ">") {
		return one("t.>", "p.>", "b.>", from)(m)
	}
	return anyOf(fitting[strings.Count(from, "*")])(m)
}

func anyOf(list []string) func(*maker) any {
	return func(m *maker) any { return list[m.IntN(len(list))] }
}

func (m *maker) user(name string) any {
	user := object{"user": name, "password": "p"}
	if m.chance(5) {
		user["allowed_connection_types"] = one[any]([]string{"STANDARD"}, []string{"WEBSOCKET"}, []string{"standard", "x"}, "STANDARD")(m)
	}
	if m.chance(35) {
		given := permissions(m)
		user["permissions"] = given
		if subjects, ok := restricted(given); ok {
			m.allowed[name] = subjects
		}
	}
	return user
}

// byDefault sets default permissions, for users that have none of their own.
func (m *maker) byDefault(account object, users []string) {
	given := permissions(m)
	account["default_permissions"] = given
	for _, user := range users {
		if _, ok := m.allowed[user]; ok {
			continue
		}
		if subjects, ok := restricted(given); ok {
			m.allowed[user] = subjects
		}
	}
}

// readable returns a subject to subscribe to. If permissions only allow some subjects, it covers no more than one of
// them: for a wider subscription, nats-server delivers more than is allowed, and Dunlin does not.
func (m *maker) readable(user string) string {
	allowed, ok := m.allowed[user]
	if !ok {
		return wide[m.IntN(len(wide))]
	}
	if len(allowed) == 0 || m.chance(30) {
		return narrow[m.IntN(len(narrow))]
	}
	subject, _, queued := strings.Cut(allowed[m.IntN(len(allowed))], " ")
	if queued && len(allowed) > 1 { // outside the queue group, it may be wider than another entry
		return strings.NewReplacer("*", "1", ">", "1").Replace(subject)
	}
	return subject
}

// restricted returns the subjects to which permissions limit a user's subscriptions, if they do.
func restricted(permissions any) (subjects []string, ok bool) {
	list := permissions.(object)["subscribe"]
	if o, isObject := list.(object); isObject {
		list = o["allow"]
	}
	switch list := list.(type) {
	case string:
		return []string{list}, true
	case []any:
		for _, subject := range list {
			subjects = append(subjects, subject.(string))
		}
		return subjects, true
	}
	return nil, false
}

func permissions(m *maker) any {
	o := object{}
	for _, key := range []string{"publish", "subscribe"} {
		switch m.IntN(5) {
		case 0:
			o[key] = anyOf(wide)(m)
		case 1:
			o[key] = some(anyOf(wide))(m)
		case 2, 3:
			o[key] = part(field{"allow", some(rights)}, field{"deny", some(rights)})(m)
		}
	}
	if m.chance(30) {
		o["allow_responses"] = one[any](object{"max": 100}, object{"max": 50, "expires": "1m"}, false)(m)
	}
	return o
}

// rights returns subjects for permissions, some of them with a queue group.
func rights(m *maker) any {
	text := wide[m.IntN(len(wide))]
	if m.chance(10) {
		text += " q"
	}
	if m.chance(15) {
		text = "_INBOX.>"
	}
	return text
}

func (m *maker) mappings() any {
	o, first := object{}, map[string]bool{}
	for range 1 + m.IntN(3) {
		from := wide[m.IntN(len(wide))]
		if token, _, _ := strings.Cut(from, "."); first[token] || first["*"] || first[">"] || len(o) > 0 && strings.ContainsAny(token, "*>") {
			continue // if several match, nats-server chooses one at random
		} else {
			first[token] = true
		}
		to := m.fit(from)
		switch m.IntN(6) {
		case 0:
			o[from] = []any{object{"destination": to, "weight": one[any](100, "100%", 0, 101, "x")(m)}}
		case 1:
			o[from] = []any{object{"destination": to, "weight": 100}, object{"destination": m.fit(from), "weight": 0}}
		default:
			o[from] = to
		}
	}
	return o
}

// share adds exports to some accounts, and mostly matching imports to others.
func (m *maker) share(accounts object) {
	names := slices.Sorted(maps.Keys(accounts))
	for range 1 + m.IntN(4) {
		from, to := names[m.IntN(len(names))], names[m.IntN(len(names))]
		if from == to && m.chance(90) {
			continue
		}
		kind, subject := one("stream", "service")(m).(string), wide[m.IntN(len(wide))]
		if m.chance(30) {
			subject = one("a.*", "a.*.*", "b.*", "a.1", "b.1")(m).(string)
		}
		if from == to && strings.Contains(subject, ">") {
			continue // otherwise each response would also be a request
		}
		export := object{kind: subject}
		m.fill(export, []field{
			{"accounts", func(*maker) any { return []string{to} }},
			{"accounts", some(anyOf(accountNames))},
			{"response", one("single", "stream", "chunked", "singleton")},
			{"response_threshold", one("1s", "1m")},
			{"account_token_position", one(1, 2)},
			{"allow_trace", one(true, false)},
		}, m.IntN(2))
		wanted := subject
		switch n := m.IntN(20); {
		case n == 0:
			wanted = wide[m.IntN(len(wide))]
		case n < 6 && strings.ContainsAny(subject, "*>"):
			wanted = strings.NewReplacer("*", "1", ">", "1").Replace(subject)
		}
		imported := object{kind: object{"account": from, "subject": wanted}}
		m.fill(imported, []field{
			{"to", func(m *maker) any { return m.fit(wanted) }},
			{"to", func(m *maker) any { return m.fit(wanted) }},
			{"prefix", one("p", "p.a", "p.*")},
			{"share", one(true, false)},
			{"allow_trace", one(true, false)},
		}, m.IntN(3))
		if imported["to"] != nil || kind == "service" && m.chance(95) {
			delete(imported, "prefix")
		}
		if kind == "stream" && m.chance(95) {
			for _, key := range []string{"response", "response_threshold"} {
				delete(export, key)
			}
			delete(imported, "share")
		}
		into(accounts, from, "exports", export)
		into(accounts, to, "imports", imported)
	}
	for _, name := range names {
		if m.chance(25) {
			accounts[name].(object)["mappings"] = m.mappings()
		}
		if m.chance(5) {
			m.byDefault(accounts[name].(object), []string{name + "0", name + "1"})
		}
	}
}

func into(accounts object, name, key string, item any) {
	account := accounts[name].(object)
	list, _ := account[key].([]any)
	account[key] = append(list, item)
}
