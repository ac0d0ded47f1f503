package differ

import (
	"maps"
	"slices"
	"strings"
)

// streamFields are the fields of a stream's configuration apart from its name and subjects.
var streamFields = []field{
	{"description", one("", "text")},
	{"retention", one("limits", "interest", "workqueue", "limits")},
	{"retention", one("interest", "workqueue")},
	{"max_consumers", one(-1, 0, 1, 2)},
	{"max_msgs", one(-1, 0, 1, 2, 3, 5, -2)},
	{"max_msgs", one(1, 2, 3)},
	{"max_bytes", one(-1, 0, 60, 100, 200, 1000)},
	{"max_age", one(0, hour, 24*hour, -1, 1000)},
	{"max_msgs_per_subject", one(-1, 0, 1, 2, 3)},
	{"max_msgs_per_subject", one(1, 2)},
	{"max_msg_size", one(-1, 0, 10, 50, 1000)},
	{"discard", one("old", "new")},
	{"discard", one("new")},
	{"storage", one("file", "memory")},
	{"num_replicas", one(0, 1, 1, 3, 6)},
	{"no_ack", one(true, false)},
	{"duplicate_window", one(0, 100_000_000, second, minute, 2*minute, hour, 1000, -1)},
	{"placement", part(field{"cluster", one("", "x")}, field{"tags", one([]string{}, []string{"t"})})},
	{"compression", one("none", "s2")},
	{"first_seq", one(0, 1, 2, 10)},
	{"subject_transform", part(field{"src", pattern}, field{"dest", one(targets...)})},
	{"republish", republish},
	{"allow_direct", one(true, false)},
	{"mirror_direct", one(true, false)},
	{"discard_new_per_subject", one(true, false)},
	{"sealed", one(false, false, true)},
	{"deny_delete", one(true, false)},
	{"deny_purge", one(true, false)},
	{"allow_rollup_hdrs", one(true, true, false)},
	{"consumer_limits", part(field{"inactive_threshold", one(0, minute, hour)}, field{"max_ack_pending", one(0, 1, 10)})},
	{"allow_msg_ttl", one(true, true, false)},
	{"subject_delete_marker_ttl", one(0, second, minute, 1000, -1)},
	{"allow_msg_counter", one(true, true, false)},
	{"allow_msg_schedules", one(true, true, false)},
	{"persist_mode", one("default", "async")},
	{"metadata", metadata},
	{"mirror", copySource},
	{"sources", some(copySource)},
}

// republish always has a destination: without one, nats-server refuses an update but keeps part of it.
func republish(m *maker) any {
	o := part(field{"src", pattern}, field{"headers_only", one(true, false)})(m).(object)
	o["dest"] = one("t", "t.>", "t.*", "t.{{wildcard(1)}}", "a.>", "t.{{partition(3,1)}}", "t..x")(m)
	return o
}

// copyTransform always has a source: without one, nats-server accepts the stream but may copy nothing.
func copyTransform(m *maker) any {
	o := part(field{"dest", one(targets...)})(m).(object)
	o["src"] = pattern(m)
	return o
}

func copySource(m *maker) any {
	o := object{"name": "Z"}
	if len(m.streams) > 0 { // nats-server may take a while to find a stream that is created later
		o["name"] = m.stream()
	}
	m.fill(o, []field{
		{"opt_start_seq", one(0, 1, 2, 5)},
		{"opt_start_time", one(moment...)},
		{"filter_subject", pattern},
		{"subject_transforms", some(copyTransform)},
		{"external", one(object{"api": "$JS.X.API", "deliver": "d"}, object{"api": "$JS.X.API"}, object{"api": "$JS.API"}, object{"api": "x..y"})},
	}, 2)
	return o
}

func (m *maker) createStream() {
	name := names[m.IntN(len(names))]
	config := object{"name": name}
	if m.chance(85) {
		config["subjects"] = m.wanted(name)
	}
	m.fill(config, streamFields, 6)
	if config["mirror"] != nil && m.chance(80) {
		delete(config, "subjects")
	}
	m.settle(config)
	m.send("CREATE", name, config)
}

// wanted returns subjects for a stream. Those of different streams rarely overlap.
func (m *maker) wanted(name string) any {
	if m.chance(80) {
		own := map[string][]string{"A": {"a", "a.*", "a.>", "a.1", "a.2"}, "B": {"b.>", "b", "b.1"}, "C": {"c.>", "c.1", "c.*.x"}}[name]
		list := []string{own[m.IntN(len(own))]}
		if m.chance(30) {
			list = append(list, own[m.IntN(len(own))])
		}
		return list
	}
	return some(pattern)(m)
}

// settle completes configurations that would otherwise be invalid, in most cases.
func (m *maker) settle(config object) {
	if m.chance(10) {
		return
	}
	if config["discard_new_per_subject"] == true {
		config["discard"], config["max_msgs_per_subject"] = "new", 1+m.IntN(2)
	}
	if ttl, _ := config["subject_delete_marker_ttl"].(int); ttl > 0 {
		config["allow_rollup_hdrs"], config["allow_msg_ttl"] = true, true
	}
	if config["allow_msg_schedules"] == true && m.chance(50) {
		config["allow_rollup_hdrs"], config["allow_msg_ttl"] = true, true
	}
	if config["num_replicas"] != nil && m.chance(70) {
		config["num_replicas"] = 1
	}
	if config["sealed"] == true && m.chance(80) {
		delete(config, "sealed")
	}
}

func (m *maker) updateStream() {
	name := m.stream()
	config := copied(m.streams[name])
	m.fill(config, streamFields, 3)
	for _, key := range slices.Sorted(maps.Keys(config)) {
		if key != "name" && key != "subjects" && len(config) > 3 && m.chance(5) {
			delete(config, key)
		}
	}
	if m.chance(15) {
		config["subjects"] = m.wanted(name)
	}
	m.settle(config)
	m.send("UPDATE", name, config)
}

func (m *maker) send(verb, name string, config object) {
	if wanted, _ := config["subjects"].([]any); slices.ContainsFunc(wanted, beginsWithWildcard) {
		delete(config, "no_ack") // the stream could store the requests and responses of the comparison itself
	}
	m.streams[name] = config
	m.copies = m.copies || config["mirror"] != nil || config["sources"] != nil
	request := copied(config)
	if m.chance(5) {
		request["pedantic"] = true
	}
	m.add(Step{Subject: "$JS.API.STREAM." + verb + "." + name, Body: request})
	if config["mirror"] != nil || config["sources"] != nil {
		m.add(Step{Verb: look, Batch: 150}) // nothing shows when the consumer that copies has been created
	}
}

func beginsWithWildcard(subject any) bool { return strings.IndexAny(subject.(string), "*>") == 0 }
