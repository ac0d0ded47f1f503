// Package operator runs operator mode, in which accounts come from JWTs that an operator has signed.
//
// Owns: the resolver that the options describe, the accounts that are in force and when their imports expire, which
// accounts must stay loaded. Does not own: fetching and verifying JWTs (engine/directory, engine/resolver), what an
// account's settings do to the server (Host).
//
// Concurrency: any goroutine may call any method. The Host is never called under a lock of this package.
package operator
