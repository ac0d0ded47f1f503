// Package dev is the command "dunlin dev": it lets somebody watch a whole cluster work on one machine.
//
// Owns: the ports and configuration of the nodes, their processes and the commands that stop or freeze them, the screen
// shared by log lines, a live table and the user's input, the table of addresses, and the demo: publishers and
// subscribers on all nodes, with figures about their traffic.
//
// Does not own: flags, signals and the server itself (cmd/dunlin, which provides [Options.StartServer]).
//
// Concurrency: any goroutine may write to a Screen. A Demo runs in the task.Group that it is given, and has ended when
// that is closed. Everything else belongs to its caller.
//
// Invariants: lines are written to the screen in one piece, whatever the live line does.
package dev
