package streamapi

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/proto/jsapi"
)

const (
	infoTimeout = 4 * time.Second // how long the leader of a stream may take to send its info; clients wait for five seconds
	// infoRetry is when the request is first repeated. It may have been lost, and earlier versions do not keep it until
	// they lead.
	infoRetry = 100 * time.Millisecond
)

// These headers ask the leader of a stream to answer once it has a certain revision of the assignment.
const (
	hdrRevision = "Dunlin-Revision"
	hdrStreamID = "Dunlin-Stream-Id"
)

// awaitInfo calls then with the info of a stream once the revision a is in force, or else fail. It does not block.
func (r *request) awaitInfo(a *meta.Assignment, wait time.Duration, then func(*jsapi.StreamInfo), fail func(*jsapi.Error)) {
	s := r.svc
	if p := s.Env.Partition(a.ID); p != nil && s.group() == nil {
		r.loop = p
		p.OnReplica(r.who, func(h partition.Handle) { then(h.Info(true)) }, fail)
		return
	}
	started := s.Env.Tasks.Go("ask a leader", func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		if info := s.infos.get(ctx, a, s.askLeader); info != nil {
			task.Sleep(ctx, interestLead)
			then(info)
		} else {
			fail(jsapi.ErrClusterNotAvail)
		}
	})
	if !started {
		fail(jsapi.ErrClusterNotAvail)
	}
}

// interestLead is the head start of the leader's interest in a stream's subjects over the response that lets a client
// publish to them. The two may take different connections, and no server reports that it has received the interest.
const interestLead = 5 * time.Millisecond

// askLeader gets a stream's info from its leader, nil if none answers.
func (s *Service) askLeader(ctx context.Context, a *meta.Assignment) *jsapi.StreamInfo {
	answers, reply := make(chan *jsapi.StreamInfo, 1), "_INBOX."+partition.NewID()
	sub := s.Client.Subscribe(reply, "", func(m *local.Msg) {
		var resp jsapi.StreamInfoResponse
		// a server may still have a deleted stream of that name
		if json.Unmarshal(m.Payload, &resp) == nil && resp.Error == nil && resp.StreamInfo != nil && resp.Created.Equal(a.Created) {
			select {
			case answers <- resp.StreamInfo:
			default: // one is enough
			}
		}
	})
	defer sub.Unsubscribe()
	header := fmt.Appendf(nil, "NATS/1.0\r\n%s: %d\r\n%s: %d\r\n\r\n", hdrRevision, a.Revision, hdrStreamID, a.ID)
	for again := infoRetry; ; again = min(2*again, time.Second) {
		s.Client.Request(s.Env.CallSubject("$JS.API.STREAM.INFO."+a.Config.Name), reply, header, nil)
		select {
		case info := <-answers:
			return info
		case <-ctx.Done():
			return nil
		case <-time.After(again):
		}
	}
}

// sharedInfos lets calls that wait for the same revision of a stream share their requests to its leader. Many instances
// of a program create the same stream at once, and a request that each one repeats would keep the servers too busy to
// answer any.
type sharedInfos struct {
	mu   sync.Mutex
	open map[infoKey]*sharedInfo
}

type infoKey struct {
	id       journal.ID
	revision uint64
}

type sharedInfo struct {
	users int           // guarded by sharedInfos.mu
	asked atomic.Uint64 // how many requests have begun
	turn  chan struct{} // has one slot, which guards the following fields
	info  *jsapi.StreamInfo
	from  uint64 // the number of the request that returned info
}

// get returns the result of a call of ask that began after this call did; nil if there is none in time.
func (s *sharedInfos) get(ctx context.Context, a *meta.Assignment, ask func(context.Context, *meta.Assignment) *jsapi.StreamInfo) *jsapi.StreamInfo {
	key := infoKey{a.ID, a.Revision}
	s.mu.Lock()
	if s.open[key] == nil {
		s.open[key] = &sharedInfo{turn: make(chan struct{}, 1)}
	}
	c := s.open[key]
	c.users++
	before := c.asked.Load()
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if c.users--; c.users == 0 {
			delete(s.open, key)
		}
	}()
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return nil
	}
	if c.from <= before && ctx.Err() == nil {
		number := c.asked.Add(1)
		if info := ask(ctx, a); info != nil {
			c.info, c.from = info, number
		}
	}
	if c.from <= before {
		return nil
	}
	return new(*c.info) // the caller may change it
}

// How long the leaders of streams may take to answer for a list. Clients wait for five seconds.
const (
	listTimeout = 2 * time.Second
	listRetry   = 50 * time.Millisecond // a stream may be about to elect a leader
)

// infosRequest asks a server for the info of the streams that it leads.
type infosRequest struct {
	Account string   `json:"account"`
	Streams []string `json:"streams"`
}

type infosResponse struct {
	Streams []*jsapi.StreamInfo `json:"streams,omitempty"`
	Offline map[string]string   `json:"offline,omitempty"` // why a stream has no info, by name
}

func (a *API) answerInfos(_ consensus.Node, q *infosRequest) *infosResponse {
	r, t := &infosResponse{Offline: map[string]string{}}, a.Env.Tenant(q.Account)
	if t == nil {
		return r
	}
	for _, name := range q.Streams {
		p := t.Partition([]byte(name))
		if p == nil || !p.IsLeader() && p.Fault() == nil {
			continue
		}
		if info, err := p.Info(); info != nil {
			r.Streams = append(r.Streams, info)
		} else if err != nil && err != jsapi.ErrClusterNotAvail { // otherwise another server leads the stream now
			r.Offline[name] = err.Description
		}
	}
	return r
}

// streamInfos gets the info of streams from the servers that lead them, or the reason why a stream has none. Streams
// without an answer in time have neither.
func (a *API) streamInfos(ctx context.Context, account string, names []string) (infos map[string]*jsapi.StreamInfo, offline map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	infos, offline = map[string]*jsapi.StreamInfo{}, map[string]string{}
	n, q := a.Env.Net, &infosRequest{account, slices.Clone(names)}
	for _, name := range names {
		if listed := a.member.Lookup(account, name); listed != nil {
			if why := checkReachable(n, listed); why != nil {
				offline[name] = why.Description
			}
		}
	}
	add := func(_ consensus.Node, r *infosResponse) (enough bool) {
		for _, i := range r.Streams {
			infos[i.Config.Name] = i
		}
		maps.Copy(offline, r.Offline) // another replica may still be available
		q.Streams = slices.DeleteFunc(q.Streams, func(name string) bool { return infos[name] != nil })
		return len(q.Streams) == 0
	}
	for !add(0, a.answerInfos(0, q)) && n != nil {
		peerrpc.Ask(ctx, n, n.Others(), q, add)
		if !slices.ContainsFunc(q.Streams, func(name string) bool { return offline[name] == "" }) || !task.Sleep(ctx, listRetry) {
			break
		}
	}
	return infos, offline
}
