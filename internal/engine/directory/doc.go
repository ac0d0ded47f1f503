// Package directory manages the accounts of operator mode that are in use.
//
// Owns: which accounts are loaded, and their current JWTs; fetching each account only once, however many clients need
// it, together with the accounts from which it imports; loading the accounts that other servers name; updates and
// deletions.
//
// Does not own: where JWTs are stored (engine/resolver), what they mean (core/claims), and how a server applies an
// account (Host).
//
// Concurrency: any goroutine may call any method. Invariants: the Host puts an account in force before Find or Current
// returns it, one change after the other. An older JWT never replaces a newer one, unless it comes from the server's
// configuration.
package directory
