package route

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// A server that is frozen or cut off keeps its routes and its interest for many seconds, and closing them early would
// lose the messages of its clients. So only the requests to its streams are given up, and only when another server has
// taken over: until then, they may merely be delayed. Later requests reach the successor, too.
const (
	successorEvery = 25 * time.Millisecond
	successorWait  = 10 * time.Second
)

// streamSet contains the names of streams, by account.
type streamSet map[string]map[string]bool

func (set streamSet) add(account, stream string) {
	if set[account] == nil {
		set[account] = map[string]bool{}
	}
	set[account][stream] = true
}

// replacedStreams are the streams that a silent server no longer leads. The value is immutable.
type replacedStreams struct {
	heard   int64 // when the server was last heard; after that, its own interest counts again
	streams streamSet
}

// silence gives up the requests on a connection to a silent server.
type silence struct {
	c       *Conn
	givenUp atomic.Pointer[replacedStreams]
	waiting atomic.Bool // awaitSuccessors is running
}

// ledStream is a stream that the other server leads.
type ledStream struct {
	account, name string
	pulls         *sublist.Sub
}

// ledStreams lists them. Only the leader of a stream subscribes to the pulls for all its consumers.
func (c *Conn) ledStreams() (list []ledStream) {
	c.Subs(func(name string, s *sublist.Sub) bool {
		if to, ok := jsapi.ParseAddress(s.Subject()); ok && to.Call == jsapi.ConsumerNext {
			list = append(list, ledStream{name, to.Stream, s})
		}
		return true
	})
	return list
}

// hasSuccessor reports whether another server subscribes to the pulls, too.
func (s *ledStream) hasSuccessor() bool {
	l, ok := s.pulls.Sink.(*Link)
	subj := []byte(s.pulls.Subject())
	return ok && l.owner.Load().Subs.Below(subj[:bytes.LastIndexByte(subj, '.')], func(other *sublist.Sub) bool { return other.Sink != s.pulls.Sink })
}

// replaced returns the streams whose requests were given up since the other server was last heard.
func (si *silence) replaced() streamSet {
	if r := si.givenUp.Load(); r != nil && r.heard == si.c.LastHeard() {
		return r.streams
	}
	return nil
}

// isStaleGet reports whether m is a direct get for a stream that has been replaced. Only one member of the queue group
// receives it, so the silent server must not be chosen.
func (si *silence) isStaleGet(account string, m *wire.Msg) bool {
	streams := si.replaced()[account]
	if streams == nil {
		return false
	}
	stream, ok := streamOfGet(string(m.Subject))
	return ok && streams[stream]
}

func streamOfGet(subj string) (string, bool) {
	to, ok := jsapi.ParseAddress(subj)
	return to.Stream, ok && to.Call == jsapi.DirectGet
}

// Silent reports that the other server may be frozen or cut off. It does not wait.
func (c *Conn) Silent() {
	if !c.silence.waiting.Swap(true) {
		c.Group.Go("await successors", c.silence.awaitSuccessors)
	}
}

func (si *silence) awaitSuccessors(ctx context.Context) {
	c := si.c
	defer si.waiting.Store(false)
	ctx, cancel := context.WithTimeout(ctx, successorWait)
	defer cancel()
	heard, waiting := c.LastHeard(), c.ledStreams()
	for len(waiting) > 0 && c.LastHeard() == heard && !c.Ended() {
		found := streamSet{}
		waiting = slices.DeleteFunc(waiting, func(s ledStream) bool {
			if si.replaced()[s.account][s.name] { // it has several addresses
				return true
			}
			if !s.hasSuccessor() {
				return false
			}
			found.add(s.account, s.name)
			return true
		})
		if !task.Sleep(ctx, successorEvery) { // meanwhile, the successor's other subscriptions arrive
			return
		}
		if len(found) > 0 {
			si.giveUp(ctx, heard, found)
		}
	}
}

// giveUp passes the unanswered requests to some streams to the standbys of their accounts.
func (si *silence) giveUp(ctx context.Context, heard int64, found streamSet) {
	c, all := si.c, streamSet{}
	for _, set := range [...]streamSet{si.replaced(), found} {
		for name, streams := range set {
			for stream := range streams {
				all.add(name, stream)
			}
		}
	}
	if c.LastHeard() != heard || !c.reading.TryLock() {
		return
	}
	got := c.answers
	got.newer, got.older = slices.Clone(got.newer), slices.Clone(got.older)
	c.reading.Unlock()
	si.givenUp.Store(&replacedStreams{heard, all})
	c.Lock()
	sent := c.requests.clone()
	c.Unlock()
	task.Sleep(ctx, successorEvery) // the last requests have reached the successor, whose answers should come first
	for acc, list := range sent.unanswered(&got, time.Now().UnixNano()) {
		list = slices.DeleteFunc(list, func(r account.Request) bool {
			stream, ok := streamOfGet(r.Subject)
			return ok && !found[acc.Name][stream]
		})
		if standby := acc.Standby(); standby != nil && found[acc.Name] != nil {
			standby.Lost(list, found[acc.Name])
		}
	}
}

// clone returns a copy that later requests do not change.
func (rs *requests) clone() *requests {
	list := func(l requestList) requestList { return requestList{slices.Clone(l.list), bytes.Clone(l.text)} }
	pulls := map[string]*pull{}
	maps.Copy(pulls, rs.olderPulls)
	maps.Copy(pulls, rs.pulls)
	for reply, p := range pulls {
		pulls[reply] = &pull{p.account, p.subject, p.first, bytes.Clone(p.last), p.at}
	}
	return &requests{newer: list(rs.newer), older: list(rs.older), pulls: pulls}
}
