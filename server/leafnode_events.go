package server

import (
	"net"

	"dunlin/internal/core/account"
	"dunlin/internal/ops/system"
	"dunlin/internal/peer/leafnode"
	"dunlin/internal/proto/sysapi"
)

// leafEvent is a connection to a leaf node or hub, as events describe it.
type leafEvent struct{ *leafnode.Conn }

var _ system.Client = leafEvent{}

// About implements system.Client.
func (e leafEvent) About() sysapi.ClientInfo {
	d := e.Describe()
	info := sysapi.ClientInfo{
		Start: &d.Start, ID: e.ID, Account: d.Account, User: d.User, Name: d.Name, Version: d.Version, RTT: d.RTT, NameTag: d.Account, Kind: sysapi.KindLeafnode,
	}
	if host, _, err := net.SplitHostPort(e.Address()); err == nil {
		info.Host = host
	}
	return info
}

// Counts implements system.Client.
func (e leafEvent) Counts() (sent, received sysapi.MsgBytes) {
	d := e.Describe()
	return sysapi.MsgBytes(d.In), sysapi.MsgBytes(d.Out)
}

// HubLost implements leafnode.Server.
func (m *member) HubLost() { (*Server)(m).leaveStreams() }

// Throttled implements leafnode.Server.
func (m *member) Throttled(acc *account.Account) { (*host)(m).Throttled(acc) }

// LeafJoined implements leafnode.Server.
func (m *member) LeafJoined(c *leafnode.Conn) {
	if m.system != nil {
		m.system.Connected(leafEvent{c}, c.BelongsTo())
		m.system.LeafConnected(c.BelongsTo())
	}
}

// LeafLeft implements leafnode.Server.
func (m *member) LeafLeft(c *leafnode.Conn) {
	if m.system != nil {
		m.system.Disconnected(leafEvent{c}, c.BelongsTo(), c.ClosedFor())
	}
}
