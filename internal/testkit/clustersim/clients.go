package clustersim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/base/task"
)

// startClients starts the applications. Each step uses another server, whatever state that is in.
func (w *world) startClients() {
	w.streams[0].repeat(w.manage)
	for _, s := range w.streams {
		s.repeat(s.probe)
		for range 2 {
			s.repeat(s.write)
			if s.kind == keyValue {
				s.repeat(func() { s.read(w.anyMachine()) })
			} else {
				s.repeat(s.work)
			}
		}
	}
}

func (w *world) anyMachine() *machine { return w.machines[rand.IntN(len(w.machines))] }

func (s *stream) repeat(step func()) {
	s.w.background.Go(func() {
		for task.Sleep(s.w.ctx, rand.N(time.Second)) {
			if !s.w.idle.Load() {
				step()
			}
		}
	})
}

// burst puts messages on their way, for a fault to hit.
func (w *world) burst() {
	for _, s := range w.streams {
		for range 3 {
			w.background.Go(s.write)
		}
		w.background.Go(w.manage)
	}
	w.wait(w.between(0, 2*(w.roundTrip+w.syncTime)))
}

// manage makes a call to the meta leader. Any answer will do, but it must come as soon as those of a replicated stream.
func (w *world) manage() {
	calls := []string{"STREAM.NAMES", "STREAM.DELETE.MISSING", "STREAM.CREATE.INVALID"}
	_, _ = w.streams[0].request(w.anyMachine(), &nats.Msg{Subject: "$JS.API." + calls[rand.IntN(len(calls))]})
}

func (s *stream) write() {
	switch {
	case s.w.draining.Load() || s.w.idle.Load():
	case s.kind == keyValue:
		s.update()
	default:
		s.publish()
	}
}

func (s *stream) publish() {
	m := s.newMessage(jobs)
	if s.kind == withIDs {
		m.Header.Set(nats.MsgIdHdr, strconv.Itoa(m.id))
	}
	for {
		err := s.send(s.w.anyMachine(), m)
		if err == nil || s.kind != withIDs && !errors.Is(err, nats.ErrNoResponders) || !task.Sleep(s.w.ctx, 250*time.Millisecond) {
			return
		}
	}
}

// pull asks a consumer for messages, and calls got with each until the request ends or got returns false.
func (s *stream) pull(p *process, consumer string, batch int, got func(*nats.Msg) bool) {
	arrived, inbox := make(chan *nats.Msg, batch+1), nats.NewInbox()
	sub, err := p.app.ChanSubscribe(inbox, arrived)
	if err != nil {
		return // the server has just ended
	}
	defer func() { _ = sub.Unsubscribe() }()
	_ = p.app.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+s.name+"."+consumer, inbox, fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, time.Second))
	late := time.After(2*time.Second + 2*s.w.roundTrip)
	for range batch {
		select {
		case m := <-arrived:
			if m.Reply == "" || !got(m) {
				return
			}
		case <-late:
			return
		}
	}
}

// work pulls some jobs. It acknowledges most of them, and waits for the confirmation.
func (s *stream) work() {
	via, pulled := s.w.anyMachine(), time.Now()
	p := via.running.Load()
	if p == nil {
		return
	}
	s.pull(p, jobs, 20, func(m *nats.Msg) bool {
		s.check(s.ledger.delivered(idOf(m), s.sequenceOf(m), pulled))
		if rand.IntN(10) > 0 {
			s.w.background.Go(func() {
				if _, err := s.request(via, &nats.Msg{Subject: m.Reply, Data: []byte("+ACK")}); err == nil {
					s.ledger.confirm(idOf(m))
				}
			})
		}
		return true
	})
}

const key = "key"

// read returns the revision of the key, which must not be older than any that was acknowledged before.
func (s *stream) read(via *machine) (revision uint64, ok bool) {
	known := s.revision.Load()
	m, err := s.request(via, &nats.Msg{Subject: "$JS.API.DIRECT.GET." + s.name + "." + s.name + "." + key})
	if err != nil || m.Header.Get("Status") != "" && m.Header.Get("Status") != "404" {
		return 0, false
	}
	if revision, _ = strconv.ParseUint(m.Header.Get(nats.JSSequence), 10, 64); revision > 0 {
		s.check(s.ledger.read(idOf(m), revision))
	}
	if revision < known {
		s.check(fmt.Errorf("a client of %s has read revision %d after %d was stored", via, revision, known))
	}
	return revision, true
}

func (s *stream) sawRevision(revision uint64) {
	for old := s.revision.Load(); old < revision && !s.revision.CompareAndSwap(old, revision); old = s.revision.Load() {
	}
}

// update changes the key unless somebody else has. Of all updates to one revision, only one may succeed.
func (s *stream) update() {
	via := s.w.anyMachine()
	base, ok := s.read(via)
	if !ok {
		return
	}
	m := s.newMessage(key)
	m.Header.Set(nats.ExpectedLastSubjSeqHdr, strconv.FormatUint(base, 10))
	if s.send(via, m) != nil {
		return
	}
	s.sawRevision(m.seq)
	if _, twice := s.updated.LoadOrStore(base, true); twice {
		s.check(fmt.Errorf("two updates of revision %d have succeeded", base))
	}
}
