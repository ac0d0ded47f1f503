package clustersim

import (
	"fmt"
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/nats-io/nats.go"
)

// run puts a cluster through episodes that are chosen from the given ones.
func (w *world) run(names []string, count int) {
	defer w.close()
	for _, m := range w.machines {
		m.start()
		w.wait(w.between(0, 500*time.Millisecond))
	}
	w.awaitHealth()
	w.createStreams()
	w.awaitHealth()
	w.startClients()
	for range count {
		w.expectAll()
		episodes[pick(w.random, names)](operator{w})
		w.awaitHealth()
		w.checkMemory()
	}
	w.expectAll()
	w.wait(5 * time.Second)
	w.drain()
	for _, s := range w.streams {
		s.compareReplicas()
	}
}

// Bounds for each machine, with its share of the clients. Its disk is in memory, too.
const (
	heapMax       = 64 << 20
	goroutinesMax = 300
)

func (w *world) checkMemory() {
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(heap)
	if live, n := heap[0].Value.Uint64(), len(w.machines); live > uint64(n)*heapMax || runtime.NumGoroutine() > n*goroutinesMax {
		w.fatal("%d servers use %d MiB and %d goroutines", n, live>>20, runtime.NumGoroutine())
	}
}

// drain stops the publishers, and waits until the workers have got every job.
func (w *world) drain() {
	w.note("publishers stop")
	w.draining.Store(true)
	w.wait(10 * time.Second)
	for _, s := range w.streams {
		w.until(time.Minute, func() error {
			if err := s.ledger.allDelivered(); err != nil {
				return fmt.Errorf("stream %s: %w", s.name, err)
			}
			return nil
		})
	}
	w.idle.Store(true)
	w.awaitHealth()
	w.awaitMoves()
}

// compareReplicas makes each replica the leader, and reads all its messages.
func (s *stream) compareReplicas() {
	for _, m := range s.hosts {
		s.readFrom(m)
	}
}

// readFrom does that for one replica.
func (s *stream) readFrom(m *machine) {
	w := s.w
	w.note("read %s from %s", s.name, m)
	w.until(repairTime, func() error {
		if err := s.inspect(); err != nil || s.hosts[0] == m {
			return err
		}
		return fmt.Errorf("%s does not lead %s: %v", m, s.name, s.askToLead(m))
	})
	switch {
	case s.keepsAll():
		w.until(repairTime, func() error { return s.readAll(m) })
	case s.kind == keyValue:
		s.read(m)
	}
}

func (s *stream) readAll(via *machine) error {
	var consumer struct{ Name string }
	if err := s.w.call("CONSUMER.CREATE."+s.name, fmt.Sprintf(`{"stream_name":%q,"config":{"ack_policy":"none"}}`, s.name), &consumer); err != nil {
		return err
	}
	last, read := s.ledger.last(), uint64(0)
	s.pull(via.running.Load(), consumer.Name, int(last), func(m *nats.Msg) bool {
		if read++; s.sequenceOf(m) != read {
			s.check(fmt.Errorf("sequence %d is missing on %s", read, via))
		}
		s.check(s.ledger.saw(idOf(m), read))
		return true
	})
	if read < last {
		return fmt.Errorf("stream %s has delivered %d of %d messages", s.name, read, last)
	}
	return nil
}
