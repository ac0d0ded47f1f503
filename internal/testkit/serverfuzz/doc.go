// Package serverfuzz sends whole servers input that is mostly valid and has odd fields: from clients, MQTT devices and leaf
// nodes, as calls of the JetStream API, and in archives. The servers are those of package server, on a simulated network,
// disks and clock.
//
// Owns: the steps that a seed stands for, and the checks. Nothing panics or hangs. No connection between servers closes.
// Memory stays bounded. Everything that a server sends is well-formed. A bystander in another account keeps working, and
// keeps its messages. Every stream answers, and is still there after a restart. Does not own: what the answer to a request
// should be (conformance/differ), faults of machines (testkit/clustersim), and findings as regression tests, which are
// beside the code that they concern.
//
// Concurrency: a run has a process to itself, and in it one bubble of testing/synctest. The test's goroutine takes the
// steps. Every connection has a goroutine that reads.
//
// Invariants: each step draws from random numbers of its own and opens the connections that it needs, so any subset of the
// steps is a run, too. A seed does not decide the order in which goroutines run, so a failure may need several runs to
// show again.
package serverfuzz
