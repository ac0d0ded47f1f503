package leafnode

import (
	"context"
	"fmt"
	"slices"

	"dunlin/internal/proto/routewire"
)

// addresses are those at which leaf nodes reach the servers of the cluster, this one first. They are immutable.
type addresses struct{ plain, web []string }

// announcement is the list of addresses for a leaf node that has reached this server at own.
func (c *Conn) announcement(own string) []string {
	c.told = c.nodes.urls.Load()
	if c.cfg.NoAdvertise {
		return []string{} // without a list, nats-server before 2.15 believes that it has dialed the wrong port
	}
	if c.told != nil && len(c.told.plain) > 0 {
		return c.told.plain
	}
	return []string{own}
}

// catchUp tells the leaf node about addresses that have changed since its last INFO but before it was registered.
func (c *Conn) catchUp() {
	if c.nodes.urls.Load() != c.told {
		c.Send(routewire.AppendLeafInfo(nil, c.update()))
	}
}

// SetURLs replaces the addresses at which leaf nodes reach the cluster, and notifies those that are connected.
func (n *Nodes) SetURLs(urls []string) {
	n.readdress(func(a *addresses) { a.plain = urls })
}

// SetWebURLs does the same with the addresses for WebSocket.
func (n *Nodes) SetWebURLs(urls []string) {
	n.readdress(func(a *addresses) { a.web = urls })
}

func (n *Nodes) readdress(change func(*addresses)) {
	n.mu.Lock()
	var next addresses
	old := n.urls.Load()
	if old != nil {
		next = *old
	}
	change(&next)
	plain := old == nil || !slices.Equal(old.plain, next.plain)
	same := !plain && slices.Equal(old.web, next.web)
	if !same {
		n.urls.Store(&next)
	}
	n.mu.Unlock()
	if same {
		return
	}
	n.group.Go("announce", func(context.Context) {
		for _, c := range n.Conns() {
			if c.remote == nil && (plain || c.web) {
				c.Send(routewire.AppendLeafInfo(nil, c.update()))
			}
		}
	})
}

// update is an INFO with the fields that may change while a leaf node is connected.
func (c *Conn) update() *routewire.LeafInfo {
	cfg := c.nodes.cfg.Load()
	info := cfg.Info
	info.Cluster = c.nodes.server.Cluster()
	if urls := c.nodes.urls.Load(); urls != nil && !cfg.NoAdvertise {
		info.LeafNodeURLs = urls.plain
		if c.web {
			info.WSConnectURLs = urls.web
		}
	}
	return &info
}

// olderThan compares versions such as 2.10.1. An unreadable one counts as 0.
func olderThan(version, least string) bool {
	return slices.Compare(numbers(version), numbers(least)) < 0
}

func numbers(version string) []int {
	v := make([]int, 3)
	_, _ = fmt.Sscanf(version, "%d.%d.%d", &v[0], &v[1], &v[2]) // missing parts are 0
	return v
}
