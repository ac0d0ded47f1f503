package differ

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"dunlin/conformance/target"

	"github.com/nats-io/nats.go"
)

const (
	// casesAtOnce is high because a case mostly waits: for elections, for disks, and for other servers.
	casesAtOnce = 12
	// replicatedWithin is how long a server of a topology may take to answer, and its streams to agree with the other side's.
	replicatedWithin = 4 * time.Second
	spreadWithin     = 20 * time.Second // for a barrier
)

// batch is a topology that runs with both programs, with accounts for several cases.
type batch struct {
	sides [2]*deployment
	known []*Deviation
	pause time.Duration // before each step, for what no barrier covers
}

// outcome is the result of playing a case.
type outcome struct {
	found    []Difference
	compared int
}

// play starts the servers, plays all cases, and stops the servers.
func (b *batch) play(ctx context.Context, t *Topology, binaries [2]target.Binary, cases []Case) ([]outcome, error) {
	streams := slices.ContainsFunc(cases, Case.usesStreams)
	tenants := make([]*tenant, 1+len(cases))
	var err error
	if tenants[0], err = firstTenant(t, streams); err != nil {
		return nil, err
	}
	for i, c := range cases {
		if tenants[i+1], err = newTenant(t, i+1, c); err != nil {
			return nil, err
		}
	}
	for side, binary := range binaries {
		b.sides[side] = &deployment{topology: t, binary: binary, tenants: tenants, streams: streams}
		defer b.sides[side].stop()
	}
	if errs := onBothSides(func(side int) error { return b.sides[side].start(ctx) }); errs != [2]error{} {
		return nil, errors.Join(errs[:]...)
	}
	outcomes, running := make([]outcome, len(cases)), make(chan struct{}, casesAtOnce)
	var done sync.WaitGroup
	for i, n := range tenants[1:] {
		running <- struct{}{}
		done.Go(func() {
			defer func() { <-running }()
			if n.steps.usesStreams() {
				outcomes[i] = b.playStreams(n)
			} else {
				outcomes[i] = b.playMessages(n)
			}
		})
	}
	done.Wait()
	return outcomes, errors.Join(b.sides[theirs].crashed(), b.sides[ours].crashed())
}

func (c Case) usesStreams() bool {
	return slices.ContainsFunc(c, func(s Step) bool { return s.usesStreams() })
}

func onBothSides[T any](do func(side int) T) (results [2]T) {
	var done sync.WaitGroup
	for side := range results {
		done.Go(func() { results[side] = do(side) })
	}
	done.Wait()
	return results
}

// failure returns a difference if a client or a barrier has failed on either side.
func failure(step int, errs [2]error) []Difference {
	if errs == [2]error{} {
		return nil
	}
	texts := [2]string{"works", "works"}
	for side, err := range errs {
		if err != nil {
			texts[side] = "fails: " + err.Error()
		}
	}
	return []Difference{{Kind: "client", Ref: texts[theirs], Own: texts[ours], Step: step}}
}

// playMessages has barriers only on servers with clients. In operator mode, the others need not load the accounts.
func (b *batch) playMessages(n *tenant) (result outcome) {
	var audiences [2]*audience
	for side, d := range b.sides {
		servers := d.topology.servers(func(server node) bool {
			return slices.ContainsFunc(n.steps, func(s Step) bool { return s.Server == server.name })
		})
		sync := &barrier{deployment: d, accounts: n.accounts, servers: servers, patience: spreadWithin}
		audiences[side] = &audience{tenant: n, barrier: sync, conns: map[string]*nats.Conn{}, pause: b.pause}
		defer sync.close()
		defer audiences[side].close()
	}
	p := &player{known: b.known}
	for i := range n.steps {
		var answers [2]any
		errs := onBothSides(func(side int) (err error) {
			answers[side], err = audiences[side].step(&n.steps[i])
			return err
		})
		if result.found = failure(i, errs); result.found == nil {
			result.found = p.judge(n.steps[:i+1], compare("messages", answers[theirs], answers[ours]))
		}
		if len(result.found) > 0 || p.apart {
			break
		}
	}
	result.compared = p.compared
	return result
}

// playStreams lets the streams and consumers of both sides become equal before each step that may depend on them,
// because nats-server acknowledges a message before all replicas and consumers have it.
func (b *batch) playStreams(n *tenant) outcome {
	p := &player{known: b.known, settle: replicatedWithin}
	var barriers [2]*barrier
	for side, d := range b.sides {
		barriers[side] = &barrier{deployment: d, accounts: n.accounts, servers: d.topology.allServers(), patience: spreadWithin}
		defer barriers[side].close()
	}
	last := &n.steps[len(n.steps)-1]
	if errs := onBothSides(func(side int) (err error) {
		if err = barriers[side].connect(); err == nil {
			p.heard[side], err = listen(barriers[side].client(last.User, last.Server))
		}
		return err
	}); errs != [2]error{} {
		return outcome{found: failure(len(n.steps)-1, errs)}
	}
	p.heard[theirs].replicated, p.heard[ours].replicated = true, true
	spread := false
	for i := range n.steps {
		s := &n.steps[i]
		if s.Verb == declare {
			continue
		}
		if !spread {
			if found := failure(i, onBothSides(func(side int) error { return barriers[side].awaitInterest() })); found != nil {
				return outcome{found, p.compared}
			}
		}
		spread = !strings.Contains(s.Subject, ".CREATE.") && !strings.Contains(s.Subject, ".UPDATE.") && !strings.Contains(s.Subject, ".DELETE.")
		for side := range p.conns {
			p.conns[side] = barriers[side].requester(s)
		}
		time.Sleep(b.pause)
		found := p.judge(n.steps[:i+1], n.relabel(p.step(s)))
		if s.User == copyist && p.created && len(found) == 0 {
			reached := onBothSides(func(side int) bool { return awaitOrigin(p.conns[side]) })
			p.apart = p.apart || !reached[theirs] // it may still get there in the middle of the next steps
		}
		if next := i + 1; len(found) == 0 && !p.apart && next < len(n.steps) && needsLook(s, &n.steps[next]) {
			p.created = false
			found = p.judge(n.steps[:next], n.relabel(p.settled()))
		}
		if len(found) > 0 || p.apart {
			return outcome{found, p.compared}
		}
	}
	return outcome{compared: p.compared}
}

// requester returns the client for a step with streams.
func (b *barrier) requester(s *Step) requester {
	r := b.deployment.requester(b.client(s.User, s.Server), replicatedWithin)
	if s.User == borrower {
		r.domain = importedDomain
	}
	if s.kind() == "STREAM.CREATE" { // it always gets an answer, but only after an election
		r.patience = spreadWithin
	}
	return r
}

// awaitOrigin reports whether the copyist's stream has reached its origin. Until then, the origin may drop messages that
// the other side copies.
func awaitOrigin(conn requester) (reached bool) {
	type origin struct {
		Active int64
		Error  any
	}
	await(time.Now().Add(conn.patience/4), func() bool {
		var info struct {
			Mirror  origin
			Sources []origin
		}
		reply, err := conn.RequestMsg(conn.addressed(nats.NewMsg("$JS.API.STREAM.INFO.M")), conn.patience)
		if err != nil || json.Unmarshal(reply.Data, &info) != nil {
			return false
		}
		o := append(info.Sources, info.Mirror)[0]
		reached = o.Active > 0 && o.Error == nil
		return reached || o.Error != nil
	})
	return reached
}

// needsLook reports whether the effects of a step have to be complete before the next one.
func needsLook(s, next *Step) bool {
	return s.Verb != look && next.Verb != look && (s.kind() != "publish" || next.kind() != "publish")
}

// relabel gives accounts the names that they have in the case.
func (n *tenant) relabel(found []Difference) []Difference {
	for i := range found {
		found[i].Ref, found[i].Own = n.labels.Replace(found[i].Ref), n.labels.Replace(found[i].Own)
	}
	return found
}
