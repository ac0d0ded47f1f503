package jetstream

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// question is what a server asks others about an account's streams.
type question struct {
	Ticket  uint64         `json:"ticket"`
	From    consensus.Node `json:"from"`
	Account string         `json:"account"`
	Streams []string       `json:"streams,omitempty"` // streams whose info the leading server should return
	Usage   bool           `json:"usage,omitempty"`
	Creator string         `json:"creator,omitempty"` // the reply subject of a client that is creating a stream: in which cluster is the client?
	Behind  bool           `json:"behind,omitempty"`  // which streams have a replica on the asking server that is not current?
	Bring   *importRequest `json:"bring,omitempty"`
	Lacks   journal.ID     `json:"lacks,omitempty"`  // a stream of which the asked server is about to get a copy: what does it have?
	Rescue  journal.ID     `json:"rescue,omitempty"` // the meta group that has lost most of its servers: how far is your log?
	Begin   bool           `json:"begin,omitempty"`  // begin a new group instead, because your log is the longest
}

// finding is the answer of one server.
type finding struct {
	Ticket  uint64              `json:"ticket"`
	From    consensus.Node      `json:"from"`
	Streams []*jsapi.StreamInfo `json:"streams,omitempty"`
	Offline map[string]string   `json:"offline,omitempty"` // why a stream has no info, by name
	Usage   accountUse          `json:"usage,omitzero"`
	Cluster string              `json:"cluster,omitempty"` // of the client, if that is connected to this server
	Behind  []string            `json:"behind,omitempty"`
	Brought bool                `json:"brought,omitempty"` // what was requested has arrived,
	Refused string              `json:"refused,omitempty"` // or the reason why it has not

	Has       *replica.Base `json:"has,omitempty"` // of the stream that the server is about to get; nil: it needs everything
	Preparing bool          `json:"preparing,omitempty"`

	Knows *journal.Position `json:"knows,omitempty"` // the end of the server's log of the group to rescue; nil: the server belongs to another group
	Sees  []consensus.Node  `json:"sees,omitempty"`  // the servers that it can reach
}

// accountUse is an account's use of one server.
type accountUse struct {
	Memory    uint64 `json:"memory"`
	Storage   uint64 `json:"storage"`
	Consumers int    `json:"consumers"` // of the streams that this server leads
	Calls     uint64 `json:"calls"`
	Errors    uint64 `json:"errors"`
}

// questions are the questions that are not answered yet, and how many questions of others are being answered.
type questions struct {
	mu        sync.Mutex
	open      map[uint64]chan *finding
	answering int
}

// answeringMax is how many questions of other servers are answered at the same time. Further ones are dropped, as may
// happen on any network.
const answeringMax = 1000

// askOthers asks all servers that can be reached. See ask.
func (e *Engine) askOthers(ctx context.Context, q question, take func(*finding) (enough bool)) {
	if e.cluster != nil {
		e.ask(ctx, e.others(), q, take)
	}
}

// ask asks other servers. It calls take with each answer, until take returns true, all have answered, or ctx ends.
func (e *Engine) ask(ctx context.Context, all []consensus.Node, q question, take func(*finding) (enough bool)) {
	qs := &e.cluster.questions
	q.Ticket, q.From = rand.Uint64(), e.cluster.self
	body, err := json.Marshal(&q)
	if err != nil {
		return // it only contains names
	}
	answers := make(chan *finding, len(all))
	qs.mu.Lock()
	if qs.open == nil {
		qs.open = map[uint64]chan *finding{}
	}
	qs.open[q.Ticket] = answers
	qs.mu.Unlock()
	defer func() {
		qs.mu.Lock()
		defer qs.mu.Unlock()
		delete(qs.open, q.Ticket)
	}()
	waits := 0
	for _, to := range all {
		if e.o.Members.Send(to, append([]byte{frameRequest}, body...)) {
			waits++
		}
	}
	for ; waits > 0; waits-- {
		select {
		case f := <-answers:
			if take(f) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// others are the servers that are up, without this one.
func (e *Engine) others() (list []consensus.Node) {
	for _, p := range e.present() {
		if p.Node != e.cluster.self {
			list = append(list, p.Node)
		}
	}
	return list
}

// asked handles a question of another server. Answers that involve streams take a while.
func (e *Engine) asked(body []byte) error {
	var q question
	if err := json.Unmarshal(body, &q); err != nil {
		return fmt.Errorf("a question of another server: %w", err)
	}
	qs := &e.cluster.questions
	count := func(by int) bool {
		qs.mu.Lock()
		defer qs.mu.Unlock()
		qs.answering += by
		return qs.answering <= answeringMax
	}
	started := count(1) && e.tasks.Go("answer a server", func(context.Context) {
		defer count(-1)
		if answer, err := json.Marshal(e.find(&q)); err == nil {
			e.o.Members.Send(q.From, append([]byte{frameResponse}, answer...))
		}
	})
	if !started {
		count(-1)
	}
	return nil
}

// learn handles the answer of another server.
func (e *Engine) learn(body []byte) error {
	f := new(finding)
	if err := json.Unmarshal(body, f); err != nil {
		return fmt.Errorf("an answer of another server: %w", err)
	}
	qs := &e.cluster.questions
	qs.mu.Lock()
	defer qs.mu.Unlock()
	select {
	case qs.open[f.Ticket] <- f:
	default: // it is late, or a duplicate
	}
	return nil
}

// find returns this server's answer to a question.
func (e *Engine) find(q *question) *finding {
	f := &finding{Ticket: q.Ticket}
	if e.cluster != nil {
		f.From = e.cluster.self
	}
	if q.Behind {
		f.Behind = e.behind(q.From)
	}
	if q.Bring != nil {
		f.Refused = e.receiveImport(q.Bring)
		f.Brought = f.Refused == ""
	}
	if q.Creator != "" && e.cluster.creators.has(q.Creator) {
		f.Cluster = e.identity().Cluster
	}
	if q.Rescue != 0 {
		e.answerRescue(q, f)
	}
	if q.Lacks != 0 {
		f.Has, f.Preparing = e.base(q.Lacks)
	}
	e.mu.RLock()
	t := e.tenants[q.Account]
	e.mu.RUnlock()
	if t == nil {
		return f
	}
	for _, name := range q.Streams {
		if p := t.partition([]byte(name)); p != nil && (p.leads.Load() || p.fault.Load() != nil) {
			p.ask(func() { f.Streams = append(f.Streams, p.info(false)) }, func(err *jsapi.Error) {
				if err == jsapi.ErrClusterNotAvail {
					return // another server leads it now
				}
				if f.Offline == nil {
					f.Offline = map[string]string{}
				}
				f.Offline[name] = err.Description
			})
		}
	}
	if q.Usage {
		f.Usage = t.localUsage()
	}
	return f
}

// localUsage is the account's use of this server.
func (t *tenant) localUsage() (u accountUse) {
	u.Memory, u.Storage = uint64(t.held[jsapi.MemoryStorage].Load()), uint64(t.held[jsapi.FileStorage].Load())
	u.Calls, u.Errors = t.api.total.Load(), t.api.errors.Load()
	for _, p := range t.list() {
		if p.leads.Load() {
			u.Consumers += int(p.used.consumers.Load())
		}
	}
	return u
}

// How long the leaders of streams may take to answer for a list. Clients wait for five seconds.
const (
	listMax   = 2 * time.Second
	listAgain = 50 * time.Millisecond // a stream may be about to elect a leader
)

// streamInfos gets the info of streams from the servers that lead them, or the reason why a stream has none. Streams
// without an answer in time have neither.
func (t *tenant) streamInfos(ctx context.Context, names []string) (infos map[string]*jsapi.StreamInfo, offline map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, listMax)
	defer cancel()
	infos, offline = map[string]*jsapi.StreamInfo{}, map[string]string{}
	missing := slices.Clone(names)
	if g := t.engine.group(); g != nil {
		for _, name := range names {
			if a := g.Lookup(t.account.Name, name); a != nil {
				if why := t.engine.reachable(a); why != nil {
					offline[name] = why.Description
				}
			}
		}
	}
	take := func(f *finding) (enough bool) {
		for _, i := range f.Streams {
			infos[i.Config.Name] = i
		}
		maps.Copy(offline, f.Offline) // another replica may still be available
		missing = slices.DeleteFunc(missing, func(name string) bool { return infos[name] != nil })
		return len(missing) == 0
	}
	for {
		q := question{Account: t.account.Name, Streams: slices.Clone(missing)}
		if take(t.engine.find(&q)) || t.engine.cluster == nil {
			return infos, offline
		}
		q.Streams = slices.Clone(missing)
		t.engine.askOthers(ctx, q, take)
		if !slices.ContainsFunc(missing, func(name string) bool { return offline[name] == "" }) {
			return infos, offline
		}
		again := time.NewTimer(listAgain)
		select {
		case <-ctx.Done():
			again.Stop()
			return infos, offline
		case <-again.C:
		}
	}
}

// totalUsage is the account's use of all servers that can be reached.
func (t *tenant) totalUsage(ctx context.Context) accountUse {
	ctx, cancel := context.WithTimeout(ctx, listMax)
	defer cancel()
	sum := t.localUsage()
	t.engine.askOthers(ctx, question{Account: t.account.Name, Usage: true}, func(f *finding) bool {
		sum.Memory += f.Usage.Memory
		sum.Storage += f.Usage.Storage
		sum.Consumers += f.Usage.Consumers
		sum.Calls += f.Usage.Calls
		sum.Errors += f.Usage.Errors
		return false
	})
	return sum
}

// later sends a response once other servers have answered. It does not block other calls.
func (r *request) later(answer func(ctx context.Context)) {
	if r.tenant.engine.cluster == nil {
		answer(r.tenant.engine.tasks.Context())
		return
	}
	if !r.tenant.engine.tasks.Go("ask other servers", answer) {
		r.fail(jsapi.ErrClusterNotAvail)
	}
}
