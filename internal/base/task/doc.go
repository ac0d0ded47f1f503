// Package task starts goroutines that have a name, belong to a group, and can be waited for.
//
// Owns: the only go statement of the product (internal/archtest checks that), the count of goroutines in a group, and
// the context that asks a group to end.
//
// Await lets a goroutine wait for a condition without polling. The code that changes it notifies a Signal. A
// Worklist tells a periodic task which of many items need it.
//
// Contain limits what a panic costs to one connection, request or stream (docs/adr/0020).
//
// Does not own: what the goroutines do, how they are unblocked (a reader waiting for a socket ends when the socket is
// closed, not when its context is cancelled), or timers, apart from the functions they run (Run).
//
// Concurrency: every method may be called from any goroutine. But a goroutine must not call Wait or Close on its own
// group or a group above it: it would wait for itself.
//
// Invariants:
//   - A goroutine is counted in its group and in every group above before Go returns, and until its function has
//     returned.
//   - After Close has returned, nothing in the group or in a group below it runs, and nothing can be started in them
//     again.
//   - A panic ends the process, unless it happens inside Contain and has interrupted no function that takes a lock or
//     that another goroutine may be waiting for. exclusive.txt lists those; internal/archtest keeps it up to date.
package task
