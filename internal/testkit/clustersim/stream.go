package clustersim

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/proto/jsapi"
)

// kind is how applications use a stream.
type kind int

const (
	withIDs    kind = iota // publishers repeat a message with its ID until it is acknowledged
	withoutIDs             // they only repeat it if there are no responders, as nats.go does
	workQueue              // the same, and acknowledged jobs are removed
	keyValue               // clients read a key and update it if nobody else has
)

// stream is a stream as its clients and the operator know it.
type stream struct {
	w      *world
	name   string
	kind   kind
	ledger *ledger
	expect atomic.Pointer[expectation] // nil while the stream need not work

	revision atomic.Uint64 // of the key, the highest that was acknowledged
	updated  sync.Map      // revisions that an update has replaced

	// For the operator, as of the last health check.
	replicas int
	hosts    []*machine // includes those that it is moving to
	moving   bool
}

// Subjects, after the stream's name. Each is also the name of a consumer.
const (
	jobs   = "jobs"
	probes = "probes"
)

func (w *world) createStreams() {
	for _, s := range []*stream{
		{name: "ORDERS", kind: withIDs, replicas: 3}, {name: "EVENTS", kind: withoutIDs, replicas: len(w.machines)},
		{name: "QUEUE", kind: workQueue, replicas: 3}, {name: "KV", kind: keyValue, replicas: 3}, {name: "SINGLE", kind: withIDs, replicas: 1},
	} {
		s.w, s.ledger, w.streams = w, newLedger(), append(w.streams, s)
		w.mustCall("STREAM.CREATE."+s.name, s.configuration(s.replicas, ""))
		for _, name := range []string{jobs, probes} {
			w.mustCall(fmt.Sprintf("CONSUMER.DURABLE.CREATE.%s.%s", s.name, name),
				fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":%q,"filter_subject":"%[1]s.%[2]s","ack_policy":"explicit","ack_wait":%d}}`, s.name, name, 3*time.Second))
		}
	}
}

func (s *stream) configuration(replicas int, description string) string {
	more := map[kind]string{workQueue: `,"retention":"workqueue"`, keyValue: `,"allow_direct":true,"max_msgs_per_subject":5`}[s.kind]
	return fmt.Sprintf(`{"name":%q,"subjects":["%[1]s.*"],"num_replicas":%d,"description":%q,"duplicate_window":%d%s}`, s.name, replicas, description, time.Hour, more)
}

func (s *stream) keepsAll() bool { return s.kind == withIDs || s.kind == withoutIDs }

// check ends the run if err is not nil.
func (s *stream) check(err error) {
	if err != nil {
		s.w.fail("stream %s: %v", s.name, err)
	}
}

// message is one that a client is publishing.
type message struct {
	*nats.Msg
	id    int
	taken uint64
	isJob bool
	seq   uint64 // once it is acknowledged
}

func (s *stream) newMessage(subject string) *message {
	m := &message{Msg: nats.NewMsg(s.name + "." + subject), isJob: subject == jobs}
	m.id, m.taken = s.ledger.begin()
	m.Data = fmt.Appendf(nil, "%d ", m.id)
	if m.isJob {
		m.Data = append(m.Data, bytes.Repeat([]byte{'x'}, rand.IntN(8000))...)
	}
	return m
}

func idOf(m *nats.Msg) int {
	text, _, _ := bytes.Cut(m.Data, []byte(" "))
	id, _ := strconv.Atoi(string(text)) // the ledger knows no message 0
	return id
}

// sequenceOf returns the sequence of a message that a consumer has delivered.
func (s *stream) sequenceOf(m *nats.Msg) uint64 {
	meta, err := m.Metadata()
	if s.check(err); err != nil {
		return 0
	}
	return meta.Sequence.Stream
}

// send publishes a message once.
func (s *stream) send(via *machine, m *message) error {
	response, err := s.request(via, m.Msg)
	if err != nil {
		return err
	}
	var ack jsapi.PubAck
	if err := decode(response, &ack); err != nil {
		return err
	}
	m.seq = ack.Seq
	s.check(s.ledger.acknowledged(m.id, ack.Seq, m.taken, m.isJob))
	return nil
}

var errDown = errors.New("the client's server is down")

// request sends a request that the stream has to answer, if it is expected to.
func (s *stream) request(via *machine, m *nats.Msg) (*nats.Msg, error) {
	p, began := via.running.Load(), time.Now()
	if p == nil {
		return nil, errDown
	}
	response, err := request(s.w.ctx, p.app, m, 5*time.Second+2*s.w.roundTrip)
	if e := s.expect.Load(); e != nil && e.answers && e.includes(via) && began.After(e.since) && time.Since(began) > e.within {
		s.w.fail("a client of %s has waited %s for a response to %s: %v", via, time.Since(began), m.Subject, err)
	}
	return response, err
}

// decode returns the error that a response contains.
func decode(response *nats.Msg, into any) error {
	if strings.Contains(string(response.Data), `"error":`) || len(response.Data) == 0 {
		return fmt.Errorf("the response is %s%v", response.Data, response.Header)
	}
	return json.Unmarshal(response.Data, into)
}
