package quota

import (
	"cmp"
	"math"
	"sync/atomic"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/proto/jsapi"
)

// Limits may change while streams are open. 0 means no limit.
type Limits struct {
	MaxMemory, MaxStorage    int64 // of all streams; account.Nothing allows none
	Duplicates               time.Duration
	AckPending, RequestBatch int
	Consumers                int // per stream, if neither it nor its account sets a limit
	Replicated               int // how many streams with several replicas may be placed on a server
	Payload                  int // max_payload, for messages that no client has published
	Batching                 Batching
}

// Batching limits the atomic batches that clients have begun and not ended; 0 is the default.
type Batching struct {
	Open    int // per stream
	Total   int // per server
	Msgs    int // per batch
	Timeout time.Duration
}

// Server has the limits of a server, and counts what its streams store.
type Server struct {
	Disk  *Disk
	Files *Files

	limits atomic.Pointer[Limits]
	stored [2]atomic.Int64 // message bytes, by type of storage
}

// Limits returns the current limits.
func (s *Server) Limits() *Limits { return s.limits.Load() }

// SetLimits changes the limits for requests from now on.
func (s *Server) SetLimits(l Limits) { s.limits.Store(&l) }

// CheckRoom returns an error if all streams together would be over the limit for a type of storage after storing more
// bytes.
func (s *Server) CheckRoom(kind jsapi.Storage, more int64) *jsapi.Error {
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
func (s *Server) MaxStorage() int64 {
	if limit := s.Limits().MaxStorage; limit > 0 || limit == account.Nothing {
		return limit
	}
	free, err := s.Disk.FS.Free(s.Disk.Dir)
	if err != nil {
		return 0 // no limit; writing will fail if the disk is full
	}
	return (free + s.stored[jsapi.FileStorage].Load()) / 4 * 3
}

// Capacity is how much all streams together may reserve in a type of storage.
func (s *Server) Capacity(kind jsapi.Storage) int64 {
	limit := s.Limits().MaxMemory
	if kind == jsapi.FileStorage {
		limit = s.MaxStorage()
	}
	if limit == account.Nothing {
		return 0
	}
	return cmp.Or(limit, math.MaxInt64)
}
