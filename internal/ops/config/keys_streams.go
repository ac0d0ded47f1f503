package config

import (
	"strings"

	"dunlin/internal/core/account"
	"dunlin/internal/proto/conflang"
)

var streamKeys = []*key{
	{name: "jetstream", takes: tBool | tStr | tMap, words: onOffWords, reload: true, whole: true, doc: "Streams: stored messages, with key-value and object stores. A map enables them, too.", inner: &jetStreamKeys,
		bind: opt(func(o *Options) any { return &o.JetStream }), set: setOpt(func(_ *reader, o *Options, v *conflang.Value) {
			o.JetStream = !switchedOff(v) || bare(v)
		}),
		open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any { return ctx }},
	{name: "store_dir", alias: []string{"storedir"}, takes: tStr, sometimes: "while JetStream is off", def: "$STATE_DIRECTORY, else a folder of the user that the log names", doc: "Directory of the stored streams.", bind: opt(func(o *Options) any { return &o.StoreDir })},
}

var ciphers = []string{"chacha", "chachapoly", "aes"}

func secretKey(name, doc string, alias ...string) *key {
	return &key{name: name, alias: alias, takes: tStr, secret: true, doc: doc}
}

// streams binds a key of the jetstream block to a field of Options.Streams.
func streams(field func(s *Streams) any) func(any) any {
	return opt(func(o *Options) any { return field(&o.Streams) })
}

var jetStreamKeys = schema{title: "jetstream", keys: []*key{
	{name: "store_dir", sometimes: "while JetStream is off", alias: []string{"storedir", "store"}, takes: tStr, doc: "Directory of the stored streams.", bind: opt(func(o *Options) any { return &o.StoreDir })},
	{name: "max_memory_store", alias: []string{"max_mem_store", "max_mem", "max_memory"}, takes: tSize, def: "75% of memory", doc: "Maximum memory for streams; 0 allows none.", set: setRoom(func(s *Streams) *int64 { return &s.MaxMemory })},
	{name: "max_file_store", alias: []string{"max_file"}, takes: tSize, def: "75% of free disk", doc: "Maximum disk space for streams; 0 allows none.", set: setRoom(func(s *Streams) *int64 { return &s.MaxStorage })},
	{name: "domain", restart: true, takes: tStr, doc: "Domain: the name of this JetStream where there are several.", bind: streams(func(s *Streams) any { return &s.Domain })},
	{name: "enabled", alias: []string{"enable"}, takes: tBool, def: "true", doc: "Switches JetStream on or off.", set: func(*reader, any, *conflang.Entry) {}},
	{name: "strict", restart: true, takes: tBool, def: "true", doc: "Refuse unknown fields in requests.", set: setOpt(func(_ *reader, o *Options, v *conflang.Value) { o.Streams.Lenient = !v.Bool })},
	{name: "balance_leaders", restart: true, takes: tBool, def: "true", doc: "Spread the leaders of replicated streams evenly over the servers.", set: setOpt(func(_ *reader, o *Options, v *conflang.Value) { o.Streams.KeepLeaders = !v.Bool })},
	encryptionKey("key", "Encrypts the files of streams. Take a long random text.", func(s *Streams) *string { return &s.Key }, "ek", "encryption_key"),
	encryptionKey("prev_key", "The key until now, for the start that changes it.", func(s *Streams) *string { return &s.PreviousKey }, "prev_ek", "prev_encryption_key"),
	{name: "cipher", restart: true, takes: tStr, words: ciphers, doc: "Cipher of encrypted files.", ignored: "files are encrypted with AES-256-XTS"},
	{name: "extension_hint", restart: true, takes: tStr, def: "no_extend", doc: "A leaf node and its hub have streams of their own, as with no_extend. will_extend has no effect.", set: func(r *reader, _ any, e *conflang.Entry) {
		if !strings.EqualFold(e.Value.Str, "no_extend") {
			r.o.ignore("jetstream.extension_hint", e.Pos, "a leaf node and its hub have separate streams")
		}
	}},
	{name: "unique_tag", restart: true, takes: tStr, doc: "Replicas of a stream go to servers whose tags with this prefix differ.", bind: streams(func(s *Streams) any { return &s.UniqueTag })},
	{name: "max_outstanding_catchup", restart: true, takes: tSize, doc: "Maximum bytes in flight to replicas that are catching up.", ignored: "a replica that is catching up gets what the others can spare"},
	{name: "max_buffered_size", restart: true, takes: tSize, def: "32MB", doc: "Maximum bytes waiting to be stored in one stream.", set: setSize(func(s *Streams) *int64 { return &s.MaxBufferedSize })},
	{name: "max_buffered_msgs", restart: true, takes: tInt, def: "100000", doc: "Maximum number of messages waiting to be stored in one stream.", bind: streams(func(s *Streams) any { return &s.MaxBufferedMsgs })},
	{name: "request_queue_limit", restart: true, takes: tInt, def: "10000", check: between(0, 1<<30), doc: "Maximum number of waiting API requests of an account. Those beyond are refused.", bind: streams(func(s *Streams) any { return &s.RequestQueue })},
	{name: "info_queue_limit", restart: true, takes: tInt, doc: "Maximum number of waiting requests for information.", ignored: "request_queue_limit applies to all requests"},
	{name: "sync_interval", restart: true, alias: []string{"sync"}, takes: tDuration, words: []string{"always"}, def: "always", doc: "Time between two syncs to disk: a crash of the machine can lose the messages acknowledged since the last one. By default a message is synced before it is acknowledged, and always in streams with several replicas.",
		set: setOpt(func(_ *reader, o *Options, v *conflang.Value) { o.Streams.SyncInterval = duration(v) })},
	{name: "meta_compact", takes: tInt, check: between(0, 1<<40), doc: "Entries after which the log of the metadata is compacted.", ignored: "the journal releases the space of all logs by itself"},
	{name: "meta_compact_size", takes: tSize, check: between(0, 1<<50), doc: "The same in bytes.", ignored: "the journal releases the space of all logs by itself"},
	{name: "meta_compact_sync", takes: tBool, doc: "Wait for that compaction.", ignored: "the journal releases the space of all logs by itself"},
	{name: "max_concurrent_io", restart: true, takes: tInt, check: between(4, 8192), doc: "Maximum number of concurrent disk operations.", ignored: "one journal writes for all streams"},
	{name: "limits", takes: tMap, doc: "Limits for what users may request.", open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any { return ctx }, inner: &schema{title: "jetstream.limits", keys: []*key{
		{name: "max_ack_pending", takes: tInt, doc: "Maximum number of unacknowledged messages of a consumer.", bind: streams(func(s *Streams) any { return &s.MaxAckPending })},
		{name: "max_ha_assets", takes: tInt, doc: "Maximum number of streams with several replicas that are placed on one server. The server that places them applies its own limit. Consumers do not count: they have no replicas of their own.", bind: streams(func(s *Streams) any { return &s.MaxHAAssets })},
		{name: "max_request_batch", takes: tInt, doc: "Maximum number of messages in one pull.", bind: streams(func(s *Streams) any { return &s.MaxRequestBatch })},
		{name: "duplicate_window", takes: tDuration, doc: "Longest duplicate window that a stream may have.", bind: streams(func(s *Streams) any { return &s.DuplicateWindow })},
		{name: "default_max_consumers", takes: tInt, def: "1000", doc: "Maximum number of consumers of a stream that sets no limit itself; -1 allows any number.", bind: streams(func(s *Streams) any { return &s.MaxConsumers })},
		{name: "batch", takes: tMap, doc: "Limits of atomic batches.", open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any { return ctx }, inner: &schema{title: "jetstream.limits.batch", keys: []*key{
			{name: "max_inflight_per_stream", takes: tInt, def: "50", doc: "Maximum number of batches that are not complete yet, in one stream.", bind: streams(func(s *Streams) any { return &s.Batches.MaxPerStream })},
			{name: "max_inflight_total", takes: tInt, def: "1000", doc: "The same in all streams of the server.", bind: streams(func(s *Streams) any { return &s.Batches.MaxTotal })},
			{name: "max_msgs", takes: tInt, def: "1000", doc: "Maximum number of messages in a batch.", bind: streams(func(s *Streams) any { return &s.Batches.MaxMsgs })},
			{name: "timeout", takes: tDuration, def: "10s", doc: "Time without a message after which a batch that is not complete is abandoned.", bind: streams(func(s *Streams) any { return &s.Batches.Timeout })},
		}}},
	}}},
	{name: "tpm", restart: true, takes: tMap, ignored: "a TPM is not supported; to encrypt the files of streams, set jetstream.key", doc: "Keys sealed by a trusted platform module.", inner: &schema{title: "jetstream.tpm", keys: []*key{
		{name: "keys_file", takes: tStr, doc: "File with the sealed keys."},
		secretKey("encryption_password", "Password of the keys file."),
		secretKey("srk_password", "Password of the storage root key."),
		{name: "pcr", takes: tInt, doc: "Platform register."},
		{name: "cipher", takes: tStr, words: ciphers, doc: "Cipher of the stored data."},
	}}},
}}

// encryptionKey is a key for the files of streams.
func encryptionKey(name, doc string, field func(*Streams) *string, alias ...string) *key {
	return &key{name: name, alias: alias, takes: tStr, secret: true, restart: true, doc: doc, bind: streams(func(s *Streams) any { return field(s) })}
}

func setSize(field func(s *Streams) *int64) func(*reader, any, *conflang.Entry) {
	return setOpt(func(_ *reader, o *Options, v *conflang.Value) { *field(&o.Streams), _ = size(v) })
}

// setRoom is setSize for what all streams may take: 0 allows none, as the official Helm chart
// writes it, and a negative number is the default.
func setRoom(field func(s *Streams) *int64) func(*reader, any, *conflang.Entry) {
	return setOpt(func(_ *reader, o *Options, v *conflang.Value) {
		n, _ := size(v)
		if n == 0 {
			n = account.Nothing
		} else if n < 0 {
			n = 0
		}
		*field(&o.Streams) = n
	})
}

// accountStreamsKey is the block of an account.
var accountStreamsKey = &key{name: "jetstream", takes: tBool | tStr | tMap, words: onOffWords, def: "off, where a file has accounts", doc: "JetStream for the account, with limits.", inner: &accountJetStreamKeys,
	set: setIn(func(_ *reader, a *accountEntry, v *conflang.Value) {
		if a.JetStream = nil; !switchedOff(v) || bare(v) {
			a.JetStream = new(AccountStreams)
		}
	}),
	open: func(_ *reader, ctx any, _ conflang.Pos, _ string) any {
		if s := ctx.(*accountEntry).JetStream; s != nil {
			return s
		}
		return new(AccountStreams)
	}}

var accountJetStreamKeys = schema{title: "an account's jetstream", keys: []*key{
	{name: "max_memory", alias: []string{"max_mem", "mem", "memory"}, takes: tInt, def: "no limit", doc: "Maximum memory.", set: streamsLimit(func(s *AccountStreams) *int64 { return &s.MaxMemory })},
	{name: "max_file", alias: []string{"max_disk", "max_store", "store", "disk"}, takes: tInt, def: "no limit", doc: "Maximum disk space.", set: streamsLimit(func(s *AccountStreams) *int64 { return &s.MaxStorage })},
	{name: "max_streams", alias: []string{"streams"}, takes: tInt, def: "no limit", doc: "Maximum number of streams.", bind: in(func(s *AccountStreams) any { return &s.MaxStreams })},
	{name: "max_consumers", alias: []string{"consumers"}, takes: tInt, def: "no limit", doc: "Maximum number of consumers of a stream.", bind: in(func(s *AccountStreams) any { return &s.MaxConsumers })},
	{name: "max_bytes_required", alias: []string{"max_stream_bytes", "max_bytes"}, takes: tBool, def: "false", doc: "Streams must have a limit in bytes.", bind: in(func(s *AccountStreams) any { return &s.MaxBytesRequired })},
	{name: "memory_max_stream_bytes", alias: []string{"mem_max_stream_bytes"}, takes: tInt, def: "no limit", doc: "Largest stream in memory.", bind: in(func(s *AccountStreams) any { return &s.MemoryStreamBytes })},
	{name: "disk_max_stream_bytes", alias: []string{"store_max_stream_bytes"}, takes: tInt, def: "no limit", doc: "Largest stream on disk.", bind: in(func(s *AccountStreams) any { return &s.StorageStreamBytes })},
	{name: "max_ack_pending", takes: tInt, def: "no limit", doc: "Maximum number of unacknowledged messages of a consumer.", bind: in(func(s *AccountStreams) any { return &s.MaxAckPending })},
	{name: "cluster_traffic", takes: tStr, words: []string{"system", "owner"}, doc: "Account that carries the replication of these streams.", ignored: "replication has its own connections"},
}}

// streamsLimit stores a limit, of which a file's 0 allows nothing.
func streamsLimit(field func(s *AccountStreams) *int64) func(*reader, any, *conflang.Entry) {
	return setIn(func(_ *reader, s *AccountStreams, v *conflang.Value) {
		if *field(s) = v.Int; v.Int == 0 {
			*field(s) = account.Nothing
		}
	})
}
