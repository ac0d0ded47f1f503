// Package account is a tenant: its interest, its mappings, its limits, what it imports from other accounts, and what it
// counts.
//
// Owns: the name, the table of subscriptions together with what is announced to other servers (Subscribe and
// Unsubscribe change both), the imports in force, the requests of other accounts that are not answered yet, the
// mappings and limits in force, the number of connections bound to it. Does not own: its users (engine/authn), the
// connections themselves, how a message passes from one account to another (engine/broker).
//
// Concurrency: every method may be called from any goroutine. State that changes is behind an atomic pointer or
// counter, or a lock that no message needs. Invariants: an Account exists as long as the server, under one name; a
// reload changes its rules but never replaces it, so clients stay bound to it. A subscription to an imported subject
// has a shadow in the table of the exporting account for as long as both the subscription and the import exist.
// That includes the subscriptions of leaf nodes and hubs.
package account
