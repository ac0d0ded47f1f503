// Package meta is the metadata of a cluster: its servers, its streams, and where each stream has its replicas. It is a
// state machine without clock, lock or I/O. Every server applies the same commands, and so has the same State.
//
// Does not own: the log of the commands and the choice of servers (engine/metagroup, core/placement), or the replicas
// themselves (engine/partition).
//
// # Invariants
//
//   - Apply depends only on the State, the command and its index. A change of what a command does needs a new Version.
//   - No two streams of an account that are being served share a name or a subject.
//   - An Assignment is never modified once it is listed; a change replaces it.
//   - The JSON of State, Command and Assignment is stored and sent, so its tags never change.
package meta
