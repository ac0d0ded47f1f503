package metagroup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
)

// promise is given to a server that wants to start a meta group: until that server gives up, this one neither starts nor
// joins another group. Otherwise, two groups could start, each with a majority of the servers.
type promise struct {
	To    consensus.Node `json:"to"`
	Group journal.ID     `json:"group"`
}

// Time limits for starting a group.
const (
	pollEvery = 200 * time.Millisecond
	// The time that the others have to agree doubles with each attempt, because it takes them a round trip and two syncs.
	bootstrapWaitMin = 3 * time.Second
	bootstrapWaitMax = 24 * time.Second
	explainAfter     = 10 * time.Second
	explainEvery     = time.Minute
)

// bootstrapMsg is a message between servers before there is a group.
type bootstrapMsg struct {
	From  consensus.Node `json:"from"`
	Group journal.ID     `json:"group"`
	Step  step           `json:"step,omitempty"`
}

type step uint8

const (
	stepAsk   step = iota // asks a server to start the group together
	stepAgree             // answers stepAsk
	stepQuery             // asks whether the group will still start
	stepAbort             // the group will not start
)

// invitation tells a server to which group it belongs from now on.
type invitation struct {
	From          consensus.Node   `json:"from"`
	Group         journal.ID       `json:"group"`
	InitialVoters []consensus.Node `json:"founders"`
	// Instead is the server's current group, which Group has absorbed or replaced.
	Instead journal.ID `json:"instead,omitempty"`
	// Leaderless restricts the invitation to a server whose group has no leader, because it lost its majority.
	Leaderless bool `json:"leaderless,omitempty"`
	// Removed means that the server was removed for good, and must not join any group.
	Removed bool `json:"removed,omitempty"`
	// Replaced allows a server that was removed to come back with a new number: see Group.wasReplaced.
	Replaced bool `json:"replaced,omitempty"`
	// Lost are streams that have continued without the server, which was removed.
	Lost []journal.ID `json:"lost,omitempty"`
}

// bootstrap makes this server belong to a meta group: one that it is invited to, or one that it starts with others of
// its cluster. The server with the smallest number starts it, once a majority of the configured servers are up.
func (m *Member) bootstrap(ctx context.Context) {
	polls := 0 // how often this server has waited for others, although there were enough
	timeout, explainAt := bootstrapWaitMin, time.Now().Add(explainAfter)
	for task.Sleep(ctx, pollEvery) && m.Group() == nil {
		expect, all, cluster := m.net.Expect(), m.liveServers(), m.net.ClusterName()
		local := slices.DeleteFunc(slices.Clone(all), func(p peerrpc.Peer) bool { return p.Cluster != cluster })
		if to := m.promisedTo(); to != 0 && !slices.ContainsFunc(local, func(p peerrpc.Peer) bool { return p.Node == to }) {
			m.warnOnce(to, fmt.Sprintf("Streams wait for server %x, which was about to begin to keep them with this one and is gone. If it never comes back, stop this server and remove %s", uint64(to), m.identityPath()))
		}
		if time.Now().After(explainAt) {
			explainAt = time.Now().Add(explainEvery)
			m.Log.Warn("Streams are not available yet: " + waitReason(all, local, expect))
		}
		switch {
		case slices.ContainsFunc(all, func(p peerrpc.Peer) bool { return p.Meta != 0 }): // the group's leader will invite this server
		case len(local) <= expect/2 || local[0].Node != m.net.Self:
			polls = 0
		case len(local) < expect && polls < 10, m.expectsInvitation(all) && polls < 20: // others may be about to start
			polls++
		default:
			if err := m.startGroup(ctx, local, timeout); err != nil && !errors.Is(err, journal.ErrClosed) { // otherwise the server is shutting down
				m.Log.Error(fmt.Sprintf("Could not start sharing streams with the other servers; will try again: %v", err))
			}
			timeout = min(2*timeout, bootstrapWaitMax)
		}
	}
}

// waitReason says what a server without a meta group is waiting for.
func waitReason(all, local []peerrpc.Peer, expect int) string {
	if at := slices.IndexFunc(all, func(p peerrpc.Peer) bool { return p.Meta != 0 }); at >= 0 {
		return fmt.Sprintf("server %s belongs to a cluster with streams that has no meta leader. Start its other servers, "+
			"or if most of their disks are lost, run: nats server cluster rescue", all[at].Name)
	}
	if len(local) <= expect/2 {
		return fmt.Sprintf("%d of the %d configured servers with JetStream are connected, and %d are needed. Start the others, or check the routes", len(local), expect, expect/2+1)
	}
	return "the servers have not agreed to start yet"
}

// expectsInvitation reports whether another cluster will probably invite this server: one that it is not connected to
// yet, or the first one by name if all start at the same time.
func (m *Member) expectsInvitation(all []peerrpc.Peer) bool {
	own, clusters := m.net.ClusterName(), map[string]bool{}
	for _, p := range all {
		clusters[p.Cluster] = true
		if p.Cluster < own {
			return true
		}
	}
	return m.net.Clusters != nil && len(clusters) < m.net.Clusters()
}

// startGroup starts a meta group with the servers that are up, if all of them agree in time.
func (m *Member) startGroup(ctx context.Context, local []peerrpc.Peer, timeout time.Duration) error {
	group := journal.ID(RandomNode())
	if ok, err := m.promise(promise{m.net.Self, group}); !ok || err != nil {
		return err
	}
	agreed := make(chan consensus.Node, len(local))
	m.mu.Lock()
	m.starting, m.agreed = group, agreed
	m.mu.Unlock()
	broadcast := func(step step) {
		for _, p := range local {
			if p.Node != m.net.Self {
				m.net.SendJSON(p.Node, peerrpc.FrameBootstrap, &bootstrapMsg{From: m.net.Self, Group: group, Step: step})
			}
		}
	}
	broadcast(stepAsk)
	voters := []consensus.Node{m.net.Self}
	wait, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for len(voters) < len(local) && wait.Err() == nil {
		select {
		case node := <-agreed:
			if !slices.Contains(voters, node) {
				voters = append(voters, node)
			}
		case <-wait.Done():
		}
	}
	m.joining.Lock()
	if len(voters) == len(local) && m.Group() == nil {
		defer m.joining.Unlock()
		slices.Sort(voters)
		return m.joinGroup(&identity{Node: m.net.Self, Meta: group, InitialVoters: voters})
	}
	m.joining.Unlock()
	m.mu.Lock() // a server has gone, or is promised to another one; bootstrap tries again
	m.starting = 0
	m.mu.Unlock()
	broadcast(stepAbort)
	return m.releasePromise(promise{m.net.Self, group})
}

// promisedTo is the server that has this one's promise, 0 if there is none.
func (m *Member) promisedTo() consensus.Node {
	m.joining.Lock()
	defer m.joining.Unlock()
	return m.promised.To
}

// promise records p. It returns false if another server has the promise, and asks that server whether it has given up.
func (m *Member) promise(p promise) (bool, error) {
	m.joining.Lock()
	defer m.joining.Unlock()
	m.mu.Lock()
	busy := m.starting != 0
	m.mu.Unlock()
	switch old := m.promised; {
	case m.Group() != nil || old.To == m.net.Self && busy && p.To != m.net.Self:
		return false, nil
	case old.To != 0 && old.To != m.net.Self && old.To != p.To:
		m.net.SendJSON(old.To, peerrpc.FrameBootstrap, &bootstrapMsg{From: m.net.Self, Group: old.Group, Step: stepQuery})
		return false, nil
	}
	m.promised = p
	return true, m.saveIdentity(&identity{Node: m.net.Self, Promised: p})
}

// releasePromise ends a promise.
func (m *Member) releasePromise(p promise) error {
	m.joining.Lock()
	defer m.joining.Unlock()
	if m.Group() != nil || m.promised != p {
		return nil
	}
	m.promised = promise{}
	return m.saveIdentity(&identity{Node: m.net.Self})
}

// receiveBootstrap handles a bootstrapMsg.
func (m *Member) receiveBootstrap(body []byte) error {
	var p bootstrapMsg
	if err := json.Unmarshal(body, &p); err != nil {
		return fmt.Errorf("a frame of another server: %w", err)
	}
	answer := func(step step) {
		m.net.SendJSON(p.From, peerrpc.FrameBootstrap, &bootstrapMsg{From: m.net.Self, Group: p.Group, Step: step})
	}
	m.mu.Lock()
	mine := m.starting == p.Group
	if mine && p.Step == stepAgree {
		select {
		case m.agreed <- p.From:
		default: // a repeated answer
		}
	}
	m.mu.Unlock()
	switch p.Step {
	case stepAsk:
		ok, err := m.promise(promise{p.From, p.Group})
		if ok && err == nil {
			answer(stepAgree)
		}
		return err
	case stepQuery:
		if g := m.Group(); !mine && (g == nil || g.ID != p.Group) {
			answer(stepAbort)
		}
	case stepAbort:
		return m.releasePromise(promise{p.From, p.Group})
	}
	return nil
}

// receiveInvitation handles an invitation to a group. A server that belongs to a group accepts no other, unless its own
// group has joined that one.
func (m *Member) receiveInvitation(body []byte) error {
	var in invitation
	if err := json.Unmarshal(body, &in); err != nil || in.Group == 0 || len(in.InitialVoters) == 0 {
		return fmt.Errorf("an invitation of another server is not valid: %w", cmp.Or(err, errors.New("it names no group or no voters")))
	}
	if in.Removed || in.Lost != nil {
		return m.receiveRemoval(&in)
	}
	if g := m.Group(); g != nil {
		if in.Instead == g.ID && !(in.Leaderless && m.net.HasLeader(g.log, nil)) {
			g.switchGroup(&in)
		}
		return nil
	}
	m.joining.Lock()
	defer m.joining.Unlock()
	if m.Group() != nil || m.promised.To != 0 && m.promised.Group != in.Group {
		return nil
	}
	return m.joinGroup(&identity{Node: m.net.Self, Meta: in.Group, InitialVoters: in.InitialVoters})
}
