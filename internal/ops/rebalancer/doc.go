// Package rebalancer moves clients to servers of the cluster that have fewer.
//
// Owns: which clients move, and what the other servers learn about this one's load. Does not own: how many clients
// move, and where to (core/balance).
//
// Concurrency: one goroutine moves clients. Any goroutine may call any exported method.
package rebalancer
