// Package topo starts servers that are connected to each other, for tests: clusters, superclusters, hubs and leaf nodes.
// A Relay between two servers interrupts their connections.
//
// Owns: nothing that outlives a test; the test's cleanup stops every server and relay.
//
// Concurrency: functions that take a *testing.T belong on the test's own goroutine.
package topo
