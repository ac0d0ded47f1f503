// Package wire implements the text protocol between clients and a server: operations from the client, messages and
// errors from the server.
//
// Owns: splitting bytes into operations, the content of INFO and CONNECT, the texts of -ERR, writing MSG and HMSG. Does
// not own: what an operation does, limits that depend on the user (the caller sets them), when to close the connection.
//
// Concurrency: a Parser belongs to the goroutine that reads the connection. Invariants: the operations do not depend on
// how the bytes were split into reads; the fields of an operation share the memory of the caller's buffer, and are
// valid until the next call; no input to a Parser causes a panic or an allocation.
//
// Source: https://docs.nats.io/reference/reference-protocols/nats-protocol. Cases that it leaves open follow recordings
// of nats-server 2.15.2.
package wire
