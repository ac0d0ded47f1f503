package jetstream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
)

// Peer is another server that decides about streams together with this one, as it describes itself.
type Peer struct {
	Node    consensus.Node
	ID      string // as in INFO
	Name    string
	Cluster string
	Tags    []string
	Meta    journal.ID // the group that it belongs to, 0 if none yet
	Version int        // the newest kind of orders that it understands, see Version
	Streams int        // how many streams it has
	Leaving bool       // it is about to end, and no longer leads anything

	Free, FreeMemory int64 // bytes that streams may still reserve there, in files and in memory
}

// promise is given to a server that wants to begin a meta group: until that server has given up, this one neither
// begins nor joins another group. Otherwise, two groups could begin, each with most of the servers.
type promise struct {
	To    consensus.Node `json:"to"`
	Group journal.ID     `json:"group"`
}

// Time limits for beginning a group.
const (
	pollEvery = 200 * time.Millisecond
	// The time that the others have to agree doubles with each attempt, because it takes them a round trip and two syncs.
	bootstrapWaitMin = 3 * time.Second
	bootstrapWaitMax = 24 * time.Second
)

// bootstrapMsg is a message between servers before there is a group.
type bootstrapMsg struct {
	From  consensus.Node `json:"from"`
	Group journal.ID     `json:"group"`
	Step  step           `json:"step,omitempty"`
}

type step uint8

const (
	stepAsk   step = iota // a server to begin the group together
	stepAgree             // to that
	stepQuery             // asks whether the group will still begin
	stepAbort             // the group will not begin
)

// invitation tells a server to which group it belongs from now on.
type invitation struct {
	From          consensus.Node   `json:"from"`
	Group         journal.ID       `json:"group"`
	InitialVoters []consensus.Node `json:"founders"`
	// Instead is the group that the server belongs to now, which has become part of the new one.
	Instead journal.ID `json:"instead,omitempty"`
	// Leaderless: it is meant for a server whose group has no leader, because most of that group was lost.
	Leaderless bool `json:"leaderless,omitempty"`
	// Removed: the server was permanently removed from the group. It must not join any.
	Removed bool `json:"removed,omitempty"`
	// Lost are streams that have continued without the server, which was removed.
	Lost []journal.ID `json:"lost,omitempty"`
}

// Self describes this server to the others.
func (e *Engine) Self() Peer {
	p := e.identity()
	p.Free, p.FreeMemory = e.unreserved()
	return p
}

// identity is Self without the free space, because that requires checking each stream.
func (e *Engine) identity() Peer {
	p := Peer{Node: e.cluster.self, Name: e.o.Server, Tags: e.o.Members.Tags, Version: Version}
	if g := e.group(); g != nil {
		p.Meta = g.id
	}
	if name := e.o.Members.Cluster; name != nil {
		p.Cluster = name()
	}
	e.mu.RLock()
	p.Streams = len(e.byID)
	e.mu.RUnlock()
	return p
}

// present lists the servers that are up, including this one, but without its free space.
func (e *Engine) present() []Peer {
	list := append(e.o.Members.Peers(), e.identity())
	slices.SortFunc(list, func(a, b Peer) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// bootstrap makes this server belong to a meta group: one that it is invited to, or one that it begins with others of its
// cluster. The server with the smallest number begins it, once most of the servers in the configuration are up.
func (e *Engine) bootstrap(ctx context.Context) {
	alone := 0 // how often this server has waited for others, although there were enough
	patience := bootstrapWaitMin
	for look := time.NewTicker(pollEvery); e.group() == nil; {
		select {
		case <-ctx.Done():
			look.Stop()
			return
		case <-look.C:
		}
		expect, all, cluster := e.o.Members.Expect(), e.present(), e.identity().Cluster
		there := slices.DeleteFunc(slices.Clone(all), func(p Peer) bool { return p.Cluster != cluster })
		if to := e.cluster.awaited(); to != 0 && !slices.ContainsFunc(there, func(p Peer) bool { return p.Node == to }) {
			e.warnOnce(to, fmt.Sprintf("Streams wait for server %x, which was about to begin to keep them with this one and is gone. If it never comes back, stop this server and remove %s", uint64(to), e.identityPath()))
		}
		switch {
		case slices.ContainsFunc(all, func(p Peer) bool { return p.Meta != 0 }): // the group's leader will invite this server
		case len(there) <= expect/2 || there[0].Node != e.cluster.self:
			alone = 0
		case len(there) < expect && alone < 10, e.expectsInvitation(all) && alone < 20: // others may be about to start
			alone++
		default:
			if err := e.startGroup(ctx, there, patience); err != nil && !errors.Is(err, journal.ErrClosed) { // otherwise the server is shutting down
				e.log.Error(fmt.Sprintf("Could not start sharing streams with the other servers; will try again: %v", err))
			}
			patience = min(2*patience, bootstrapWaitMax)
		}
	}
}

// expectsInvitation reports whether another cluster will probably invite this server: one that it is not connected to yet, or the
// first one by name if all begin at the same time.
func (e *Engine) expectsInvitation(all []Peer) bool {
	own, clusters := e.identity().Cluster, map[string]bool{}
	for _, p := range all {
		if clusters[p.Cluster] = true; p.Cluster < own {
			return true
		}
	}
	return e.o.Members.Clusters != nil && len(clusters) < e.o.Members.Clusters()
}

// startGroup starts a meta group with the servers that are up, if all of them agree in time.
func (e *Engine) startGroup(ctx context.Context, there []Peer, patience time.Duration) error {
	s, group := e.cluster, journal.ID(RandomNode())
	if ok, err := e.promise(promise{s.self, group}); !ok || err != nil {
		return err
	}
	agreed := make(chan consensus.Node, len(there))
	s.mu.Lock()
	s.starting, s.agreed = group, agreed
	s.mu.Unlock()
	say := func(step step) {
		for _, p := range there {
			if p.Node != s.self {
				e.send(p.Node, frameBootstrap, &bootstrapMsg{From: s.self, Group: group, Step: step})
			}
		}
	}
	say(stepAsk)
	founders := []consensus.Node{s.self}
	wait, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for len(founders) < len(there) && wait.Err() == nil {
		select {
		case node := <-agreed:
			if !slices.Contains(founders, node) {
				founders = append(founders, node)
			}
		case <-wait.Done():
		}
	}
	s.joining.Lock()
	if len(founders) == len(there) && e.group() == nil {
		defer s.joining.Unlock()
		slices.Sort(founders)
		return e.joinGroup(&identity{Node: s.self, Meta: group, InitialVoters: founders})
	}
	s.joining.Unlock()
	s.mu.Lock() // a server has gone, or has given its promise to another one; gather tries again
	s.starting = 0
	s.mu.Unlock()
	say(stepAbort)
	return e.release(promise{s.self, group})
}

// awaited is the server that has this one's promise, 0 if there is none.
func (s *cluster) awaited() consensus.Node {
	s.joining.Lock()
	defer s.joining.Unlock()
	return s.promised.To
}

// promise returns false if another server already has the promise. That server may have given up without this one being
// told.
func (e *Engine) promise(p promise) (bool, error) {
	s := e.cluster
	s.joining.Lock()
	defer s.joining.Unlock()
	s.mu.Lock()
	busy := s.starting != 0
	s.mu.Unlock()
	switch old := s.promised; {
	case e.group() != nil || old.To == s.self && busy && p.To != s.self:
		return false, nil
	case old.To != 0 && old.To != s.self && old.To != p.To:
		e.send(old.To, frameBootstrap, &bootstrapMsg{From: s.self, Group: old.Group, Step: stepQuery})
		return false, nil
	}
	s.promised = p
	return true, e.saveIdentity(&identity{Node: s.self, Promised: p})
}

// release ends a promise.
func (e *Engine) release(p promise) error {
	s := e.cluster
	s.joining.Lock()
	defer s.joining.Unlock()
	if e.group() != nil || s.promised != p {
		return nil
	}
	s.promised = promise{}
	return e.saveIdentity(&identity{Node: s.self})
}

// receiveBootstrap handles a message of another server from before there is a group.
func (e *Engine) receiveBootstrap(body []byte) error {
	var p bootstrapMsg
	if err := json.Unmarshal(body, &p); err != nil {
		return fmt.Errorf("a frame of another server: %w", err)
	}
	s := e.cluster
	answer := func(step step) {
		e.send(p.From, frameBootstrap, &bootstrapMsg{From: s.self, Group: p.Group, Step: step})
	}
	s.mu.Lock()
	mine := s.starting == p.Group
	if mine && p.Step == stepAgree {
		select {
		case s.agreed <- p.From:
		default: // it has already said so
		}
	}
	s.mu.Unlock()
	switch p.Step {
	case stepAsk:
		ok, err := e.promise(promise{p.From, p.Group})
		if ok && err == nil {
			answer(stepAgree)
		}
		return err
	case stepQuery:
		if g := e.group(); !mine && (g == nil || g.id != p.Group) {
			answer(stepAbort)
		}
	case stepAbort:
		return e.release(promise{p.From, p.Group})
	}
	return nil
}

// receiveInvitation handles an invitation to a group. A server that belongs to a group accepts no other, unless its own group has
// joined that one.
func (e *Engine) receiveInvitation(body []byte) error {
	var in invitation
	if err := json.Unmarshal(body, &in); err != nil || in.Group == 0 || len(in.InitialVoters) == 0 {
		return fmt.Errorf("an invitation of another server is not valid: %w", err)
	}
	s := e.cluster
	e.abandonStreams(in.Lost)
	if in.Removed {
		if !s.removed.Swap(true) {
			e.log.Error("This server was removed from the cluster. To let it keep streams again, start it with an empty store_dir")
		}
		return nil
	}
	if g := e.group(); g != nil {
		if in.Instead == g.id && !(in.Leaderless && e.led(g.log, nil)) {
			g.switchGroup(&in)
		}
		return nil
	}
	s.joining.Lock()
	defer s.joining.Unlock()
	if e.group() != nil || s.promised.To != 0 && s.promised.Group != in.Group {
		return nil
	}
	return e.joinGroup(&identity{Node: s.self, Meta: in.Group, InitialVoters: in.InitialVoters})
}

func (e *Engine) send(to consensus.Node, kind byte, v any) {
	if body, err := json.Marshal(v); err == nil {
		e.o.Members.Send(to, append([]byte{kind}, body...)) // it is repeated if it gets lost
	}
}

// joinGroup makes this server a member of a meta group from now on, including after a restart.
func (e *Engine) joinGroup(id *identity) error {
	if err := e.saveIdentity(id); err != nil {
		return err
	}
	if old := e.cluster.group.Load(); old != nil {
		old.end()
	}
	g, err := openGroup(e, id)
	if err != nil {
		return err
	}
	e.cluster.group.Store(g)
	g.tasks.Go("roster", g.reconcile)
	g.tasks.Go("membership", g.maintain)
	g.tasks.Go("merging", g.merge)
	g.tasks.Go("survivors", g.rescueStreams)
	return nil
}

// maintain keeps the roster up to date, and the groups as it specifies. It also invites new servers.
func (g *Group) maintain(ctx context.Context) {
	look, audit, unknown := time.NewTicker(pollEvery), time.NewTicker(auditEvery), time.Now()
	defer look.Stop()
	defer audit.Stop()
	for kept := false; ; {
		for _, p := range g.engine.present() {
			switch {
			case g.IsRemoved(p.Node):
				if g.leads.Load() {
					g.engine.send(p.Node, frameInvite, &invitation{From: g.engine.cluster.self, Group: g.id, InitialVoters: g.initialVoters, Removed: true, Lost: g.rescuedFrom(p.Node)})
				}
			case p.Meta == 0 && (g.leads.Load() || slices.Contains(g.initialVoters, p.Node)):
				g.engine.send(p.Node, frameInvite, &invitation{From: g.engine.cluster.self, Group: g.id, InitialVoters: g.initialVoters})
			case g.hasAbsorbed(p.Meta), g.continues(p.Meta):
				g.engine.send(p.Node, frameInvite, &invitation{From: g.engine.cluster.self, Group: g.id, InitialVoters: g.initialVoters, Instead: p.Meta, Leaderless: !g.hasAbsorbed(p.Meta)})
			}
		}
		if g.leads.Load() {
			g.registerServers(ctx)
			g.raiseVersion(ctx)
			g.reconcileVoters()
		}
		if !kept && g.Upgraded() {
			kept = g.Save() == nil // after a restart, streams need not wait until this server has read the log again
		}
		g.reconcileMembers(ctx)
		g.adviseLeader()
		g.watchStreams()
		if err := g.registerOwn(ctx); err == nil {
			unknown = time.Now()
		} else if ctx.Err() == nil && time.Since(unknown) > enterMax {
			unknown = time.Now()
			g.engine.log.Warn(fmt.Sprintf("The other servers do not know yet which streams this one has: %v", err))
		}
		select {
		case <-ctx.Done():
			return
		case <-audit.C:
			g.engine.auditStreams()
		case <-look.C:
		}
	}
}

// registerServers adds the servers that are up to the roster. The leader does that for all.
func (g *Group) registerServers(ctx context.Context) {
	for _, p := range g.engine.present() {
		now := &Server{Node: p.Node, Name: p.Name, Cluster: p.Cluster, Tags: p.Tags, Version: p.Version}
		g.mu.Lock()
		known := reflect.DeepEqual(g.state.Servers[p.Node], now)
		g.mu.Unlock()
		if p.Meta != g.id || known {
			continue
		}
		switch err := g.Propose(ctx, &Command{Server: now}); {
		case errors.Is(err, ErrRemoved):
			g.engine.warnOnce(p.Node, fmt.Sprintf("Server %s: %v", p.Name, err))
		case errors.Is(err, ErrNoQuorum):
			return // streams do not have to wait for that
		}
	}
}

// raiseVersion makes the servers use everything that all of them understand.
func (g *Group) raiseVersion(ctx context.Context) {
	g.mu.Lock()
	upgraded := g.state.CanUpgrade(g.members.Voters)
	g.mu.Unlock()
	if upgraded {
		_ = g.Propose(ctx, &Command{Version: Version}) // it is repeated soon
	}
}

// warnOnce reports a problem with another server, once.
func (e *Engine) warnOnce(node consensus.Node, text string) {
	s := e.cluster
	s.mu.Lock()
	known := s.warned[node]
	if s.warned == nil {
		s.warned = map[consensus.Node]bool{}
	}
	s.warned[node] = true
	s.mu.Unlock()
	if !known {
		e.log.Error(text)
	}
}
