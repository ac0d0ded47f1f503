package jetstream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/placement"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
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

// leaveToSuccessor ends a call about a deleted stream that this server still has. If a new stream with that name
// exists, its leader receives the call, too, and answers before this server refuses it.
func (r *request) leaveToSuccessor() {
	g := r.svc.group()
	r.later(func(ctx context.Context) {
		if g.CatchUp(ctx) && g.Lookup(r.svc.Account.Name, r.to.Stream) == nil {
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

// chooseReplicas chooses the replicas for a stream's new configuration. Replicas that are no longer needed stay until others
// have taken their place. leave are servers that the stream has to leave.
func (pl *Placer) chooseReplicas(next, old *Assignment, leave ...consensus.Node) *jsapi.Error {
	self := pl.g.net.Self
	if most := pl.g.member.Quota.Limits().Replicated; most > 0 && max(1, old.Config.Replicas) < min(2, next.Config.Replicas) {
		count := pl.countReplicated() // the server that has it may then have one more
		if slices.ContainsFunc(old.Replicas, func(c ReplicaRef) bool { return count[c.Server] >= most }) {
			return jsapi.ErrInsufficientResources
		}
	}
	have := slices.Clone(old.Replicas)
	slices.SortStableFunc(have, func(a, b ReplicaRef) int { return cmp.Compare(whether(a.Server != self), whether(b.Server != self)) })
	chosen, err := pl.place(next.Config, have, max(0, old.Config.MaxBytes), leave...)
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
	if old.InitialVoters == nil && old.Config.Storage == jsapi.MemoryStorage && !pl.g.Upgraded() {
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

// askLeader gets a stream's info from its leader, nil if none answers.
func (s *Service) askLeader(ctx context.Context, e *Assignment) *jsapi.StreamInfo {
	answers, reply := make(chan *jsapi.StreamInfo, 1), "_INBOX."+newID()
	sub := s.Client.Subscribe(reply, "", func(m *local.Msg) {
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
		s.Client.Request(s.Env.call("$JS.API.STREAM.INFO."+e.Config.Name), reply, header, nil)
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

// Placer decides which servers get the replicas of a stream. The rules are in core/placement.
type Placer struct{ g *Group }

// place chooses the servers for the replicas of a stream. have are the existing replicas, the leader's first.
func (pl *Placer) place(config *jsapi.StreamConfig, have []ReplicaRef, reserved int64, leave ...consensus.Node) ([]ReplicaRef, *jsapi.Error) {
	return pl.placeNear(pl.g.net.clusterName(), config, have, reserved, leave...)
}

// placeNear is place for a stream that belongs in a certain cluster, unless its configuration names another one.
func (pl *Placer) placeNear(cluster string, config *jsapi.StreamConfig, have []ReplicaRef, reserved int64, leave ...consensus.Node) ([]ReplicaRef, *jsapi.Error) {
	want := placement.Want{
		Replicas: max(1, config.Replicas), Near: cluster, UniqueTag: pl.g.net.UniqueTag,
		MaxBytes: config.MaxBytes, Reserved: reserved, ReplicatedMax: pl.g.member.Quota.Limits().Replicated,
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
	chosen, err := placement.Choose(pl.candidates(config.Storage), want, numbers)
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
func (pl *Placer) candidates(storage jsapi.Storage) (list []placement.Server) {
	g := pl.g
	replicated := pl.countReplicated()
	there := slices.DeleteFunc(pl.g.member.present(), func(p Peer) bool { return p.Meta != g.id })
	for _, p := range there {
		if p.Node == pl.g.net.Self {
			p = g.member.Host.Self()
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
func (pl *Placer) countReplicated() map[consensus.Node]int {
	count := map[consensus.Node]int{}
	if pl.g.member.Quota.Limits().Replicated == 0 {
		return count // there is no limit
	}
	for _, a := range pl.g.Streams() {
		if a.Config.Replicas > 1 {
			for _, c := range slices.Concat(a.Replicas, a.Leaving) {
				count[c.Server]++
			}
		}
	}
	return count
}
