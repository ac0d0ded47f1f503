package account_test

import (
	"fmt"
	"sync"
	"testing"

	"dunlin/internal/core/account"
	"dunlin/internal/core/forward"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/wire"
)

// leafSink takes every message.
type leafSink struct{ last []byte }

func (l *leafSink) Deliver(run []wire.Msg, _ *sublist.Sub, _ *sublist.Batch) int {
	l.last = append(l.last[:0], run[0].Subject...)
	return len(run)
}

func (l *leafSink) DeliverQueues(m *wire.Msg, _ *sublist.Sub, _ []string, _ *sublist.Batch) bool {
	l.last = append(l.last[:0], m.Subject...)
	return true
}

// withLeaf returns a new account, and the interest of a leaf node in it.
func withLeaf(sink sublist.PeerSink) (*account.Account, *sublist.Remote) {
	a := account.New("B")
	a.Leaves = account.NewLeaves(account.Edges{Accepts: true})
	r := sublist.NewRemote(&a.Subs, sink, forward.Leaf)
	r.Count = a.Counter(forward.Leaf, "L", a.Leaves.Join("L"))
	account.Attach(a, r, sink, forward.Leaf, nil)
	return a, r
}

// TestLeafInterestWhileImportsChange: in the end, the exporting account has one shadow for each subscription, with its
// latest weight.
func TestLeafInterestWhileImportsChange(t *testing.T) {
	from := account.New("A")
	to, r := withLeaf(new(leafSink))
	for round := range 200 {
		var all sync.WaitGroup
		all.Go(func() { to.SetImports(nil); to.SetImports(stream(t, from, "a.*")) })
		all.Go(func() {
			for i := range 20 {
				r.Add(fmt.Append(nil, "a.", i%4), []byte("q"), round+i)
				r.Remove([]byte("a.0"), []byte("q"))
				r.Apply()
			}
		})
		all.Wait()
		var found sublist.Result
		from.Subs.Match([]byte("a.3"), &found)
		if n := from.Subs.Count(); n != 3 || found.Groups[0].Edges[0].Weight() != round+19 {
			t.Fatalf("round %d: %d shadows, and %+v", round, n, found.Groups)
		}
	}
	if sublist.RemoveAll(r); from.Subs.Count() > 0 {
		t.Error("shadows outlive the connection")
	}
}

func TestImportToLeafAllocatesNothing(t *testing.T) {
	from, sink := account.New("A"), new(leafSink)
	to, r := withLeaf(sink)
	im, err := account.NewStream(from, "a.*", "in.*")
	if err != nil {
		t.Fatal(err)
	}
	to.SetImports(&account.Imports{Streams: []*account.StreamImport{im}})
	r.Add([]byte(">"), nil, 1)
	r.Apply()
	var found sublist.Result
	run, b := []wire.Msg{{Subject: []byte("a.b")}}, new(sublist.Batch)
	from.Subs.Match(run[0].Subject, &found)
	s, queues := found.Edges[0], []string{"q"}
	n := testing.AllocsPerRun(100, func() {
		s.Sink.Deliver(run, s, b)
		s.Sink.(sublist.PeerSink).DeliverQueues(&run[0], s, queues, b)
	})
	if n > 0 || string(sink.last) != "in.b" {
		t.Errorf("%v allocations, and the subject %q", n, sink.last)
	}
}
