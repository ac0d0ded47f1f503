package differ

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
)

// heard collects the messages that streams republish and consumers push.
type heard struct {
	conn *nats.Conn
	subs []*nats.Subscription
	got  []string
	// replicated is set if each replica of nats-server may send the same advisory. It then counts once.
	replicated bool
}

// listen subscribes to the subjects that the generator uses as destinations. nats-server does not push to a subscriber
// that only has a wildcard.
func listen(conn *nats.Conn) (*heard, error) {
	h := &heard{conn: conn}
	for _, subject := range []string{"d.1", "d.2", "t.>", "t", "$JS.EVENT.ADVISORY.CONSUMER.>", "$JS.EVENT.ADVISORY.STREAM.>"} {
		sub, err := conn.SubscribeSync(subject)
		if err != nil {
			return nil, fmt.Errorf("listen to %s: %w", subject, err)
		}
		h.subs = append(h.subs, sub)
	}
	return h, nil
}

// list returns all messages so far, in any order.
func (h *heard) list() any {
	_ = h.conn.Flush() // missing messages appear as a difference
	for _, sub := range h.subs {
		for n, _, err := sub.Pending(); n > 0 && err == nil; n, _, err = sub.Pending() {
			m, err := sub.NextMsg(answerWithin)
			if err != nil {
				break
			}
			// The servers create and remove the consumers of mirrors and sources at different times.
			// Elections are a matter of chance.
			if m.Header.Get("Status") == "" && !strings.Contains(m.Subject, ".JS_") && !strings.Contains(m.Subject, ".LEADER_ELECTED.") {
				h.got = append(h.got, fmt.Sprintf("%s %s %s", m.Subject, moments(m.Reply), show(answer(m))))
			}
		}
	}
	slices.Sort(h.got)
	list := []any{}
	for i, text := range h.got {
		if repeated := i > 0 && text == h.got[i-1]; !repeated || !h.replicated || !strings.HasPrefix(text, "$JS.EVENT.") {
			list = append(list, text)
		}
	}
	return list
}
