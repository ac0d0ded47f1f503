// Package catalog lists the streams that have files on this server, durably. A change is a command in the journal, and
// Save moves these into a file.
//
// Does not own: the streams of other servers (core/meta), or the files of a stream (engine/replica).
//
// Concurrency: any goroutine may call a Catalog.
package catalog
