// Package writers remembers which batch of a stream has a publisher's last message: a client that reads its own
// messages has to wait until that batch is applied.
//
// Concurrency: none; the inbox of a partition uses it under its lock.
package writers
