package jsapi

import (
	"strconv"
	"time"
)

// Response is the common part of all responses.
type Response struct {
	Type  string `json:"type"`
	Error *Error `json:"error,omitempty"`
}

// Page describes the part of a list that a response contains.
type Page struct {
	Total  int `json:"total"`
	Offset int `json:"offset"`
	Limit  int `json:"limit"`
}

// Done is the response to requests that return nothing but success.
type Done struct {
	Response
	Success bool `json:"success,omitempty"`
}

type AccountInfoResponse struct {
	Response
	*AccountStats
}

// AccountStats is what an account uses, and its limits.
type AccountStats struct {
	Tier
	Domain string          `json:"domain,omitempty"`
	API    APIStats        `json:"api"`
	Tiers  map[string]Tier `json:"tiers,omitempty"`
}

type Tier struct {
	Memory          uint64        `json:"memory"`
	Storage         uint64        `json:"storage"`
	ReservedMemory  uint64        `json:"reserved_memory"`
	ReservedStorage uint64        `json:"reserved_storage"`
	Streams         int           `json:"streams"`
	Consumers       int           `json:"consumers"`
	Limits          AccountLimits `json:"limits"`
}

// Count adds a stream to the tier, including the bytes reserved for it.
func (t *Tier) Count(c *StreamConfig) {
	t.Streams++
	if c.Storage == MemoryStorage {
		t.ReservedMemory += uint64(max(0, c.MaxBytes))
	} else {
		t.ReservedStorage += uint64(max(0, c.MaxBytes))
	}
}

// AccountLimits are the limits of an account. -1 means none.
type AccountLimits struct {
	MaxMemory             int64 `json:"max_memory"`
	MaxStorage            int64 `json:"max_storage"`
	MaxStreams            int   `json:"max_streams"`
	MaxConsumers          int   `json:"max_consumers"`
	MaxAckPending         int   `json:"max_ack_pending"`
	MemoryMaxStreamBytes  int64 `json:"memory_max_stream_bytes"`
	StorageMaxStreamBytes int64 `json:"storage_max_stream_bytes"`
	MaxBytesRequired      bool  `json:"max_bytes_required"`
	// Tiers, if any are set, replace all other limits. They are named after the number of replicas of a stream: "R3".
	// Streams without a matching tier are refused.
	Tiers map[string]AccountLimits `json:"-"`
}

// TierOf returns the name of the tier for streams with this number of replicas.
func TierOf(replicas int) string { return "R" + strconv.Itoa(max(1, replicas)) }

// For returns the limits for streams with this number of replicas: l itself, a tier, or limits that allow nothing. Nil
// means no limit.
func (l *AccountLimits) For(replicas int) *AccountLimits {
	if l == nil || len(l.Tiers) == 0 {
		return l
	}
	t := l.Tiers[TierOf(replicas)]
	return &t
}

// Bytes is the limit for the tier and the type of storage of a stream; it is negative if there is none.
func (l *AccountLimits) Bytes(c *StreamConfig) int64 {
	switch tier := l.For(c.Replicas); {
	case tier == nil:
		return -1
	case c.Storage == MemoryStorage:
		return tier.MaxMemory
	default:
		return tier.MaxStorage
	}
}

// ErrExceeded refuses a stream that would reserve too much of a type of storage.
func ErrExceeded(kind Storage) *Error {
	if kind == MemoryStorage {
		return ErrMemoryResourcesExceeded
	}
	return ErrStorageResourcesExceeded
}

// Covers reports whether streams with this number of replicas are allowed at all.
func (l *AccountLimits) Covers(replicas int) bool {
	if l == nil || len(l.Tiers) == 0 {
		return true
	}
	_, ok := l.Tiers[TierOf(replicas)]
	return ok
}

type APIStats struct {
	Level    int    `json:"level"`
	Total    uint64 `json:"total"`
	Errors   uint64 `json:"errors"`
	Inflight uint64 `json:"inflight,omitempty"`
}

type StreamCreateResponse struct {
	Response
	*StreamInfo
	DidCreate bool `json:"did_create,omitempty"`
}

// StreamResponse is the response to an update, and is also sent at the end of a move.
type StreamResponse struct {
	Response
	*StreamInfo
}

// StreamInfoResponse contains one page of the subjects in the state.
type StreamInfoResponse struct {
	Response
	Page
	*StreamInfo
}

type StreamNamesResponse struct {
	Response
	Page
	Streams []string `json:"streams"`
}

type StreamListResponse struct {
	Response
	Page
	Streams []*StreamInfo     `json:"streams"`
	Missing []string          `json:"missing,omitempty"`
	Offline map[string]string `json:"offline,omitempty"` // reasons, by name
}

type PurgeResponse struct {
	Response
	Success bool   `json:"success,omitempty"`
	Purged  uint64 `json:"purged"`
}

type MsgGetResponse struct {
	Response
	Message *StoredMsg `json:"message,omitempty"`
}

type StoredMsg struct {
	Subject string    `json:"subject"`
	Seq     uint64    `json:"seq"`
	Header  []byte    `json:"hdrs,omitempty"`
	Data    []byte    `json:"data,omitempty"`
	Time    time.Time `json:"time"`
}

type SnapshotResponse struct {
	Response
	Config *StreamConfig `json:"config,omitempty"`
	State  *StreamState  `json:"state,omitempty"`
}

type RestoreResponse struct {
	Response
	DeliverSubject string `json:"deliver_subject"`
}

type RescueResponse struct {
	Response
	Server     string `json:"server"`
	ServerID   string `json:"server_id"`
	PrevQuorum int    `json:"prev_quorum,omitempty"`
	NewQuorum  int    `json:"new_quorum,omitempty"`
}

type AccountPurgeResponse struct {
	Response
	Initiated bool `json:"initiated,omitempty"`
}

// ConsumerResponse answers creation and info.
type ConsumerResponse struct {
	Response
	*ConsumerInfo
}

type ConsumerNamesResponse struct {
	Response
	Page
	Consumers []string `json:"consumers"`
}

type ConsumerListResponse struct {
	Response
	Page
	Consumers []*ConsumerInfo   `json:"consumers"`
	Missing   []string          `json:"missing,omitempty"`
	Offline   map[string]string `json:"offline,omitempty"`
}

type PauseResponse struct {
	Response
	Paused         bool          `json:"paused"`
	PauseUntil     time.Time     `json:"pause_until"`
	PauseRemaining time.Duration `json:"pause_remaining,omitempty"`
}

type ResetResponse struct {
	Response
	*ConsumerInfo
	ResetSeq uint64 `json:"reset_seq"`
}

// PubAck acknowledges a message that was stored now or is a duplicate.
type PubAck struct {
	Stream    string `json:"stream"`
	Seq       uint64 `json:"seq"`
	Domain    string `json:"domain,omitempty"`
	Duplicate bool   `json:"duplicate,omitempty"`
	Value     string `json:"val,omitempty"` // of a counter
	BatchID   string `json:"batch,omitempty"`
	BatchSize uint64 `json:"count,omitempty"`
}

// PubAckResponse has no type. In case of an error, it also names the stream.
type PubAckResponse struct {
	Error *Error `json:"error,omitempty"`
	*PubAck
}
