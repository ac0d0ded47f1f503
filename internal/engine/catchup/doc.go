// Package catchup copies a stream from its leader to a replica that the log cannot bring up to date, because it is too
// far behind or damaged.
//
// Owns: asking a replica what it has, the sections of a stream's snapshot, how many snapshots a server sends and how
// fast, and the moment at which a replica leaves its log for a snapshot.
//
// Does not own: what a snapshot contains and how it is stored (engine/replica), how its bytes reach the other server
// (engine/transfer), or when a replica needs one (engine/consensus, engine/partition).
//
// # Concurrency
//
// Any goroutine may call a [Copier]. Each snapshot has a goroutine on both sides, which uses the replica only through
// [Stream.Use], a piece at a time.
//
// # Invariants
//
//   - A server receives at most one snapshot of a stream at a time, and sends at most one to each replica.
//   - A stream continues to work while it is being copied.
//   - A snapshot that was interrupted continues from what has arrived, whichever server sends the rest, and even
//     after a restart.
package catchup
