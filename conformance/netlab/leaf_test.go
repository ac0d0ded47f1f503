package netlab

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const leafPort = 7422

// hubs is the number of servers in the hub. They come before the leaf nodes, each of which is its own cluster.
const hubs = 2

// edges runs a test with Dunlin only, with nats-server as the hub, and with nats-server as the leaf nodes.
func edges(t *testing.T, test func(t *testing.T, kinds string)) {
	for _, kinds := range []string{"dddd", "nndd", "ddnn"} {
		t.Run(kinds, func(t *testing.T) { test(t, kinds) })
	}
}

// startEdge starts a hub, and leaf nodes that know all its servers.
func startEdge(t *testing.T, kinds string) (*Lab, []*Node) {
	t.Helper()
	needs(t)
	lab := NewLab(t, len(kinds))
	return lab, startAt(t, lab, kinds, func(i int) place {
		if i < hubs {
			seed := fmt.Sprintf("%s:%d", lab.Host(hubs-1-i).IP, routePort)
			return place{cluster: "hub", seeds: []string{seed}, leaves: fmt.Sprintf("leafnodes { listen: \"%s:%d\" }", lab.Host(i).IP, leafPort)}
		}
		var urls []string
		for j := range hubs {
			urls = append(urls, fmt.Sprintf("\"nats-leaf://%s:%d\"", lab.Host(j).IP, leafPort))
		}
		return place{cluster: fmt.Sprint("edge", i), leaves: fmt.Sprintf("leafnodes { remotes: [{ urls: [%s] }] }", strings.Join(urls, ", "))}
	})
}

// leafz returns what a server knows about the other ends of its leaf node connections, by name.
func (n *Node) leafz() (map[string]interest, error) {
	var page struct {
		Leafs []struct {
			Name string   `json:"name"`
			Subs []string `json:"subscriptions_list"`
		} `json:"leafs"`
	}
	if err := n.ask("/leafz?subs=1", &page); err != nil {
		return nil, err
	}
	out := map[string]interest{}
	for _, l := range page.Leafs {
		if out[l.Name] != nil {
			return nil, fmt.Errorf("%s has two connections to %s", n.Name(), l.Name)
		}
		out[l.Name] = interest{}
		for _, s := range l.Subs {
			if !strings.HasPrefix(s, "$") {
				out[l.Name][s] = true
			}
		}
	}
	return out, nil
}

// anchored is settled for a hub and its leaf nodes. Each leaf node must have one connection, and both ends must know
// the exact subscriptions of the other. Messages are used to test what the servers of the hub know from each other.
func anchored(nodes []*Node) (why string) {
	want := interest{"all.*": true, "one.*": true}
	at := make([]int, len(nodes))
	for _, h := range nodes[:hubs] {
		if why := hasRoutes(h, hubs-1); why != "" {
			return why
		}
		list, err := h.leafz()
		if err != nil {
			return err.Error()
		}
		for name, known := range list {
			if diff := difference(known, want); diff != "" {
				return fmt.Sprintf("%s about %s: %s", h.Name(), name, diff)
			}
			at[slices.IndexFunc(nodes, func(n *Node) bool { return n.Name() == name })]++
		}
	}
	for i, l := range nodes[hubs:] {
		if at[hubs+i] != 1 {
			return fmt.Sprintf("%s is connected to %d servers of the hub", l.Name(), at[hubs+i])
		}
		if why := hasHub(l, 1); why != "" {
			return why
		}
		list, err := l.leafz()
		if err != nil {
			return err.Error()
		}
		for _, known := range list {
			if diff := difference(known, want); diff != "" {
				return fmt.Sprintf("%s about the hub: %s", l.Name(), diff)
			}
		}
	}
	return ""
}

// hasHub returns an error text if n does not have count connections to leaf nodes or hubs.
func hasHub(n *Node, count int) string {
	list, err := n.leafz()
	if err != nil {
		return err.Error()
	}
	if len(list) != count {
		return fmt.Sprintf("%s has %d connections to leaf nodes and hubs, want %d", n.Name(), len(list), count)
	}
	return ""
}

// startEdgeTraffic is StartTraffic for a hub and its leaf nodes.
func startEdgeTraffic(t *testing.T, nodes []*Node) *Traffic {
	t.Helper()
	f := startTraffic(t, nodes, anchored)
	f.peers = slices.Repeat([]bool{true}, len(nodes))
	f.Settle()
	return f
}

// TestLeafCutOff: twice, a leaf node is cut off from the hub until both sides have noticed. The others are not
// affected.
func TestLeafCutOff(t *testing.T) {
	edges(t, func(t *testing.T, kinds string) {
		lab, nodes := startEdge(t, kinds)
		f := startEdgeTraffic(t, nodes)
		f.Running(200)
		for range 2 {
			heal := lab.Cut([]int{2}, []int{0, 1})
			f.until("the leaf node notices", func() string { return hasHub(nodes[2], 0) })
			f.until("the hub notices", func() string {
				for _, h := range nodes[:hubs] {
					if list, err := h.leafz(); err != nil || list["N2"] != nil {
						return fmt.Sprintf("%s has %v, %v", h.Name(), list, err)
					}
				}
				return ""
			})
			f.Running(200)
			heal()
			f.Settle()
			f.Running(200)
		}
		f.Finish(untouched(2))
	})
}

// TestLeafReturnsFirst: a leaf node is killed while it is cut off, and is back before the hub has noticed. The hub must
// not see a loop or a second leaf node.
func TestLeafReturnsFirst(t *testing.T) {
	edges(t, func(t *testing.T, kinds string) {
		lab, nodes := startEdge(t, kinds)
		f := startEdgeTraffic(t, nodes)
		f.HoldsBack(2) // once the link is back, the kernel still sends what the killed server had written
		for range 3 {
			f.Running(200)
			heal := lab.Cut([]int{2}, []int{0, 1})
			nodes[2].Kill()
			heal()
			nodes[2].Start()
			f.Settle()
		}
		f.Finish(untouched(2))
	})
}

// TestLeafOneWay: a leaf node can receive but not send, and then the other way round.
func TestLeafOneWay(t *testing.T) {
	lab, nodes := startEdge(t, "dddd")
	f := startEdgeTraffic(t, nodes)
	for i := range nodes { // messages delayed by one leaf node may have been for any other
		f.HoldsBack(i)
	}
	leaf := lab.Host(2)
	for _, out := range []bool{true, false} {
		f.Running(200)
		each := func(do func(from, to *Host)) {
			for i := range hubs {
				if out {
					do(leaf, lab.Host(i))
				} else {
					do(lab.Host(i), leaf)
				}
			}
		}
		each((*Host).Mute)
		f.until("the leaf node notices", func() string { return hasHub(nodes[2], 0) })
		f.Running(200)
		each((*Host).Unmute)
		f.Settle()
	}
	f.Running(200)
	f.Finish(untouched(2))
}

// TestLeafFlaps: the link fails and returns every second.
func TestLeafFlaps(t *testing.T) {
	lab, nodes := startEdge(t, "dddd")
	f := startEdgeTraffic(t, nodes)
	f.HoldsBack(2)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for range 5 {
		heal := lab.Cut([]int{2}, []int{0, 1})
		<-tick.C
		heal()
		<-tick.C
	}
	f.Settle()
	f.Running(200)
	f.Finish(untouched(2))
}

// TestLeafHubRestarts: the servers of the hub are restarted one by one, then the leaf nodes.
func TestLeafHubRestarts(t *testing.T) {
	edges(t, func(t *testing.T, kinds string) {
		_, nodes := startEdge(t, kinds)
		restartInTurn(startEdgeTraffic(t, nodes))
	})
}
