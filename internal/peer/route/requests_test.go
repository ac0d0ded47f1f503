package route

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/wire"
)

const someTime = int64(1000 * time.Hour)

func requestTo(subject, reply, body string) *wire.Msg {
	m := new(wire.Msg)
	m.Compose(nil, []byte(subject), []byte(reply), nil, []byte(body))
	return m
}

func replies(list []account.Request) (subjects []string) {
	for _, r := range list {
		subjects = append(subjects, r.Reply)
	}
	return subjects
}

func TestUnansweredRequests(t *testing.T) {
	acc, rs, as := account.New("A"), new(requests), new(answers)
	rs.add(acc, requestTo("s", "given.up", ""), someTime-requestAge)
	rs.add(acc, requestTo("s", "answered", ""), someTime)
	rs.add(acc, requestTo("s", "lost", ""), someTime)
	rs.add(acc, requestTo("inbox", "$JS.ACK.S.c.1.1.1.1.0", ""), someTime)
	rs.add(acc, requestTo("$JS.API.CONSUMER.MSG.NEXT.S.c", "expired", `{"expires":2000000000}`), someTime-int64(3*time.Second))
	as.add([]byte("answered"), someTime)
	if got := replies(rs.unanswered(as, someTime)[acc]); !slices.Equal(got, []string{"lost"}) {
		t.Errorf("unanswered: %q", got)
	}
	for range 2 * answersMax {
		as.add([]byte("other"), someTime)
	}
	if got := replies(rs.unanswered(as, someTime)[acc]); got != nil {
		t.Errorf("when their answers may have been forgotten: %q", got)
	}
}

// TestWaitingPullOutlastsOthers: the lists are bounded, but many short pulls do not displace one that is waiting.
func TestWaitingPullOutlastsOthers(t *testing.T) {
	acc, rs := account.New("A"), new(requests)
	acc.Subscribe(sublist.NewPlain(new(Link), "waiting"))
	for _, body := range []string{"500", "250"} {
		rs.add(acc, requestTo("$JS.API.CONSUMER.MSG.NEXT.S.c", "waiting", body), someTime)
	}
	for i := range 3 * pullsMax {
		rs.add(acc, requestTo("$JS.API.CONSUMER.MSG.NEXT.S.c", fmt.Sprint("gone.", i), "1"), someTime)
		rs.add(acc, requestTo("s", "reply", ""), someTime)
	}
	list := rs.unanswered(new(answers), someTime)[acc]
	if i := slices.Index(replies(list), "waiting"); i < 0 || string(list[i].Payload) != "500" || len(list) > 2*requestsMax+100 {
		t.Errorf("the pull is at %d of %d", i, len(list))
	}
}

// BenchmarkNoteRequest is what the lists add to a request and its answer.
func BenchmarkNoteRequest(b *testing.B) {
	acc, rs, as := account.New("A"), new(requests), new(answers)
	m := requestTo("orders.new", "_INBOX.0123456789012345678901.01234567", "")
	b.ReportAllocs()
	for b.Loop() {
		rs.add(acc, m, someTime)
		as.add(m.Reply, someTime)
	}
}
