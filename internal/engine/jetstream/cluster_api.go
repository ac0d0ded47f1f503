package jetstream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/placement"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// Calls that change the list of streams need the consent of the servers. What only the stream's own leader knows, that
// leader is asked for.

// proposes are the calls for which the servers have to agree on something.
var proposes = map[jsapi.Call]bool{
	jsapi.StreamCreate: true, jsapi.StreamUpdate: true, jsapi.StreamDelete: true, jsapi.StreamPeerRemove: true, jsapi.StreamPeerEvacuate: true,
	jsapi.StreamCancelMove: true, jsapi.ServerRemove: true, jsapi.ServerEvacuate: true, jsapi.AccountStreamMove: true, jsapi.AccountStreamCancelMove: true,
	jsapi.AccountPurge: true,
}

// callQueue makes such calls of an account wait for each other, without delaying other calls.
type callQueue struct {
	mu      sync.Mutex
	waiting []func() // the first one is being executed
}

// add returns false if the server is shutting down.
func (l *callQueue) add(tasks *task.Group, call func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting = append(l.waiting, call); len(l.waiting) > 1 {
		return true
	}
	return tasks.Go("decide about streams", func(context.Context) {
		for next := call; next != nil; next = l.next() {
			next()
		}
	})
}

func (l *callQueue) next() func() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting = l.waiting[1:]; len(l.waiting) == 0 {
		return nil
	}
	return l.waiting[0]
}

// createClustered creates a stream on the servers of the cluster, or returns the existing one.
func (r *request) createClustered(g *Group, config *jsapi.StreamConfig) {
	t := r.tenant
	if a := g.Lookup(t.account.Name, config.Name); a != nil {
		if a.Aside != "" {
			r.fail(jsapi.ErrStreamOfflineReason.With(a.Aside))
			return
		}
		if !jsapi.SameStream(config, a.Config) {
			r.fail(jsapi.ErrStreamNameExist)
			return
		}
		r.answerFromLeader(a, true)
		return
	}
	replicas, refused := t.engine.placeNear(r.clusterOfClient(config), config, nil, 0)
	if refused != nil {
		r.fail(refused)
		return
	}
	a := &Assignment{ID: journal.ID(rand.Uint64()), Account: t.account.Name, Created: time.Now().UTC(), Config: config, Replicas: replicas}
	if len(replicas) > 1 {
		a.InitialVoters = replicas
	}
	if err := g.Propose(t.engine.tasks.Context(), &Command{Stream: a}); err != nil {
		r.fail(refusalOf(err, jsapi.ErrStreamCreate))
		return
	}
	t.client.Publish(jsapi.SubjectStreamCreated+config.Name, "", nil, t.streamAction("create", config.Name))
	r.answerFromLeader(a, true)
}

// entered is the roster's entry for a stream of this server, nil if there is none yet.
func (e *Engine) entered(p *Partition) *Assignment {
	if g := e.group(); g != nil {
		return g.Stream(p.id)
	}
	return nil
}

// updateClustered changes the configuration of a stream in the cluster. logged is a revision that the stream's log has.
func (r *request) updateClustered(g *Group, a *Assignment, config *jsapi.StreamConfig, logged uint64) {
	t, before := r.tenant, string(marshal(a.Config))
	next, err := g.Revise(a, func(old *Assignment) (*Assignment, *jsapi.Error) {
		if string(marshal(old.Config)) != before { // another client has changed the configuration that this request was checked against
			return nil, jsapi.ErrStreamUpdate.With(ErrRevision)
		}
		return t.engine.relocate(old, config)
	})
	if err == nil {
		next, err = g.RaiseRevision(next, logged)
	}
	if errors.Is(err, ErrDeleted) {
		r.leaveToSuccessor(g)
		return
	}
	if err != nil {
		r.fail(refusalOf(err, jsapi.ErrStreamUpdate))
		return
	}
	t.client.Publish(jsapi.SubjectStreamUpdated+config.Name, "", nil, t.streamAction("modify", config.Name))
	r.answerFromLeader(next, false)
}

// leaveToSuccessor ends a call about a deleted stream that this server still has. If a new stream with that name
// exists, its leader receives the call, too, and answers before this server refuses it.
func (r *request) leaveToSuccessor(g *Group) {
	r.later(func(ctx context.Context) {
		if g.CatchUp(ctx) && g.Lookup(r.tenant.account.Name, r.to.Stream) == nil {
			r.fail(jsapi.ErrStreamNotFound)
			return
		}
		late := time.NewTimer(leaderWait)
		defer late.Stop()
		select {
		case <-ctx.Done():
		case <-late.C:
		}
		r.fail(jsapi.ErrClusterNotAvail)
	})
}

// replace chooses the replicas for a stream's new configuration. Replicas that are no longer needed stay until others
// have taken their place. leave are servers that the stream has to leave.
func (e *Engine) replace(next, old *Assignment, leave ...consensus.Node) *jsapi.Error {
	self := e.cluster.self
	if most := e.limits.Load().Replicated; most > 0 && max(1, old.Config.Replicas) < min(2, next.Config.Replicas) {
		count := e.group().countReplicated() // the server that has it may then have one more
		if slices.ContainsFunc(old.Replicas, func(c ReplicaRef) bool { return count[c.Server] >= most }) {
			return jsapi.ErrInsufficientResources
		}
	}
	have := slices.Clone(old.Replicas)
	slices.SortStableFunc(have, func(a, b ReplicaRef) int { return cmp.Compare(whether(a.Server != self), whether(b.Server != self)) })
	chosen, err := e.place(next.Config, have, max(0, old.Config.MaxBytes), leave...)
	if err != nil {
		return err
	}
	for i, c := range chosen { // a server that still has a replica need not replace it with an empty one
		if at := slices.IndexFunc(old.Leaving, func(l ReplicaRef) bool { return l.Server == c.Server }); at >= 0 && !slices.Contains(old.Replicas, c) {
			chosen[i] = old.Leaving[at]
		}
	}
	next.Replicas, next.Leaving = chosen, nil
	for _, c := range slices.Concat(old.Leaving, old.Replicas) {
		if !slices.Contains(chosen, c) {
			next.Leaving = append(next.Leaving, c)
		}
	}
	if slices.Equal(next.Replicas, old.Replicas) {
		return nil
	}
	if old.InitialVoters == nil && old.Config.Storage == jsapi.MemoryStorage && !e.group().Upgraded() {
		return jsapi.ErrStreamUpdate.With("a stream in memory with one replica cannot move or get others before all servers have been upgraded")
	}
	if old.InitialVoters == nil {
		next.InitialVoters = old.Replicas // from now on, a group keeps the log
	}
	if old.Move == nil {
		next.Move = &Move{Since: time.Now().UTC(), From: old.Replicas, Placement: old.Config.Placement}
	}
	return nil
}

func whether(is bool) int {
	if is {
		return 1
	}
	return 0
}

// deleteClustered deletes a stream of the cluster.
func (r *request) deleteClustered(g *Group) {
	t, a := r.tenant, g.Lookup(r.tenant.account.Name, r.to.Stream)
	if a == nil {
		r.fail(jsapi.ErrStreamNotFound)
		return
	}
	if err := g.DeleteStream(a); err != nil {
		r.fail(refusalOf(err, jsapi.ErrStreamDelete))
		return
	}
	t.client.Publish(jsapi.SubjectStreamDeleted+a.Config.Name, "", nil, t.streamAction("delete", a.Config.Name))
	r.answer(&jsapi.Done{Response: r.head(nil), Success: true})
}

// DeleteStream makes the servers agree that a stream is deleted.
func (g *Group) DeleteStream(a *Assignment) error {
	_, err := g.Revise(a, func(old *Assignment) (*Assignment, *jsapi.Error) {
		next := *old
		next.Deleted, next.Revision = true, old.Revision+1
		return &next, nil
	})
	return err
}

// Time limits for a question to the leader of a stream.
const (
	leaderMax   = 4 * time.Second // clients wait five
	leaderAgain = 20 * time.Millisecond
)

// hdrRevision asks a leader to answer only once it has a certain revision of the stream's configuration.
const hdrRevision = "Dunlin-Revision"

// answerFromLeader responds with the info from the stream's leader. It does not block other calls.
func (r *request) answerFromLeader(a *Assignment, created bool) {
	started := r.tenant.engine.tasks.Go("ask a leader", func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, leaderMax)
		defer cancel()
		info := r.tenant.askLeader(ctx, a)
		switch {
		case info == nil:
			r.fail(jsapi.ErrClusterNotAvail)
		case created:
			info.Domain = "" // the form that clients know
			r.answer(&jsapi.StreamCreateResponse{Response: r.head(nil), StreamInfo: info, DidCreate: true})
		default:
			r.answer(&jsapi.StreamResponse{Response: r.head(nil), StreamInfo: info})
		}
	})
	if !started {
		r.fail(jsapi.ErrClusterNotAvail)
	}
}

// askLeader gets a stream's info from its leader, nil if none answers.
func (t *tenant) askLeader(ctx context.Context, e *Assignment) *jsapi.StreamInfo {
	answers, reply := make(chan *jsapi.StreamInfo, 1), "_INBOX."+newID()
	sub := t.client.Subscribe(reply, "", func(m *local.Msg) {
		var a jsapi.StreamInfoResponse
		// a server may still have a deleted stream of that name
		if json.Unmarshal(m.Payload, &a) == nil && a.Error == nil && a.StreamInfo != nil && a.Created.Equal(e.Created) {
			select {
			case answers <- a.StreamInfo:
			default: // one is enough
			}
		}
	})
	defer sub.Unsubscribe()
	header := []byte("NATS/1.0\r\n" + hdrRevision + ": " + strconv.FormatUint(e.Revision, 10) + "\r\n\r\n")
	for again := leaderAgain; ; again = min(2*again, time.Second) {
		t.client.Request(t.engine.call("$JS.API.STREAM.INFO."+e.Config.Name), reply, header, nil)
		wait := time.NewTimer(again)
		select {
		case info := <-answers:
			wait.Stop()
			return info
		case <-ctx.Done():
			wait.Stop()
			return nil
		case <-wait.C:
		}
	}
}

// outdated reports whether the requester knows a newer configuration than this stream has.
func (r *request) outdated(p *Partition) bool {
	want, err := strconv.ParseUint(string(wire.Field(r.msg.Header, hdrRevision)), 10, 64)
	return err == nil && (p.assignment.Load().Revision < want || !p.settings.inLog(p.assignment.Load()))
}

// place chooses the servers for the replicas of a stream. have are the existing replicas, the leader's first.
func (e *Engine) place(config *jsapi.StreamConfig, have []ReplicaRef, reserved int64, leave ...consensus.Node) ([]ReplicaRef, *jsapi.Error) {
	return e.placeNear(e.identity().Cluster, config, have, reserved, leave...)
}

// placeNear is place for a stream that belongs in a certain cluster, unless its configuration names another one.
func (e *Engine) placeNear(cluster string, config *jsapi.StreamConfig, have []ReplicaRef, reserved int64, leave ...consensus.Node) ([]ReplicaRef, *jsapi.Error) {
	want := placement.Want{
		Replicas: max(1, config.Replicas), Near: cluster, UniqueTag: e.o.Members.UniqueTag,
		MaxBytes: config.MaxBytes, Reserved: reserved, ReplicatedMax: e.limits.Load().Replicated,
	}
	if len(leave) > 0 { // a stream that has lost a server needs a new one more than the limit matters
		want.ReplicatedMax = 0
	}
	if p := config.Placement; p != nil {
		want.Cluster, want.Tags = p.Cluster, p.Tags
	}
	for _, n := range leave {
		want.Without = append(want.Without, uint64(n))
	}
	numbers := make([]uint64, len(have))
	for i, c := range have {
		numbers[i] = uint64(c.Server)
	}
	chosen, err := placement.Choose(e.candidates(config.Storage), want, numbers)
	var refused *jsapi.Error
	if errors.As(err, &refused) {
		return nil, refused
	}
	list := make([]ReplicaRef, len(chosen))
	for i, server := range chosen {
		list[i] = ReplicaRef{RandomNode(), consensus.Node(server)}
		if at := slices.IndexFunc(have, func(c ReplicaRef) bool { return uint64(c.Server) == server }); at >= 0 {
			list[i] = have[at]
		}
	}
	return list, nil
}

// candidates are the servers that may store streams. Those of other groups may not do so yet.
func (e *Engine) candidates(storage jsapi.Storage) (list []placement.Server) {
	g := e.group()
	replicated := g.countReplicated()
	there := slices.DeleteFunc(e.present(), func(p Peer) bool { return p.Meta != g.id })
	for _, p := range there {
		if p.Node == e.cluster.self {
			p.Free, p.FreeMemory = e.unreserved()
		}
		free := p.Free
		if storage == jsapi.MemoryStorage {
			free = p.FreeMemory
		}
		list = append(list, placement.Server{Number: uint64(p.Node), Cluster: p.Cluster, Tags: p.Tags, Up: true, Free: free, Streams: p.Streams, Replicated: replicated[p.Node]})
	}
	for _, s := range g.Servers() {
		if !slices.ContainsFunc(there, func(p Peer) bool { return p.Node == s.Node }) {
			list = append(list, placement.Server{Number: uint64(s.Node), Cluster: s.Cluster, Tags: s.Tags, Replicated: replicated[s.Node]})
		}
	}
	return list
}

// countReplicated counts the streams with several replicas that each server has.
func (g *Group) countReplicated() map[consensus.Node]int {
	count := map[consensus.Node]int{}
	if g.engine.limits.Load().Replicated == 0 {
		return count // there is no limit
	}
	for _, a := range g.Streams() {
		if a.Config.Replicas > 1 {
			for _, c := range slices.Concat(a.Replicas, a.Leaving) {
				count[c.Server]++
			}
		}
	}
	return count
}

// configs are the configurations of all streams of the account, on any server.
func (t *tenant) configs() (list []*jsapi.StreamConfig) {
	if g := t.engine.group(); g != nil {
		for _, a := range g.List(t.account.Name) {
			list = append(list, a.Config)
		}
		return list
	}
	for _, p := range t.list() {
		list = append(list, p.assignment.Load().Config)
	}
	return list
}
