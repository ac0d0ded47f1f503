package netlab

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// reader records what a consumer has received.
type reader struct {
	name  string
	got   map[uint64]value // by sequence
	again int              // redelivered messages
	wrong []string
}

func (r *reader) take(seq uint64, v value) {
	was, there := r.got[seq]
	switch {
	case !there:
		r.got[seq] = v
	case was != v:
		r.wrong = append(r.wrong, fmt.Sprintf("%s: sequence %d was delivered as %v, and as %v", r.name, seq, was, v))
	default:
		r.again++
	}
}

// judge checks that everything in the stream has been delivered, and nothing else: other messages were never committed.
func (r *reader) judge(have []entry) []string {
	f := &findings{replica: r.name}
	left := maps.Clone(r.got)
	for _, e := range have {
		if v, there := left[e.seq]; !there {
			f.add(undelivered, "%v at %d", e.value, e.seq)
		} else if v != e.value {
			f.add(uncommitted, "%v at %d, not %v", v, e.seq, e.value)
		}
		delete(left, e.seq)
	}
	for _, seq := range slices.Sorted(maps.Keys(left)) {
		f.add(uncommitted, "%v at %d", left[seq], seq)
	}
	wrong := r.wrong
	for _, finding := range f.list {
		wrong = append(wrong, finding.String())
	}
	return wrong
}

const consumer = "reader"

// consume reads the stream with a durable consumer, until the publishers have ended and everything is acknowledged.
func (f *Records) consume(nc *nats.Conn, c jetstream.Consumer) {
	for {
		batch, err := c.Fetch(200, jetstream.FetchMaxWait(answerWithin))
		if err == nil {
			for m := range batch.Messages() {
				meta, err := m.Metadata()
				if err != nil {
					f.t.Error(err)
					continue
				}
				f.reader.take(meta.Sequence.Stream, valueOf(m.Data()))
				_ = m.Ack() // if it gets lost, the message is redelivered
			}
		}
		select {
		case <-f.stored:
			if f.allRead(nc) {
				return
			}
		default:
		}
	}
}

func (f *Records) allRead(nc *nats.Conn) bool {
	var info struct {
		Pending int `json:"num_pending"`
		Waiting int `json:"num_ack_pending"`
	}
	err := request(nc, &nats.Msg{Subject: "$JS.API.CONSUMER.INFO." + f.stream + "." + consumer}, &info)
	return err == nil && info.Pending == 0 && info.Waiting == 0 || f.t.Context().Err() != nil
}

// subscribe creates the consumer.
func (f *Records) subscribe(nc *nats.Conn) (c jetstream.Consumer) {
	f.t.Helper()
	f.reader = reader{name: "consumer", got: map[uint64]value{}}
	js, err := jetstream.New(nc)
	if err != nil {
		f.t.Fatal(err)
	}
	f.until("the consumer is created", func() string {
		ctx, cancel := context.WithTimeout(f.t.Context(), 2*time.Second)
		defer cancel()
		c, err = js.CreateOrUpdateConsumer(ctx, f.stream, jetstream.ConsumerConfig{Durable: consumer, AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Second, MaxAckPending: 10_000})
		return problem(err)
	})
	return c
}
