// Package testkit is used by the tests of several packages. It has a server that runs in the test's process and
// provides its log, a client for the raw protocol, shorthands for the official client, certificates, a check for leaks,
// and functions that wait for a condition.
//
// Owns: nothing that outlives a test; the test's cleanup removes everything.
//
// Does not own: what is tested. The raw client only knows lines and payloads, so that a test sees exactly what was
// sent.
//
// Concurrency: a Server and its Log may be used from any goroutine, a Client from one at a time. Failures are reported
// with Fatal, which may only be called from the test's own goroutine.
//
// Invariants: nothing here sleeps for a fixed time. Every wait is for a condition, and gives up after Patience. Only
// tests import this package.
package testkit
