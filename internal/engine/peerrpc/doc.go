// Package peerrpc connects the streams of this server with those of other servers.
//
// Owns: the kinds of frames and who handles each, calls with a request and a response, the format of snapshots, and how
// servers and Raft groups are described to users.
//
// Does not own: connections (peer/replication), Raft (engine/consensus), or the meaning of a call, which the package
// that registers it defines.
//
// # Invariants
//
//   - Any frame may get lost, so its sender repeats it.
//   - A server of an earlier release reports a frame of an unknown kind as an error, but answers an unknown call with an
//     empty response. New messages are therefore calls.
package peerrpc
