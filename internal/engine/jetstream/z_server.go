package jetstream

import (
	"sync/atomic"

	"dunlin/internal/core/account"
	"dunlin/internal/proto/jsapi"
)

// ServerQuota has the limits of a server, and counts what its streams store.
type ServerQuota struct {
	Disk  *Disk
	Files *files

	limits atomic.Pointer[Limits]
	stored [2]atomic.Int64 // message bytes, by type of storage
}

// Limits returns the current limits.
func (s *ServerQuota) Limits() *Limits { return s.limits.Load() }

// SetLimits changes the limits for requests from now on.
func (s *ServerQuota) SetLimits(l Limits) { s.limits.Store(&l) }

// CheckRoom returns an error if all streams together would be over the limit for a type of storage after storing more
// bytes.
func (s *ServerQuota) CheckRoom(kind jsapi.Storage, more int64) *jsapi.Error {
	limit := s.Limits().MaxStorage
	if kind == jsapi.MemoryStorage {
		limit = s.Limits().MaxMemory
	}
	if limit == account.Nothing || limit > 0 && s.stored[kind].Load()+more > limit {
		return jsapi.ErrInsufficientResources
	}
	return nil
}

// MaxStorage is how much of the disk streams may use. Unless it is configured, it is 75% of the space that is free or
// that they already use.
func (s *ServerQuota) MaxStorage() int64 {
	if limit := s.Limits().MaxStorage; limit > 0 || limit == account.Nothing {
		return limit
	}
	free, err := s.Disk.FS.Free(s.Disk.Dir)
	if err != nil {
		return 0 // no limit; writing will fail if the disk is full
	}
	return (free + s.stored[jsapi.FileStorage].Load()) / 4 * 3
}
