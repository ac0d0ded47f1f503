package system

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/sysapi"
)

const (
	// gatherWait is how long the slowest server has to answer.
	gatherWait = 3 * time.Second
	// gatheredMax limits the total size of the answers to one request, in bytes.
	gatheredMax = 32 << 20
)

// Request is a request to all servers.
type Request struct {
	Name    string // such as VARZ
	Options any    // nil for none
}

// Answers are the answers to one request, sorted by the names of the servers, and the names of known servers that did
// not answer in time.
type Answers struct {
	List   []Answer
	Silent []string
}

// Answer is what one server answered to a request to all.
type Answer struct {
	Server sysapi.ServerInfo
	Data   json.RawMessage
	Error  string        // "" unless the server refused the request
	Skew   time.Duration // the least that the server's clock is ahead of this one; negative if it is behind
}

// gathering collects the answers to one request.
type gathering struct {
	began time.Time

	mu      sync.Mutex
	wanted  int
	bytes   int
	answers []Answer
	err     error
	done    chan struct{} // closed when all servers have answered, or there are too many answers
}

// gatherings are the pending requests to all servers. The client is created with the first one.
type gatherings struct {
	mu      sync.Mutex
	client  *local.Client
	last    uint64
	waiting map[string]*gathering
}

// Gather sends requests to all servers, including this one, and waits for all answers.
func (s *System) Gather(ctx context.Context, requests ...Request) ([]Answers, error) {
	var waiting []*gathering
	for _, r := range requests {
		body, err := json.Marshal(r.Options)
		if err != nil {
			return nil, fmt.Errorf("options of %s: %w", r.Name, err)
		}
		g := &gathering{began: time.Now(), wanted: s.Servers(), done: make(chan struct{})}
		client, inbox := s.expect(g)
		defer s.gatherings.forget(inbox)
		if !client.Request("$SYS.REQ.SERVER.PING."+r.Name, inbox, nil, body) {
			return nil, errors.New("too many requests to other servers are waiting; try again in a few seconds")
		}
		waiting = append(waiting, g)
	}
	patience, cancel := context.WithTimeout(ctx, gatherWait)
	defer cancel()
	var all []Answers
	for _, g := range waiting {
		select {
		case <-g.done:
		case <-patience.Done():
			if err := ctx.Err(); err != nil {
				return nil, err
			}
		}
		answers, err := g.result()
		if err != nil {
			return nil, err
		}
		all = append(all, Answers{answers, s.silent(answers)})
	}
	return all, nil
}

// result returns the answers so far, sorted by the names of the servers.
func (g *gathering) result() ([]Answer, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	answers := slices.Clone(g.answers)
	slices.SortFunc(answers, func(a, b Answer) int {
		return cmp.Or(strings.Compare(a.Server.Name, b.Server.Name), strings.Compare(a.Server.ID, b.Server.ID))
	})
	return answers, g.err
}

// expect prepares for the answers to g.
func (s *System) expect(g *gathering) (client *local.Client, inbox string) {
	all := &s.gatherings
	prefix := "$SYS._INBOX." + s.id + ".all."
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.client == nil {
		all.client, all.waiting = s.newClient(), make(map[string]*gathering)
		all.client.Subscribe(prefix+"*", "", s.gathered)
	}
	all.last++
	inbox = fmt.Sprint(prefix, all.last)
	all.waiting[inbox] = g
	return all.client, inbox
}

func (all *gatherings) forget(inbox string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.waiting, inbox)
}

func (all *gatherings) close() {
	all.mu.Lock()
	client := all.client
	all.mu.Unlock()
	if client != nil {
		client.Close()
	}
}

// gathered handles an answer.
func (s *System) gathered(m *local.Msg) {
	s.gatherings.mu.Lock()
	g := s.gatherings.waiting[m.Subject]
	s.gatherings.mu.Unlock()
	if g == nil { // it is late
		return
	}
	var r struct {
		Server sysapi.ServerInfo     `json:"server"`
		Data   json.RawMessage       `json:"data"` // a copy
		Error  *sysapi.ResponseError `json:"error"`
	}
	if json.Unmarshal(m.Payload, &r) != nil || r.Server.ID == "" {
		return
	}
	a := Answer{Server: r.Server, Data: r.Data, Skew: skew(r.Server.Time, g.began, time.Now())}
	if r.Error != nil {
		a.Error = r.Error.Description
	}
	g.add(a)
}

// skew is how far at lies outside of the interval between a request and its answer.
func skew(at, asked, answered time.Time) time.Duration {
	switch {
	case at.IsZero():
		return 0
	case at.Before(asked):
		return at.Sub(asked)
	case at.After(answered):
		return at.Sub(answered)
	}
	return 0
}

func (g *gathering) add(a Answer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil || slices.ContainsFunc(g.answers, func(o Answer) bool { return o.Server.ID == a.Server.ID }) {
		return
	}
	if g.bytes += len(a.Data); g.bytes > gatheredMax || len(g.answers) >= peersMax {
		g.err, g.answers = fmt.Errorf("the answers of all servers are longer than %d MB together", gatheredMax>>20), nil
		close(g.done)
		return
	}
	g.answers = append(g.answers, a)
	if len(g.answers) == g.wanted {
		close(g.done)
	}
}

// silent returns the names of known servers that have not answered.
func (s *System) silent(answers []Answer) (names []string) {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	for id, p := range s.peers.byID {
		if !slices.ContainsFunc(answers, func(a Answer) bool { return a.Server.ID == id }) {
			names = append(names, cmp.Or(p.name, id))
		}
	}
	slices.Sort(names)
	return names
}
