// Package lookup finds the stored messages, subjects and gaps that requests of the API ask for, and answers direct gets.
//
// Does not own: the messages (engine/store), or which replica may answer, and when (engine/partition).
//
// Concurrency: only the goroutine that uses a store may pass it to these functions.
package lookup
