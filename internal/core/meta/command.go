package meta

import (
	"slices"

	"dunlin/internal/base/raftid"
	"dunlin/internal/proto/jsapi"
)

// Command changes the State. Of the fields from Version on, exactly one is set.
type Command struct {
	// RequestID is a random number by which the server that proposes the command recognises it.
	RequestID uint64 `json:"ticket"`
	// Group is the meta group that the command is for, 0 if unknown.
	Group raftid.Group `json:"group,omitempty"`
	// After is the last index that the server had applied when it proposed the command; 0 if unknown.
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
	// Settled reports that the group of a stream has exactly the members that this revision specifies.
	Settled *Settled `json:"settled,omitempty"`
	// Gone reports that a server has removed everything that it had of a deleted stream, or of a replica that has left
	// it.
	Gone *Gone `json:"gone,omitempty"`
	// Import contains streams that were created elsewhere.
	Import *Import `json:"bring,omitempty"`
	// Join is the group that this one will become part of.
	Join raftid.Group `json:"join,omitempty"`
	// Refused takes the place of a command that did not fit its budget. It changes nothing, in any version.
	Refused *jsapi.Error `json:"refused,omitempty"`
}

// Import brings in existing streams with their servers, from another meta group or from a standalone server. The same
// streams may be sent more than once.
type Import struct {
	Group   raftid.Group  `json:"group,omitempty"` // 0 for the streams of a standalone server
	Servers []*Server     `json:"servers,omitempty"`
	Removed []raftid.Node `json:"removed,omitempty"`
	Former  []*Server     `json:"former,omitempty"` // see State.Former
	Streams []*Assignment `json:"streams,omitempty"`
	// Complete means that all streams of Group have been sent. Joined lists the groups that had joined it before.
	Complete bool           `json:"complete,omitempty"`
	Joined   []raftid.Group `json:"joined,omitempty"`
}

// Valid reports whether an import from another server is well-formed.
func (im *Import) Valid() bool {
	return im != nil && im.Group != 0 && !slices.Contains(im.Servers, nil) && !slices.Contains(im.Former, nil) &&
		!slices.ContainsFunc(im.Streams, func(a *Assignment) bool { return a == nil || a.Config == nil })
}

type Settled struct {
	Stream   raftid.Group `json:"stream"`
	Revision uint64       `json:"revision"`
}

type Gone struct {
	Stream raftid.Group `json:"stream"`
	Server raftid.Node  `json:"server"`
	// Replicas are the server's former replicas. If nil, the whole stream was deleted.
	Replicas []raftid.Node `json:"replicas,omitempty"`
}
