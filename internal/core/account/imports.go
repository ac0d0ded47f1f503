package account

import (
	"fmt"
	"sync/atomic"
	"time"

	"dunlin/internal/core/forward"
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// Imports are the subjects of other accounts that an account uses. They do not change once in force.
type Imports struct {
	Streams  []*StreamImport
	Services []*ServiceImport
}

// StreamImport is a subject of another account that this one may subscribe to.
type StreamImport struct {
	From *Account
	renaming
	Trace atomic.Bool // message traces continue in the importing account
}

// ServiceImport is a subject of this account whose requests another account answers.
type ServiceImport struct {
	From *Account
	renaming
	Export *ServiceExport
	Share  bool // the service is given details of the requester

	sub *sublist.Sub // the entry of a Service in the importing account's table
}

// Service is the sink, in an account's table, of a subject that another account answers.
type Service struct{ now atomic.Pointer[ServiceImport] }

// Import returns the import in force.
func (s *Service) Import() *ServiceImport { return s.now.Load() }

// ServiceExport is what the answering account configures for a service. All imports of an export
// share it.
type ServiceExport struct {
	Response  Response
	Threshold time.Duration // how long an answer may take
	Latency   *Latency      // nil: not measured
	Trace     bool          // message traces continue in the answering account
}

// Response is how many answers a request gets.
type Response uint8

// The types of response.
const (
	Singleton Response = iota
	Streamed           // any number, until an empty one or the threshold
	Chunked
)

// Latency says where response times of a service are published, and for how many requests.
type Latency struct {
	Subject  string
	Sampling int // percent of the requests; 0 = those with a sampling header
	// Meter measures the answers of the exporting account.
	Meter Meter
}

// Meter measures response times. No lock is held while it is called.
type Meter interface {
	// Asked records a request that origin sent through im, with its header block. It returns the request for the other
	// methods, or nil if it is not measured, and a mark for its reply subject.
	Asked(origin any, im *ServiceImport, header []byte, hasReply bool) (request any, mark string)
	// Answered records the answer, which origin sent.
	Answered(request, origin any)
	// Unanswered records a request that had no responder or, if late, was not answered in time.
	Unanswered(request any, late bool)
}

// GiveUp reports expired requests to their meters.
func GiveUp(list []Awaited) {
	for _, w := range list {
		w.Import.Export.Latency.Meter.Unanswered(w.Request, true)
	}
}

// NewStream describes the import of the subject there from another account, under the name here; "" keeps the name. In
// here, the first '*', $1 and {{wildcard(1)}} all stand for the first wildcard of there.
func NewStream(from *Account, there, here string) (*StreamImport, error) {
	r, err := newRenaming(there, here)
	if err == nil && r.fixed && !subject.IsLiteral(here) {
		// nats-server would deliver a message whose subject is a wildcard.
		err = fmt.Errorf("%q is a single subject, and %q has wildcards", there, here)
	}
	return &StreamImport{From: from, renaming: r}, err
}

// NewService is NewStream for a service. A service on a single subject may be imported under a wildcard.
func NewService(from *Account, there, here string, export *ServiceExport) (*ServiceImport, error) {
	r, err := newRenaming(there, here)
	return &ServiceImport{From: from, renaming: r, Export: export}, err
}

// Deliver is never called: engine/broker passes the message on to the other account.
func (*Service) Deliver([]wire.Msg, *sublist.Sub, *sublist.Batch) int { return 0 }

// shadow is the entry, in the exporting account's table, of a subscription in an account that
// imports a stream.
type shadow struct {
	now   atomic.Pointer[StreamImport] // a reload may change its name here
	whose *sublist.Sub
	sub   *sublist.Sub
}

// Deliver passes the messages on under the subjects of the importing account.
func (d *shadow) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) int {
	im := d.now.Load()
	if im.unchanged() {
		return d.whose.Sink.Deliver(run, d.whose, b)
	}
	n := d.whose.Sink.Deliver(im.renameRun(run, b), d.whose, b)
	clear(b.Renamed.Run)
	return n
}

// renameRun returns a copy of run in b.Renamed, under the subjects of the importing account.
func (im *StreamImport) renameRun(run []wire.Msg, b *sublist.Batch) []wire.Msg {
	r := &b.Renamed
	r.Run, r.Subjects = append(r.Run[:0], run...), r.Subjects[:0]
	for i := range r.Run {
		at := len(r.Subjects)
		r.Subjects = im.In(r.Subjects, run[i].Subject)
		r.Run[i].Subject = r.Subjects[at:]
	}
	return r.Run
}

// Wanting returns the subscription of the importing account if s is the shadow of one; otherwise it returns s itself.
func Wanting(s *sublist.Sub) *sublist.Sub {
	for {
		d, ok := s.Sink.(*shadow)
		if !ok {
			return s
		}
		s = d.whose
	}
}

// mayFeed reports whether a subscription may get messages through the import. The exporting account's API calls must
// never be executed in the importing one. Its acknowledgements only count there if the import asks for them by name:
// under another name, they were not checked as control messages, and with ">" they are meant for its own consumers.
func (im *StreamImport) mayFeed(subj string) bool {
	return !perm.IsControl([]byte(subj)) || !perm.IsCall([]byte(subj)) && im.unchanged() && im.namesAcks()
}

// namesAcks reports whether the import is only about control messages that are replies, such as acknowledgements.
func (im *StreamImport) namesAcks() bool {
	return perm.IsControl([]byte(im.here)) && !perm.IsCall([]byte(im.here))
}

// newShadow subscribes to the part of im that s matches. It returns nil if there is none.
func newShadow(s *sublist.Sub, im *StreamImport) *shadow {
	both, ok := subject.Intersect(s.Subject(), im.here)
	if !ok || !im.mayFeed(s.Subject()) {
		return nil
	}
	d := &shadow{whose: s}
	d.now.Store(im)
	d.sub = sublist.NewSub(d, im.Out(nil, []byte(both)), []byte(s.Queue()), nil)
	d.sub.Kind = forward.Stream
	return d
}
