// Package partition runs one replicated log of a stream on this server: it stores what clients publish, acknowledges
// it, and delivers it to consumers. Every stream has one partition. A partition knows neither the API nor the meta
// group; what it needs from its server is in an Env.
//
// Owns: one loop for each active partition, everything that only a leader does (proposals, deliveries, timers, sources),
// direct gets, checkpoints, and the advisories about all that.
//
// Does not own: the data on disk and its recovery (engine/replica), snapshots for other replicas (engine/catchup), what
// happens to a message (core/stream), or what a consumer delivers (core/consumer).
//
// # The life of a message
//
//  1. A publisher's goroutine appends it to the command that the inbox is collecting (inbox.Deliver).
//  2. The loop proposes the command to the replica's log. While it is being made durable, the inbox collects the next
//     one (leader.proposeBatch).
//  3. The log returns the command once it is synced (inbox.Committed). The loop lets the replica apply it, and only
//     then acknowledges its messages (leader.committed).
//  4. Consumers with matching filters deliver the messages (leader.deliver).
//
// After a crash, the replica applies the commands that its checkpoint lacks. No answers are sent for them.
//
// # Replica and leader
//
// A partition has a replica for as long as it is open. It has a leader from the log's call of inbox.Leads with a term
// until the one with 0. When the leader ends, it answers all clients that are waiting for a command or for messages,
// and nothing of it remains. The journal is a log that always leads.
//
// The leader of a mirror, or of a stream with sources, has an engine/sourcing.Source for each origin. Their messages
// pass through the inbox like any others, and become commands of the log.
//
// # Concurrency
//
// Any publisher may call the sinks, which only append to the inbox, under its lock. Everything else belongs to the loop:
// a goroutine that exists while there is work, or while an answer of the log is pending. When there is no work, a client
// that requests the last message of a subject does the loop's work itself (directGets.getLast).
//
// # Invariants
//
//   - A publisher gets an acknowledgement once its command is synced and applied, never before.
//   - Nothing here depends on how a command is committed: see replica.Log.
//   - Queues are limited; a client that finds one full gets an error.
//   - A panic takes the replica offline, and no checkpoint has state from after it.
//   - An idle partition has no goroutine and no timer.
package partition
