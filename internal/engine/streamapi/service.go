package streamapi

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/meta"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// Service answers the calls of one account.
type Service struct {
	*partition.Tenant
	api     *API
	subs    []*sublist.Sub // guarded by api.mu
	counts  apiCounts
	queue   callQueue // of the calls that change the cluster's list of streams
	arrived arrivedCalls
	infos   sharedInfos
	standby standby

	restores restores

	metaFence atomic.Pointer[sublist.Fence] // when this server last became the meta leader
}

// Deliver implements sublist.Sink for API calls.
func (s *Service) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		m := &run[i]
		if s.GetLast(m, b) {
			taken++
		} else if to, ok := jsapi.ParseAddress(string(m.Subject)); ok && s.dispatch(&to, m, b) {
			taken++
		}
	}
	return taken
}

// group is the meta group, or nil if the server belongs to none.
func (s *Service) group() *metagroup.Group { return s.api.member.Group() }

// streams returns the account's streams on all servers, with at most one for each name.
func (s *Service) streams() []*meta.Assignment {
	all := s.accountStreams()
	return slices.DeleteFunc(all.dir.List(all.account), all.isHidden)
}

// adviseStream publishes that a stream was created, changed or deleted.
func (s *Service) adviseStream(prefix, action, name string) {
	s.Client.Publish(prefix+name, "", nil, jsapi.Encode(&jsapi.StreamAction{Event: partition.NewEvent(jsapi.TypeStreamAction), Stream: name, Action: action, Domain: s.Env.Domain}))
}

// serves reports whether the account may have streams.
func (s *Service) serves() bool { return s.Limits() != nil && !s.Closing.Load() }

// subscribeAPI subscribes to everything that clients send to streams.
func (s *Service) subscribeAPI() {
	if s.Limits() != nil {
		s.Account.Stored.Set(s.stores)
	}
	if s.Limits() != nil && s.Env.Net != nil { // the leader of each stream subscribes to the other calls
		for _, subj := range jsapi.Managing {
			s.subscribe(s, subj)
		}
		if s.Account.Servers != nil { // otherwise no other server's interest can arrive
			s.Account.SetStandby(&s.standby)
		}
		s.Account.Tell(false)
		return
	}
	s.subscribe(s, "$JS.API.>")
	if s.answersAll() && s.Env.Net != nil && s.Account.Servers != nil { // an operator's calls get stamps
		s.Account.SetStandby(&s.standby)
	}
	if s.Limits() != nil {
		s.subscribe((*partition.AckSink)(s.Tenant), "$JS.ACK.>")
		s.subscribe((*partition.FlowSink)(s.Tenant), "$JS.FC.>")
	}
	s.Account.Tell(false)
}

func (s *Service) subscribe(sink sublist.Sink, to string) {
	for _, subj := range s.Env.Addresses(to) {
		sub := sublist.NewSub(sink, []byte(subj), nil, nil)
		s.subs = append(s.subs, sub)
		if s.answersAll() {
			s.Account.Subscribe(sub)
		} else {
			s.Account.Subs.Insert(sub) // other servers may have streams for the account
		}
	}
}

// answersAll reports whether clients of other servers may send requests here, too. In the system account, they request
// changes of the cluster.
func (s *Service) answersAll() bool {
	return s.Limits() != nil || s.Account.IsSystem && s.Env.Net != nil
}

// unsubscribeAPI undoes subscribeAPI.
func (s *Service) unsubscribeAPI() {
	for _, sub := range s.subs {
		if s.answersAll() {
			s.Account.Unsubscribe(sub)
		} else {
			s.Account.Subs.Remove(sub)
		}
	}
	s.subs = nil
	s.Account.SetStandby(nil)
	s.Account.Stored.Set(nil)
}

// dispatch passes a call to the goroutine that executes it: for frequent calls, that is the loop of the stream.
func (s *Service) dispatch(to *jsapi.Address, m *wire.Msg, b *sublist.Batch) bool {
	if _, server := b.Origin.(sublist.PeerSink); server && s.Account.IsSystem && !systemCalls[to.Call] {
		return false // a server without streams forwards its clients' requests to the servers that have theirs
	}
	if to.Call == jsapi.StreamInfoCall && s.Env.Net != nil && s.Limits() != nil && wire.Field(m.Body[:m.Header], hdrStreamID) != nil {
		return s.accept(to, m, b, (*request).awaitRevision)
	}
	if s.group() != nil && harmsIfLate(to.Call) && s.getsStamp(to) {
		if term, ok := stampOf(m); ok {
			return s.dispatchStamped(to, m, b, term)
		}
	}
	if !s.answers(to) {
		if s.holdForLeader(to, m, b) {
			return true
		}
		if _, server := b.Origin.(sublist.PeerSink); to.Call == jsapi.StreamCreate && !server {
			s.api.creators.note(string(m.Reply))
		}
		return s.holdLeaderless(to, m, b)
	}
	if s.Limits() == nil && (s.importsAPI(m.Subject) || account.EdgeAnswers(s.Account, m.Subject)) {
		return false
	}
	if systemCalls[to.Call] && !s.Account.IsSystem && (to.Call == jsapi.AccountPurge || s.Env.Net != nil) {
		return false
	}
	switch to.Call {
	case jsapi.ConsumerNext:
		return s.Pull(to, m, b)
	case jsapi.DirectGet:
		return s.DirectGet(to, m, b)
	case jsapi.StreamPurge, jsapi.ConsumerDelete, jsapi.ConsumerReset:
		// An earlier leader may have executed its copy, and a second time would undo what clients have done since.
		if p := s.Partition([]byte(to.Stream)); p != nil && precedesTerm(p, m, b) {
			return s.accept(to, m, b, (*request).refuseLate)
		}
	default:
		if harmsIfLate(to.Call) {
			return s.acceptChange(to, m, b)
		}
	}
	return s.accept(to, m, b, (*request).start)
}

// importsAPI reports whether the account imports the API of another one, or this call of it: then only that account
// answers.
func (s *Service) importsAPI(call []byte) bool {
	im := s.Account.Imports()
	return im != nil && slices.ContainsFunc(im.Services, func(from *account.ServiceImport) bool {
		return subject.Matches("$JS.API.INFO", from.Here()) || subject.Matches(call, from.Here())
	})
}

// answers reports whether this server answers a call: the leader of the stream that it is about does, or the meta
// leader if it is about the list of streams.
func (s *Service) answers(to *jsapi.Address) bool {
	if s.Env.Net == nil || !s.answersAll() || s.Limits() == nil && !systemCalls[to.Call] { // only clients of this server send these
		return true
	}
	g := s.group()
	if to.Call == jsapi.MetaRescueCall && g != nil {
		return true
	}
	if isStreamCall(to) {
		if p := s.Partition([]byte(to.Stream)); p != nil {
			return p.IsLeader()
		}
		return g != nil && g.IsLeader() && g.Lookup(s.Account.Name, to.Stream) == nil && !g.IsMerging() // the meta leader answers that the stream does not exist
	}
	return g != nil && g.IsLeader() && !g.IsMerging()
}

// isStreamCall reports whether the leader of a stream answers a call, and not the meta leader.
func isStreamCall(to *jsapi.Address) bool {
	return to.Stream != "" && !slices.Contains(metadataCalls, to.Call)
}

// metadataCalls are the calls that change or show the list of streams.
var metadataCalls = []jsapi.Call{
	jsapi.AccountInfo, jsapi.StreamCreate, jsapi.StreamRestore, jsapi.StreamDelete, jsapi.StreamNames, jsapi.StreamList,
	jsapi.StreamPeerRemove, jsapi.StreamPeerEvacuate, jsapi.StreamCancelMove, jsapi.AccountStreamMove, jsapi.AccountStreamCancelMove,
}

// apiCounts counts an account's answered, failed and open calls.
type apiCounts struct {
	total, errors      atomic.Uint64
	open               atomic.Int64
	held               atomic.Int64 // requests of askLeader, which do not count as open while they wait
	dropped, advisedAt atomic.Int64 // how many were refused since the last advisory, and when that was
}

// admit counts a call that is not answered yet. It returns false if too many calls of the account are waiting, for
// example because the disk is slow.
func (s *Service) admit() bool {
	if s.counts.open.Add(1) <= s.api.Requests {
		return true
	}
	s.counts.dropped.Add(1)
	s.adviseDropped()
	return false
}

// accept passes a call to the goroutine of the account's client, which calls handle unless too many calls are open.
func (s *Service) accept(to *jsapi.Address, m *wire.Msg, b *sublist.Batch, handle func(*request)) bool {
	who := b.Origin
	return s.Client.Take(func(m *local.Msg) {
		r := &request{svc: s, to: to, who: who, msg: m}
		r.restart = r.start
		if s.admit() {
			r.contain(func() { handle(r) })
		} else {
			r.fail(jsapi.ErrClusterNotAvail)
		}
	}, m)
}

// adviseDropped publishes, at most once a second, how many calls of an account were refused because too many were
// waiting.
func (s *Service) adviseDropped() {
	now, last := s.Env.Clock.Now(), s.counts.advisedAt.Load()
	if now < last+int64(time.Second) || !s.counts.advisedAt.CompareAndSwap(last, now) {
		return
	}
	s.Env.AdviseSystem(jsapi.SubjectAPILimitReached, &jsapi.APILimitReached{
		Event: partition.NewEvent(jsapi.TypeAPILimitReached), Server: s.Env.Server, Domain: s.Env.Domain, Dropped: s.counts.dropped.Swap(0),
	})
}

// proposingCalls are the calls that propose a command to the meta group.
var proposingCalls = map[jsapi.Call]bool{
	jsapi.StreamCreate: true, jsapi.StreamUpdate: true, jsapi.StreamDelete: true, jsapi.StreamPeerRemove: true, jsapi.StreamPeerEvacuate: true,
	jsapi.StreamCancelMove: true, jsapi.ServerRemove: true, jsapi.ServerEvacuate: true, jsapi.AccountStreamMove: true, jsapi.AccountStreamCancelMove: true,
	jsapi.AccountPurge: true,
}

// callQueue runs an account's proposingCalls one at a time, without delaying other calls.
type callQueue struct {
	mu      sync.Mutex
	waiting []func() // the first one is being executed
}

// add queues a call. It returns false if the server is shutting down.
func (q *callQueue) add(tasks *task.Group, call func()) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting = append(q.waiting, call); len(q.waiting) > 1 {
		return true
	}
	return tasks.Go("decide about streams", func(context.Context) {
		for next := call; next != nil; next = q.next() {
			next()
		}
	})
}

func (q *callQueue) next() func() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting = q.waiting[1:]; len(q.waiting) == 0 {
		return nil
	}
	return q.waiting[0]
}
