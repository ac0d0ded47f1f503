package streamapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/archive"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

// backupAck is the prefix of the subjects on which a client confirms chunks; the stream, an id, the size of chunks
// and the number of the chunk follow.
const backupAck = "$JS.SNAPSHOT.ACK."

// How a backup is sent.
const (
	chunkDefault  = 128 << 10
	chunkMin      = 1 << 10
	chunkMax      = 1 << 20
	windowDefault = 8 << 20 // unconfirmed bytes
	windowMax     = 32 << 20

	interestWait = 2 * time.Second // for the client to subscribe
	flowWait     = 5 * time.Second // for the client to confirm a chunk

	backupPiece = 256 << 10 // read by the stream's loop at once
)

var (
	errNoInterest = errors.New("no interest")
	errNoFlow     = errors.New("no flow response")
)

// backup is the archive of a stream that is being sent to a client.
type backup struct {
	p       *partition.Partition
	client  *local.Client
	to, ack string
	chunk   []byte
	size    int
	window  int
	sent    int // chunks

	mu        sync.Mutex
	confirmed int
	woken     chan struct{} // signals a confirmation
}

func (r *request) backupStream() {
	var q jsapi.SnapshotRequest
	if len(r.msg.Payload) == 0 {
		r.fail(jsapi.ErrBadRequest)
		return
	}
	if !r.decode(&q) {
		return
	}
	p := r.partition()
	switch {
	case p == nil:
		return
	case q.DeliverSubject == "":
		r.fail(jsapi.ErrBadRequest)
		return
	case !subject.ValidLiteral(q.DeliverSubject), refusedDestination(q.Destinations(), nil, r.denied) != nil,
		storesSubject(p.Assignment().Config, q.DeliverSubject) && !jsapi.IsInbox([]byte(q.DeliverSubject)): // it would store its own backup
		r.fail(jsapi.ErrSnapshotDeliverSubjectInvalid)
		return
	}
	r.on(p, func(h partition.Handle) { r.beginBackup(h, &q) })
}

// beginBackup records the current state. It runs in the loop.
func (r *request) beginBackup(h partition.Handle, q *jsapi.SnapshotRequest) {
	p, s := r.loop, r.svc
	info, begun, who := h.Info(false), time.Now().UTC(), r.requesterInfo()
	b := &backup{
		p: p, to: q.DeliverSubject, ack: backupAck + p.Name + "." + partition.NewID() + ".",
		size: min(max(cmp.Or(q.ChunkSize, chunkDefault), chunkMin), chunkMax), window: min(max(cmp.Or(q.WindowSize, windowDefault), 1), windowMax), woken: make(chan struct{}, 1),
	}
	var consumers []*archive.Consumer
	if !q.NoConsumers {
		for _, c := range h.Consumers() {
			config := c.Saved.Config.FitTo(&info.Config)
			consumers = append(consumers, &archive.Consumer{Name: c.Name, Config: config, Positions: c.Positions()})
		}
	}
	listens := make(chan struct{}, 1)
	watch := s.Account.Watch(b.to, func() {
		select {
		case listens <- struct{}{}:
		default:
		}
	})
	started := s.Env.Tasks.Go("backup", func(ctx context.Context) {
		b.awaitClient(ctx, listens)
		watch.Stop()
		failed := b.send(ctx, &info.State, consumers)
		done := &jsapi.SnapshotComplete{Event: partition.NewEvent(jsapi.TypeSnapshotComplete), Stream: p.Name, Start: begun, End: time.Now().UTC(), Client: who, Domain: s.Env.Domain}
		if failed != nil {
			done.Error = s.Env.PublicText(failed)
		}
		s.Client.Publish(jsapi.SubjectSnapshotComplete+p.Name, "", nil, jsapi.Encode(done))
	})
	if !started {
		watch.Stop()
		r.fail(jsapi.ErrStreamSnapshot.With(partition.ErrStopping))
		return
	}
	r.answer(&jsapi.SnapshotResponse{Response: r.head(nil), Config: &info.Config, State: &info.State})
	s.Client.Publish(jsapi.SubjectSnapshotCreate+p.Name, "", nil, jsapi.Encode(&jsapi.SnapshotCreate{
		Event: partition.NewEvent(jsapi.TypeSnapshotCreate), Stream: p.Name, State: info.State, Client: who, Domain: s.Env.Domain,
	}))
}

// awaitClient waits until the client subscribes to the subject of the chunks itself. The wildcard subscription for its
// replies may match that, too, but then the first chunks would be lost.
func (b *backup) awaitClient(ctx context.Context, listens <-chan struct{}) {
	if b.p.Tenant.Account.Subs.HasLiteral(b.to, "") {
		return
	}
	wait := time.NewTimer(interestWait)
	defer wait.Stop()
	select {
	case <-listens:
	case <-wait.C:
	case <-ctx.Done():
	}
}

// send sends the whole archive, followed by a status message.
func (b *backup) send(ctx context.Context, state *jsapi.StreamState, consumers []*archive.Consumer) error {
	t := b.p.Tenant
	b.client = local.New(t.Account, t.Env.Tasks, "", rand.Uint64())
	defer b.client.Close()
	b.client.Subscribe(b.ack+"*.*", "", b.confirm)
	err := task.ErrPanic // unless write returns
	_ = t.Env.Tasks.Contain(task.Request, func() string { return "Backup of " + b.p.Name }, func() { err = b.write(ctx, state, consumers) })
	var header []byte
	switch {
	case errors.Is(err, errNoInterest):
		header = []byte("NATS/1.0 408 No Interest\r\n\r\n")
	case errors.Is(err, errNoFlow):
		header = []byte("NATS/1.0 408 No Flow Response\r\n\r\n")
	case err != nil:
		header = fmt.Appendf(nil, "NATS/1.0 500 %s\r\n\r\n", strings.NewReplacer("\r", " ", "\n", " ").Replace(t.Env.PublicText(err)))
	default:
		if len(b.chunk) > 0 {
			b.client.Publish(b.to, "", nil, b.chunk)
		}
		if b.sent > 0 {
			header = []byte("NATS/1.0 204\r\n\r\n")
		}
	}
	b.client.Publish(b.to, "", header, nil)
	b.client.Settle(ctx)
	return err
}

// write writes the archive: the current messages and, if new messages replace old ones, also those that arrive until it
// is complete. Otherwise, the archive could contain neither the old nor the new message of some subjects.
func (b *backup) write(ctx context.Context, state *jsapi.StreamState, consumers []*archive.Consumer) error {
	p, config := b.p, b.p.Assignment().Config
	replaces := config.MaxMsgsPer > 0 || config.AllowRollup
	w := archive.NewWriter(backupWriter{b, ctx}, time.Now())
	saved := *state
	saved.Consumers = len(consumers)
	if err := w.State(&saved); err != nil {
		return err
	}
	for _, c := range consumers {
		if err := w.Consumer(c); err != nil {
			return err
		}
	}
	var piece []byte
	for next, more := state.FirstSeq, true; more; {
		piece = piece[:0]
		after, last, err := p.Scan(next, func(m *stream.Message) bool {
			if len(piece) >= backupPiece || m.Seq > state.LastSeq && !replaces {
				return false
			}
			piece = archive.AppendMessage(piece, m)
			return true
		})
		next, more = after, after <= last && (after <= state.LastSeq || replaces)
		if err == nil {
			err = w.Messages(piece)
		}
		if err != nil {
			return err
		}
	}
	return w.Close()
}

// backupWriter splits an archive into chunks.
type backupWriter struct {
	*backup
	ctx context.Context
}

func (b backupWriter) Write(data []byte) (n int, err error) {
	for n = len(data); len(data) > 0; {
		if len(b.chunk) == b.size {
			if err := b.sendChunk(b.ctx); err != nil {
				return 0, err
			}
		}
		some := min(len(data), b.size-len(b.chunk))
		b.chunk, data = append(b.chunk, data[:some]...), data[some:]
	}
	return n, nil
}

// sendChunk sends a full chunk once the client has confirmed enough earlier ones.
func (b *backup) sendChunk(ctx context.Context) error {
	wait := time.NewTimer(flowWait)
	defer wait.Stop()
	for b.unconfirmed()*b.size >= b.window {
		select {
		case <-b.woken:
		case <-wait.C:
			return errNoFlow
		case <-ctx.Done():
			return partition.ErrStopping
		}
	}
	if !b.client.Wanted(b.to) {
		return errNoInterest
	}
	b.sent++
	b.client.Publish(b.to, b.ack+strconv.Itoa(b.size)+"."+strconv.Itoa(b.sent), nil, b.chunk)
	b.chunk = b.chunk[:0]
	return nil
}

// unconfirmed is the number of unconfirmed chunks.
func (b *backup) unconfirmed() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sent - b.confirmed
}

func (b *backup) confirm(*local.Msg) {
	b.mu.Lock()
	b.confirmed++
	b.mu.Unlock()
	select {
	case b.woken <- struct{}{}:
	default:
	}
}
