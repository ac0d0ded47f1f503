// Package simnet is TCP in memory, for whole servers in a bubble of testing/synctest.
//
// Owns: machines with addresses (Host), their listeners and connections, and the delay and state of the path between two
// machines (Network). Does not own: which faults happen when.
//
// Concurrency: everything may be called from any goroutine. One lock guards a Network, and is never held while waiting.
//
// Invariants: as with TCP, a connection never loses or reorders data: it delivers all of it, late if its path stalls, or it
// ends. A writer waits when a few megabytes are on their way.
package simnet
