// Package replica holds one stream on one server: its messages, the state to which its commands have led, and the
// checkpoints that let the log forget them.
//
// Owns: the state of a replica ([State]) and the only function that changes it, opening after a crash, applying
// commands, the replicated part of consumers, checkpoints, overwriting erased messages, and the file with the commands
// of a stopped stream.
//
// Does not own: the meaning of a command (core/stream, core/consumer), the format of messages on disk (engine/store),
// how a command is committed (a [Log]), and everything that only the leader does: accepting messages, answering,
// delivering (engine/partition).
//
// # Recovery
//
//  1. [Open] opens the store, which has the state of the last checkpoint.
//  2. It loads the machine, the consumers and the unfinished erasures from it.
//  3. If there is a file with commands that were kept while the stream was stopped, it applies them.
//  4. It joins the log, and applies the commands after the checkpoint, without sending answers or delivering anything.
//  5. The replica is active. Its log decides whether it leads.
//
// # Concurrency
//
// A replica belongs to one goroutine at a time, that of its [Host]. Only checkpoints are written concurrently.
//
// # Invariants
//
//   - The same commands lead to the same state, on every server and after every crash.
//   - A command is applied once, in the order of the log, and never before it is synced here.
//   - The log is released up to a checkpoint only once that is durable.
package replica
