// Package status describes a running server: its clients, accounts, routes, gateways, leaf nodes and streams. Monitoring
// pages, metrics and the system account all get their data here.
//
// Owns: the conversion of live state into the types of proto/sysapi, the totals of clients and the list of closed
// connections. Does not own: paging, sorting and HTTP (ops/monitor, ops/metrics).
//
// Concurrency: any goroutine may call any method. A method only takes snapshots, and never holds a lock that messages
// need for longer than it takes to copy something.
package status
