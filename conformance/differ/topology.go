package differ

import (
	"fmt"
	"slices"
)

// Topology says which servers there are, and how they are connected. Servers of one cluster have routes to each other.
// Clusters that are not leaf nodes have gateways to each other.
type Topology struct {
	Name     string
	nodes    []node
	operator bool // accounts and users are JWTs
}

// node is one server of a topology.
type node struct {
	name    string
	cluster string // "" for a single leaf node
	hub     string // the server to which it connects as a leaf node
	streams bool
}

// Topologies returns all topologies, each with a configuration file and in operator mode.
func Topologies() []*Topology {
	var all []*Topology
	for _, t := range []Topology{
		{Name: "cluster", nodes: cluster("A", 3, true)},
		{Name: "hub", nodes: append(cluster("H", 3, true), node{name: "L1", hub: "H1"}, node{name: "L2", hub: "H1"}, node{name: "L3", hub: "H2"})},
		{Name: "leaf-cluster", nodes: append(cluster("H", 2, false), cluster("E", 3, true, "H1", "H2", "H1")...)},
		{Name: "supercluster", nodes: append(cluster("A", 3, true), cluster("B", 3, true)...)},
	} {
		all = append(all, &t, &Topology{Name: t.Name + "-operator", nodes: t.nodes, operator: true})
	}
	return all
}

func cluster(name string, size int, streams bool, hubs ...string) []node {
	nodes := make([]node, size)
	for i := range nodes {
		nodes[i] = node{name: fmt.Sprint(name, i+1), cluster: name, streams: streams}
		if hubs != nil {
			nodes[i].hub = hubs[i]
		}
	}
	return nodes
}

func (n node) isLeaf() bool { return n.hub != "" }

func (t *Topology) hasLeaves() bool { return slices.ContainsFunc(t.nodes, node.isLeaf) }

func (t *Topology) hasLeafCluster() bool {
	return slices.ContainsFunc(t.nodes, func(n node) bool { return n.isLeaf() && n.cluster != "" })
}

// servers returns the names of the servers for which match is true.
func (t *Topology) servers(match func(node) bool) (names []string) {
	for _, n := range t.nodes {
		if match(n) {
			names = append(names, n.name)
		}
	}
	return names
}

func (t *Topology) allServers() []string { return t.servers(func(node) bool { return true }) }

// gateways returns the clusters that gateways connect, or nil if there is only one.
func (t *Topology) gateways() (clusters []string) {
	for _, n := range t.nodes {
		if !n.isLeaf() && !slices.Contains(clusters, n.cluster) {
			clusters = append(clusters, n.cluster)
		}
	}
	if len(clusters) == 1 {
		return nil
	}
	return clusters
}

// location returns the cluster of a server, or its own name if it has none.
func (t *Topology) location(server string) string {
	for _, n := range t.nodes {
		if n.name == server && n.cluster != "" {
			return n.cluster
		}
	}
	return server
}
