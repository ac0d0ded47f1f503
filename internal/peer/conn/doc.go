// Package conn is what connections to clients and servers have in common: an outbound queue that is flushed inline, a
// writer that takes over when the socket is full, a reading loop that uses a buffer only while there is something to
// read, and closing for a single stated reason.
//
// Owns: the socket, the queue and its limit, counters of what was sent, the time of the last activity, one timer, pings
// and whether they are answered, pausing publishers whose account is over its rate limits. Does not own: the rest of
// the protocol, who the peer is.
//
// Concurrency: one reader goroutine at a time (none while the connection is parked). Any goroutine may append to the
// queue (Lock, Reserve, Commit, Unlock) and flush it. At most one goroutine writes to the socket at a time, and state
// says who. A writer goroutine exists only while the socket is full.
//
// Invariants: bytes are sent in the order of Commit; pending is the number of bytes committed but not yet taken by the
// socket, and is limited (beyond the limit, the connection is closed as a slow consumer); an idle connection holds no
// buffer. Nothing is appended once Close has begun. A panic of the reader closes the connection (docs/adr/0020).
package conn
