// Package raftid has the numbers that identify logs, replicas and servers. They have a package of their own so that
// core/meta can use them without depending on the journal or on Raft.
package raftid

// Group is the number of a log: a group of the journal and, if the log is replicated, a Raft group.
type Group uint64

// Node is the number of a replica in its group, or of a server. A replica's number is never reused, not even by a
// server that has lost its data.
type Node uint64
