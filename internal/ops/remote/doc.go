// Package remote is how the commands of dunlin reach a running server, which may be Dunlin or nats-server: as a client
// through nats.go ([Conn]), or over the monitoring port ([Monitor]).
//
// Owns: URLs, TLS, logins, time limits, and errors that name their cause.
//
// Concurrency: any goroutine may use a Conn or a Monitor. The goroutines of nats.go end soon after [Conn.Close].
package remote
