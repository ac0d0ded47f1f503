package mqttstore

import (
	"cmp"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
)

// Options are the same for all accounts of a server.
type Options struct {
	// Serves reports whether this server answers the JetStream API of accounts that have streams. It may be nil.
	Serves  func() bool
	Domain  string        // of the streams; "" for those that answer without one
	Timeout time.Duration // for a response; 0 means DefaultTimeout
	// Last returns a stream's newest sequence, or 0 if it never had a message. ok is false if only another server knows.
	Last func(account, stream string) (seq uint64, ok bool)
}

// directGet follows the prefix of the API in a read, and precedes the name of the stream.
const directGet = "DIRECT.GET."

// Store sends an account's requests to its MQTT streams.
type Store struct {
	Writer  *local.Client // publishes what the streams store
	API     string        // the prefix of the JetStream API
	Timeout time.Duration // for a response

	account *account.Account
	options *Options
	reader  *local.Client // for reads, so that they do not wait until the publishes of Writer are stored
	group   *task.Group
	reply   func(n uint64) []byte

	ownsStreams               atomic.Bool  // the streams are in this server's cluster
	repeatsMarkedAt           atomic.Int64 // see ExpectRepeats; in seconds since 1970
	inlets                    [4]Inlet
	lastMessage, lastRetained lastSeqQuery

	mu            sync.Mutex // guards the rest
	requests      map[uint64]*pendingRequest
	parcels       map[uint64]*Parcel
	parcelBytes   int
	lastRequestID uint64 // requests and parcels share the numbers
}

// New returns the store of acc. reply returns the reply subject for a number; the caller subscribes to these subjects,
// and passes their messages to HandleResponse.
func New(acc *account.Account, group *task.Group, reply func(n uint64) []byte, o *Options) *Store {
	s := &Store{
		Writer: local.New(acc, group, "", rand.Uint64()), reader: local.New(acc, group, "", rand.Uint64()),
		API: jsapi.Prefix(o.Domain), Timeout: cmp.Or(o.Timeout, DefaultTimeout), account: acc, options: o, group: group, reply: reply,
		requests: map[uint64]*pendingRequest{}, parcels: map[uint64]*Parcel{},
	}
	s.initInlets()
	return s
}
