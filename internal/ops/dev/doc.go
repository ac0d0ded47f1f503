// Package dev is the part of the command "dunlin dev" that is not a server: it lets somebody watch a whole cluster work
// on one machine.
//
// Owns: the choice of ports for the nodes, the screen shared by log lines, a live table and the user's input, the table
// of addresses, and the demo: publishers and subscribers on all nodes, with figures about their traffic.
//
// Does not own: the servers, their configuration and their logs (cmd/dunlin, which combines them with this package),
// signals.
//
// Concurrency: any goroutine may write to a Screen. A Demo runs in the task.Group that it is given, and has ended when
// that is closed. Everything else belongs to its caller.
//
// Invariants: lines are written to the screen in one piece, whatever the live line does.
package dev
