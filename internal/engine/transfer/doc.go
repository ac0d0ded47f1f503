// Package transfer moves long states from one server to another, in frames that may be lost, late or out of order.
//
// Owns: pieces and their numbers, what is sent again, how much is in flight, and when either side gives up.
//
// Does not own: what is transferred, the connection, when a transfer is due.
//
// # Frames
//
// The owner's byte for this package comes first, then, little endian: a kind (uint8), the number of the transfer
// (uint64), chosen at random by its sender, and the sending server (uint64). The rest depends on the kind:
//
//	piece    its number (uint32), 1 if it is the last one (uint8), bytes
//	answer   how many pieces were read (uint32), which of the next 32 have arrived (uint32)
//	end      1 if the receiver has everything, 0 if it gave up (uint8)
//	ask      nothing: the sender asks how far the receiver is
//
// # The window
//
// A distant server needs more pieces in flight than a near one. The window grows while pieces are answered about as fast
// as the fastest one was, and shrinks when they take longer, because they are then waiting in some queue.
//
// # Concurrency
//
// Any goroutine may call everything. [Transfers.Receive] does not wait. On the receiving side, each transfer has a
// goroutine that reads from it like from a file.
//
// # Invariants
//
//   - At most one window of pieces is in memory on either side.
//   - [Transfers.Copy] returns nil only if the receiver has confirmed that it has everything.
package transfer
