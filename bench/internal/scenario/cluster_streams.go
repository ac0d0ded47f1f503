package scenario

import (
	"cmp"

	"dunlin/bench/internal/load"
)

// clusterStreams returns rows for streams with a replica on each of three nodes. Dunlin always syncs a message on a
// majority before acknowledging it, nats-server only in the rows that say so.
func clusterStreams() []Row {
	row := func(name, title string, checks []Check, l load.Spec) Row {
		l.Kind = cmp.Or(l.Kind, load.Store)
		l.Replicas = clusterNodes
		l.Payload = cmp.Or(l.Payload, 128)
		return Row{Name: name, Title: title, Unit: "message", Load: l, Checks: checks, Nodes: clusterNodes}
	}
	synced := func(r Row) Row {
		r.Synced, r.Stretch = true, 3
		return r
	}
	one, ten, single := load.Spec{Pubs: 1, InFlight: 1000}, load.Spec{Pubs: 10, InFlight: 500}, load.Spec{Pubs: 1, InFlight: 1}
	kilobyte := one
	kilobyte.Payload = 1 << 10
	read := row("pull", "pull in batches of 100, explicit ack", both(0, 2),
		load.Spec{Kind: load.Read, Pubs: 1, InFlight: 1000, Readers: 1, Consumer: load.Pull, Batch: 100, Count: 200_000})
	takeover := row("takeover", "leader of 1,000 streams killed, until each accepts messages", []Check{{P99, Nothing, 2e9}}, load.Spec{Kind: load.Takeover, Count: 1000})
	rest := row("idle", "2,000 idle streams with 10 consumers each", []Check{{Resting, Nothing, 0.03}, {RSS, Nothing, 500 << 20}}, load.Spec{Kind: load.Rest, Count: 2000})
	rest.Unit, rest.Stretch = "node", 10
	away := row("catch-up", "publish one at a time while a replica catches up on 5 GB", []Check{{Slower, Nothing, 2}},
		load.Spec{Kind: load.CatchUp, Pubs: 1, InFlight: 1, Count: 5 << 30 / (16 << 10)})
	away.Stretch = 3
	takeover.Rounds, rest.Rounds, away.Rounds = 1, 1, 1
	takeover.Alone, rest.Alone = true, true // in nats-server, 100 such streams keep a third of a core busy
	return []Row{
		row("store-1", "publish, 1,000 in flight", both(2, 0), one),
		row("store-1k", "publish, 1,000 in flight, 1 KiB", both(2, 0), kilobyte),
		synced(row("store-1-synced", "publish, 1,000 in flight, both synced", both(4, 0), one)),
		synced(row("store-10-synced", "10 publishers, 500 in flight each, both synced", both(8, 0), ten)),
		row("kv-put", "KV: 50 clients put", both(1.5, 0), load.Spec{Pubs: 50, InFlight: 1, KV: true}),
		synced(row("store-single-synced", "publish one at a time, both synced", []Check{peer(P50, 1), peer(P99, 1)}, single)),
		read, takeover, rest, away,
	}
}
