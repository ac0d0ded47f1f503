package differ

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// marker begins the subjects of barriers. They have so many tokens that only ">" matches them.
const marker = "_BARRIER"

// barrier waits until what clients have sent has reached other servers. It has a client for each account on each
// server, and these send markers to each other. Servers keep the order of an account's messages and subscriptions, so
// whatever a server had sent before a marker has arrived when the marker does.
type barrier struct {
	deployment *deployment
	accounts   []*account
	servers    []string
	patience   time.Duration
	posts      []*post
	arrivals   chan *nats.Msg
	generation int // of the subscriptions
	round      int
}

// post is the client of a barrier for one account and server.
type post struct {
	account *account
	server  string
	conn    *nats.Conn
	sub     *nats.Subscription
}

// awaitInterest waits until the servers know each other's subscriptions. Gateways announce these on other connections
// than those that carry messages, so the posts subscribe again, and repeat their markers until these get through. They
// use a queue group, because a client that subscribes to ">" would attract other markers too early.
func (b *barrier) awaitInterest() error {
	if err := b.connect(); err != nil {
		return err
	}
	b.generation++
	for i, p := range b.posts {
		if p.sub != nil {
			_ = p.sub.Unsubscribe() // fails only if the next call does
		}
		var err error
		if p.sub, err = p.conn.ChanQueueSubscribe(b.subject(i), marker, b.arrivals); err != nil {
			return fmt.Errorf("subscribe on %s: %w", p.server, err)
		}
	}
	for _, p := range b.posts {
		if err := p.conn.FlushTimeout(b.patience); err != nil {
			return fmt.Errorf("subscribe on %s: %w", p.server, err)
		}
	}
	return b.awaitMessages()
}

// awaitMessages waits for all messages that are on their way. Those that an import takes into another account may need
// another round.
func (b *barrier) awaitMessages() error {
	if b.generation == 0 {
		return b.awaitInterest()
	}
	for range b.accounts {
		if err := b.exchange(); err != nil {
			return err
		}
	}
	return nil
}

func (b *barrier) connect() error {
	if b.posts != nil {
		return nil
	}
	b.arrivals = make(chan *nats.Msg, 4096) // a marker that does not fit is repeated
	for _, a := range b.accounts {
		for _, server := range b.servers {
			conn, err := b.deployment.connect(a.users[freeUser], server)
			if err != nil {
				return err
			}
			b.posts = append(b.posts, &post{account: a, server: server, conn: conn})
		}
	}
	return nil
}

// client returns the connection of a post, for steps with streams.
func (b *barrier) client(account, server string) *nats.Conn {
	return b.posts[slices.IndexFunc(b.posts, func(p *post) bool { return p.account.label == account && p.server == server })].conn
}

func (b *barrier) subject(post int) string {
	return fmt.Sprintf("%s.generation.%d.post.%d", marker, b.generation, post)
}

// exchange sends a marker from each post to the others of its account, and waits for all of them.
func (b *barrier) exchange() error {
	type path struct{ from, to int }
	b.round++
	missing := map[string]path{}
	for from, p := range b.posts {
		for to, q := range b.posts {
			if p != q && p.account == q.account {
				missing[fmt.Sprint(b.round, from, to)] = path{from, to}
			}
		}
	}
	end := time.Now().Add(b.patience)
	for pause := 25 * time.Millisecond; len(missing) > 0; pause = min(2*pause, 400*time.Millisecond) {
		for id, p := range missing {
			from := b.posts[p.from]
			if err := from.conn.Publish(b.subject(p.to), []byte(id)); err != nil || time.Now().After(end) {
				return fmt.Errorf("in account %s, messages from %s do not reach %s", from.account.label, from.server, b.posts[p.to].server)
			}
		}
		for again := time.After(pause); again != nil && len(missing) > 0; {
			select {
			case m := <-b.arrivals:
				delete(missing, string(m.Data))
			case <-again:
				again = nil
			}
		}
	}
	return nil
}

func (b *barrier) close() {
	for _, p := range b.posts {
		p.conn.Close()
	}
}

// isMarker reports whether a barrier has published a message. Imports may have changed its subject.
func isMarker(m *nats.Msg) bool {
	round, _, _ := strings.Cut(string(m.Data), " ")
	_, err := strconv.Atoi(round)
	return err == nil
}
