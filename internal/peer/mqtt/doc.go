// Package mqtt serves MQTT 3.1, 3.1.1 and 5, as a protocol of peer/client.
//
// QoS 1 and 2 messages, retained messages and persistent sessions are kept in streams of the account, which its
// accountState reaches through engine/mqttstore. The stream of messages, called the log, republishes what it stores. A client receives that
// like any subscriber and reads the log only when it is behind, so a session needs no consumer, goroutine or file.
//
// Owns: which packets are allowed when and what they do, reason codes, wills, keep-alive, subscription options. Does
// not own: which message is sent or acknowledged when (core/mqttsession), the packet format and topic mapping
// (proto/mqttwire), logins, permissions and everything else that is independent of the protocol (peer/client).
//
// Concurrency: "the lock" is that of the connection's outgoing queue, and "the reader" is the connection's goroutine.
// The reader calls the methods of client.Protocol, except Append and AppendRun, which run under the lock, and LastWords.
// A result named over means that the queue is over its limit, and must be passed on to conn.unlock.
//
// Invariants: a topic that reaches another connection has no control character. An invalid packet does nothing but
// close the connection.
package mqtt
