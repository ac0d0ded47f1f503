// Package mqttsession makes the decisions for one MQTT session. It has no lock, clock, goroutine or I/O; peer/mqtt
// reports events to it and carries out the results.
//
// All QoS 1 and 2 messages of an account are in one stream, the log. A session consists of a position in the log and
// the unfinished messages after it (Cursor), however many messages are waiting.
//
// Owns: what is sent to the client (Backlog, Retained, Shared), what is owed to it as a publisher (AckQueue,
// Unreleased), and how and when its session is stored (Record, Saves). Does not own: the packet format
// (proto/mqttwire), filter matching, and where messages and records are stored (peer/mqtt).
//
// Invariants: a message keeps its packet ID in every connection of the session, so the client recognises a QoS 2
// message that it already has. A finished message is never sent again. After a crash, that holds for QoS 2 once the
// record shows that the client has the message, which is before PUBREL is sent.
package mqttsession
