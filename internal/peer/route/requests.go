package route

import (
	"bytes"
	"maps"
	"sync/atomic"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// When the leader of a stream dies, only the clients' own servers know which requests it will never answer. So a
// connection lists the recent requests that it has sent, and the subjects of the messages that it has received. Adding
// to these lists takes no lookup and no further lock; they are compared only when the connection ends.
//
// Each list has two halves, and the older one is reused when the newer one is full. A request that is no longer listed,
// or whose answer may no longer be, is left to its client's timeout.
const (
	requestsMax     = 4096
	requestBytesMax = 512 << 10
	partMax         = 1024 // the size of the largest header or payload that is kept
	answersMax      = 16 << 10
	requestAge      = int64(5 * time.Second) // clients have given up after that
	pullsMax        = 8192
)

// traffic is what a connection remembers of both directions.
type traffic struct {
	requests requests
	answers  answers
}

// requests are what a connection has sent. The queue's lock guards them.
type requests struct {
	newer, older requestList
	lastAt       atomic.Int64 // about when the last one was sent; the reader reads it

	// Pulls wait for much longer, and have many answers. They are kept by their reply subject.
	pulls, olderPulls map[string]*pull
	sweepAt           int // the number of pulls at which those of departed clients are removed
}

type requestList struct {
	list []request
	text []byte
}

// request is followed in the text by the next one.
type request struct {
	account                         *account.Account
	at                              int64
	subject, reply, header, payload uint32 // lengths
	partial                         bool
}

type pull struct {
	account *account.Account
	subject string
	// first is the body of the first request. A client that consumes continuously asks for its whole buffer in it.
	first []byte
	last  []byte
	at    int64 // of the last request
}

var streamsPrefix, pullVerb = []byte("$JS."), []byte(".CONSUMER.MSG.NEXT.")

// add lists a message with a reply subject.
func (rs *requests) add(acc *account.Account, m *wire.Msg, now int64) {
	if bytes.HasPrefix(m.Reply, streamsPrefix) { // a consumer's delivery
		return
	}
	header, payload, partial := m.Body[:m.Header], m.Body[m.Header:], false
	if len(header) > partMax {
		header, partial = nil, true
	}
	call := bytes.HasPrefix(m.Subject, streamsPrefix)
	if !call || len(payload) > partMax {
		payload, partial = nil, true
	}
	if call && bytes.Contains(m.Subject, pullVerb) {
		rs.addPull(acc, m, payload, now)
		return
	}
	if len(rs.newer.list) == requestsMax || len(rs.newer.text) > requestBytesMax {
		rs.newer, rs.older = requestList{rs.older.list[:0], rs.older.text[:0]}, rs.newer
	}
	l := &rs.newer
	l.list = append(l.list, request{acc, now, uint32(len(m.Subject)), uint32(len(m.Reply)), uint32(len(header)), uint32(len(payload)), partial})
	l.text = append(append(append(append(l.text, m.Subject...), m.Reply...), header...), payload...)
	if now-rs.lastAt.Load() > int64(time.Second) {
		rs.lastAt.Store(now)
	}
}

func (rs *requests) addPull(acc *account.Account, m *wire.Msg, body []byte, now int64) {
	p := rs.pulls[string(m.Reply)]
	if p == nil || p.account != acc || p.subject != string(m.Subject) {
		if len(rs.pulls) >= rs.sweepAt {
			rs.sweep()
		}
		if p = rs.olderPulls[string(m.Reply)]; p == nil || p.account != acc || p.subject != string(m.Subject) {
			p = &pull{account: acc, subject: string(m.Subject), first: bytes.Clone(body)}
		}
		rs.pulls[string(m.Reply)] = p
	}
	p.last, p.at = append(p.last[:0], body...), now
}

// sweep makes room for more pulls.
func (rs *requests) sweep() {
	var r sublist.Result
	maps.DeleteFunc(rs.pulls, func(reply string, p *pull) bool {
		p.account.Subs.Match([]byte(reply), &r)
		return r.Empty()
	})
	if rs.pulls == nil || len(rs.pulls) > pullsMax/2 {
		rs.pulls, rs.olderPulls = map[string]*pull{}, rs.pulls
	}
	rs.sweepAt = 2*len(rs.pulls) + 64
}

// waits reports whether the last request may still be waiting for messages.
func (p *pull) waits(now int64) bool {
	q, err := jsapi.ParsePull(p.last)
	return err == nil && (q.Expires == 0 && !q.NoWait || now-p.at < max(int64(q.Expires), int64(time.Second)))
}

// answers are the hashes of the subjects that a connection has received. They belong to the reader.
type answers struct {
	newer, older []uint64
	olderUntil   int64 // when the older half became full
	since        int64 // all answers after this time are listed
}

func (as *answers) add(subj []byte, now int64) {
	if len(as.newer) == answersMax {
		*as = answers{newer: as.older[:0], older: as.newer, olderUntil: now, since: as.olderUntil}
	}
	as.newer = append(as.newer, sublist.Hash(subj))
}

// unanswered returns the requests that are still waiting, by account.
func (rs *requests) unanswered(as *answers, now int64) map[*account.Account][]account.Request {
	answered := make(map[uint64]bool, len(as.newer)+len(as.older))
	for _, half := range [...][]uint64{as.older, as.newer} {
		for _, hash := range half {
			answered[hash] = true
		}
	}
	lost := map[*account.Account][]account.Request{}
	for _, l := range [...]requestList{rs.older, rs.newer} {
		next := func(n uint32) (part []byte) {
			part, l.text = l.text[:n:n], l.text[n:]
			return part
		}
		for _, r := range l.list {
			subj, reply, header, payload := next(r.subject), next(r.reply), next(r.header), next(r.payload)
			if r.at > max(as.since, now-requestAge) && !answered[sublist.Hash(reply)] {
				lost[r.account] = append(lost[r.account], account.Request{Subject: string(subj), Reply: string(reply), Header: header, Payload: payload, Partial: r.partial})
			}
		}
	}
	pulls := map[string]*pull{}
	maps.Copy(pulls, rs.olderPulls)
	maps.Copy(pulls, rs.pulls)
	for reply, p := range pulls {
		if p.waits(now) {
			lost[p.account] = append(lost[p.account], account.Request{Subject: p.subject, Reply: reply, Payload: p.first})
		}
	}
	return lost
}

// noteRequest lists a message that is being sent, if it is a request that a standby may have to answer. The answer to a
// request from another cluster has a different subject. The caller holds the queue's lock.
func (l *Link) noteRequest(c *Conn, m *wire.Msg, b *sublist.Batch) {
	if acc := l.owner.Load(); acc != nil && len(b.Via) == 0 && acc.Standby() != nil {
		c.requests.add(acc, m, b.Now)
	}
}

// noteAnswer lists a message that has arrived, if it may answer a listed request.
func (c *Conn) noteAnswer(m *wire.Msg) {
	if len(m.Reply) == 0 && c.traffic != nil && c.Now()-c.requests.lastAt.Load() < 2*requestAge {
		c.answers.add(m.Subject, c.Now())
	}
}

// forgetInterest removes the other server's interest after the connection has ended, and then passes the unanswered
// requests to the standbys of their accounts.
func (c *Conn) forgetInterest() {
	if c.traffic == nil {
		c.Forget()
		return
	}
	c.Lock()
	sent := &requests{newer: c.requests.newer, older: c.requests.older, pulls: c.requests.pulls, olderPulls: c.requests.olderPulls}
	c.requests.newer, c.requests.older, c.requests.pulls, c.requests.olderPulls, c.requests.sweepAt = requestList{}, requestList{}, nil, nil, 0
	c.Unlock()
	lost, led := sent.unanswered(&c.answers, time.Now().UnixNano()), streamSet{}
	if len(lost) > 0 {
		for _, s := range c.ledStreams() {
			if !c.silence.replaced()[s.account][s.name] {
				led.add(s.account, s.name)
			}
		}
	}
	c.Forget()
	for acc, list := range lost {
		if standby := acc.Standby(); standby != nil {
			standby.Lost(list, led[acc.Name])
		}
	}
}
