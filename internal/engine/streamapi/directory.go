package streamapi

import (
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// Directory is the list of streams that API calls read and change. A server on its own has one implementation and a
// cluster another, so that every call has a single path.
type Directory interface {
	// Lookup returns a stream, or nil.
	Lookup(account, name string) *meta.Assignment
	// List returns the streams of an account, including those that are set aside.
	List(account string) []*meta.Assignment
	// Inspect calls read with the index of the same streams. read runs under a lock, and must not keep the index.
	Inspect(account string, read func(*meta.Index))
	// Latest returns the newest assignment of a local partition, or nil if the directory does not list it yet.
	Latest(p *partition.Partition) *meta.Assignment

	// Place checks that there is room for a new stream, and chooses its servers, preferably in the cluster near.
	Place(t *partition.Tenant, a *meta.Assignment, near string, restored bool) *jsapi.Error
	// Create adds a stream that was placed. from is nil, except for a restored stream without files.
	Create(t *partition.Tenant, a *meta.Assignment, from *replica.Restoration) error
	// Update changes the configuration of a stream that this server leads. config was checked against old.
	Update(p *partition.Partition, old *meta.Assignment, config *jsapi.StreamConfig) (*meta.Assignment, error)
	// Delete deletes a stream with its messages.
	Delete(a *meta.Assignment) error

	// Stage prepares the files of a stream that is about to be restored, and Unstage removes them.
	Stage(a *meta.Assignment) (*replica.Restoration, error)
	Unstage(a *meta.Assignment) error
}
