// Package uses finds the code that reads a field or calls a method, so that a test can show that a setting is not merely
// stored.
//
// Owns: type-checking the packages of the dunlin command, without their tests. Does not own: deciding which reads count.
//
// Concurrency: any goroutine may call Load; the result does not change.
package uses
