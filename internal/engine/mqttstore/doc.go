// Package mqttstore is an account's access to the three streams in which MQTT keeps its messages and sessions. It only
// uses their subjects and the JetStream API, so the streams may be on any server.
//
// Owns: the names, subjects and configurations of the streams, creating them, converting those of nats-server, requests to them, and repeating what they
// have not confirmed. Does not own: what is stored when (peer/mqtt), and the format of sessions (core/mqttsession).
//
// Concurrency: any goroutine may call a Store. Methods with a context wait, so their callers must not hold a lock that
// the delivery of a message needs.
package mqttstore
