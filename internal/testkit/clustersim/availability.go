package clustersim

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/base/task"
)

// The longest pauses that are promised, in one room.
const (
	afterFault   = 3 * time.Second
	afterKill    = 2 * time.Second
	afterRestart = time.Second
	// roundTrips is what distance adds: noticing, two rounds of an election, the first commit, and the client's own way.
	roundTrips = 8
)

// expectation says for whom a stream has to work.
type expectation struct {
	via     []*machine // clients of these servers
	since   time.Time
	within  time.Duration
	answers bool // every single request is answered in that time
}

func (e *expectation) includes(m *machine) bool { return slices.Contains(e.via, m) }

// expectAll states that the cluster is whole.
func (w *world) expectAll() {
	w.expect(afterFault, func(*stream) []*machine { return w.machines })
}

// expectNothing states that there may be no healthy, connected majority.
func (w *world) expectNothing() { w.expect(0, func(*stream) []*machine { return nil }) }

// expectWithout states that every stream works for the clients of other servers, unless it only has a replica on this one.
func (w *world) expectWithout(m *machine, within time.Duration) {
	w.expect(within, func(s *stream) []*machine {
		if s.dependsOn(m) {
			return nil
		}
		return w.except(m)
	})
}

func (s *stream) dependsOn(m *machine) bool { return s.replicas == 1 && slices.Contains(s.hosts, m) }

func (w *world) expect(within time.Duration, via func(*stream) []*machine) {
	for _, s := range w.streams {
		e := &expectation{via: via(s), since: time.Now(), within: within + roundTrips*w.roundTrip, answers: within < afterFault}
		if len(e.via) == 0 {
			e = nil
		}
		s.expect.Store(e)
	}
}

// probe checks that the stream accepts and delivers a message in time. It does not wait for one attempt before the next,
// so that it measures the stream and not a client's patience.
func (s *stream) probe() {
	e := s.expect.Load()
	if e == nil || s.w.draining.Load() {
		return
	}
	via, began, before := e.via[rand.IntN(len(e.via))], time.Now(), s.ledger.last()
	var accepted, delivered atomic.Bool
	var refusal atomic.Pointer[error]
	ctx, done := context.WithCancel(s.w.ctx)
	defer done()
	report := func(what *atomic.Bool) {
		if what.Store(true); accepted.Load() && delivered.Load() {
			done()
		}
	}
	for p := via.running.Load(); p != nil && s.expect.Load() == e; {
		if time.Since(began) > e.within {
			s.check(fmt.Errorf("not available to a client of %s for %s: accepted %t, delivered %t; %v", via, time.Since(began), accepted.Load(), delivered.Load(), *cmp.Or(refusal.Load(), new(error))))
		}
		s.w.background.Go(func() {
			if err := s.send(via, s.newMessage(probes)); err != nil {
				refusal.Store(&err)
			} else {
				report(&accepted)
			}
		})
		s.w.background.Go(func() {
			s.pull(p, probes, 100, func(m *nats.Msg) bool {
				seq := s.sequenceOf(m)
				s.check(s.ledger.saw(idOf(m), seq))
				if _ = m.Respond(nil); seq > before {
					report(&delivered)
				}
				return ctx.Err() == nil
			})
		})
		if !task.Sleep(ctx, 200*time.Millisecond) {
			return
		}
	}
}
