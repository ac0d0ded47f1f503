package partition_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/streamtest"
)

// interestModel is a stream that keeps each message for the consumers that need it.
type interestModel struct {
	*streamtest.Server
	random  *rand.Rand
	last    uint64
	stored  map[uint64]map[string]bool // the consumers that have not acknowledged it
	subject map[uint64]string
	readers map[string]string // filters
	did     []string
}

// TestInterestRetention: whatever happens in between, a message exists exactly until every consumer that
// needs it has acknowledged it.
func TestInterestRetention(t *testing.T) {
	for seed := range short.Count(uint64(6)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			n := &interestModel{Server: streamtest.Start(t, disk.NewMem()), random: rand.New(rand.NewPCG(seed, 2)), stored: map[uint64]map[string]bool{}, subject: map[uint64]string{}, readers: map[string]string{}}
			n.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"retention":"interest"}`, nil)
			for range 150 {
				n.step()
				n.check()
			}
			n.Stop()
		})
	}
}

func (n *interestModel) log(text ...any) { n.did = append(n.did, fmt.Sprint(text...)) }

func (n *interestModel) wants(name, subject string) bool {
	filter := n.readers[name]
	return filter == "s.>" || filter == subject
}

func (n *interestModel) settle(name string, seq uint64) {
	if who := n.stored[seq]; who != nil {
		if delete(who, name); len(who) == 0 {
			delete(n.stored, seq)
		}
	}
}

func (n *interestModel) step() {
	name := fmt.Sprint("c", n.random.IntN(4))
	_, there := n.readers[name]
	switch step := n.random.IntN(24); {
	case step < 9:
		n.last++
		subject := "s." + string("ab"[n.random.IntN(2)])
		who := map[string]bool{}
		for c := range n.readers {
			if n.wants(c, subject) {
				who[c] = true
			}
		}
		if n.subject[n.last] = subject; len(who) > 0 {
			n.stored[n.last] = who
		}
		n.log("publish ", n.last, " ", subject, ": ", n.Call(subject, "x"))
	case step < 18 && there:
		reply, _, _ := strings.Cut(<-n.Ask("$JS.API.CONSUMER.MSG.NEXT.S."+name, `{"no_wait":true}`), "\n")
		got, ok := jsapi.ParseAckAddress([]byte(reply))
		n.log(name, " gets ", got.StreamSeq)
		if !ok {
			return
		}
		if !n.stored[got.StreamSeq][name] {
			n.T.Fatalf("%s gets %d, which it has acknowledged, after %v", name, got.StreamSeq, n.did)
		}
		if n.random.IntN(5) > 0 {
			n.Call(reply, "+ACK")
			n.log("and acknowledges it")
			n.settle(name, got.StreamSeq)
		}
	case step < 20 && !there:
		n.readers[name] = []string{"s.>", "s.a", "s.b"}[n.random.IntN(3)]
		n.API("CONSUMER.CREATE.S."+name, fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,"filter_subject":%q,"ack_policy":"explicit","ack_wait":3600000000000}}`, name, n.readers[name]), nil)
		n.log("create ", name, " ", n.readers[name])
		for seq, who := range n.stored {
			if n.wants(name, n.subject[seq]) {
				who[name] = true
			}
		}
	case step == 20 && there:
		n.API("CONSUMER.DELETE.S."+name, "", nil)
		n.log("delete ", name)
		delete(n.readers, name)
		for seq := range n.stored {
			n.settle(name, seq)
		}
	case step > 21:
		fs := n.FS
		if step == 22 {
			n.log("kill")
			fs = fs.Kill()
		} else {
			n.log("power failure")
			fs = fs.Restart(n.random.Uint64())
		}
		n.Stop()
		n.Server = streamtest.Start(n.T, fs)
	}
}

func (n *interestModel) check() {
	var info jsapi.StreamInfoResponse
	n.API("STREAM.INFO.S", `{"deleted_details":true}`, &info)
	if int(info.State.Msgs) != len(n.stored) || info.State.LastSeq != n.last {
		n.T.Fatalf("%d messages to %d, without %v, want %v to %d, after %s", info.State.Msgs, info.State.LastSeq, info.State.Deleted, n.stored, n.last, strings.Join(n.did, "\n"))
	}
}
