package tenancy

import (
	"dunlin/internal/core/account"
	"dunlin/internal/core/mapping"
)

// Account is one entry of the accounts block as far as this version uses it.
type Account struct {
	Name     string // not "" and not "$G"
	Nkey     string // public account nkey, "A..."; remembered for a later version
	Mappings []mapping.Rule
	// Limits; 0 or negative = none, server.Nothing = not even one.
	MaxConnections   int64 // at a time
	MaxSubscriptions int64 // of each connection
	MaxPayload       int64 // bytes of a message
	MaxLeafNodes     int64 // connected to this server
	// RateLimits are what may happen in a second. Without any, those of Options hold.
	RateLimits account.RateLimits `json:",omitzero"`
	// What other accounts may use of this one, and this one of others.
	Exports []*Export
	Imports []*Import
	// TraceDest is the subject for traces of messages that distributed tracing follows; "" = none.
	TraceDest     string
	TraceSampling int // percent of them; 0 = all
	// JetStream lets the account have streams, if the server has any. Where nobody declares
	// an account, the default one may; else only those may that say so.
	JetStream *AccountStreams
}

// AccountStreams is what an account may have. Of its limits, 0 and -1 are none.
type AccountStreams struct {
	MaxMemory          int64 // bytes of all streams; server.Nothing = none may be in memory
	MaxStorage         int64 // the same on disk
	MaxStreams         int
	MaxConsumers       int   // of a stream
	MaxAckPending      int   // of a consumer
	MemoryStreamBytes  int64 // of one stream
	StorageStreamBytes int64
	MaxBytesRequired   bool // each stream must say how large it may become
	// Tiers replace all of these, by how many replicas a stream has: "R3". Only JWTs of accounts have them.
	Tiers map[string]*AccountStreams `json:",omitempty"`
}

// ResolveHashes replaces {{account-hash()}} and its relatives in the subjects of mappings, exports and imports.
// Functions that are not available there stay, and are refused by CheckSharing and mapping.Compile.
func (a *Account) ResolveHashes() {
	own := mapping.Accounts{Own: a.Name}
	for i := range a.Mappings {
		own.ResolveRule(&a.Mappings[i])
	}
	for _, x := range a.Exports {
		if x != nil {
			x.Subject = own.Resolve(x.Subject)
		}
	}
	for _, i := range a.Imports {
		if i != nil {
			both := mapping.Accounts{Own: a.Name, Exporter: i.Account}
			i.Subject, i.To, i.Prefix = both.Resolve(i.Subject), both.Resolve(i.To), both.Resolve(i.Prefix)
		}
	}
}
