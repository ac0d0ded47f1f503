package store

import (
	"fmt"
	"slices"
	"testing"

	"dunlin/internal/core/consumer"
	"dunlin/internal/proto/jsapi"

	"pgregory.net/rapid"
)

// reader receives the messages of a consumer, and compares them with the stored ones.
type reader struct {
	t       *rapid.T
	there   []message
	filters []string
	last    uint64
}

func (r *reader) Deliver(_ string, _ uint64, d jsapi.Delivery, _ string) bool {
	left := slices.DeleteFunc(slices.Clone(r.there), func(m message) bool { return m.seq <= r.last || !matches(m.subj, r.filters) })
	if len(left) == 0 || left[0].seq != d.StreamSeq || d.Pending != uint64(len(left)-1) {
		r.t.Fatalf("%+v was delivered, there are %+v", d, left)
	}
	r.last = d.StreamSeq
	return true
}

func (r *reader) Status(string, consumer.Status) {}
func (r *reader) Note(consumer.Event)            {}
func (r *reader) MayDeliver() bool               { return true }
func (r *reader) HeaderSize(uint64) int          { return 0 }
func (r *reader) NewID() string                  { return "x" }
func (r *reader) Listens(string) bool            { return true }

// TestConsumer reads with a consumer while messages are added and removed.
func TestConsumer(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newStore(Options{})
		filters := rapid.SampledFrom([][]string{nil, {"a.b"}, {"b.*"}, {"b.*", "c.>"}, {"c.*.1", "c.x.*"}}).Draw(t, "filters")
		config := &jsapi.ConsumerConfig{Name: "c", FilterSubjects: filters}
		state := consumer.Start(config, s)
		d := consumer.NewDispatch(&jsapi.StreamConfig{Name: "S"}, config, &state, s, 1)
		r := &reader{t: t, filters: filters}
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				subj := drawSubject.Draw(t, "subject")
				seq, _, err := s.Append(1, []byte(subj), nil, []byte("x"))
				if err != nil {
					t.Fatal(err)
				}
				r.there = append(r.there, message{seq: seq, subj: subj})
			},
			"remove": func(t *rapid.T) {
				if len(r.there) == 0 {
					return
				}
				i := rapid.IntRange(0, len(r.there)-1).Draw(t, "which")
				if ok, err := s.Remove(r.there[i].seq); !ok || err != nil {
					t.Fatal(ok, err)
				}
				r.there = slices.Delete(r.there, i, i+1)
			},
			"pull": func(t *rapid.T) {
				d.Pull(1, "r", &jsapi.PullRequest{Batch: rapid.IntRange(1, 3).Draw(t, "batch"), NoWait: true}, r)
				d.Run(1, s, r)
			},
			"info": func(t *rapid.T) {
				var info jsapi.ConsumerInfo
				d.Info(1, s, &info)
				want := 0
				for _, m := range r.there {
					if m.seq > r.last && matches(m.subj, filters) {
						want++
					}
				}
				if info.NumPending != uint64(want) {
					t.Fatal(fmt.Sprintf("%d are pending, want %d", info.NumPending, want))
				}
			},
		})
	})
}
