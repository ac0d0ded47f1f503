package jsapi

import "time"

// Paging says where a page of a list starts.
type Paging struct {
	Offset int `json:"offset"`
}

// StreamConfigRequest creates or updates a stream.
type StreamConfigRequest struct {
	StreamConfig
	Pedantic bool `json:"pedantic,omitempty"` // refuse the configuration instead of correcting it silently
}

type StreamInfoRequest struct {
	Paging
	DeletedDetails bool   `json:"deleted_details,omitempty"`
	SubjectsFilter string `json:"subjects_filter,omitempty"`
}

// StreamsRequest asks for names or a list of streams. With a subject, only streams that contain it are returned.
type StreamsRequest struct {
	Paging
	Subject string `json:"subject,omitempty"`
}

type PurgeRequest struct {
	Seq    uint64 `json:"seq,omitempty"` // purge messages before this one
	Filter string `json:"filter,omitempty"`
	Keep   uint64 `json:"keep,omitempty"`
}

type MsgDeleteRequest struct {
	Seq     uint64 `json:"seq"`
	NoErase bool   `json:"no_erase,omitempty"`
}

// MsgGetRequest asks for one message or, if sent directly, for several.
type MsgGetRequest struct {
	Seq       uint64     `json:"seq,omitempty"`
	LastFor   string     `json:"last_by_subj,omitempty"`
	NextFor   string     `json:"next_by_subj,omitempty"`
	NextOf    []string   `json:"next_by_subjects,omitempty"` // the same for several subjects, in a batch; only Dunlin has this
	Batch     int        `json:"batch,omitempty"`
	MaxBytes  int        `json:"max_bytes,omitempty"`
	StartTime *time.Time `json:"start_time,omitempty"`
	MultiLast []string   `json:"multi_last,omitempty"`
	UpToSeq   uint64     `json:"up_to_seq,omitempty"`
	UpToTime  *time.Time `json:"up_to_time,omitempty"`
	NoHeaders bool       `json:"no_hdr,omitempty"`
}

type SnapshotRequest struct {
	DeliverSubject string `json:"deliver_subject"`
	NoConsumers    bool   `json:"no_consumers,omitempty"`
	ChunkSize      int    `json:"chunk_size,omitempty"`
	WindowSize     int    `json:"window_size,omitempty"`
	CheckMsgs      bool   `json:"jsck,omitempty"`
}

type RestoreRequest struct {
	Config StreamConfig `json:"config"`
	State  StreamState  `json:"state"`
}

// PeerRequest names a server that a stream or consumer should leave.
type PeerRequest struct {
	Peer string `json:"peer"`
}

type StepDownRequest struct {
	Placement *Placement `json:"placement,omitempty"`
}

// ServerPeerRequest identifies a server by name or by its id in the cluster.
type ServerPeerRequest struct {
	Server string `json:"peer"`
	Peer   string `json:"peer_id,omitempty"`
}

type RescueRequest struct {
	QuorumNeeded int `json:"quorum_needed"`
}

type StreamMoveRequest struct {
	Server  string   `json:"server,omitempty"`
	Cluster string   `json:"cluster,omitempty"`
	Domain  string   `json:"domain,omitempty"`
	Tags    []string `json:"tags,omitempty"`
}

type CreateConsumerRequest struct {
	Stream   string         `json:"stream_name"`
	Config   ConsumerConfig `json:"config"`
	Action   ConsumerAction `json:"action"`
	Pedantic bool           `json:"pedantic,omitempty"`
}

type PauseRequest struct {
	PauseUntil time.Time `json:"pause_until,omitzero"` // zero or past: resume
}

type UnpinRequest struct {
	Group string `json:"group"`
}

type ResetRequest struct {
	Seq uint64 `json:"seq,omitempty"` // 0: the acknowledgement floor
	// Positions contains the state of a consumer on other servers, from which this one continues. nats-server has no
	// such field.
	Positions *Positions `json:"positions,omitempty"`
}

// PullRequest asks a consumer for messages.
type PullRequest struct {
	Expires       time.Duration `json:"expires,omitempty"`
	Batch         int           `json:"batch,omitempty"`
	MaxBytes      int           `json:"max_bytes,omitempty"`
	NoWait        bool          `json:"no_wait,omitempty"`
	Heartbeat     time.Duration `json:"idle_heartbeat,omitempty"`
	Group         string        `json:"group,omitempty"`
	MinPending    int64         `json:"min_pending,omitempty"`
	MinAckPending int64         `json:"min_ack_pending,omitempty"`
	ID            string        `json:"id,omitempty"` // of the pinned client
	Priority      int           `json:"priority,omitempty"`
	// Bare is set if the request was not JSON, and so could not name a group.
	Bare bool `json:"-"`
}
