// Package placement decides which servers store the replicas of a stream, and in which steps the members of its group
// change accordingly.
//
// Owns: the rules of placement: clusters, tags, space, servers that are up ([Choose]), and the order of additions,
// promotions and removals ([Next]).
//
// Does not own: which servers and streams exist (core/meta), membership changes in Raft
// (engine/consensus), the form of the API (proto/jsapi).
//
// Concurrency: none. The functions depend only on their arguments and do not change them.
//
// Invariants:
//
//   - All replicas of a stream are in one cluster.
//   - A replica stays on its server for as long as that server meets the requirements, whether it is up or not.
//   - While members change, a group has at least as many voters as before, or as intended, whichever is less.
//   - A step that would leave a group without a majority of current voters is never taken.
package placement
