package differ

import (
	"slices"
	"strings"
)

// The accounts of a case with streams in a topology.
const (
	owner    = "A" // has the streams
	borrower = "B" // has none, and uses those of the owner through imports
	copyist  = "C" // has a mirror or a source of one of them
	// importedDomain makes the owner's API look like that of another domain.
	importedDomain = "owner"
)

// GenerateStreams returns a case like [Generate], with three replicas for most streams and with clients on random
// servers. In some cases, another account uses or copies the streams.
func (t *Topology) GenerateStreams(seed uint64) Case {
	m := &planner{maker: t.maker(seed), topology: t, servers: t.allServers()}
	steps, _ := withAcks(Generate(m.Uint64())) // nothing would show when a message has arrived
	replicated := m.chance(80)
	for i := range steps {
		s := &steps[i]
		s.User, s.Server = owner, m.pick(m.servers)
		if kind := s.kind(); replicated && (kind == "STREAM.CREATE" || kind == "STREAM.UPDATE") && s.Body.(object)["num_replicas"] == nil {
			s.Body.(object)["num_replicas"] = 3
		}
	}
	switch m.IntN(6) {
	case 0:
		m.borrow(steps)
	case 1:
		m.copy(steps)
	default:
		return steps
	}
	return m.steps
}

// lend declares an import from the owner, on the servers that have the streams.
func (m *planner) lend(kind declarationKind, subject, account, to string) {
	d := &declaration{kind: kind, exporter: owner, account: account, wanted: subject, to: to}
	if m.topology.hasLeafCluster() {
		d.place = onLeaves
	} else if m.topology.hasLeaves() {
		d.place = onHub
	}
	options := object{}
	if kind == serviceImport {
		options["response"] = "stream"
	}
	m.add(Step{Verb: declare, Declares: d, Subject: subject, Body: options})
}

// borrow gives most API requests, pulls and acknowledgements to another account.
func (m *planner) borrow(steps Case) {
	m.lend(serviceImport, "$JS.API.>", borrower, "$JS."+importedDomain+".API.>")
	m.lend(serviceImport, "$JS.ACK.>", borrower, "")
	for _, s := range steps {
		if s.kind() != "publish" && s.Verb != look && m.chance(70) {
			s.User = borrower
		}
		m.add(s)
	}
}

// copy lets another account copy a stream after the steps, and publishes more.
func (m *planner) copy(steps Case) {
	m.lend(serviceImport, "$JS.API.CONSUMER.>", copyist, "$JS."+importedDomain+".API.CONSUMER.>")
	m.lend(serviceImport, "$JS.FC.>", copyist, "")
	m.lend(serviceImport, "$JS.ACK.>", copyist, "")
	m.lend(streamImport, "copies.>", copyist, "")
	m.steps = append(m.steps, steps...)

	name := steps[slices.IndexFunc(steps, func(s Step) bool { return s.Verb == ask })].Body.(object)["name"].(string)
	source := object{"name": name, "external": object{"api": "$JS." + importedDomain + ".API", "deliver": "copies"}}
	config := object{"name": "M", "num_replicas": one(1, 3)(m.maker), "mirror": source}
	if m.chance(50) {
		delete(config, "mirror")
		config["sources"] = []any{source}
	}
	m.add(Step{User: copyist, Server: m.pick(m.servers), Subject: "$JS.API.STREAM.CREATE.M", Body: config})
	m.add(Step{User: copyist, Server: m.pick(m.servers), Verb: look})
	for range 2 { // one at a time, because a limit may remove the first one before it is copied
		m.add(Step{User: owner, Server: m.pick(m.servers), Subject: strings.ToLower(name) + ".1", Body: "more"})
		m.add(Step{User: copyist, Server: m.pick(m.servers), Verb: look, Batch: 100})
	}
}
