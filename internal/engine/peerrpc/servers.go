package peerrpc

import (
	"fmt"
	"slices"
	"strconv"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/proto/jsapi"
)

// ServerName is the name that users know for a server.
func (n *Network) ServerName(node consensus.Node) string {
	if node == n.Self {
		return n.Name
	}
	if name := n.NameOf(node); name != "" {
		return name
	}
	for _, p := range n.Peers() { // it may be new
		if p.Node == node {
			return p.Name
		}
	}
	return fmt.Sprintf("%016x", uint64(node)) // it was removed
}

// PublicID is the ID that a running server has in INFO, or else its PeerID.
func (n *Network) PublicID(node consensus.Node) string {
	for _, p := range n.Peers() {
		if p.Node == node && p.ID != "" {
			return p.ID
		}
	}
	return PeerID(node)
}

// IsUp reports whether another server can be reached.
func (n *Network) IsUp(node consensus.Node) bool {
	return node == n.Self || slices.ContainsFunc(n.Peers(), func(p Peer) bool { return p.Node == node })
}

func (n *Network) ClusterName() string {
	if name := n.Cluster; name != nil {
		return name()
	}
	return ""
}

// PeerID identifies a server to users. Unlike its name, it is never reused.
func PeerID(node consensus.Node) string { return jsapi.Hash(strconv.FormatUint(uint64(node), 16)) }
