package differ

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"dunlin/conformance/target"

	"github.com/nats-io/nats.go"
)

// clients runs cases that begin with a configuration file.
type clients struct {
	binaries [2]target.Binary
	known    []*Deviation
	compared int
}

func (c *clients) hurry(bool) {}

func (c *clients) count() int { return c.compared }

// startsMax is how often a configuration is tried if only one server accepts it. nats-server reads accounts and
// exports in a random order, and whether it allows an import can depend on that.
const startsMax = 12

// play starts both servers and lets clients of their accounts exchange messages.
func (c *clients) play(steps Case) (found []Difference, err error) {
	for range startsMax {
		found, err = c.playOnce(steps)
		if len(found) == 0 || !refusedImport.MatchString(found[0].String()) {
			break
		}
	}
	return found, err
}

var refusedImport = regexp.MustCompile(`forms a cycle|leads in a circle|import not authorized`)

func (c *clients) playOnce(steps Case) ([]Difference, error) {
	if len(steps) == 0 || steps[0].Verb != serve {
		return nil, nil
	}
	var sites [2]*site
	var errs [2]error
	var starting sync.WaitGroup
	for side, binary := range c.binaries {
		starting.Go(func() { sites[side], errs[side] = open(binary, string(steps[0].payload())) })
	}
	starting.Wait()
	for _, s := range sites {
		if s != nil {
			defer s.close()
		}
	}
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	for i := range steps {
		var answers [2]any
		var done sync.WaitGroup
		for side, s := range sites {
			done.Go(func() { answers[side] = s.step(&steps[i], i) })
		}
		done.Wait()
		if sites[theirs].server == nil && sites[ours].server == nil {
			c.compared++
			return nil, nil // each server has its own wording for the reason
		}
		found := compare(steps[i].kind(), answers[theirs], answers[ours])
		fresh := slices.DeleteFunc(slices.Clone(found), func(d Difference) bool { return known(c.known, d) != nil })
		if len(fresh) > 0 && !explained(c.known, steps[:i+1], found) {
			fresh[0].Step = i
			return fresh, nil
		}
		if len(found) > 0 {
			return nil, nil // this one is known, and the following ones may have the same cause
		}
		c.compared++
	}
	return nil, nil
}

// site is one server with its clients.
type site struct {
	server *target.Server // nil if it refused the configuration
	log    string         // the reason
	dir    string
	conns  map[string]*nats.Conn
	subs   []*listener
}

type listener struct {
	*nats.Subscription
	label   string
	conn    *nats.Conn
	answers bool
}

func open(binary target.Binary, config string) (*site, error) {
	dir, err := os.MkdirTemp("", "differ")
	if err != nil {
		return nil, fmt.Errorf("folder of a server: %w", err)
	}
	s := &site{dir: dir, conns: map[string]*nats.Conn{}}
	port, err := target.FreePort()
	if err != nil {
		return s, err
	}
	text := fmt.Sprintf("{\"listen\": \"127.0.0.1:%d\", \"server_name\": \"S\", %s\n", port, strings.TrimPrefix(config, "{"))
	s.server, err = binary.Start(context.Background(), target.Config{Dir: dir, Text: text, Port: port})
	if errors.Is(err, target.ErrEnded) {
		_, why, _ := strings.Cut(err.Error(), "its log:\n")
		s.server, s.log, err = nil, strings.TrimSpace(strings.ReplaceAll(why, dir, "")), nil
	}
	return s, err
}

func (s *site) close() {
	for _, conn := range s.conns {
		conn.Close()
	}
	if s.server != nil {
		s.server.Kill()
	}
	_ = os.RemoveAll(filepath.Clean(s.dir)) // the folder is temporary
}

func (s *site) step(step *Step, number int) any {
	if step.Verb == serve {
		if s.server == nil {
			return object{"none": "refuses: " + s.log}
		}
		return object{}
	}
	conn, err := s.client(step.User)
	if err != nil {
		return object{"none": "lets no client in"}
	}
	switch step.Verb {
	case subscribe:
		err = s.listen(conn, step, fmt.Sprint(number))
	case publish:
		err = conn.PublishMsg(message(step))
	case demand:
		m := message(step)
		m.Reply = fmt.Sprintf("_INBOX.%d", number)
		if err = s.listen(conn, &Step{Subject: m.Reply}, "inbox"); err == nil {
			err = conn.PublishMsg(m)
		}
	}
	if err != nil { // it was closed a moment later
		return object{"none": "lets no client in"}
	}
	return object{"arrived": s.collect(), "errors": s.errors()}
}

func (s *site) client(user string) (*nats.Conn, error) {
	if conn := s.conns[user]; conn != nil {
		return conn, nil
	}
	conn, err := nats.Connect(fmt.Sprintf("nats://%s:p@127.0.0.1:%d", user, s.server.Port), nats.NoReconnect(),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err == nil {
		s.conns[user] = conn
	}
	return conn, err
}

func (s *site) listen(conn *nats.Conn, step *Step, label string) error {
	sub, err := conn.QueueSubscribeSync(step.Subject, step.Queue)
	if step.Queue != "" {
		label = "queue " + step.Queue // any member may get a message
	}
	s.subs = append(s.subs, &listener{Subscription: sub, label: label, conn: conn, answers: step.Answers})
	return err
}

// collect returns all messages that arrive, until no client has anything left to answer. Once a client has its PONG, it
// has everything that was published before its PING.
func (s *site) collect() []any {
	var got []string
	for range 6 {
		for range 2 {
			for _, conn := range s.conns {
				_ = conn.Flush() // a closed connection appears among the errors
			}
		}
		answered := false
		for _, l := range s.subs {
			for n, _, err := l.Pending(); n > 0 && err == nil; n, _, err = l.Pending() {
				m, err := l.NextMsg(answerWithin)
				if err != nil {
					break
				}
				if strings.HasPrefix(m.Subject, "$SYS.") && m.Subject != refusedLogin {
					continue // each server sends the events of the system account at its own times
				}
				got = append(got, describe(l.label, m))
				if l.answers && m.Reply != "" {
					answered = l.conn.Publish(m.Reply, []byte("answer")) == nil
				}
			}
		}
		if !answered {
			break
		}
	}
	slices.Sort(got)
	list := []any{}
	for _, text := range got {
		list = append(list, text)
	}
	return list
}

func (s *site) errors() any {
	o := object{}
	for user, conn := range s.conns {
		if err := conn.LastError(); err != nil {
			o[user] = moments(err.Error())
		}
	}
	return o
}

const refusedLogin = "$SYS.ACCOUNT.CLIENT.AUTH.ERR"

// describe returns a received message in the form in which it is compared. Of an event about a refused login, only the
// client and the reason count: the rest describes the server.
func describe(label string, m *nats.Msg) string {
	a := answer(m).(object)
	if event, ok := a["body"].(object); ok && m.Subject == refusedLogin {
		client, _ := event["client"].(object)
		return fmt.Sprintf("%s: %s %v %v %v", label, m.Subject, client["acc"], client["user"], event["reason"])
	}
	return fmt.Sprintf("%s: %s %s %s %q", label, moments(m.Subject), moments(m.Reply), show(a), m.Data)
}
