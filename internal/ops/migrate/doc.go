// Package migrate moves the streams of an account from one server or cluster to another while clients work. Its user
// interface is the command "dunlin migrate".
//
// Owns: the plan, the relay between the two sides, switching each stream, and what the terminal shows.
//
// Does not own: flags and signals (cmd/dunlin), the connections (ops/remote), and backups and mirrors, which the two servers create.
//
// # How a stream moves
//
//  1. The new side mirrors it, and this program relays the messages (mirror.go). Streams that cannot be mirrored skip
//     this step.
//  2. The old side holds it: its consumers are paused, and it gives up its subjects (hold.go). Publishers get no
//     responders.
//  3. Everything that has changed since is copied, or the whole stream as a backup if it was not mirrored (copy.go).
//  4. The two sides are compared. Then the new stream gets the subjects, and its consumers resume.
//
// If a step fails, the old side serves the stream again.
//
// # State
//
// The program keeps no file. The streams themselves show how far a migration is, so the same command continues it from
// any machine:
//
//	old stream has its subjects                    not moved yet
//	old stream has metaHeld in its metadata        was being moved
//	new stream exists without metaCopy             moved
//
// # Concurrency
//
// The relay's handlers run on the goroutine in which nats.go reads the connection, and must not wait for a reply.
// Everything else belongs to the caller of [Run].
//
// # Invariants
//
//   - At most one side accepts messages for a stream.
//   - Nothing is deleted on the old side.
//   - Messages arrive byte for byte, headers included (tap.go).
package migrate
