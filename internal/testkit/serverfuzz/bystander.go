package serverfuzz

import (
	"encoding/json"
	"fmt"
	"time"

	"dunlin/internal/proto/jsapi"
)

// bystander has an account of its own. Its stream and its subjects have the same names as those that the steps use.
type bystander struct {
	peers  []*peer // one on each server but the leaf node
	stored uint64
}

const bystanderBody = "bystander "

func (w *world) connectBystander() {
	b := &w.bystander
	b.peers = nil
	for _, m := range w.machines {
		if !m.edge {
			p := w.connectPlainly(m, "bystander")
			for _, first := range firstTokens {
				p.subscribe(first+".>", "", "private")
			}
			b.peers = append(b.peers, p)
		}
	}
	config := fmt.Sprintf(`{"name":"S","subjects":["a.>"],"num_replicas":%d}`, w.replicas)
	w.until(func() error { return b.peers[0].call("STREAM.CREATE.S", config, new(any)) })
	w.until(func() error { return b.peers[0].call("STREAM.INFO.S", "", new(any)) })
}

// checkBystander sends messages between its servers, stores one more, and reads the stream. Nothing is tried twice.
func (w *world) checkBystander() {
	b := &w.bystander
	from, body := b.peers[int(b.stored)%len(b.peers)], fmt.Append(nil, bystanderBody, b.stored+1)
	for _, to := range b.peers {
		reply, response := to.expect()
		from.publish(reply, "", nil, body)
		if got := w.awaitAll(response); string(got) != string(body) {
			w.fail("the bystander misses a message: %s got %q from %s", to.name, got, from.name)
		}
	}
	ask := func(subject string, body []byte, into any) {
		reply, response := from.expect()
		from.publish(subject, reply, nil, body)
		if got := w.awaitAll(response); json.Unmarshal(got, into) != nil {
			w.fail("the bystander gets no response: %s got %q for %s", from.name, got, subject)
		}
	}
	var ack struct{ Seq uint64 }
	var info jsapi.StreamInfo
	var first struct{ Message struct{ Data []byte } }
	ask("a.1", body, &ack)
	ask("$JS.API.STREAM.INFO.S", nil, &info)
	ask("$JS.API.STREAM.MSG.GET.S", []byte(`{"seq":1}`), &first)
	if b.stored++; ack.Seq != b.stored || info.State.Msgs != b.stored || info.State.Consumers > 0 || string(first.Message.Data) != bystanderBody+"1" {
		w.fail("the stream of the bystander has changed: message %d got sequence %d, the first is %q, and the state %+v", b.stored, ack.Seq, first.Message.Data, info.State)
	}
}

// awaitAll waits for a response, even if a flood has to be ended first.
func (w *world) awaitAll(response <-chan []byte) []byte {
	for {
		floods := w.flood.count
		if body := w.await(10*time.Second, response, nil); body != nil || w.flood.count == floods {
			w.checkServers()
			return body
		}
	}
}
