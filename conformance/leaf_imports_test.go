package conformance

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// importing returns accounts in which APP imports a stream of NEWS behind the prefix "in". Everybody without a login,
// including leaf nodes, belongs to APP.
func importing(subject string) string {
	return fmt.Sprintf(`no_auth_user: app, accounts {
		NEWS { users: [{user: news, password: news}], exports: [{stream: %[1]q}] }
		APP { users: [{user: app, password: app}], imports: [{stream: {account: NEWS, subject: %[1]q}, prefix: in}] }
	}`, subject)
}

// What an account imports on one side of a leaf node connection reaches its subscribers on the other side once, and a
// queue group there. The interest ends with the subscriptions.
func TestLeafImports(t *testing.T) {
	over(t, edges(), func(t *testing.T, kinds composition) {
		e := serveEdgeAs(t, kinds, setup{node: importing("down.>")}, importing("up.>"), "account: APP")
		hub := len(e.nodes) - len(e.leaves)
		for i := range e.nodes {
			subject, receiver := fmt.Sprint("down.", i), hub
			if i >= hub {
				subject, receiver = fmt.Sprint("up.", i), 0
			}
			from, to := e.dial(i, nats.UserInfo("news", "news")), e.dial(receiver)
			plain, group := newLedger(), newLedger()
			subscribe := func(subject, queue string, take nats.MsgHandler) *nats.Subscription {
				sub, err := to.QueueSubscribe("in."+subject, queue, take)
				must(t, err)
				return sub
			}
			subs := []*nats.Subscription{
				subscribe(subject+".*", "", func(m *nats.Msg) { plain.take("plain", m) }),
				subscribe(subject+".a", "group", func(m *nats.Msg) { group.take("group", m) }),
			}
			marks := make(chan *nats.Msg, 10_000)
			subs = append(subs, subscribe(subject, "", func(m *nats.Msg) { marks <- m }))
			within(t, formed, "the interest is known", func() bool { must(t, from.Publish(subject, nil)); return len(marks) > 0 })
			const each = 100
			publish(t, from, subject+".a", "p", each)
			for _, l := range []*ledger{plain, group} {
				l.all(t, each)
				l.exactly(t, []string{"p"}, each, 1)
			}
			for _, sub := range subs {
				must(t, sub.Unsubscribe())
			}
			within(t, formed, "the interest has ended", func() bool {
				_, err := from.Request(subject+".a", nil, 100*time.Millisecond)
				return errors.Is(err, nats.ErrNoResponders)
			})
		}
	})
}

// A subscription that is wider than the allow lists of a leaf node's user gets what they allow, on either side.
func TestLeafWideSubscriptions(t *testing.T) {
	over(t, pairs(), func(t *testing.T, kinds composition) {
		hub, port := serveHub(t, kinds[0], `no_auth_user: office, authorization { users: [{user: office, password: office}
			{user: shop, password: shop, permissions { publish: "orders.shop1.>", subscribe: "prices.shop1.>" }}] }`, "")
		leaf := serveLeaf(t, kinds[2], "server_name: shop", fmt.Sprintf("{ url: \"nats-leaf://shop:shop@127.0.0.1:%d\" }", port))
		office, till := dial(t, hub), dial(t, leaf)
		for what, pair := range map[string][2]*nats.Conn{"orders": {till, office}, "prices": {office, till}} {
			sub, err := pair[1].SubscribeSync(what + ".>")
			must(t, err)
			within(t, formed, what+" arrive", func() bool {
				must(t, errors.Join(pair[0].Publish(what+".shop2.x", nil), pair[0].Publish(what+".shop1.x", nil)))
				m, err := sub.NextMsg(10 * time.Millisecond)
				if err == nil {
					got(t, "subject", m.Subject, what+".shop1.x")
				}
				return err == nil
			})
		}
	})
}
