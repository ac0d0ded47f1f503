package differ

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	answerWithin  = time.Second     // after that, there is none
	settleWithin  = 2 * time.Second // for mirrors, sources and timers to finish
	hurriedWithin = 300 * time.Millisecond
	partsTries    = 200 // random selections of the parts of a request with more than two mistakes
)

// player runs cases on both servers, one after the other.
type player struct {
	conns    [2]requester
	pulled   [2][]*nats.Msg
	heard    [2]*heard
	known    []*Deviation
	settle   time.Duration
	apart    bool // the servers have done different things
	created  bool // the last step has created a stream
	compared int  // identical responses
}

// requester is a client, and how long it waits for an answer.
type requester struct {
	*nats.Conn
	patience time.Duration
	domain   string // if set, API requests name it
}

// direct returns the requester for a client of a single server.
func direct(conn *nats.Conn) requester { return requester{Conn: conn, patience: answerWithin} }

func (r requester) addressed(m *nats.Msg) *nats.Msg {
	rest, isAPI := strings.CutPrefix(m.Subject, "$JS.API.")
	if !isAPI || r.domain == "" {
		return m
	}
	return &nats.Msg{Subject: "$JS." + r.domain + ".API." + rest, Reply: m.Reply, Header: m.Header, Data: m.Data}
}

// hurry shortens the waits while searching for a smaller case. The result is then repeated with normal waits.
func (p *player) hurry(on bool) {
	if p.settle = settleWithin; on {
		p.settle = hurriedWithin
	}
}

func (p *player) count() int { return p.compared }

// play runs a case until the servers differ in an unknown way. A stream with no_ack hides that only one server has
// accepted a message, so such a case is repeated with acknowledgements, to see whether a known difference is the cause.
func (p *player) play(c Case) ([]Difference, error) {
	found, err := p.playOnce(c)
	acknowledged, changed := withAcks(c)
	if err != nil || len(found) == 0 || !changed {
		return found, err
	}
	if _, err := p.playOnce(acknowledged); err != nil || p.apart {
		return nil, err
	}
	return found, nil
}

// withAcks returns the case without no_ack in its streams.
func withAcks(c Case) (_ Case, changed bool) {
	c = slices.Clone(c)
	for i, s := range c {
		if body, ok := s.Body.(object); ok && body["no_ack"] == true {
			c[i], changed = s.without([]string{"body", "no_ack"}), true
		}
	}
	return c, changed
}

func (p *player) playOnce(c Case) ([]Difference, error) {
	if err := p.clean(); err != nil {
		return nil, err
	}
	for i := range c {
		if fresh := p.judge(c[:i+1], p.step(&c[i])); len(fresh) > 0 || p.apart {
			return fresh, nil
		}
	}
	return nil, nil
}

// judge returns those differences of the last step that are not known. It sets apart if the servers are in different
// states from here on.
func (p *player) judge(steps Case, found []Difference) []Difference {
	last := len(steps) - 1
	fresh, apart := p.sift(found)
	if len(fresh) > 0 && explained(p.known, steps, found) {
		fresh, apart = nil, true
	}
	if len(fresh) > 0 {
		fresh[0].Step = last
		return fresh
	}
	if p.apart = p.apart || apart || p.created && copiedBy(steps[:last], &steps[last]); !p.apart {
		p.compared++
	}
	return nil
}

// copiedBy reports whether earlier steps ask for a mirror or source of the stream that create names. Each server then
// finds the new stream at its next attempt, which is at a different time.
func copiedBy(earlier Case, create *Step) bool {
	name := create.Subject[strings.LastIndexByte(create.Subject, '.')+1:]
	return slices.ContainsFunc(earlier, func(s Step) bool {
		config, _ := s.Body.(object)
		sources, _ := config["sources"].([]any)
		return slices.ContainsFunc(append(slices.Clip(sources), config["mirror"]), func(source any) bool {
			o, _ := source.(object)
			return o["name"] == name
		})
	})
}

// sift removes known differences. apart means that only one of the servers has carried out the request.
func (p *player) sift(found []Difference) (fresh []Difference, apart bool) {
	for _, d := range found {
		if known(p.known, d) == nil {
			fresh = append(fresh, d)
		} else if d.refuses() {
			apart = true
		}
	}
	return fresh, apart
}

// both does the same on both servers at the same time.
func (p *player) both(do func(side int, conn requester) any) (ref, own any) {
	var results [2]any
	var done sync.WaitGroup
	for side, conn := range p.conns {
		done.Go(func() { results[side] = do(side, conn) })
	}
	done.Wait()
	return results[theirs], results[ours]
}

func (p *player) step(s *Step) []Difference {
	p.created = false
	if s.Verb == look {
		time.Sleep(time.Duration(s.Batch) * time.Millisecond)
		return p.settled()
	}
	ref, own := p.both(func(side int, conn requester) any {
		switch s.Verb {
		case pull:
			return p.pull(side, conn, s)
		case ack:
			if len(p.pulled[side]) == 0 {
				return nil
			}
			m := p.pulled[side][s.Nth%len(p.pulled[side])]
			return request(conn, &nats.Msg{Subject: m.Reply, Data: s.payload()})
		}
		return request(conn, message(s))
	})
	for _, v := range []any{ref, own} {
		// A new stream may or may not have contacted its sources yet.
		reply, _ := v.(object)
		if body, ok := reply["body"].(object); ok && body["config"] != nil {
			delete(body, "mirror")
			delete(body, "sources")
			p.created = s.kind() == "STREAM.CREATE"
			if s.kind() == "STREAM.UPDATE" { // replicas may still be coming and going
				delete(body, "cluster")
			}
		}
	}
	found := compare(s.kind(), ref, own)
	if p.otherMistake(s, found) {
		p.apart = true // the attempts may have changed something
		return nil
	}
	return found
}

// otherMistake reports whether both servers refuse a request with several mistakes but report different ones. To find
// out, it removes parts of the request until both report the same mistake.
func (p *player) otherMistake(s *Step, found []Difference) bool {
	if len(found) != 1 || !found[0].refused() || s.Verb != ask || known(p.known, found[0]) != nil {
		return false
	}
	parts := s.parts()
	for i, path := range parts {
		less := s.without(path)
		if p.agreed(&less, found[0]) {
			return true
		}
		for _, other := range parts[i+1:] {
			if len(path) > 2 || len(other) > 2 {
				continue // two complete fields
			}
			if fewer := less.without(other); p.agreed(&fewer, found[0]) {
				return true
			}
		}
	}
	random := rand.New(rand.NewPCG(1, 1))
	for range partsTries {
		less := *s
		for _, path := range parts {
			if random.IntN(4) == 0 {
				less = less.without(path)
			}
		}
		if p.agreed(&less, found[0]) {
			return true
		}
	}
	return false
}

// agreed reports whether both refuse the request for a reason that one of them gave before.
func (p *player) agreed(s *Step, before Difference) bool {
	ref, own := p.both(func(_ int, conn requester) any { return request(conn, message(s)) })
	text := refusal(ref)
	return text == refusal(own) && (text == before.Ref || text == before.Own)
}

func message(s *Step) *nats.Msg {
	m := &nats.Msg{Subject: s.Subject, Data: s.payload()}
	if len(s.Header) > 0 {
		m.Header = nats.Header{}
		for key, value := range s.Header {
			m.Header[key] = []string{value}
		}
	}
	return m
}

func request(conn requester, m *nats.Msg) any {
	reply, err := conn.RequestMsg(conn.addressed(m), conn.patience)
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return object{"none": "has no responders"}
	case errors.Is(err, nats.ErrTimeout):
		return object{"none": "does not answer"}
	case err != nil:
		return object{"none": "fails: " + err.Error()}
	}
	return answer(reply)
}

// pull returns the messages that a consumer sends, and the final status.
func (p *player) pull(side int, conn requester, s *Step) any {
	inbox := conn.NewInbox()
	sub, err := conn.SubscribeSync(inbox)
	if err != nil {
		return object{"none": "fails: " + err.Error()}
	}
	defer func() { _ = sub.Unsubscribe() }() // the connection may be closed
	m := message(s)
	m.Reply = inbox
	if err := conn.PublishMsg(conn.addressed(m)); err != nil {
		return object{"none": "fails: " + err.Error()}
	}
	var got []any
	end := time.Now().Add(conn.patience)
	for count := 0; count < s.Batch; {
		m, err := sub.NextMsg(time.Until(end))
		if err != nil {
			got = append(got, err.Error())
			break
		}
		a := answer(m).(object)
		if m.Reply == "" {
			got = append(got, a)
			break // a status
		}
		a["reply"], a["subject"] = moments(m.Reply), m.Subject
		got = append(got, a)
		p.pulled[side] = append(p.pulled[side], m)
		count++
	}
	return object{"messages": got}
}

// settled compares everything that is stored, until it is equal or the time has run out.
func (p *player) settled() []Difference {
	end := time.Now().Add(p.settle)
	for pause := 5 * time.Millisecond; ; pause *= 2 {
		ref, own := p.both(func(side int, conn requester) any {
			all := stored(conn)
			all["arrived"] = p.heard[side].list()
			return all
		})
		found := compare("look", ref, own)
		if fresh, _ := p.sift(found); len(fresh) == 0 || time.Now().After(end) {
			return found
		}
		time.Sleep(pause)
	}
}

// stored returns all streams, messages and consumers of an account.
func stored(conn requester) object {
	all := object{}
	for _, name := range streams(conn) {
		info := request(conn, &nats.Msg{Subject: "$JS.API.STREAM.INFO." + name, Data: []byte(`{"deleted_details":true,"subjects_filter":">"}`)})
		all[name] = info
		all[name+" consumers"] = request(conn, &nats.Msg{Subject: "$JS.API.CONSUMER.LIST." + name})
		first, last := bounds(info)
		for seq := first; seq <= last && seq < first+seenMax; seq++ {
			all[fmt.Sprintf("%s %d", name, seq)] = request(conn, &nats.Msg{Subject: "$JS.API.STREAM.MSG.GET." + name, Data: fmt.Appendf(nil, `{"seq":%d}`, seq)})
		}
	}
	return all
}

// seenMax is how many messages of a stream are compared.
const seenMax = 40

func bounds(info any) (first, last uint64) {
	body, _ := info.(object)["body"].(object)
	state, _ := body["state"].(object)
	from, _ := state["first_seq"].(float64)
	to, _ := state["last_seq"].(float64)
	return max(1, uint64(from)), uint64(to)
}

func streams(conn requester) []string {
	reply, err := conn.RequestMsg(conn.addressed(nats.NewMsg("$JS.API.STREAM.NAMES")), conn.patience)
	if err != nil {
		return nil
	}
	var list struct{ Streams []string }
	if err := json.Unmarshal(reply.Data, &list); err != nil {
		return nil
	}
	return list.Streams
}

// clean deletes what the last case has left behind.
func (p *player) clean() error {
	p.pulled, p.apart = [2][]*nats.Msg{}, false
	for side, conn := range p.conns {
		if p.heard[side] == nil {
			var err error
			if p.heard[side], err = listen(conn.Conn); err != nil {
				return err
			}
		}
		for range 3 {
			for _, name := range streams(conn) {
				if _, err := conn.Request("$JS.API.STREAM.DELETE."+name, nil, answerWithin); err != nil {
					return fmt.Errorf("%s: delete stream %s: %w", sideNames[side], name, err)
				}
			}
		}
		if left := streams(conn); len(left) > 0 {
			return fmt.Errorf("%s: streams %q cannot be deleted", sideNames[side], left)
		}
		p.heard[side].list()
		p.heard[side].got = nil
	}
	return nil
}
