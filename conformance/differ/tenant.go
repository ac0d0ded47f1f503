package differ

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"dunlin/conformance/pki"
)

// declaration is something about an account that the servers know from the start.
type declaration struct {
	kind     declarationKind
	account  string
	exporter string
	to       string // the subject in the importing account, or the destination of a mapping
	wanted   string // the part of an export that is imported
	place    place
}

type declarationKind string

const (
	streamImport    declarationKind = "stream"
	serviceImport   declarationKind = "service"
	mapping         declarationKind = "mapping"
	userPermissions declarationKind = "permissions"
	linkFilter      declarationKind = "filter" // deny_imports and deny_exports of the leaf nodes
)

// place says which servers have a declaration.
type place string

const (
	everywhere place = ""
	onHub      place = "on the hub: "
	onLeaves   place = "on leaf nodes: "
)

func (p place) includes(leaf bool) bool { return p == everywhere || leaf == (p == onLeaves) }

func (d *declaration) describe(s *Step) string {
	text := string(d.place)
	switch d.kind {
	case streamImport, serviceImport:
		text += fmt.Sprintf("%s exports %s %s, %s imports %s", d.exporter, d.kind, s.Subject, d.account, d.wanted)
		if d.to != "" {
			text += " as " + d.to
		}
	case mapping:
		text += fmt.Sprintf("%s maps %s to %s", d.account, s.Subject, d.to)
	case userPermissions:
		text += s.User + " has the permissions"
	case linkFilter:
		text += "the remotes of " + d.account + " have"
	}
	return strings.TrimSuffix(text+" "+string(s.payload()), " {}")
}

// The name of a user is that of its account, followed by a digit or by one of these.
const (
	linkUser = "-leaf" // leaf nodes log in with it
	freeUser = ""      // has no permissions that restrict it
	password = "p"
)

// tenant has the accounts of one case. Many tenants share the servers, so their names end with a number.
type tenant struct {
	steps    Case
	accounts []*account
	labels   *strings.Replacer // turns names and keys into the names that the case uses
	system   *account          // only in the first tenant, like the next one
	operator string
}

type account struct {
	label   string // its name in the case
	name    string
	id      string // its name, or its public key in operator mode
	streams bool
	users   map[string]*user // by what follows the label
	denied  object
	onHub   any // the definition for servers that are not leaf nodes: a block or a JWT
	onLeaf  any
}

type user struct {
	name        string
	permissions object
	credentials []byte
}

func (a *account) definition(n node) any {
	if n.isLeaf() {
		return a.onLeaf
	}
	return a.onHub
}

func newTenant(t *Topology, number int, steps Case) (*tenant, error) {
	n := &tenant{steps: steps}
	for i := range steps {
		n.note(&steps[i], number)
	}
	var names []string
	for _, a := range n.accounts {
		if t.operator {
			if err := a.issueUsers(); err != nil {
				return nil, err
			}
		}
		names = append(names, a.id, a.label, a.name, a.label)
	}
	n.labels = strings.NewReplacer(names...)
	for _, a := range n.accounts {
		if !t.operator {
			a.onHub, a.onLeaf = n.block(t, a, false), n.block(t, a, true)
			continue
		}
		var err error
		if a.onHub, err = n.issue(a, false); err != nil {
			return nil, err
		}
		if a.onLeaf, err = n.issue(a, true); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// firstTenant returns the tenant without a case, which also has the system account.
func firstTenant(t *Topology, streams bool) (*tenant, error) {
	probe := Step{Verb: publish, User: "P"}
	if streams {
		probe.Verb = ask
	}
	n, err := newTenant(t, 0, Case{{Verb: publish, User: "S"}, probe})
	if err != nil {
		return nil, err
	}
	n.system, n.accounts = n.accounts[0], n.accounts[1:]
	n.operator, err = pki.OperatorJWT()
	return n, err
}

// note adds the accounts and the user that a step names.
func (n *tenant) note(s *Step, number int) {
	add := func(name string) *account {
		a := n.account(name)
		if a == nil {
			a = &account{label: name[:1], name: fmt.Sprintf("%s_%03d", name[:1], number), users: map[string]*user{}}
			a.id, n.accounts = a.name, append(n.accounts, a)
		}
		for _, suffix := range []string{linkUser, freeUser, name[1:]} {
			if a.users[suffix] == nil {
				a.users[suffix] = &user{name: a.name + suffix}
			}
		}
		return a
	}
	if s.User != "" {
		a := add(s.User)
		a.streams = a.streams || s.usesStreams() && s.User != borrower
	}
	switch d := s.Declares; {
	case d == nil:
	case d.kind == userPermissions:
		n.user(s.User).permissions = s.Body.(object)
		if strings.HasSuffix(s.User, linkUser) {
			n.user(s.User).permissions = allowingMarkers(s.Body.(object))
		}
	case d.kind == linkFilter:
		add(d.account).denied = s.Body.(object)
	case d.kind == mapping:
		add(d.account)
	default:
		add(d.account)
		add(d.exporter)
	}
}

// allowingMarkers returns permissions whose allow lists let the markers of barriers pass.
func allowingMarkers(permissions object) object {
	permissions = maps.Clone(permissions)
	for key, rule := range permissions {
		if allowed, _ := rule.(object)["allow"].([]any); len(allowed) > 0 {
			rule := maps.Clone(rule.(object))
			rule["allow"], permissions[key] = append(slices.Clip(allowed), marker+".>"), rule
		}
	}
	return permissions
}

// account returns the account of a user, or the one with that label.
func (n *tenant) account(name string) *account {
	for _, a := range n.accounts {
		if a.label == name[:1] {
			return a
		}
	}
	return nil
}

func (n *tenant) user(name string) *user { return n.account(name).users[name[1:]] }

// declared returns the steps with the imports and mappings that the hub or the leaf nodes have.
func (n *tenant) declared(leaf bool) Case {
	return slices.DeleteFunc(slices.Clone(n.steps), func(s Step) bool {
		d := s.Declares
		return d == nil || d.kind == userPermissions || d.kind == linkFilter || !d.place.includes(leaf)
	})
}

// block returns an account as it is written in a configuration file.
func (n *tenant) block(t *Topology, a *account, leaf bool) object {
	var users, exports, imports []any
	for _, suffix := range slices.Sorted(maps.Keys(a.users)) {
		login := object{"user": a.users[suffix].name, "password": password}
		if given := a.users[suffix].permissions; len(given) > 0 {
			login["permissions"] = given
		}
		users = append(users, login)
	}
	mappings := object{}
	for _, s := range n.declared(leaf) {
		d := s.Declares
		switch {
		case d.kind == mapping && d.account == a.label:
			mappings[s.Subject] = d.to
		case d.exporter == a.label:
			export := selected(s.Body, "response", "response_threshold")
			if export[string(d.kind)] = s.Subject; s.Body.(object)["private"] == true {
				export["accounts"] = []string{n.account(d.account).name}
			}
			exports = append(exports, export)
		case d.account == a.label:
			imported := selected(s.Body, "share")
			imported[string(d.kind)] = object{"account": n.account(d.exporter).name, "subject": d.wanted}
			if d.to != "" {
				imported["to"] = d.to
			}
			imports = append(imports, imported)
		}
	}
	block := object{"users": users, "mappings": mappings, "exports": append([]any{}, exports...), "imports": append([]any{}, imports...)}
	if a.streams && t.servers(func(n node) bool { return n.streams && n.isLeaf() == leaf }) != nil {
		block["jetstream"] = "enabled"
	}
	return block
}

// selected returns those of the keys that an object has.
func selected(body any, keys ...string) object {
	o := maps.Clone(body.(object))
	maps.DeleteFunc(o, func(key string, _ any) bool { return !slices.Contains(keys, key) })
	return o
}
