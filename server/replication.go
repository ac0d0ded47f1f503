package server

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/peer/replication"
)

// members connects the streams of this server with those of the other servers in its cluster, and in the clusters
// joined with it; nil if there are none.
func (s *streams) members(o *Options) *jetstream.Members {
	if s.cluster == nil && s.gateways == nil {
		return nil
	}
	expect := func() int { return 1 }
	if s.cluster != nil {
		expect = s.cluster.Named
	}
	clusters := 1
	for _, r := range o.Gateway.Remotes {
		if r.Name != o.Gateway.Name { // all clusters may share the same list
			clusters++
		}
	}
	return &jetstream.Members{
		Clusters: func() int { return clusters }, Expect: expect, Cluster: s.clusterOfStreams, Tags: o.Tags, UniqueTag: o.Streams.UniqueTag,
		Send: func(to consensus.Node, frame []byte) bool {
			n := s.net.Load()
			return n != nil && n.Send(uint64(to), laneOf(frame), frame)
		},
		Peers: func() (list []jetstream.Peer) {
			if n := s.net.Load(); n != nil {
				for _, h := range n.Peers() {
					list = append(list, jetstream.Peer{
						Node: consensus.Node(h.Node), ID: h.ID, Name: h.Name, Cluster: h.Cluster, Tags: h.Tags,
						Meta: journal.ID(h.Meta), Version: h.Level, Free: h.Free, FreeMemory: h.FreeMemory, Streams: h.Streams, Leaving: h.Leaving,
						Capacity: h.Capacity, MemoryCapacity: h.MemoryCapacity, Unfit: h.Unfit, WriteTime: h.WriteTime, Runs: h.Runs, Outdated: h.Outdated, Copy: h.Copy,
					})
				}
			}
			return list
		},
		Reaches: reaches, Leaving: s.avoidsLeadership, FenceGateways: s.fenceGateways,
	}
}

// hasPeerWithoutOwners reports whether another server with streams runs a version whose MQTT sessions have no owners.
func (s *streams) hasPeerWithoutOwners() bool {
	n := s.net.Load()
	return n != nil && slices.ContainsFunc(n.Peers(), func(h replication.Hello) bool { return !h.Owners })
}

func (s *streams) fenceGateways() sublist.Fence {
	if s.gateways == nil {
		return nil
	}
	return s.gateways.Fence()
}

// avoidsLeadership reports whether other servers should lead the streams, because this one is about to end, or cannot reach
// its hub.
func (s *streams) avoidsLeadership() bool {
	return s.lameDuck() || s.leaves != nil && s.leaves.HubAway()
}

// reaches reports whether another server of the cluster receives what clients of an account publish to a subject.
func reaches(server string, acc *account.Account, subj []byte) bool {
	var interest sublist.Result
	acc.Subs.Match(subj, &interest)
	return slices.ContainsFunc(interest.Peers, func(s *sublist.Sub) bool {
		w, ok := s.Sink.(broker.Witness)
		return ok && w.Identify(s).Name == server
	})
}

// clusterOfStreams is the cluster used to place streams. A single server that is joined with clusters counts as one,
// too.
func (s *streams) clusterOfStreams() string {
	return cmp.Or(s.clusterName(), s.opts.Load().Gateway.Name)
}

// connectReplicas connects this server to all others that replicate streams, for n. With nil it ends those connections.
func (s *streams) connectReplicas(n *replication.Net) {
	if s.cluster != nil {
		s.cluster.Replicate(n)
	}
	if s.gateways != nil {
		s.gateways.Replicate(n)
	}
}

// laneOf keeps the frames of one group in order. The group's number follows the kind.
func laneOf(frame []byte) uint64 {
	if len(frame) < 9 {
		return 0
	}
	return binary.LittleEndian.Uint64(frame[1:])
}

// replicate connects the streams with those of other servers.
func (s *streams) replicate(e *jetstream.Engine) {
	if s.cluster == nil && s.gateways == nil {
		return
	}
	about := func(h *replication.Hello) {
		p := e.Self()
		h.Meta, h.Level, h.Free, h.FreeMemory, h.Streams = uint64(p.Meta), p.Version, p.Free, p.FreeMemory, p.Streams
		h.Capacity, h.MemoryCapacity, h.Unfit, h.WriteTime = p.Capacity, p.MemoryCapacity, p.Unfit, p.WriteTime
		h.Runs, h.Outdated, h.Owners = p.Runs, p.Outdated, true
	}
	n := s.newReplication(uint64(e.Self().Node), about, replication.Options{
		Receive: func(from uint64, frame []byte) {
			if err := e.Receive(frame); err != nil && !errors.Is(err, journal.ErrClosed) { // otherwise the server is shutting down
				s.log.Warn(fmt.Sprintf("Replication with server %x: %v", from, err))
			}
		},
		Up: func(h replication.Hello) {
			s.log.Info("Connected to server " + h.Name + " for replication")
			e.Up(consensus.Node(h.Node))
		},
		Down: func(h replication.Hello) {
			level := slog.LevelWarn
			if h.Leaving || !s.serving() {
				level = slog.LevelInfo
			}
			s.log.Log(context.Background(), level, "Lost the replication connection to server "+h.Name)
			e.Down(consensus.Node(h.Node))
			if s.cluster != nil {
				s.cluster.Silent(h.ID)
			}
		},
	})
	s.net.Store(n)
	s.connectReplicas(n)
}

// foundNATSStreams is called when a nats-server with streams has joined this cluster, or a cluster that is joined with
// it. Their Raft groups cannot be combined, and clients would get two answers. So the streams of this server need
// a domain of their own; without one, it has no streams.
func (s *streams) foundNATSStreams(name, domain string) {
	o := s.opts.Load()
	if !o.JetStream || o.Streams.Elsewhere != "" {
		return
	}
	found := o.Streams
	found.Elsewhere, found.ElsewhereDomain = name, domain
	if e := s.engine.Load(); e != nil && !found.Beside() && !e.Unused() {
		if s.reported.Swap(true) {
			return
		}
		s.log.Error(fmt.Sprintf("Server %s, a nats-server, also keeps streams: clients get two answers. Set a domain in the jetstream block here, or switch JetStream off there", name))
		return
	}
	if !s.adjusting.CompareAndSwap(false, true) {
		return // already adjusting because of another nats-server
	}
	s.group.Go("streams elsewhere", func(context.Context) {
		defer s.adjusting.Store(false)
		next := s.opts.Load().Clone()
		if next.Streams.Elsewhere != "" {
			return
		}
		next.Streams.Elsewhere, next.Streams.ElsewhereDomain = name, domain
		if err := s.reloadOptions(next); err != nil {
			s.log.Error("Cannot leave streams to " + name + ": " + err.Error())
		}
	})
}

// stopReplicating ends what replicate has started.
func (s *streams) stopReplicating() {
	if n := s.net.Swap(nil); n != nil {
		s.connectReplicas(nil)
		n.Close()
	}
}

// newReplication prepares the exchange of frames with the other servers that share streams. node is the number of this
// server's store directory, and about adds the streams' part of a Hello. o contains the functions for incoming frames.
// connectReplicas connects the servers.
func (s *streams) newReplication(node uint64, about func(*replication.Hello), o replication.Options) *replication.Net {
	start := rand.Uint64()
	o.Tasks, o.Log = s.group, s.log
	o.Self = func() replication.Hello {
		opts := s.opts.Load()
		h := replication.Hello{
			Node: node, Start: start, ID: s.id, Name: opts.ServerName, Cluster: s.clusterOfStreams(), Tags: opts.Tags,
			Now: time.Now().UnixNano(), Leaving: s.avoidsLeadership(),
		}
		about(&h)
		return h
	}
	return replication.New(o)
}
