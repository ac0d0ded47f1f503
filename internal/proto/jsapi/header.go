package jsapi

// Headers of published messages.
const (
	HdrMsgID              = "Nats-Msg-Id"
	HdrExpectedStream     = "Nats-Expected-Stream"
	HdrExpectedLastSeq    = "Nats-Expected-Last-Sequence"
	HdrExpectedSubjSeq    = "Nats-Expected-Last-Subject-Sequence"
	HdrExpectedSubjSeqFor = "Nats-Expected-Last-Subject-Sequence-Subject"
	HdrExpectedLastMsgID  = "Nats-Expected-Last-Msg-Id"
	HdrRollup             = "Nats-Rollup" // RollupSubject or RollupAll
	HdrTTL                = "Nats-TTL"
	HdrIncr               = "Nats-Incr"
	HdrCounterSources     = "Nats-Counter-Sources"
	HdrBatchID            = "Nats-Batch-Id"
	HdrBatchSeq           = "Nats-Batch-Sequence"
	HdrBatchCommit        = "Nats-Batch-Commit"
	HdrSchedule           = "Nats-Schedule"
	HdrScheduleTarget     = "Nats-Schedule-Target"
	HdrScheduleSource     = "Nats-Schedule-Source"
	HdrScheduleTTL        = "Nats-Schedule-TTL"
	HdrScheduleRollup     = "Nats-Schedule-Rollup"
	HdrScheduleTimeZone   = "Nats-Schedule-Time-Zone"
	HdrKVOperation        = "KV-Operation"
)

const (
	RollupSubject = "sub"
	RollupAll     = "all"
	KVPurge       = "PURGE" // of HdrKVOperation
)

// Headers that the server adds to messages it stores.
const (
	HdrScheduler    = "Nats-Scheduler"
	HdrScheduleNext = "Nats-Schedule-Next" // a time, or ScheduleNextPurge
	HdrMarkerReason = "Nats-Marker-Reason" // Marker…
	HdrStreamSource = "Nats-Stream-Source"
)

const (
	ScheduleNextPurge = "purge"
	MarkerMaxAge      = "MaxAge"
)

// Headers of messages from direct gets and republished messages.
const (
	HdrStream     = "Nats-Stream"
	HdrSubject    = "Nats-Subject"
	HdrSeq        = "Nats-Sequence"
	HdrTimeStamp  = "Nats-Time-Stamp"
	HdrLastSeq    = "Nats-Last-Sequence"
	HdrNumPending = "Nats-Num-Pending"
	HdrUpToSeq    = "Nats-UpTo-Sequence"
	HdrMsgSize    = "Nats-Msg-Size"
)

// Headers of messages from consumers.
const (
	HdrPendingMsgs     = "Nats-Pending-Messages"
	HdrPendingBytes    = "Nats-Pending-Bytes"
	HdrPinID           = "Nats-Pin-Id"
	HdrLastConsumer    = "Nats-Last-Consumer"
	HdrLastStream      = "Nats-Last-Stream"
	HdrConsumerStalled = "Nats-Consumer-Stalled"
)

// Headers of API requests and responses.
const (
	HdrRequiredAPILevel = "Nats-Required-Api-Level"
	HdrStreamIdentity   = "Nats-Stream-Identity"
)

// APILevel is the level that this server supports: 5 matches nats-server 2.15.
const APILevel = 5

// Keys that the server adds to the metadata of streams and consumers.
const (
	MetaVersion       = "_nats.ver"
	MetaLevel         = "_nats.level"
	MetaRequiredLevel = "_nats.req.level"
)
