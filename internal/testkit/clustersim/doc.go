// Package clustersim holds clusters of whole servers to what docs/operations.md promises under "What a cluster repairs by
// itself". The servers are those of package server, with their routes and replication. Only TCP, the disks and the clock
// are simulated, and clients use nats.go.
//
// Owns: the machines of a run and their faults; an operator, who trusts /healthz and causes the next fault as soon as it
// allows; publishers and workers that never stop; and the checks, which apply during the faults, too. Does not own: single
// faults as regression tests, which are beside the code that they concern.
//
// Concurrency: a run belongs to one bubble of testing/synctest. The test's goroutine is the operator. Every client has a
// goroutine, and reports a broken promise with world.fail.
//
// Invariants: a seed decides the shape of the cluster and its faults, but not the order in which goroutines run, so a
// failure may need several runs of its seed to show again. Only the journal's syncs hang: the simulated clock stands
// still while a goroutine waits for a mutex.
package clustersim
