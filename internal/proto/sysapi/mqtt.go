package sysapi

import "time"

// Subjects of an account at which a server lists the persistent sessions of its MQTT clients, and removes one.
const (
	MQTTSessionsSubject = "$MQTT.API.SESSIONS"
	MQTTRemoveSubject   = "$MQTT.API.SESSION.REMOVE"
)

// MQTTSessionsRequest asks for the sessions from Next on.
type MQTTSessionsRequest struct {
	Next uint64 `json:"next"`
}

// MQTTSessions are some of them. If Next is not 0, there are more from there on.
type MQTTSessions struct {
	Sessions []MQTTSession `json:"sessions"`
	Next     uint64        `json:"next,omitempty"`
	Error    string        `json:"error,omitempty"`
}

// MQTTSession is a persistent session.
type MQTTSession struct {
	Client    string       `json:"client"`
	User      string       `json:"user,omitempty"`
	Owner     string       `json:"owner,omitempty"` // who may resume it; empty if an earlier version has stored it
	Connected bool         `json:"connected"`
	Left      *time.Time   `json:"left,omitempty"`    // when the client went
	Expires   *time.Time   `json:"expires,omitempty"` // when the session ends if it does not come back
	Filters   []MQTTFilter `json:"filters"`
}

// MQTTFilter is a subscription.
type MQTTFilter struct {
	Filter string `json:"filter"`
	QoS    byte   `json:"qos"`
}

// MQTTRemove removes a session.
type MQTTRemove struct {
	Client string `json:"client"`
	User   string `json:"user,omitempty"`
}

// MQTTRemoved answers that.
type MQTTRemoved struct {
	Removed bool   `json:"removed"`
	Error   string `json:"error,omitempty"`
}
