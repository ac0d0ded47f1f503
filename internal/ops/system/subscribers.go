package system

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"

	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// countWait is how long other servers have to report their number of subscribers.
const countWait = 500 * time.Millisecond

// inboxes are the subjects at which answers of other servers are expected.
type inboxes struct {
	mu      sync.Mutex
	last    uint64
	waiting map[string]chan []byte
}

// openInboxes subscribes to the answers that ask waits for. New calls it, because connections to other servers are up
// before Start, and an account that they name may have to be looked up.
func (s *System) openInboxes() {
	s.inboxes.waiting = make(map[string]chan []byte)
	s.events.Subscribe("$SYS._INBOX."+s.id+".*", "", func(m *local.Msg) {
		s.inboxes.mu.Lock()
		to := s.inboxes.waiting[m.Subject]
		s.inboxes.mu.Unlock()
		if to != nil {
			select {
			case to <- bytes.Clone(m.Payload):
			default: // more answers than there is room for
			}
		}
	})
}

// serveSubscribers subscribes to the requests that count the subscribers of a subject: one for people, for which this
// server asks all servers, and the one that it sends to them.
func (s *System) serveSubscribers() {
	s.long.Subscribe("$SYS.REQ.ACCOUNT.NSUBS", "", s.countHere)
	s.slow.SubscribeHere("$SYS.DEBUG.SUBSCRIBERS", s.countAll)
}

// countHere answers another server.
func (s *System) countHere(m *local.Msg) {
	var ask sysapi.SubsRequest
	if m.Reply == "" || json.Unmarshal(m.Payload, &ask) != nil {
		return
	}
	acc := s.Host.Account(ask.Account)
	if ask.Account == "" || acc == nil || acc.Connections() == 0 {
		if ask.Always {
			m.Respond(nil, []byte("0"))
		}
		return
	}
	m.Respond(nil, strconv.AppendInt(nil, s.count(&ask), 10))
}

// count is how many subscriptions clients have here to the subject of ask or, if it is a pattern, to subjects that
// match it.
func (s *System) count(ask *sysapi.SubsRequest) (n int64) {
	fits := subject.Covers[string, string]
	if subject.IsLiteral(ask.Subject) {
		fits = subject.Matches[string, string]
	}
	for batch := range s.Source.Subscriptions(ask.Account) {
		for i := range batch {
			if fits(ask.Subject, batch[i].Subject) && (ask.Queue == nil || string(ask.Queue) == batch[i].Queue) {
				n++
			}
		}
	}
	return n
}

// countAll counts on all servers. The request contains a subject, and the name of a queue group if only its members
// count. A request from another account is about that account.
func (s *System) countAll(m *local.Msg) {
	if m.Reply == "" {
		return
	}
	ask := sysapi.SubsRequest{Account: s.Account.Name, Always: true}
	if from := wire.Field(m.Header, broker.RequestInfo); from != nil {
		var who sysapi.ClientInfo
		if json.Unmarshal(from, &who) != nil || who.Account == "" {
			return
		}
		ask.Account = who.Account
	}
	words := bytes.Fields(m.Payload)
	if len(words) == 0 || !subject.Valid(words[0]) {
		s.fail(m, 400, nil, errors.New("the request is not a subject, with or without the name of a queue group behind it"))
		return
	}
	if ask.Subject = string(words[0]); len(words) > 1 {
		ask.Queue = words[1]
	}
	total := s.count(&ask) + s.countElsewhere(&ask)
	m.Respond(nil, strconv.AppendInt(nil, total, 10))
}

// countElsewhere asks the other servers.
func (s *System) countElsewhere(ask *sysapi.SubsRequest) (total int64) {
	others := s.Servers() - 1
	if others == 0 {
		return 0
	}
	text, err := json.Marshal(ask)
	if err != nil { // cannot happen: all fields are plain
		return 0
	}
	ctx, cancel := context.WithTimeout(s.Group.Context(), countWait)
	defer cancel()
	s.ask(ctx, s.long, "$SYS.REQ.ACCOUNT.NSUBS", text, others, func(answer []byte) bool { // this server does not receive its own request
		n, err := strconv.ParseInt(string(answer), 10, 64)
		if err == nil {
			total += n
			others--
		}
		return others > 0
	})
	return total
}

// ask sends a request to the other servers, and calls take with their answers, until that returns false or ctx ends.
// room is how many answers may wait.
func (s *System) ask(ctx context.Context, by *local.Client, subj string, payload []byte, room int, take func(answer []byte) bool) {
	in := &s.inboxes
	answers := make(chan []byte, room)
	in.mu.Lock()
	in.last++
	inbox := strings.Join([]string{"$SYS._INBOX", s.id, strconv.FormatUint(in.last, 10)}, ".")
	in.waiting[inbox] = answers
	in.mu.Unlock()
	defer func() {
		in.mu.Lock()
		delete(in.waiting, inbox)
		in.mu.Unlock()
	}()
	by.Request(subj, inbox, nil, payload)
	for {
		select {
		case answer := <-answers:
			if !take(answer) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}
