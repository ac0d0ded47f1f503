package differ

import (
	"fmt"
	"math/rand/v2"
)

// changing are the settings of a stream that affect its messages. All time limits are a few seconds.
var changing = []field{
	{"retention", one("limits", "interest", "interest")},
	{"discard", one("old", "new")},
	{"max_msgs", one(-1, 2, 4, 8)},
	{"max_bytes", one(-1, 200, 400)},
	{"max_msgs_per_subject", one(-1, 1, 2, 3)},
	{"discard_new_per_subject", one(true, false)},
	{"duplicate_window", one(100_000_000, second, minute, hour)},
	{"max_age", one(0, 0, second)},
	{"subject_delete_marker_ttl", one(0, second)},
	{"first_seq", one(0, 5)},
	{"subject_transform", one[any](nil, object{"src": "a.1", "dest": "a.2"}, object{"src": "a.*", "dest": "b.{{wildcard(1)}}"}, object{"src": "a.1", "dest": ""})},
	{"republish", one[any](nil, object{"src": "a.>", "dest": "t.>"}, object{"src": "a.1", "dest": ""})},
}

var storedHeaders = []field{
	{"Nats-Msg-Id", one("x", "y", "z")},
	{"Nats-Msg-Id", one("x", "y", "z")},
	{"Nats-Rollup", one("sub", "sub", "all")},
	{"Nats-TTL", one("1s", "2", "never")},
	{"KV-Operation", one("DEL", "PURGE", "PURGE")},
	{"Nats-Expected-Last-Subject-Sequence", one("0", "1", "2", "3")},
	{"Nats-Schedule", one("@at 2020-01-01T00:00:00Z", "@every 1s", "* * * * * *", "*/2 * * * * *")},
	{"Nats-Schedule", one("@every 1s", "* * * * * *")},
	{"Nats-Scheduler", subjectOfA},
}

func subjectOfA(m *maker) any { return fmt.Sprint("a.", 1+m.IntN(4)) }

// generateStored returns a case that stores a lot: a stream, often a mirror of it, consumers, and messages that use all
// features of a stream.
func generateStored(seed uint64) Case {
	m := &maker{Rand: rand.New(rand.NewPCG(seed, 0x57043d)), streams: map[string]object{}, consumers: map[string]map[string]object{}}
	config := object{"name": "A", "subjects": []string{"a.*", "b.*"}, "allow_rollup_hdrs": true, "allow_msg_ttl": true, "allow_msg_schedules": m.chance(70)}
	if m.chance(20) {
		config["retention"] = "workqueue"
	}
	m.change(config)
	m.send("CREATE", "A", config)
	if m.chance(40) {
		mirror := object{"name": "M", "mirror": object{"name": "A"}, "allow_rollup_hdrs": m.chance(50), "allow_msg_ttl": m.chance(50)}
		mirror["subject_transform"] = one[any](nil, object{"src": "a.1", "dest": "a.2"}, object{"src": "a.*", "dest": "m.{{wildcard(1)}}"})(m)
		mirror["max_msgs_per_subject"] = one(-1, 1, 2)(m)
		m.steps = append(m.steps, Step{Subject: "$JS.API.STREAM.CREATE.M", Body: mirror})
	}
	if m.chance(20) {
		source := object{"name": "A", "filter_subject": one("", "a.1", "a.*")(m)}
		m.steps = append(m.steps, Step{Subject: "$JS.API.STREAM.CREATE.S", Body: object{"name": "S", "sources": []any{source}, "allow_rollup_hdrs": m.chance(50)}})
	}
	// Until a restart, the first versions could use the time zone of one schedule for the next.
	zoned := m.chance(30)
	for range 20 + m.IntN(60) {
		m.store(config, zoned)
	}
	keepConsumers(m.steps)
	return m.steps
}

// keepConsumers raises short inactive thresholds, including the default of an ephemeral consumer, which its updates
// inherit. A consumer could otherwise expire between two looks at the server. Ephemeral consumers in memory may end with
// their server, so they expire before the first look, and release the messages that were kept for them.
func keepConsumers(steps Case) {
	short := map[any]bool{}
	for _, s := range steps {
		request, _ := s.Body.(object)
		config, ok := request["config"].(object)
		if ok && (short[config["name"]] || config["durable_name"] == nil || config["inactive_threshold"] == minute) {
			short[config["name"]], config["inactive_threshold"] = true, hour
		}
		if ok && config["mem_storage"] == true && config["durable_name"] == nil {
			config["inactive_threshold"] = second
		}
	}
}

// change changes a few fields, and others that they require.
func (m *maker) change(config object) {
	retention := config["retention"]
	m.fill(config, changing, 4)
	if retention == "workqueue" { // this cannot be changed
		config["retention"] = retention
	}
	if config["discard_new_per_subject"] == true {
		config["discard"], config["max_msgs_per_subject"] = "new", 1+m.IntN(2)
	}
}

func (m *maker) store(config object, zoned bool) {
	switch n := m.IntN(100); {
	case n < 60:
		s := Step{Subject: subjectOfA(m).(string), Body: one("", "m", "a longer message, which takes more room than others do")(m), Header: map[string]string{}}
		for range m.IntN(3) {
			h := storedHeaders[m.IntN(len(storedHeaders))]
			s.Header[h.name] = h.value(m).(string)
		}
		if s.Header["Nats-Schedule"] != "" {
			s.Header["Nats-Schedule-Target"] = subjectOfA(m).(string)
			if zoned {
				s.Header["Nats-Schedule"] = one("* * * * * *", "*/2 * * * * *")(m).(string)
				s.Header["Nats-Schedule-Time-Zone"] = one("Europe/Berlin", "Local")(m).(string)
			}
		}
		if s.Header["Nats-Scheduler"] != "" {
			s.Header["Nats-Schedule-Next"] = "purge"
		}
		m.steps = append(m.steps, s)
	case n < 68:
		m.change(config)
		m.streams["A"] = config
		m.steps = append(m.steps, Step{Subject: "$JS.API.STREAM.UPDATE.A", Body: copied(config)})
	case n < 72:
		m.steps = append(m.steps, Step{Subject: "$JS.API.STREAM.PURGE.A", Body: one(object{}, object{"filter": "a.1"}, object{"filter": "a.*", "keep": 1}, object{"seq": 4})(m)})
	case n < 75:
		m.steps = append(m.steps, Step{Subject: "$JS.API.STREAM.MSG.DELETE.A", Body: object{"seq": 1 + m.IntN(20), "no_erase": m.chance(50)}})
	case n < 80:
		m.createConsumer()
	case n < 82:
		if stream, name, ok := m.consumer(); ok {
			m.steps = append(m.steps, consumerRequests[m.IntN(len(consumerRequests))](m, stream, name))
		}
	case n < 88:
		m.pull()
	case n < 94:
		m.acknowledge()
	default:
		m.steps = append(m.steps, Step{Verb: look, Batch: one(20, 150, 150, 1100)(m).(int)})
	}
}
