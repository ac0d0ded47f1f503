// Package archive reads and writes streams in the file formats of nats-server's backups.
//
// Owns: the two formats, and the state of consumers in them. Does not own: how an archive is transferred, and what
// happens to a stream after it was read (engine/streamapi).
//
// # Formats
//
// Both are compressed with S2. The current format, which nats-server has written since 2.15, is a list of entries (see
// entry.go). The older one is a tar of the folder in which nats-server stores the stream: blocks of messages
// (block.go), an index (index.go), and the state of consumers (positions.go). [Read] accepts both, [Writer] writes the
// current one.
//
// # Concurrency
//
// Everything belongs to one goroutine.
//
// # Invariants
//
//   - Memory depends on the [Limits], not on the length of an archive or on the lengths that it states.
//   - Time depends on the compressed length and on the messages, however much else an archive expands to.
//   - A length in an archive takes up no memory before that many bytes have been read.
//   - Reading only succeeds if it reaches the end of the archive.
package archive
