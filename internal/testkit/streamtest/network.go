package streamtest

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/wire"
)

// send returns the function with which a server sends frames.
func (c *Cluster) send(from consensus.Node) func(to consensus.Node, frame []byte) bool {
	return func(to consensus.Node, frame []byte) bool {
		c.Mu.Lock()
		s, delay := c.Servers[to], time.Duration(0)
		lost := s == nil || c.Island[from] != c.Island[to] || c.Drop != nil && c.Drop(to, frame) || c.Cut[[2]consensus.Node{from, to}] || c.Loss > 0 && c.Random.IntN(100) < c.Loss
		if c.Delay > 0 {
			delay = time.Duration(c.Random.Int64N(int64(c.Delay)))
		}
		if c.Clusters[from] != c.Clusters[to] {
			c.frames++
			delay += c.GatewayDelay + c.frames // they arrive in order
		} else if c.InOrder {
			c.frames++
			delay += c.frames
		}
		c.Mu.Unlock()
		return !lost && s.Tasks.Go("frame", func(context.Context) {
			if delay > 0 {
				time.Sleep(delay)
			}
			frame := bytes.Clone(frame) // a connection reuses the memory for the next one
			defer clear(frame)
			if err := s.Engine.Receive(frame); err != nil {
				c.T.Error(err)
			}
		})
	}
}

// Connected reports whether two servers are connected.
func (c *Cluster) Connected(a, b consensus.Node) bool {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return c.Island[a] == c.Island[b]
}

// peers returns the other servers, as seen by self.
func (c *Cluster) peers(self consensus.Node) (list []jetstream.Peer) {
	for other, s := range c.All() {
		if other != self && c.Connected(self, other) {
			p := s.Engine.Self()
			c.Mu.Lock()
			if other == c.OldVersion {
				p.Version = 0
			}
			c.Mu.Unlock()
			p.Leaving = c.Leaving.Load() == uint64(other)
			list = append(list, p)
		}
	}
	return list
}

// bridge carries STREAM.INFO requests between engines, as routes would. A server may forward a request, and may
// repeat it.
func (c *Cluster) bridge(self consensus.Node, s *Server) {
	s.Client.Subscribe("$JS.API.STREAM.INFO.>", "", func(m *local.Msg) {
		way := "Test-Bridged"
		if wire.Field(m.Header, "Dunlin-Again") != nil {
			way = "Test-Bridged-Again"
		}
		if !strings.HasPrefix(m.Reply, "_INBOX.") && !strings.HasPrefix(m.Reply, "bridge.") || wire.Field(m.Header, way) != nil {
			return
		}
		for other, o := range c.All() {
			if other != self {
				o.Client.Request(m.Subject, fmt.Sprint("bridge.", uint64(self), ".", m.Reply), wire.SetField(nil, m.Header, way, []byte("1")), m.Payload)
			}
		}
	})
	s.Client.Subscribe("bridge.>", "", func(m *local.Msg) {
		to, reply, _ := strings.Cut(strings.TrimPrefix(m.Subject, "bridge."), ".")
		for other, o := range c.All() {
			if fmt.Sprint(uint64(other)) == to {
				o.Client.Publish(reply, "", m.Header, m.Payload)
			}
		}
	})
}

// Disconnect removes a server from the network, and notifies the others.
func (c *Cluster) Disconnect(self consensus.Node) {
	c.Mu.Lock()
	delete(c.Servers, self)
	c.Mu.Unlock()
	for _, o := range c.All() {
		o.Engine.Down(self)
	}
}

// JoinIslands connects all servers.
func (c *Cluster) JoinIslands() {
	c.Mu.Lock()
	before := c.Island
	c.Island = nil
	c.Mu.Unlock()
	for self, s := range c.All() {
		for other := range c.All() {
			if before[self] != before[other] {
				s.Engine.Up(other)
			}
		}
	}
}

// WithholdMetadata drops the meta group's frames to a server, or to none if from is 0. Streams are not affected.
func (c *Cluster) WithholdMetadata(from consensus.Node) {
	group := c.MetaGroup()
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.Drop = func(to consensus.Node, frame []byte) bool {
		return to == from && frame[0] == consensus.FrameKind && journal.ID(binary.LittleEndian.Uint64(frame[1:])) == group
	}
}

// InjectFault causes a random fault among servers 1 to 3. Killed servers restart at once, so that the test can go on.
func (c *Cluster) InjectFault(r *rand.Rand) {
	one := consensus.Node(1 + r.IntN(3))
	other := 1 + one%3
	c.Mu.Lock()
	cut := func(ends ...consensus.Node) {
		clear(c.Cut)
		for i := 0; i < len(ends); i += 2 {
			c.Cut[[2]consensus.Node{ends[i], ends[i+1]}] = true
		}
	}
	third := 6 - one - other
	switch r.IntN(9) {
	case 0:
		clear(c.Cut)
	case 1: // one way
		cut(one, other)
	case 2: // one server is isolated
		cut(one, other, other, one, one, third, third, one)
	case 3: // one can send but not receive
		cut(other, one, third, one)
	case 4: // two cannot reach each other, but both can reach the third
		cut(one, other, other, one)
	case 5:
		c.Loss, c.Delay = r.IntN(30), time.Duration(r.IntN(50))*time.Millisecond
	case 6:
		c.Loss, c.Delay = 0, 0
	case 7:
		c.Mu.Unlock()
		c.Start(one, c.Kill(one))
		return
	case 8: // all at once
		c.Mu.Unlock()
		disks := map[consensus.Node]*disk.Mem{}
		for self := range c.All() {
			disks[self] = c.Kill(self)
		}
		for self, fs := range disks {
			c.Start(self, fs)
		}
		return
	}
	c.Mu.Unlock()
}

// Heal ends Cut, Loss and Delay.
func (c *Cluster) Heal() {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	clear(c.Cut)
	c.Loss, c.Delay = 0, 0
}
