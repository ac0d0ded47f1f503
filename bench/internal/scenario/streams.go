package scenario

import (
	"cmp"

	"dunlin/bench/internal/load"
)

// streams returns rows that compare what JetStream clients wait for. Dunlin acknowledges a message when it is on disk.
// By default, nats-server acknowledges it earlier and syncs every two minutes.
func streams() []Row {
	rows := append(storing(), reading()...)
	rows = append(rows, Row{
		Name: "consumers-5k", Title: "5,000 consumers, each with its own subject", Unit: "consumer", Stretch: 2,
		Load:   load.Spec{Kind: load.Consumers, Count: 5000, Payload: 128},
		Checks: []Check{{Resting, Nothing, 0.01}, {RSS, Nothing, 8 << 10}},
	}, Row{
		Name: "restart-5m", Title: "kill -9 with 5 million messages in 100 streams, until healthy", Unit: "message", Rounds: 1,
		Load:   load.Spec{Kind: load.Recover, Pubs: 100, InFlight: 100, Streams: 100, Count: 5_000_000, Payload: 128},
		Checks: []Check{peer(Time, 3)},
	})
	return append(append(rows, large()...), besideStreams()...)
}

// large returns rows about large numbers of messages or streams.
func large() []Row {
	row := func(name, title, unit string, checks []Check, l load.Spec) Row {
		l.Pubs, l.InFlight, l.Payload = 1, 1000, 128
		return Row{Name: name, Title: title, Unit: unit, Rounds: 1, Load: l, Checks: checks}
	}
	calm := []Check{{Longest, Nothing, 50e6}}
	return []Row{
		row("subjects-10m", "publish to ten million subjects", "message", []Check{{RSS, Nothing, 2 << 30 / 1e7}}, load.Spec{Kind: load.Distinct, Count: 10_000_000}),
		row("purge", "publish one at a time while a tenth of ten million messages is purged", "message", calm, load.Spec{Kind: load.Purge, Count: 10_000_000, Subjects: 10}),
		row("expire", "publish one at a time while five million messages expire", "message", calm, load.Spec{Kind: load.Expire, Count: 5_000_000}),
		row("unused", "10,000 unused streams", "stream", []Check{{RSS, Nothing, 8 << 10}}, load.Spec{Kind: load.Unused, Count: 10_000}),
		row("backup", "back up a stream with 5 million messages", "message", []Check{peer(Time, 2)}, load.Spec{Kind: load.Backup, Count: 5_000_000}),
		row("restore", "restore a stream with 5 million messages", "message", []Check{peer(Time, 2)}, load.Spec{Kind: load.Restore, Count: 5_000_000}),
	}
}

// both returns checks for throughput and CPU. A floor of 0 means that the result is only shown.
func both(throughput, cpu float64) []Check {
	return []Check{peer(Throughput, throughput), peer(CPU, cpu)}
}

func storing() []Row {
	row := func(name, title string, checks []Check, l load.Spec) Row {
		l.Kind = cmp.Or(l.Kind, load.Store)
		l.Payload = cmp.Or(l.Payload, 128)
		return Row{Name: name, Title: title, Unit: "message", Load: l, Checks: checks}
	}
	one, ten := load.Spec{Pubs: 1, InFlight: 1000}, load.Spec{Pubs: 10, InFlight: 500}
	kilobyte, memory, ids, expect, followed := one, one, one, one, one
	kilobyte.Payload, memory.InMemory, ids.IDs = 1<<10, true, true
	expect.Expect, expect.Subjects = true, 1000
	followed.Readers, followed.Consumer, followed.Batch = 8, load.Pull, 100

	synced := row("store-1-synced", "publish, 1,000 in flight, both synced", both(100, 0), one)
	single := row("store-single-synced", "publish one at a time, both synced", both(1.2, 0), load.Spec{Pubs: 1, InFlight: 1})
	synced.Synced, synced.Stretch, single.Synced, single.Stretch = true, 3, true, 2
	atomic, fast := one, one
	atomic.Atomic, fast.Fast = 100, 500
	encrypted := row("encrypted", "publish, 1,000 in flight, encrypted", []Check{{Throughput, Reference, 0.85}}, one)
	encrypted.Variant, encrypted.Stretch = Encrypted, 2
	redis1 := row("redis-1", "publish, 1,000 in flight, against Redis Streams", both(3, 0), one)
	redis10 := row("redis-10", "10 publishers, 500 in flight each, against Redis Streams", both(3, 0), ten)
	redis1.Peer, redis10.Peer = Redis, Redis
	distinct := row("subjects-1m", "publish to a million subjects", both(0, 2.5), load.Spec{Kind: load.Distinct, Pubs: 1, InFlight: 1000, Count: 1_000_000})
	distinct.Checks = append(distinct.Checks, peer(RSS, 2))

	bucket := load.Spec{Pubs: 50, InFlight: 1, KV: true}
	get, update := bucket, bucket
	get.Kind, update.Expect = load.Get, true
	return []Row{
		row("store-1", "publish, 1,000 in flight", both(3, 4), one),
		row("store-10", "10 publishers, 500 in flight each", both(3, 0), ten),
		row("store-1k", "publish, 1,000 in flight, 1 KiB", both(2, 0), kilobyte),
		row("store-streams", "10 publishers for each of 100 streams", both(3, 0), load.Spec{Pubs: 1000, InFlight: 10, Streams: 100}),
		row("atomic", "atomic batches of 100", both(3, 0), atomic),
		row("fast", "fast batches of 500", both(3, 0), fast),
		encrypted, synced, single, redis1, redis10,
		row("memory", "publish to memory, 1,000 in flight", both(0, 3), memory),
		row("ids", "publish with Nats-Msg-Id", both(0, 2.5), ids),
		row("expect", "publish with the subject's last sequence", both(0, 2.5), expect),
		distinct,
		row("kv-put", "KV: 50 clients put", both(0, 1.5), bucket),
		row("kv-get", "KV: 50 clients get", both(0, 1.5), get),
		row("kv-update", "KV: 50 clients compare and set", both(0, 1.5), update),
		row("store-followed", "publish while 8 consumers read", both(3, 0), followed),
	}
}

func reading() []Row {
	row := func(name, title string, checks []Check, l load.Spec) Row {
		l.Kind, l.Pubs, l.InFlight, l.Payload, l.Readers = load.Read, 1, 1000, 128, 1
		l.Count = cmp.Or(l.Count, 200_000)
		return Row{Name: name, Title: title, Unit: "message", Load: l, Checks: checks}
	}
	ordered := load.Spec{Consumer: load.Ordered, Batch: 500}
	all, some := ordered, ordered
	all.Filter = true
	some.Filter, some.Subjects, some.Count = true, 1000, 1_000_000
	filtered := row("filter-all", "ordered consumer, filter that matches everything", []Check{{CPU, Reference, 0.95}}, all)
	filtered.Variant, filtered.Stretch = Filter, 2
	rare := row("filter-1-in-1000", "filter that matches 1 in 1,000 of a million messages", both(3, 0), some)
	rare.Rounds = 1
	fetch := row("fetch", "fetch one message", []Check{peer(P99, 1), peer(CPU, 0)}, load.Spec{Consumer: load.Pull, Batch: 1})
	fetch.Stretch = 2
	return []Row{
		row("pull", "pull in batches of 100, explicit ack", both(0, 2.5), load.Spec{Consumer: load.Pull, Batch: 100}),
		row("ordered", "ordered consumer", both(0, 2.5), ordered),
		row("push", "push with flow control", both(0, 2), load.Spec{Consumer: load.Push}),
		filtered, rare, fetch,
	}
}

// besideStreams repeats some rows of the core table while JetStream is enabled but idle.
func besideStreams() []Row {
	var rows []Row
	for _, r := range messaging() {
		switch r.Name {
		case "publish-128", "1-1-128", "request-50":
			r.Name, r.Title, r.Variant = r.Name+"-beside", r.Title+", with an idle JetStream", JetStream
			r.Checks, r.Repeat, r.Stretch = []Check{{CPU, Reference, 0.95}}, 0, 2
			rows = append(rows, r)
		}
	}
	return rows
}
