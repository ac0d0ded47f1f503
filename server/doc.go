// Package server is Dunlin as a library: it combines all packages into a running server, and is the only place that
// knows them all.
//
//	opts := &server.Options{Host: "127.0.0.1", Port: -1}
//	s, err := server.New(opts)
//	if err != nil { ... }
//	if err := s.Start(); err != nil { ... }
//	defer s.Shutdown()
//	if !s.ReadyForConnections(5 * time.Second) { ... }
//	nc, err := nats.Connect(s.ClientURL())
//
// Owns: the life cycle of a server (start, reload, lame duck mode, shutdown) and the table of its subsystems, the table
// of clients, the accounts, the listeners. Does not own: what a subsystem does while it runs.
//
// Concurrency: any goroutine may call any method of Server, with the exceptions that WithLogger and Auth.Custom
// describe. All goroutines of a server belong to its task group; after Shutdown, none of them is left, nor any open
// file or port.
//
// A program that serves http.DefaultServeMux exposes profiles (/debug/pprof) and variables (/debug/vars) there as soon
// as it imports this package, as with nats-server. Use a separate mux for its own pages.
//
// Invariants: New copies the Options, which never change afterwards; a reload is checked as a whole before any of it is
// applied.
package server
