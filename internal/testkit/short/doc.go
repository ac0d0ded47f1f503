// Package short sizes tests for go test -short, which make test uses. Without that flag, as in make test-long, every
// test runs at its full size.
//
// Owns: how much smaller a short run is.
//
// Does not own: what a test asserts, which is the same at both sizes. The package imports nothing of the server, so the
// tests of every layer can use it.
//
// Concurrency: any goroutine of a test, once the flags are parsed.
//
// Invariants: a short run tries a subset of the seeds and crash points of a full run, and always the same one.
package short
