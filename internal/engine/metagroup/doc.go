// Package metagroup runs the meta group: the Raft group in which the servers of a cluster agree on the metadata. It
// decides where the replicas of a stream go (Placer).
//
// Owns: the identity of this server, the bootstrap of a group, its voters, its file, the merging of groups, the
// rescue of a group or a stream that has lost its majority, and which servers have an outdated directory (Witness).
//
// Does not own: what a command does (core/meta), the rules of placement (core/placement), or the replicas on this server,
// which the Host reconciles.
//
// Concurrency: any goroutine may call a Member or a Group. The log calls the Group under its own lock, so the Group never
// calls the log while it holds mu.
package metagroup
