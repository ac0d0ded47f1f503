package differ

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// audience is the clients of a case of messages, on the servers of one program.
type audience struct {
	tenant  *tenant
	barrier *barrier
	conns   map[string]*nats.Conn // by user and server
	pause   time.Duration         // before each barrier
	members []*member
	changed bool // subscriptions have changed since the last barrier
	sent    bool // messages have been published since then
	got     []string
}

// member is a subscription of an audience.
type member struct {
	*nats.Subscription
	step  Step
	conn  *nats.Conn
	inbox chan *nats.Msg
}

// inboxSize is far more than a subscriber gets between two barriers, including their markers.
const inboxSize = 2048

// answersMax is how often an answer may be answered in turn.
const answersMax = 6

// step returns what is compared after a step. Consecutive messages are on their way together.
func (a *audience) step(s *Step) (any, error) {
	sends := s.Verb == publish || s.Verb == demand
	switch {
	case s.Verb == declare:
		return nil, nil
	case sends && a.changed:
		a.changed = false
		time.Sleep(a.pause)
		if err := a.barrier.awaitInterest(); err != nil {
			return nil, err
		}
	case !sends && a.sent:
		a.sent = false
		if err := a.collect(); err != nil {
			return nil, err
		}
	}
	if s.Verb == gather {
		slices.Sort(a.got)
		arrived := make([]any, len(a.got))
		for i, text := range a.got {
			arrived[i] = text
		}
		a.got = nil
		return object{"arrived": arrived, "errors": a.lastErrors()}, nil
	}
	a.sent, a.changed = sends, !sends
	return nil, a.act(s)
}

func (a *audience) act(s *Step) (err error) {
	conn := a.conns[s.who()]
	if conn == nil {
		if conn, err = a.barrier.deployment.connect(a.tenant.user(s.User), s.Server); err != nil {
			return err
		}
		a.conns[s.who()] = conn
	}
	switch s.Verb {
	case subscribe:
		err = a.subscribe(conn, *s)
	case unsubscribe:
		err = a.unsubscribe(func(m *member) bool { return m.conn == conn && m.step.Subject == s.Subject })
	case disconnect:
		return a.disconnect(s)
	case publish:
		err = conn.PublishMsg(message(s))
	case demand:
		// No barrier follows the subscription: a client may expect its answer at once.
		m := message(s)
		m.Reply = "_INBOX." + strings.Fields(string(m.Data))[0]
		if err = a.subscribe(conn, Step{User: s.User, Server: s.Server, Subject: m.Reply}); err == nil {
			err = conn.PublishMsg(m)
		}
	}
	if err != nil {
		return err
	}
	return conn.FlushTimeout(a.barrier.patience)
}

func (a *audience) subscribe(conn *nats.Conn, s Step) error {
	inbox := make(chan *nats.Msg, inboxSize)
	sub, err := conn.ChanQueueSubscribe(s.Subject, s.Queue, inbox)
	a.members = append(a.members, &member{Subscription: sub, step: s, conn: conn, inbox: inbox})
	return err
}

func (a *audience) unsubscribe(match func(*member) bool) error {
	i := slices.IndexFunc(a.members, match)
	if i < 0 {
		return nil
	}
	defer func() { a.members = slices.Delete(a.members, i, i+1) }()
	return a.members[i].Unsubscribe()
}

// disconnect closes a client, and waits until its server has noticed.
func (a *audience) disconnect(s *Step) error {
	conn := a.conns[s.who()]
	id, err := conn.GetClientID()
	if err != nil {
		return err
	}
	conn.Close()
	delete(a.conns, s.who())
	a.members = slices.DeleteFunc(a.members, func(m *member) bool { return m.conn == conn })
	return a.barrier.deployment.awaitClosed(s.Server, id)
}

// collect receives messages, until no client has anything left to answer.
func (a *audience) collect() error {
	for range answersMax {
		time.Sleep(a.pause)
		if err := a.barrier.awaitMessages(); err != nil {
			return err
		}
		if err := a.flush(); err != nil {
			return err
		}
		answered := false
		for _, m := range a.members {
			answered = a.receive(m) || answered
		}
		if !answered {
			break
		}
		if err := a.flush(); err != nil {
			return err
		}
	}
	return nil
}

func (a *audience) flush() error {
	for who, conn := range a.conns {
		if err := conn.FlushTimeout(a.barrier.patience); err != nil {
			return fmt.Errorf("%s: %w", who, err)
		}
	}
	return nil
}

func (a *audience) receive(to *member) (answered bool) {
	for len(to.inbox) > 0 {
		m := <-to.inbox
		if m.Header.Get("Status") == "503" { // any subscription of the client that matches may get it
			a.got = append(a.got, to.step.who()+" has no responders for "+m.Subject)
			continue
		}
		if isMarker(m) || strings.HasPrefix(m.Subject, "$SYS.") {
			continue
		}
		header, _ := answer(&nats.Msg{Header: m.Header}).(object)["header"].(object)
		if header[requestInfo] != nil && a.barrier.deployment.topology.hasLeaves() {
			header[requestInfo] = requesterAccount(m)
		}
		text := fmt.Sprintf("%s got (%s) %s %s %v", a.label(to, m), m.Data, moments(m.Subject), moments(m.Reply), header)
		if text = a.tenant.labels.Replace(plain.Replace(text)); a.counts(to, m, text) {
			a.got = append(a.got, text)
		}
		if to.step.Answers && m.Reply != "" {
			answered = to.conn.Publish(m.Reply, fmt.Appendf(nil, "%s%s", answerPrefix, m.Data)) == nil
		}
	}
	return answered
}

const answerPrefix = "answer to "

// counts leaves out what is a matter of chance in nats-server. Across gateways, others than the requester get an answer
// only if its subscription is not recent. In a cluster of leaf nodes, several servers may pass an answer to the hub.
func (a *audience) counts(to *member, m *nats.Msg, text string) bool {
	t := a.barrier.deployment.topology
	switch {
	case !strings.HasPrefix(string(m.Data), answerPrefix):
		return true
	case t.gateways() != nil:
		return to.step.Subject == m.Subject
	case t.hasLeafCluster():
		return !slices.Contains(a.got, text)
	}
	return true
}

const requestInfo = "Nats-Request-Info"

// requesterAccount returns the part of a request's description that is the same behind a leaf node connection. Dunlin
// does not pass on the other side's claims; nats-server only corrects the account, and only if there is a reply subject.
func requesterAccount(m *nats.Msg) string {
	var who struct{ Acc string }
	if m.Reply == "" || json.Unmarshal([]byte(m.Header.Get(requestInfo)), &who) != nil {
		return "?"
	}
	return who.Acc
}

// plain makes the description of a message easier to read.
var plain = strings.NewReplacer(`"`, "", " map[]", "")

// label names a subscriber. Any member of a queue group may get a message, but within an account, those near the
// publisher come first.
func (a *audience) label(to *member, m *nats.Msg) string {
	s := &to.step
	if s.Queue == "" {
		return s.who() + " for " + s.Subject
	}
	t := a.barrier.deployment.topology
	var id, user, server string
	_, err := fmt.Sscanf(string(m.Data), "%s from %s on %s", &id, &user, &server)
	if err == nil && user[0] == s.User[0] && t.location(server) == t.location(s.Server) {
		return "a near member of " + s.User[:1] + "'s group"
	}
	return "a member of " + s.User[:1] + "'s group"
}

func (a *audience) lastErrors() any {
	errors := object{}
	for who, conn := range a.conns {
		if err := conn.LastError(); err != nil {
			errors[who] = moments(err.Error())
		}
	}
	return errors
}

func (a *audience) close() {
	for _, conn := range a.conns {
		conn.Close()
	}
}
