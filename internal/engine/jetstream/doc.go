// Package jetstream gives accounts their streams. It opens the store directory, and connects the packages that do the
// work. Each of these imports only those in later rows:
//
//	streamapi                  answers the JetStream API
//	partition, metagroup       one replicated log; the cluster's agreement on streams and their servers
//	catalog, quota, peerrpc    the streams on this disk; limits; messages between servers
//
// Owns: opening and closing streams, the two implementations of streamapi.Directory, the reconciler that makes the local
// replicas match the metadata, the rebalancer of leaders, monitoring, and the offline check of a directory.
//
// Concurrency: any goroutine may call an Engine. Engine.changing is held while partitions are opened or closed for an
// account or for the metadata.
//
// Invariant: the files of a stream are removed only after a command has deleted or moved its replica.
package jetstream
