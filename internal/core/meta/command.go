package meta

import (
	"slices"

	"dunlin/internal/base/raftid"
	"dunlin/internal/proto/jsapi"
)

// Command changes the roster. Apart from the ticket and similar fields, exactly one field is set.
type Command struct {
	// RequestID is a random number by which the server that gives the order recognises it.
	RequestID uint64 `json:"ticket"`
	// Group is the group that the order is for, 0 if unknown.
	Group raftid.Group `json:"group,omitempty"`
	// After is the last order that the server knew when it gave this one, 0 if unknown.
	After uint64 `json:"after,omitempty"`
	// Budget is for the leader, which checks Stream against it before it appends the command. Apply ignores it.
	Budget *Budget `json:"budget,omitempty"`
	// Version is what all servers support from now on.
	Version int `json:"level,omitempty"`
	// Server is new, or has changed.
	Server *Server `json:"server,omitempty"`
	// Remove removes a server that will never come back. Its replicas remain listed until others replace them.
	Remove raftid.Node `json:"remove,omitempty"`
	// Stream is a new stream, the next revision of one, or a deleted one.
	Stream *Assignment `json:"stream,omitempty"`
	// Settled: the group of a stream has exactly the members that this revision specifies.
	Settled *Settled `json:"settled,omitempty"`
	// Gone: a server has removed everything that it had of a deleted stream, or of a replica that has left it.
	Gone *Gone `json:"gone,omitempty"`
	// Import contains streams that were created elsewhere.
	Import *Import `json:"bring,omitempty"`
	// Join is the group that this one will become part of.
	Join raftid.Group `json:"join,omitempty"`
	// Refused takes the place of a command that did not fit its budget. It changes nothing, in any version.
	Refused *jsapi.Error `json:"refused,omitempty"`
}

// Import are existing streams with their servers: those of another group, or of a server that was on its own. The same
// streams may be sent more than once.
type Import struct {
	Group   raftid.Group  `json:"group,omitempty"` // 0: a server's own
	Servers []*Server     `json:"servers,omitempty"`
	Removed []raftid.Node `json:"removed,omitempty"`
	Streams []*Assignment `json:"streams,omitempty"`
	// Complete: everything that the group has was sent. Joined are groups that had joined it before.
	Complete bool           `json:"complete,omitempty"`
	Joined   []raftid.Group `json:"joined,omitempty"`
}

// Valid reports whether another server may send this.
func (b *Import) Valid() bool {
	return b != nil && b.Group != 0 && !slices.Contains(b.Servers, nil) && !slices.ContainsFunc(b.Streams, func(a *Assignment) bool { return a == nil || a.Config == nil })
}

type Settled struct {
	Stream   raftid.Group `json:"stream"`
	Revision uint64       `json:"revision"`
}

type Gone struct {
	Stream raftid.Group `json:"stream"`
	Server raftid.Node  `json:"server"`
	// Replicas are its former replicas. Without them, the stream was deleted.
	Replicas []raftid.Node `json:"replicas,omitempty"`
}
