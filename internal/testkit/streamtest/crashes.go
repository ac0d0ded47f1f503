package streamtest

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"dunlin/internal/proto/jsapi"
)

// Api is API.
func (w *Server) Api(subject, body string, into any) { w.T.Helper(); w.API(subject, body, into) }

// Confirms acknowledges a message, and waits for the confirmation or the failure of the disk.
func (w *Server) Confirms(reply string) bool {
	done := w.Ask(reply, "+ACK")
	for {
		select {
		case <-done:
			return true
		case answer := <-w.Ask("$JS.API.STREAM.PURGE.S", `{"seq":1}`): // removes nothing, but needs the disk
			if strings.Contains(answer, `"error"`) {
				return false
			}
		}
	}
}

func (w *Server) Crash(r *rand.Rand) *Server {
	if r.IntN(2) == 0 {
		return w.Kill()
	}
	fs := w.FS.Restart(r.Uint64())
	w.Stop()
	return Start(w.T, fs)
}

// Something makes a random call, which may be refused.
func (w *Server) Something(r *rand.Rand, settings func() string) {
	subject := []string{"a", "b", "c"}[r.IntN(3)]
	switch n := r.IntN(20); {
	case n < 10:
		header := ""
		if r.IntN(3) == 0 {
			header = fmt.Sprintf("Nats-Msg-Id: %d", r.IntN(5))
		} else if r.IntN(8) == 0 {
			header = "Nats-Rollup: sub"
		}
		w.Publish("s."+subject, header, fmt.Sprint(r.IntN(100)))
	case n < 13:
		w.Call("$JS.API.CONSUMER.CREATE.S."+subject, fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,"filter_subject":"s.%s","ack_policy":"explicit"}}`, subject, subject))
	case n == 13:
		w.Call("$JS.API.CONSUMER.CREATE.S.passing", fmt.Sprintf(`{"stream_name":"S","config":{"name":"passing","filter_subject":"s.%s","ack_policy":"none","mem_storage":true}}`, subject))
	case n == 14:
		w.Call("$JS.API.CONSUMER.DELETE.S."+subject, "")
	case n == 15:
		w.Call("$JS.API.STREAM.UPDATE.S", settings())
	case n == 16:
		w.Call("$JS.API.STREAM.PURGE.S", fmt.Sprintf(`{"filter":"s.%s","keep":%d}`, subject, r.IntN(2)))
	default:
		if !strings.Contains(w.Call("$JS.API.CONSUMER.INFO.S."+subject, ""), "error") {
			if reply, _, _ := strings.Cut(<-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S."+subject, `{"no_wait":true}`), "\n"); reply != "" {
				w.Call(reply, "+ACK")
			}
		}
	}
}

// Snapshot returns what clients see of the messages and the consumers.
func (w *Server) Snapshot() (messages, consumers string) {
	w.T.Helper()
	var info jsapi.StreamInfoResponse
	w.API("STREAM.INFO.S", "", &info)
	s := info.State
	messages = fmt.Sprintf("%d messages, %d bytes, %d to %d\n", s.Msgs, s.Bytes, s.FirstSeq, s.LastSeq)
	for seq := s.FirstSeq; seq <= s.LastSeq; seq++ {
		messages += w.Call("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq)) + "\n"
	}
	var list jsapi.ConsumerListResponse
	w.API("CONSUMER.LIST.S", "", &list)
	for _, c := range list.Consumers {
		consumers += fmt.Sprintf("%s %+v %d %d\n", c.Name, c.AckFloor, c.NumAckPending, c.NumPending)
	}
	return messages, consumers
}
