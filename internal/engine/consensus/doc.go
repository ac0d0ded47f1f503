// Package consensus makes several servers agree on the order of a log's commands. It gives go.etcd.io/raft the
// interface that a replica needs: a log that tells it to lead, to follow, and to apply commands.
//
// Owns: Raft groups, what each must not forget before it answers, and entries that are likely to be read again,
// within one [Budget] for the server.
//
// Does not own: the meaning of a command, the disk (a [Disk]: engine/journal), connections between servers, which
// servers have a log.
//
// A [Group] has no goroutine, clock or socket. Each call returns [Effects]: what to store, to send and to apply. A test
// therefore decides when a sync is done, and when a message arrives. [Groups] is its shell: it provides all groups of a
// server with a clock, the journal and a network.
//
// # The life of a command
//
//  1. The leader's [Group.Propose] returns its position. The effects contain the entry for the leader's own disk, and
//     messages for the followers, so that all of them write at the same time.
//  2. A follower stores the entry, and answers only once that is synced: [Effects.Stored].
//  3. When a majority has synced it, it is committed. Each server applies it once its own disk has it, too
//     ([Effects.Apply]).
//
// # Members
//
// Replicas have their own numbers: a server that has lost its data, or has had a replica before, takes part with a new
// one. The leader's [Log.Change] takes one step. A new replica first learns, and then votes instead of the one that it
// replaces: during that change, a majority of both the old and the new voters has to agree. If the leader is to be
// removed, it hands over first. A removed replica is deleted when the leader's [Status] is settled.
//
// # Idle groups
//
// An idle group gets no ticks and sends no heartbeats: its members sleep. Instead, servers watch each other
// ([Groups.Up], [Groups.Down]). When one is gone, the groups that it led hold elections at once, in an order that all
// of them know. Every ten seconds, each server reports which groups it leads, for followers that are asleep but should
// not be.
//
// # Elections
//
// Nobody interrupts an election for a second or two, plus the time that its own disk needs. That time doubles with each
// election that fails, so distant servers and slow disks delay a leader, but do not prevent one. Members that ask for
// pre-votes at the same time let one of them go first, so votes are rarely split.
//
// A replica that cannot store or apply commands ([Log.SetUnfit], [Groups.SetUnfit]) hands over, and campaigns last.
//
// # Concurrency
//
// A [Group] belongs to one goroutine at a time. Any goroutine may call a [Log], which calls its owner under its lock.
//
// # Invariants
//
//   - Nothing that depends on a write leaves the server before that write is synced.
//   - A command is applied once, in order, and never before it is synced here.
//   - A replica that has lost what it had promised never takes part again.
package consensus
