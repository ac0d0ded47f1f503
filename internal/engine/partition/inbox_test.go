package partition

import (
	"testing"

	"dunlin/internal/core/sublist"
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
