package peerrpc

import (
	"time"

	"dunlin/internal/base/raftid"
	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
)

// Members connects an engine with those of the other servers in its meta group.
type Members struct {
	// InitialVoters are the servers that bootstrap the meta group. Without them, servers find each other: see Expect.
	InitialVoters []consensus.Node
	// Node is the number of this server; 0: a random one is used, and kept on the disk.
	Node consensus.Node
	// Expect is how many servers the configuration names, including this one. A majority has to be up for the
	// bootstrap.
	Expect func() int
	// Clusters is how many clusters the configuration names, including this one. If the others already have streams,
	// this one joins them. nil: one.
	Clusters func() int
	// Send sends a frame to another server, for its Engine.Receive. It must not wait; false means that the frame is
	// lost.
	Send func(to consensus.Node, frame []byte) bool
	// Peers are the other servers that are up, as they describe themselves.
	Peers func() []Peer
	// Reaches reports whether another server of the cluster, given by name, receives what clients of an account publish
	// to a subject. nil: it always does.
	Reaches func(server string, acc *account.Account, subj []byte) bool
	// FenceGateways marks the present moment on the connections that bring messages from other clusters. nil: there are
	// none.
	FenceGateways func() sublist.Fence
	// Leaving reports that this server must not lead streams; its peers know that, too. nil: it may always lead.
	Leaving func() bool
	// Tags are the tags of this server, for the placement of streams.
	Tags []string
	// UniqueTag is the prefix of tags that no two replicas of a stream may share; "" for no such rule.
	UniqueTag string
	// Cluster is the name of the cluster.
	Cluster func() string
}

// Peer is another server with streams, as it describes itself.
type Peer struct {
	Node    consensus.Node
	ID      string // as in INFO
	Name    string
	Cluster string
	Tags    []string
	Meta    journal.ID // its meta group; 0 if it has none yet
	Version int        // the latest meta.Version that it supports
	Streams int        // how many streams it has
	Leaving bool       // it is shutting down, and no longer leads anything

	// Runs are its latest starts, with how far its disk got; earlier versions report none. Outdated means that it knows
	// that its disk has lost some of that.
	Runs     []raftid.Run
	Outdated bool
	// Copy means that it has run beside another server with its number.
	Copy bool

	// Unfit means that its disk cannot store messages now. WriteTime is that of its journal; earlier versions report 0.
	Unfit     bool
	WriteTime time.Duration
	// Capacity and MemoryCapacity are how much streams may reserve there in total, in files and in memory. Earlier
	// versions report 0.
	Capacity, MemoryCapacity int64
	// Free and FreeMemory are what is left of that. Like Streams, they are only needed for placement by earlier
	// versions, or on them.
	Free, FreeMemory int64
}
