// Package quota decides whether there is room for streams and their messages.
//
// Owns: the limits of the server and of each account, the counters that they are compared with, the free space of the
// disk, and the number of open files.
//
// Does not own: the limits of a single stream (core/stream), or the choice of servers (core/placement).
//
// Concurrency: any goroutine may call it. Counting and checking messages takes no lock.
package quota
