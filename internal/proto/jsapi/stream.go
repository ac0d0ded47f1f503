package jsapi

import "time"

// StreamConfig is the user's configuration of a stream. Limits of -1 mean none; [StreamConfig.SetDefaults] normalises
// them.
type StreamConfig struct {
	Name             string            `json:"name"`
	Description      string            `json:"description,omitempty"`
	Subjects         []string          `json:"subjects,omitempty"`
	Retention        Retention         `json:"retention"`
	MaxConsumers     int               `json:"max_consumers"`
	MaxMsgs          int64             `json:"max_msgs"`
	MaxBytes         int64             `json:"max_bytes"`
	MaxAge           time.Duration     `json:"max_age"` // 0: for ever
	MaxMsgsPer       int64             `json:"max_msgs_per_subject"`
	MaxMsgSize       int32             `json:"max_msg_size,omitempty"` // including headers
	Discard          Discard           `json:"discard"`
	Storage          Storage           `json:"storage"`
	Replicas         int               `json:"num_replicas"`
	NoAck            bool              `json:"no_ack,omitempty"`
	Duplicates       time.Duration     `json:"duplicate_window,omitempty"`
	Placement        *Placement        `json:"placement,omitempty"`
	Mirror           *StreamSource     `json:"mirror,omitempty"`
	Sources          []*StreamSource   `json:"sources,omitempty"`
	Compression      Compression       `json:"compression"`
	FirstSeq         uint64            `json:"first_seq,omitempty"`
	SubjectTransform *SubjectTransform `json:"subject_transform,omitempty"`
	Republish        *Republish        `json:"republish,omitempty"`
	AllowDirect      bool              `json:"allow_direct"`
	MirrorDirect     bool              `json:"mirror_direct"`
	DiscardNewPer    bool              `json:"discard_new_per_subject,omitempty"`
	Sealed           bool              `json:"sealed"`
	DenyDelete       bool              `json:"deny_delete"`
	DenyPurge        bool              `json:"deny_purge"`
	AllowRollup      bool              `json:"allow_rollup_hdrs"`
	ConsumerLimits   ConsumerLimits    `json:"consumer_limits"`
	AllowMsgTTL      bool              `json:"allow_msg_ttl"`
	// DeleteMarkerTTL is how long a marker is kept after the last message of a subject has expired, so that readers
	// learn of it. 0 means no markers.
	DeleteMarkerTTL   time.Duration     `json:"subject_delete_marker_ttl,omitempty"`
	AllowMsgCounter   bool              `json:"allow_msg_counter,omitempty"`
	AllowAtomic       bool              `json:"allow_atomic,omitempty"` // batches that are stored completely or not at all
	AllowMsgSchedules bool              `json:"allow_msg_schedules,omitempty"`
	PersistMode       PersistMode       `json:"persist_mode,omitempty"`
	AllowBatched      bool              `json:"allow_batched,omitempty"` // fast batches
	Metadata          map[string]string `json:"metadata,omitempty"`
}

// ConsumerLimits limit the configuration of a stream's consumers. 0 means no limit.
type ConsumerLimits struct {
	InactiveThreshold time.Duration `json:"inactive_threshold,omitempty"`
	MaxAckPending     int           `json:"max_ack_pending,omitempty"`
}

type SubjectTransform struct {
	Source      string `json:"src"`
	Destination string `json:"dest"`
}

// Republish sends a copy of each stored message to another subject.
type Republish struct {
	Source      string `json:"src,omitempty"`
	Destination string `json:"dest"`
	HeadersOnly bool   `json:"headers_only,omitempty"`
}

type Placement struct {
	Cluster   string   `json:"cluster,omitempty"`
	Tags      []string `json:"tags,omitempty"`
	Preferred string   `json:"preferred,omitempty"`
}

// StreamSource is another stream that this one copies from.
type StreamSource struct {
	Name              string             `json:"name"`
	OptStartSeq       uint64             `json:"opt_start_seq,omitempty"`
	OptStartTime      *time.Time         `json:"opt_start_time,omitempty"`
	FilterSubject     string             `json:"filter_subject,omitempty"`
	SubjectTransforms []SubjectTransform `json:"subject_transforms,omitempty"`
	External          *ExternalStream    `json:"external,omitempty"`
	Consumer          *SourceConsumer    `json:"consumer,omitempty"`
}

// ExternalStream describes a stream in another account or domain, which is reached through other subjects.
type ExternalStream struct {
	APIPrefix     string `json:"api"`
	DeliverPrefix string `json:"deliver"`
}

// SourceConsumer is a consumer that the user has created for copying.
type SourceConsumer struct {
	Name           string `json:"name,omitempty"`
	DeliverSubject string `json:"deliver_subject,omitempty"`
}

type StreamState struct {
	Msgs        uint64            `json:"messages"`
	Bytes       uint64            `json:"bytes"`
	FirstSeq    uint64            `json:"first_seq"`
	FirstTime   time.Time         `json:"first_ts"`
	LastSeq     uint64            `json:"last_seq"`
	LastTime    time.Time         `json:"last_ts"`
	NumSubjects int               `json:"num_subjects,omitempty"`
	Subjects    map[string]uint64 `json:"subjects,omitempty"` // number of messages by subject
	NumDeleted  int               `json:"num_deleted,omitempty"`
	Deleted     []uint64          `json:"deleted,omitempty"`
	Lost        *LostData         `json:"lost,omitempty"`
	Consumers   int               `json:"consumer_count"`
}

// LostData describes the messages lost from a damaged file.
type LostData struct {
	Msgs  []uint64 `json:"msgs"`
	Bytes uint64   `json:"bytes"`
}

type StreamInfo struct {
	Config        StreamConfig      `json:"config"`
	Created       time.Time         `json:"created"`
	State         StreamState       `json:"state"`
	Domain        string            `json:"domain,omitempty"`
	Cluster       *ClusterInfo      `json:"cluster,omitempty"`
	Mirror        *SourceInfo       `json:"mirror,omitempty"`
	Sources       []*SourceInfo     `json:"sources,omitempty"`
	Alternates    []StreamAlternate `json:"alternates,omitempty"`
	Time          time.Time         `json:"ts"`
	OfflineReason string            `json:"offline_reason,omitempty"`
}

// StreamAlternate is a mirror that can be read instead. The nearest comes first.
type StreamAlternate struct {
	Name    string `json:"name"`
	Domain  string `json:"domain,omitempty"`
	Cluster string `json:"cluster"`
}

type SourceInfo struct {
	Name              string             `json:"name"`
	External          *ExternalStream    `json:"external,omitempty"`
	Lag               uint64             `json:"lag"`
	Seq               uint64             `json:"seq,omitempty"`
	Active            time.Duration      `json:"active"` // since the last contact; -1: never
	Error             *Error             `json:"error,omitempty"`
	FilterSubject     string             `json:"filter_subject,omitempty"`
	SubjectTransforms []SubjectTransform `json:"subject_transforms,omitempty"`
}

// ClusterInfo says which servers have a stream or a consumer.
type ClusterInfo struct {
	Name           string          `json:"name,omitempty"`
	RaftGroup      string          `json:"raft_group,omitempty"`
	Leader         string          `json:"leader,omitempty"`
	LeaderSince    *time.Time      `json:"leader_since,omitempty"`
	SystemAccount  bool            `json:"system_account,omitempty"`
	TrafficAccount string          `json:"traffic_account,omitempty"`
	Replicas       []*PeerInfo     `json:"replicas,omitempty"`
	Desired        *DesiredCluster `json:"desired,omitempty"`
}

type PeerInfo struct {
	Name    string        `json:"name"`
	Current bool          `json:"current"`
	Offline bool          `json:"offline,omitempty"`
	Active  time.Duration `json:"active"`
	Lag     uint64        `json:"lag,omitempty"`
	Peer    string        `json:"peer"`
	Pending bool          `json:"pending,omitempty"`
}

// DesiredCluster is the cluster that a stream is moving to.
type DesiredCluster struct {
	Created  time.Time      `json:"created"`
	Name     string         `json:"name,omitempty"`
	Replicas []*DesiredPeer `json:"replicas,omitempty"`
	Origin   *DesiredOrigin `json:"origin,omitempty"`
	Status   *DesiredStatus `json:"status,omitempty"`
}

type DesiredPeer struct {
	Name    string `json:"name"`
	Offline bool   `json:"offline,omitempty"`
	Peer    string `json:"peer"`
}

type DesiredOrigin struct {
	Replicas  int        `json:"replicas"`
	Placement *Placement `json:"placement,omitempty"`
	Retention *Retention `json:"retention,omitempty"`
}

type DesiredStatus struct {
	Description string `json:"description"`
	Type        string `json:"type"`
	Err         string `json:"err,omitempty"`
}

// Retains reports whether the stream keeps messages until consumers have acknowledged them.
func (c *StreamConfig) Retains() bool { return c.Retention != RetainLimits }
