package partition_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// consumerModel contains what a consumer should report about itself.
type consumerModel struct {
	filter string
	last   uint64            // delivered
	open   map[uint64]string // reply subjects of delivered, unacknowledged messages that still exist
}

func (r *consumerModel) wants(subject string) bool { return r.filter == "s.>" || r.filter == subject }

// streamModel is a stream with its consumers, counted in the simplest way.
type streamModel struct {
	*streamtest.Server
	random  *rand.Rand
	stored  map[uint64]string // subjects, by sequence
	last    uint64
	readers map[string]*consumerModel
	did     []string
}

// TestCountsOfConsumers compares the counts with those of streamModel after each of many purges, deletions,
// acknowledgements and restarts.
func TestCountsOfConsumers(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			p := &streamModel{Server: streamtest.Start(t, disk.NewMem()), random: rand.New(rand.NewPCG(seed, 1)), stored: map[uint64]string{}, readers: map[string]*consumerModel{}}
			p.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
			for name, filter := range map[string]string{"all": "s.>", "a": "s.a", "b": "s.b"} {
				p.readers[name] = &consumerModel{filter: filter, open: map[uint64]string{}}
				p.API("CONSUMER.CREATE.S."+name, fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,"filter_subject":%q,"ack_policy":"explicit","ack_wait":3600000000000}}`, name, filter), nil)
			}
			for range 120 {
				p.step()
				p.check()
			}
			p.Stop()
		})
	}
}

func (p *streamModel) log(text ...any) { p.did = append(p.did, fmt.Sprint(text...)) }

func (p *streamModel) drop(seq uint64) {
	delete(p.stored, seq)
	for _, c := range p.readers {
		delete(c.open, seq)
	}
}

func (p *streamModel) step() {
	name := []string{"all", "a", "b"}[p.random.IntN(3)]
	c, subject := p.readers[name], "s."+string("abc"[p.random.IntN(3)])
	switch step := p.random.IntN(20); {
	case step < 8:
		p.last++
		p.stored[p.last] = subject
		p.Call(subject, "x")
		p.log("publish ", p.last, subject)
	case step < 12:
		p.next(name, c)
	case step < 15:
		for seq, reply := range c.open {
			p.Call(reply, "+ACK")
			p.log("ack ", seq, " of ", name)
			delete(c.open, seq)
			break
		}
	case step < 17:
		seq := 1 + p.random.Uint64N(p.last+1)
		p.Call("$JS.API.STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d,"no_erase":true}`, seq))
		p.log("delete ", seq)
		p.drop(seq)
	case step < 19:
		p.purge(subject)
	default:
		p.log("restart")
		p.Stop()
		p.Server = streamtest.Start(p.T, p.FS.Kill())
	}
}

// next pulls a message, which must be the first one after the last.
func (p *streamModel) next(name string, c *consumerModel) {
	reply, text, _ := strings.Cut(<-p.Ask("$JS.API.CONSUMER.MSG.NEXT.S."+name, `{"no_wait":true}`), "\n")
	want := uint64(0)
	for seq := c.last + 1; seq <= p.last && want == 0; seq++ {
		if s, ok := p.stored[seq]; ok && c.wants(s) {
			want = seq
		}
	}
	got, _ := jsapi.ParseAckAddress([]byte(reply))
	p.log("next of ", name, " is ", got.StreamSeq)
	if got.StreamSeq != want {
		p.T.Fatalf("%s gets %d (%s), want %d after %v", name, got.StreamSeq, text, want, p.did)
	}
	if want > 0 {
		c.last, c.open[want] = want, reply
	}
}

func (p *streamModel) purge(subject string) {
	keep, before := p.random.IntN(4), uint64(0)
	if p.random.IntN(2) == 0 {
		keep, before = 0, p.random.Uint64N(p.last+2)
	}
	p.API("STREAM.PURGE.S", fmt.Sprintf(`{"filter":%q,"keep":%d,"seq":%d}`, subject, keep, before), nil)
	p.log("purge ", subject, " keep ", keep, " before ", before)
	var gone []uint64
	for seq, s := range p.stored {
		if s == subject && (before == 0 || seq < before) {
			gone = append(gone, seq)
		}
	}
	slices.Sort(gone)
	for _, seq := range gone[:max(0, len(gone)-keep)] {
		p.drop(seq)
	}
}

func (p *streamModel) check() {
	for name, c := range p.readers {
		var info jsapi.ConsumerResponse
		p.API("CONSUMER.INFO.S."+name, "", &info)
		pending := 0
		for seq, s := range p.stored {
			if seq > c.last && c.wants(s) {
				pending++
			}
		}
		if int(info.NumPending) != pending || info.NumAckPending != len(c.open) {
			p.T.Fatalf("%s has %d pending and %d unacknowledged, want %d and %d, after %v", name, info.NumPending, info.NumAckPending, pending, len(c.open), p.did)
		}
	}
	var info jsapi.StreamInfoResponse
	if p.API("STREAM.INFO.S", "", &info); int(info.State.Msgs) != len(p.stored) || info.State.LastSeq != p.last {
		p.T.Fatalf("%d messages to %d, want %d to %d, after %v", info.State.Msgs, info.State.LastSeq, len(p.stored), p.last, p.did)
	}
}
