package broker_test

import (
	"testing"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/wire"
)

type countingSink struct{ msgs int }

func (c *countingSink) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) int {
	c.msgs += len(run)
	return len(run)
}

const ackSubject = "$JS.ACK.ORDERS.work.1.100.100.1700000000000000000.0"

// publishing returns a function that publishes one message to subj, which has a subscriber.
func publishing(subj string, mayControl bool) (publish func(), got *countingSink) {
	acc := account.New("A")
	got = new(countingSink)
	acc.Subscribe(sublist.NewPlain(got, subj))
	p := broker.New(acc, 1)
	p.MayControl = mayControl
	var m wire.Msg
	m.Compose(nil, []byte(subj), nil, nil, []byte("+ACK"))
	return func() { p.Publish(&m, p.Lookup(m.Subject), false) }, got
}

func TestControlSubjectsNeedMayControl(t *testing.T) {
	for _, may := range []bool{false, true} {
		publish, got := publishing(ackSubject, may)
		publish()
		if (got.msgs > 0) != may {
			t.Errorf("with MayControl %t, %d acknowledgements arrive", may, got.msgs)
		}
	}
}

// emptyReplies replies to each message in the account of a service.
type emptyReplies struct{ pub *broker.Publisher }

func (r emptyReplies) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) int {
	var m wire.Msg
	m.Compose(nil, run[0].Reply, nil, nil, nil)
	r.pub.Publish(&m, r.pub.Lookup(m.Subject), false)
	return 1
}

// TestFlowControlThroughServiceImport: the reply to a consumer's flow control comes back, but a client cannot have a
// service reply in its place.
func TestFlowControlThroughServiceImport(t *testing.T) {
	const flow = "$JS.FC.S.c.x"
	for _, byClient := range []bool{false, true} {
		streams, service := account.New("A"), account.New("B")
		im, err := account.NewService(service, "deliver", "", &account.ServiceExport{Threshold: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		streams.SetImports(&account.Imports{Services: []*account.ServiceImport{im}})
		service.Subscribe(sublist.NewPlain(emptyReplies{broker.New(service, 1)}, "deliver"))
		got := new(countingSink)
		streams.Subscribe(sublist.NewPlain(got, flow))
		p := broker.New(streams, 2)
		p.MayControl = byClient
		var m wire.Msg
		m.Compose(nil, []byte("deliver"), []byte(flow), nil, nil)
		p.Publish(&m, p.Lookup(m.Subject), false)
		if (got.msgs > 0) == byClient {
			t.Errorf("sent by a client: %t; %d replies arrive", byClient, got.msgs)
		}
	}
}

func BenchmarkDelivery(b *testing.B) {
	publish, _ := publishing("_INBOX.0123456789abcdefghijkl.1", false)
	b.ReportAllocs()
	for b.Loop() {
		publish()
	}
}
