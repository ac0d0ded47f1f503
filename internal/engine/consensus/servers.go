package consensus

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"dunlin/internal/engine/journal"
)

const (
	electedAtOnce = 200 // groups that begin elections within a tick, when a server is lost
	auditTicks    = 100
	auditMax      = 4096 // groups per frame
	auditsMissed  = 3    // after which a server counts as gone, whatever the state of its connection
)

// Up reports that another server is up. As long as that is the case, idle groups sleep. A server that has restarted
// must be reported as down first. Up and Down do not wait.
func (gs *Groups) Up(server Node) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	gs.up[server] = 0
	gs.notice(server, true)
}

// Down reports that another server is gone. The groups that it led elect another leader at once, busy ones first.
func (gs *Groups) Down(server Node) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	delete(gs.up, server)
	gs.notice(server, false)
}

// notice tells the groups about servers, in the order in which these came and went. The caller holds gs.mu.
func (gs *Groups) notice(server Node, up bool) {
	first := news{server, up}
	if gs.news = append(gs.news, first); len(gs.news) == 1 {
		gs.o.Tasks.Go("consensus servers", func(context.Context) {
			for n := first; n != (news{}); n = gs.nextNews() {
				if n.up {
					gs.back(n.server)
				} else {
					gs.lost(n.server)
				}
			}
		})
	}
}

// news is a change in the state of a server.
type news struct {
	server Node
	up     bool
}

// nextNews removes the first one.
func (gs *Groups) nextNews() news {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.news = gs.news[1:]; len(gs.news) == 0 {
		return news{}
	}
	return gs.news[0]
}

func (gs *Groups) back(server Node) {
	for _, l := range gs.all() {
		l.step(func() (Effects, error) {
			for _, n := range l.on(server) {
				l.group.Back(n)
			}
			return Effects{}, nil
		})
	}
}

func (gs *Groups) lost(server Node) {
	elects := 0
	for _, l := range gs.all() {
		l.step(func() (e Effects, err error) {
			for _, n := range l.on(server) {
				if n == l.group.Leader() {
					elects++
				}
				if e, err = l.group.Lost(n, elects/electedAtOnce); err != nil {
					break
				}
			}
			return e, err
		})
	}
}

// all lists the groups, awake ones first. The others are in the same order on every server.
func (gs *Groups) all() []*Log {
	gs.mu.RLock()
	defer gs.mu.RUnlock()
	list := make([]*Log, 0, len(gs.byID))
	for _, l := range gs.byID {
		list = append(list, l)
	}
	asleep := func(l *Log) int {
		if gs.awake[l] {
			return 0
		}
		return 1
	}
	slices.SortFunc(list, func(a, b *Log) int { return cmp.Or(asleep(a)-asleep(b), cmp.Compare(a.id, b.id)) })
	return list
}

// ticking lists the groups that are awake.
func (gs *Groups) ticking() []*Log {
	gs.mu.RLock()
	defer gs.mu.RUnlock()
	list := make([]*Log, 0, len(gs.awake))
	for l := range gs.awake {
		list = append(list, l)
	}
	return list
}

func (l *Log) tick() {
	l.step(func() (Effects, error) {
		if err := l.flush(); err != nil {
			return Effects{}, err
		}
		l.tickReads()
		if l.tickFitness(); l.stopped {
			return Effects{}, nil
		}
		e, err := l.group.Tick()
		if l.holds() || l.group.leads && l.fullVoters() > 0 { // it needs to know when they have space again
			l.group.wake()
		}
		return e, err
	})
}

// noteSleep tells the clock whether the group is awake. The caller holds the lock.
func (l *Log) noteSleep() {
	if l.asleep == (l.group.Asleep() && !l.reads.tended) {
		return
	}
	l.asleep = !l.asleep
	l.groups.mu.Lock()
	defer l.groups.mu.Unlock()
	if l.groups.unlist(l); !l.asleep {
		l.groups.awake[l] = true
		return
	}
	if l.sleepsUnder = ledHere; !l.group.leads {
		l.sleepsUnder = l.Server(l.group.leader)
	}
	if l.groups.sleeping[l.sleepsUnder] == nil {
		l.groups.sleeping[l.sleepsUnder] = map[*Log]sleeper{}
	}
	l.groups.sleeping[l.sleepsUnder][l] = sleeper{led{l.id, l.group.leading().term}, l.group.leads && l.group.allMatch()}
}

// sleeper is the state in which a group fell asleep.
type sleeper struct {
	led
	complete bool // this server leads, and every member has all entries
}

// allMatch reports, on the leader, whether every member has all entries, including members whose server is down.
func (g *Group) allMatch() bool {
	return !slices.ContainsFunc(g.status().Replicas, func(r ReplicaStatus) bool { return r.Lacks > 0 })
}

// MayLag lists the groups that this server may lead, and in which a replica on another server may be behind or silent.
func (gs *Groups) MayLag(server Node) (ids []journal.ID) {
	gs.mu.RLock()
	defer gs.mu.RUnlock()
	for l := range gs.awake {
		ids = append(ids, l.id)
	}
	missing, up := gs.up[server]
	for _, s := range gs.sleeping[ledHere] {
		if !s.complete || !up || missing >= auditsMissed {
			ids = append(ids, s.id)
		}
	}
	return ids
}

// ledHere stands for this server in Groups.sleeping.
const ledHere Node = 0

// unlist removes a group from the awake and the sleeping ones. The caller holds gs.mu.
func (gs *Groups) unlist(l *Log) {
	delete(gs.awake, l)
	delete(gs.sleeping[l.sleepsUnder], l)
}

// mayLead lists the groups that are awake, or that this server led when they fell asleep.
func (gs *Groups) mayLead() []*Log {
	gs.mu.RLock()
	defer gs.mu.RUnlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(gs.awake)), maps.Keys(gs.sleeping[ledHere]))
}

// misled lists the sleeping followers of a server within a range of groups, unless the server leads in their term.
func (gs *Groups) misled(server Node, from, to journal.ID, leads map[journal.ID]uint64) (list []*Log) {
	gs.mu.RLock()
	defer gs.mu.RUnlock()
	for l, expected := range gs.sleeping[server] {
		if expected.id >= from && expected.id <= to && leads[expected.id] != expected.term {
			list = append(list, l)
		}
	}
	slices.SortFunc(list, func(a, b *Log) int { return cmp.Compare(a.id, b.id) })
	return list
}

// isUp reports whether the server of another replica is up.
func (l *Log) isUp(replica Node) bool {
	l.groups.mu.RLock()
	defer l.groups.mu.RUnlock()
	missing, up := l.groups.up[l.Server(replica)]
	return up && missing < auditsMissed
}

// on lists the replicas on a server, usually one. The caller holds the lock.
func (l *Log) on(server Node) (list []Node) {
	m := &l.group.members
	for _, n := range slices.Concat(m.Voters, m.Outgoing, m.Learners) {
		if l.Server(n) == server && !slices.Contains(list, n) {
			list = append(list, n)
		}
	}
	return list
}

// led is a group, with the term in which a server leads it.
type led struct {
	id   journal.ID
	term uint64
}

// audit tells the other servers which groups this one leads: otherwise, a sleeping follower might wait for ever for a
// leader that no longer leads. A frame covers a range of groups, and lists all of them that are led here. After the
// head, with 0 for the group, it contains this server's number, the range's first and last group, and for each group
// its number and the term, each a uint64.
func (gs *Groups) audit() {
	var list []led
	for _, l := range gs.mayLead() {
		l.mu.Lock()
		if l.group.leads && !l.stopped {
			list = append(list, led{l.id, l.group.raft.BasicStatus().GetTerm()})
		}
		l.mu.Unlock()
	}
	slices.SortFunc(list, func(a, b led) int { return cmp.Compare(a.id, b.id) })
	gs.mu.Lock()
	servers := make([]Node, 0, len(gs.up))
	for n := range gs.up {
		servers = append(servers, n)
		if gs.up[n]++; gs.up[n] == auditsMissed {
			gs.notice(n, false)
		}
	}
	gs.mu.Unlock()
	for from := journal.ID(0); ; {
		part, to := list, ^journal.ID(0)
		if len(list) > auditMax {
			part, to = list[:auditMax], list[auditMax-1].id
		}
		frame := gs.frame(0)
		for _, n := range [...]uint64{uint64(gs.o.Self), uint64(from), uint64(to)} {
			frame = binary.LittleEndian.AppendUint64(frame, n)
		}
		for _, l := range part {
			frame = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(frame, uint64(l.id)), l.term)
		}
		for _, n := range servers {
			gs.o.Send(n, frame)
		}
		if list = list[len(part):]; len(list) == 0 {
			return
		}
		from = to + 1
	}
}

// frame begins a frame.
func (gs *Groups) frame(id journal.ID) []byte {
	frame := binary.LittleEndian.AppendUint64([]byte{FrameKind}, uint64(id))
	if gs.full.Load() {
		return append(frame, 1)
	}
	return append(frame, 0)
}

// audited wakes the groups whose leader should be on another server, but is not.
func (gs *Groups) audited(text []byte) error {
	if len(text) < 24 || len(text)%16 != 8 {
		return errors.New("another server's list of the groups that it leads is damaged")
	}
	u := binary.LittleEndian.Uint64
	server, from, to := Node(u(text)), journal.ID(u(text[8:])), journal.ID(u(text[16:]))
	gs.mu.Lock()
	if missing, up := gs.up[server]; up {
		if gs.up[server] = 0; missing >= auditsMissed {
			gs.notice(server, true)
		}
	}
	gs.mu.Unlock()
	leads := make(map[journal.ID]uint64, len(text)/16)
	for rest := text[24:]; len(rest) > 0; rest = rest[16:] {
		leads[journal.ID(u(rest))] = u(rest[8:])
	}
	for _, l := range gs.misled(server, from, to, leads) {
		l.step(func() (Effects, error) {
			if g := l.group; !g.asleep || g.leads || l.Server(g.Leader()) != server || leads[l.id] == g.raft.BasicStatus().GetTerm() {
				return Effects{}, nil
			}
			return l.group.Doubt()
		})
	}
	return nil
}
