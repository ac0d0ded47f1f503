package jetstream

import (
	"context"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
)

// joinCluster connects the engine to the other servers and their meta group.
func (e *Engine) joinCluster(r recovery, report *journal.Report) error {
	if e.o.Domain != "" {
		if err := e.loadNeighbour(); err != nil {
			return err
		}
	}
	votes, err := r.open(report)
	if err != nil {
		return err
	}
	o := e.memberOptions()
	o.Catalog, o.Host = e.catalog, &reconciler{Engine: e, Locker: &e.changing, unopened: map[journal.ID]*partition.Partition{}}
	m, err := metagroup.Open(o, e.o.Members)
	if err != nil {
		return err
	}
	members, err := m.Witness.Open(e.o.Members, report.Progress, votes)
	if err != nil {
		return err
	}
	n := peerrpc.New(peerrpc.Options{Members: members, Self: m.Node(), Name: e.o.Server, Journal: e.journal, Votes: votes, Tasks: e.tasks, Log: e.log, NameOf: m.NameOf, Forgotten: m.Renew, UnappliedMax: e.o.UnappliedMax})
	e.member = m
	e.env.Join(n, m)
	e.api.Join(m)
	peerrpc.Serve(n, "behind", e.answerBehind)
	peerrpc.Serve(n, "stranded", e.answerStranded)
	stored := newStoredExchange(e.env)
	peerrpc.Serve(n, "stored", stored.receive)
	e.tasks.Go("stored bytes", stored.run)
	e.tasks.Go("rebalance", (&rebalancer{Engine: e, since: map[consensus.Node]time.Time{}, transfers: map[*partition.Partition]leaderTransfer{}}).run)
	e.tasks.Go("watchdog", (&watchdog{Engine: e}).run)
	return m.Start(n)
}

// memberOptions lack the catalog and the host.
func (e *Engine) memberOptions() metagroup.Options {
	return metagroup.Options{ID: e.o.ID, FS: e.o.FS, Dir: e.o.Dir, Log: e.log, Tasks: e.tasks, Quota: e.env.Quota, Restart: e.restart}
}

func (e *Engine) restart() {
	if e.o.Restart != nil {
		e.o.Restart()
	}
}

// Receive handles a frame from another server. It returns an error if the frame is invalid.
func (e *Engine) Receive(frame []byte) error { return e.env.Net.Receive(frame) }

// Up reports that another server is up.
func (e *Engine) Up(node consensus.Node) { e.member.Up(node) }

// Down reports that another server is down.
func (e *Engine) Down(node consensus.Node) { e.member.Witness.Down(node) }

// Self describes this server to the others.
func (e *Engine) Self() peerrpc.Peer {
	p := e.member.Describe()
	e.member.Witness.Describe(&p)
	p.Unfit, p.WriteTime = e.Unfit() != nil, e.writeTime()
	p.Streams = e.env.Count()
	p.Capacity, p.MemoryCapacity = e.env.Quota.Capacity(jsapi.FileStorage), e.env.Quota.Capacity(jsapi.MemoryStorage)
	p.Free, p.FreeMemory = e.unreserved(jsapi.FileStorage), e.unreserved(jsapi.MemoryStorage)
	return p
}

// HandOver makes other servers lead what this one leads, so that clients do not have to wait for elections when it
// stops. The server continues to run.
func (e *Engine) HandOver() {
	g := e.member.Group()
	if g == nil {
		return
	}
	if g.IsLeader() {
		g.Log().HandOver()
	}
	var leading []*partition.Partition
	for _, p := range e.env.Select(func(p *partition.Partition) bool { return p.IsLeader() && p.Log() != nil && !p.Tenant.Closing.Load() }) {
		if p.Group.HandOver() {
			leading = append(leading, p)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), partition.DrainMax+partition.HandOverMax)
	defer cancel()
	task.Await(ctx, func(w *task.Waiter) bool {
		w.Watch(&e.env.Net.Changed)
		for ; len(leading) > 0; leading = leading[1:] {
			w.Watch(&leading[0].Changes)
			if leading[0].IsLeader() {
				break
			}
		}
		return len(leading) == 0 && !g.IsLeader() || e.Others() == 0
	})
	e.api.PassOn(ctx)
}

// MetaGroup returns the meta group, or nil if this server belongs to none.
func (e *Engine) MetaGroup() *metagroup.Group { return e.member.Group() }
