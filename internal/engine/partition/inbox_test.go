package partition

import (
	"fmt"
	"testing"

	"dunlin/internal/base/clock"
	"dunlin/internal/core/meta"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/quota"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// While a stream copies a lot of data from another one, clients can still use its consumers.
func TestSourcesLeaveRoomForAcknowledgements(t *testing.T) {
	p := new(Partition).connectParts()
	p.inbox.setKnown(&Consumer{Consumer: &replica.Consumer{Name: "c"}, p: p}, true)
	var b sublist.Batch
	big := wire.Msg{Subject: []byte("a"), Body: make([]byte, 1<<20)}
	for range 32 { // flow control allows this many
		if (*target)(p).Receive(nil, []wire.Msg{big}, nil, &b) != 1 {
			t.Fatal("a copy is not taken")
		}
	}
	ack := wire.Msg{Subject: []byte("$JS.ACK.S.c.1.1.1.1.0")}
	if !p.inbox.addInput(ackInput, jsapi.Delivery{}, []byte("c"), &ack, &b) {
		t.Error("an acknowledgement is not taken")
	}
	for n := 0; p.inbox.addInput(ackInput, jsapi.Delivery{}, []byte("c"), &big, &b); n++ {
		if n > 32 {
			t.Fatal("clients may say as much as they like")
		}
	}
}

// If a client sends more requests than the stream can handle, it gets an error, and the requests use no more memory.
func TestDirectGetsThatWaitAreBounded(t *testing.T) {
	p := new(Partition).connectParts()
	p.inbox.active = true // it is busy
	m := wire.Msg{Reply: []byte("r"), Body: []byte(`{"seq":1}`)}
	for n := 0; p.directGets.getDirect(&jsapi.Address{Call: jsapi.DirectGet, Stream: "S"}, nil, &m); n++ {
		if n > 1<<20 {
			t.Fatal("a million requests wait")
		}
	}
}

type upgraded struct{ Metadata }

func (upgraded) Upgraded() bool { return true }

// busyPartition returns a replicated partition whose loop never takes anything, and a function that publishes to it.
func busyPartition() (p *Partition, publish func(header string, size int)) {
	q := new(quota.Server)
	q.SetLimits(quota.Limits{})
	p = (&Partition{env: &Env{Options: Options{BufferedBytes: 128 << 20, BufferedMsgs: 1000, Quota: q, Clock: clock.New(nil)}, metadata: upgraded{}}}).connectParts()
	p.assignment.Store(&meta.Assignment{InitialVoters: []meta.ReplicaRef{{}}, Config: &jsapi.StreamConfig{AllowAtomic: true, MaxMsgSize: -1}})
	p.inbox.active = true
	sub := sublist.NewSub(&p.inbox, []byte("a"), nil, nil)
	return p, func(header string, size int) {
		body := make([]byte, size)
		copy(body, header)
		m := wire.Msg{Subject: []byte("a"), Reply: []byte("r"), Body: body}
		m.Header = len(header)
		p.inbox.Deliver([]wire.Msg{m}, sub, new(sublist.Batch))
	}
}

// A message of the largest usual max_payload is accepted, but no command grows beyond what can be replicated.
func TestCommandsCanBeReplicated(t *testing.T) {
	p, publish := busyPartition()
	if publish("", 64<<20); p.inbox.batch.n != 1 {
		t.Error("a message of 64 MiB is refused")
	}
	p, publish = busyPartition()
	publish("", 40<<20)
	publish("", 40<<20)
	publish("", 100)
	if b := p.inbox.batch; len(b.command) > consensus.CommandMax || b.n != 2 || len(b.refused) != 1 {
		t.Errorf("the command has %d bytes in %d messages, and %d are refused", len(b.command), b.n, len(b.refused))
	}
}

func TestMessageIsTooLargeToReplicate(t *testing.T) {
	p, publish := busyPartition()
	publish("", consensus.CommandMax)
	if notes := p.batching.notes; p.inbox.batch.n != 0 || len(notes) != 1 || notes[0].err != jsapi.ErrStreamMessageExceedsMaximum {
		t.Errorf("%d messages are accepted, and the responses are %+v", p.inbox.batch.n, notes)
	}
}

func TestAtomicBatchDoesNotFitTheCommand(t *testing.T) {
	p, publish := busyPartition()
	const header = "NATS/1.0\r\nNats-Batch-Id: b\r\nNats-Batch-Sequence: %d\r\n%s\r\n"
	publish(fmt.Sprintf(header, 1, ""), 60<<20)
	publish("", 6<<20)
	publish(fmt.Sprintf(header, 2, "Nats-Batch-Commit: 1\r\n"), 100)
	notes := p.batching.notes
	if size := len(p.inbox.batch.command); size > consensus.CommandMax || len(notes) != 2 || notes[1].err != jsapi.ErrStreamTooManyRequests {
		t.Errorf("the command has %d bytes, and the responses are %+v", size, notes)
	}
}

// BenchmarkDeliver is the publisher's share of storing a message.
func BenchmarkDeliver(b *testing.B) {
	p, _ := busyPartition()
	sub, run, from := sublist.NewSub(&p.inbox, []byte("a"), nil, nil), make([]wire.Msg, 32), new(sublist.Batch)
	for i := range run {
		run[i].Compose(nil, []byte("a"), []byte("_INBOX.reply"), nil, make([]byte, 128))
	}
	b.ReportAllocs()
	for b.Loop() {
		p.inbox.Deliver(run, sub, from)
		p.inbox.batch.free()
		p.inbox.batch, p.inbox.held = nil, 0
	}
}
