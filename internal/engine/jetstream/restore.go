package jetstream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/archive"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// A stream that is being restored is invisible until its archive has been read completely:
//
//  1. It is added to the catalog as a deleted stream. If the server crashes from here on, the next start removes its
//     files.
//  2. The client sends the archive in chunks, which go to the stream's folder as they arrive. Each one is answered
//     once there is room for the next one.
//  3. An empty chunk ends the archive. The folder gets its only checkpoint.
//  4. The stream is listed with all others, and opened from the folder as after a restart.

const (
	// restoreSubject is the prefix of the subjects for chunks; the stream and an id follow.
	restoreSubject = "$JS.SNAPSHOT.RESTORE."
	// restoreSilence is how long a client may take to send the next chunk.
	restoreSilence = 30 * time.Second
	// restoresMax is how many streams a server restores at the same time.
	restoresMax = 64
	// roomCheckBytes is the number of bytes after which to check again that there is enough room.
	roomCheckBytes = 1 << 20
)

var (
	errSilence  = fmt.Errorf("the client has sent nothing for %s", restoreSilence)
	errRestores = fmt.Errorf("this server is already restoring %d streams; try again later", restoresMax)
)

// restoreJob is a stream that a client is sending.
type restoreJob struct {
	tenant *tenant
	assignment  *Assignment
	state  jsapi.StreamState // as the client reports it
	by     *request
	who    jsapi.EventClient
	begun  time.Time
	near   string        // the cluster that it belongs to, if there are several
	client *local.Client // receives the chunks

	to      *replica.Restoration
	found   *jsapi.StreamState // according to the archive
	checkAt uint64             // the number of message bytes at which to check again that there is enough room
	chunks  *io.PipeWriter
	bytes   int64         // of chunks
	silent  *time.Timer   // limits how long the client may take to send the next chunk
	read    chan struct{} // closed when the archive has ended or is invalid
	err     error         // what is wrong with the archive, once it was read
}

func (r *request) restoreStream() {
	var q jsapi.RestoreRequest
	if len(r.msg.Payload) == 0 {
		r.fail(jsapi.ErrBadRequest)
		return
	}
	if !r.decode(&q) || !r.allowsDeadLetter(&q.Config) {
		return
	}
	t, config := r.tenant, &q.Config
	job := &restoreJob{
		tenant: t, state: q.State, by: r, who: r.requesterInfo(), begun: time.Now().UTC(), read: make(chan struct{}),
		assignment: &Assignment{ID: journal.ID(rand.Uint64()), Account: t.account.Name, Created: time.Now().UTC(), Config: config},
	}
	if config.Name != r.to.Stream {
		r.fail(jsapi.ErrStreamMismatch)
		return
	}
	if t.engine.group() != nil {
		job.near = r.clusterOfClient(config)
	}
	if err := job.check(); err != nil {
		r.fail(err)
		return
	}
	subj, err := job.begin()
	if err != nil {
		r.fail(refusalOf(err, jsapi.ErrStreamRestore))
		return
	}
	t.client.Publish(jsapi.SubjectRestoreCreate+config.Name, "", nil, marshal(&jsapi.RestoreCreate{
		Event: newEvent(jsapi.TypeRestoreCreate), Stream: config.Name, Client: job.who, Domain: t.engine.o.Domain,
	}))
	r.answer(&jsapi.RestoreResponse{Response: r.head(nil), DeliverSubject: subj})
}

// requesterInfo describes the requester, for events.
func (r *request) requesterInfo() jsapi.EventClient {
	if from, ok := r.who.(broker.Requestor); ok {
		return json.RawMessage(from.RequestInfo(nil, broker.Full, ""))
	}
	return nil
}

// check applies the checks for new streams.
func (job *restoreJob) check() *jsapi.Error {
	t, config := job.tenant, job.assignment.Config
	for _, c := range t.configs() {
		if c.Name == config.Name {
			return jsapi.ErrStreamNameExistRestoreFailed
		}
	}
	scope := t.scope(false)
	scope.Restoring = true
	if err := jsapi.CheckStream(config, scope); err != nil {
		return err
	}
	if t.engine.group() != nil {
		return job.place()
	}
	return t.reserve(config, nil)
}

// place chooses the servers of a stream in a cluster as for a new one, and repeats its earlier choice. The stream
// begins with one replica on this server; the others copy that one, and may replace it.
func (job *restoreJob) place() *jsapi.Error {
	e, next := job.tenant.engine, job.assignment
	replicas, err := e.placeNear(job.near, next.Config, next.Replicas, 0)
	if err != nil {
		return err
	}
	next.Replicas, next.InitialVoters, next.Leaving = replicas, nil, nil
	mine := next.ReplicaOn(e.cluster.self)
	if mine == nil {
		mine = &ReplicaRef{RandomNode(), e.cluster.self}
		next.Leaving = []ReplicaRef{*mine}
	} else if len(replicas) == 1 && next.Config.Storage == jsapi.FileStorage {
		return nil // the journal is its log
	}
	next.InitialVoters = []ReplicaRef{*mine}
	return nil
}

// begin creates the folder, and returns the subject for the chunks.
func (job *restoreJob) begin() (subj string, err error) {
	e := job.tenant.engine
	if e.restoring.Add(1) > restoresMax {
		e.restoring.Add(-1)
		return "", errRestores
	}
	gone := *job.assignment
	gone.Deleted, gone.InitialVoters, gone.Replicas, gone.Leaving = true, nil, nil, nil
	if err = e.catalog.Put(&gone); err == nil {
		options := e.replicaOptions(job.assignment)
		if job.assignment.InitialVoters != nil {
			options.Join = neverJoins
		}
		job.to, err = replica.Restore(options, e.clock.Now())
	}
	if err != nil {
		e.restoring.Add(-1)
		return "", errors.Join(err, e.discard(&gone))
	}
	from, to := io.Pipe()
	job.chunks = to
	if !e.tasks.Go("restore", func(ctx context.Context) { job.run(ctx, from) }) {
		return "", errStopping
	}
	job.client = local.New(job.tenant.account, e.tasks, "", rand.Uint64())
	subj = restoreSubject + job.assignment.Config.Name + "." + newID()
	job.silent = time.AfterFunc(restoreSilence, func() { e.tasks.Run(job.giveUp) })
	job.client.Subscribe(subj, "", job.receiveChunk)
	return subj, nil
}

// run reads the archive. If it is invalid, everything is removed.
func (job *restoreJob) run(ctx context.Context, from *io.PipeReader) {
	e := job.tenant.engine
	stop := context.AfterFunc(ctx, func() { from.CloseWithError(errStopping) })
	defer stop()
	defer e.restoring.Add(-1)
	defer close(job.read)
	if job.err = archive.Read(from, job); job.err == nil {
		job.err = job.end()
	}
	if job.err != nil {
		from.CloseWithError(job.err)
		job.discard()
	}
}

func (job *restoreJob) discard() {
	e := job.tenant.engine
	if err := errors.Join(job.to.Discard(), e.discard(job.assignment)); err != nil && e.tasks.Context().Err() == nil {
		e.log.Warn(fmt.Sprintf("Files of the stream %q, which was not restored, are left behind until the next start: %v", job.assignment.Config.Name, err))
	}
}

// giveUp ends a restore whose client has stopped sending.
func (job *restoreJob) giveUp() {
	job.chunks.CloseWithError(errSilence)
	job.client.Close()
	<-job.read
	job.complete()
}

// receiveChunk handles the next chunk.
func (job *restoreJob) receiveChunk(m *local.Msg) {
	if !job.silent.Stop() {
		return // it comes too late
	}
	if len(m.Payload) > 0 {
		job.bytes += int64(len(m.Payload))
		_, _ = job.chunks.Write(m.Payload) // an error becomes the answer to the last chunk
		m.Respond(nil, nil)
		job.silent.Reset(restoreSilence)
		return
	}
	job.chunks.Close()
	<-job.read
	job.client.Close()
	t, reply := job.tenant, m.Reply
	enter := func() { job.activate(reply) }
	if t.engine.group() != nil && t.line.add(t.engine.tasks, enter) || t.client.Take(func(*local.Msg) { enter() }, new(wire.Msg)) {
		return
	}
	job.discard()
}

// activate makes the stream available to clients. Like all changes of the account's list of streams, it waits for its
// turn.
func (job *restoreJob) activate(reply string) {
	t, e, config := job.tenant, job.tenant.engine, job.assignment.Config
	if job.err != nil { // everything has already been removed
		job.answer(reply, nil, job.err)
		return
	}
	p, err := job.create()
	if err != nil {
		if !errors.Is(err, ErrNoQuorum) { // otherwise the others may still decide that it exists
			job.discard()
		}
		job.answer(reply, nil, err)
		return
	}
	t.client.Publish(jsapi.SubjectStreamCreated+config.Name, "", nil, t.streamAction("create", config.Name))
	if p != nil {
		p.ask(func() { job.answer(reply, p.info(true), nil) }, func(err *jsapi.Error) { job.answer(reply, nil, err) })
		return
	}
	e.tasks.Go("ask a leader", func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, restoreSilence)
		defer cancel()
		if info := t.askLeader(ctx, job.assignment); info != nil {
			job.answer(reply, info, nil)
		} else {
			job.answer(reply, nil, jsapi.ErrClusterNotAvail)
		}
	})
}

// create creates the stream. If it returns nil, the stream does not exist yet: the servers have agreed on it, and will
// open it soon.
func (job *restoreJob) create() (*Partition, error) {
	t, e := job.tenant, job.tenant.engine
	if !t.serves() {
		return nil, jsapi.ErrNotEnabledForAccount
	}
	if err := job.check(); err != nil { // other streams may exist by now
		return nil, err
	}
	if err := job.checkRoom(); err != nil {
		return nil, err
	}
	if g := e.group(); g != nil {
		return nil, g.Propose(e.tasks.Context(), &Command{Stream: job.assignment})
	}
	return t.create(job.assignment, job.inMemory())
}

// answer answers the last chunk.
func (job *restoreJob) answer(reply string, info *jsapi.StreamInfo, err error) {
	a := &jsapi.StreamCreateResponse{Response: jsapi.Response{Type: jsapi.StreamCreate.ResponseType()}, StreamInfo: info}
	if err != nil {
		a.Error = jsapi.ErrStreamRestore.With(job.tenant.engine.publicText(err))
	} else {
		a.Domain = "" // the form that clients know
	}
	job.complete()
	if reply != "" {
		job.tenant.client.Publish(reply, "", nil, marshal(a))
	}
}

// complete announces the end of the restore, whatever its result.
func (job *restoreJob) complete() {
	t, name := job.tenant, job.assignment.Config.Name
	t.client.Publish(jsapi.SubjectRestoreComplete+name, "", nil, marshal(&jsapi.RestoreComplete{
		Event: newEvent(jsapi.TypeRestoreComplete), Stream: name, Start: job.begun, End: time.Now().UTC(), Bytes: job.bytes, Client: job.who, Domain: t.engine.o.Domain,
	}))
}

// inMemory is the initial content of a stream without files.
func (job *restoreJob) inMemory() *replica.Restoration {
	if job.to.Durable() {
		return nil
	}
	return job.to
}

// checkRoom checks that the account and this server have enough room for what was read so far.
func (job *restoreJob) checkRoom() error {
	t, e, kind := job.tenant, job.tenant.engine, job.assignment.Config.Storage
	_, bytes := job.to.Store.Held()
	mine, all := int64(-1), e.limits.Load().MaxStorage
	if limits := t.limits.Load().For(job.assignment.Config.Replicas); limits != nil {
		mine = limits.MaxStorage
		if kind == jsapi.MemoryStorage {
			mine, all = limits.MaxMemory, e.limits.Load().MaxMemory
		}
	}
	switch {
	case mine >= 0 && t.heldLike(job.assignment.Config, t.limits.Load())+int64(bytes) > mine:
		return jsapi.ErrAccountResourcesExceeded
	case all == account.Nothing || all > 0 && e.held[kind].Load()+int64(bytes) > all:
		return jsapi.ErrInsufficientResources
	case job.to.Durable() && (e.diskFull() || e.dirGone()):
		return jsapi.ErrStorageResourcesExceeded
	}
	job.checkAt = bytes + roomCheckBytes
	return nil
}

// end completes the files.
func (job *restoreJob) end() error {
	state := job.found
	if state == nil {
		state = &job.state
	}
	return job.to.Finish(state.FirstSeq, state.LastSeq, jsapi.Nanos(state.LastTime))
}

// State implements archive.Handler.
func (job *restoreJob) State(s *jsapi.StreamState) error {
	job.found = s
	return jsapi.CheckTimes(s)
}

// Message implements archive.Handler.
func (job *restoreJob) Message(m *stream.Message) error {
	if _, bytes := job.to.Store.Held(); bytes >= job.checkAt {
		if err := job.checkRoom(); err != nil {
			return err
		}
	}
	return job.to.Add(m)
}

// Removed implements archive.Handler.
func (job *restoreJob) Removed(first, last uint64) error { return job.to.Remove(first, last) }

// Consumer implements archive.Handler. The consumer's configuration is checked like a client's request.
func (job *restoreJob) Consumer(c *archive.Consumer) error {
	config := c.Config.FitTo(job.assignment.Config)
	if config.Name == "" {
		config.Name = c.Name
	}
	if config.Name != c.Name || config.Durable != "" && config.Durable != c.Name {
		return fmt.Errorf("consumer %q has another name in its configuration", c.Name)
	}
	if err := jsapi.CheckTimes(config); err != nil {
		return fmt.Errorf("consumer %q: %w", c.Name, err)
	}
	scope := &jsapi.ConsumerScope{
		Stream: job.assignment.Config, Clustered: job.tenant.engine.cluster != nil,
		Others: func(yield func(*jsapi.ConsumerConfig) bool) {
			for _, other := range job.to.Consumers.ByName {
				if !yield(other.Saved.Config) {
					return
				}
			}
		},
	}
	if err := jsapi.CheckConsumer(config, scope); err != nil {
		return fmt.Errorf("consumer %q: %w", c.Name, err)
	}
	if config.Push() && !job.by.mayDeliver(config.DeliverSubject) {
		return fmt.Errorf("consumer %q: permissions violation for delivery to %q", c.Name, config.DeliverSubject)
	}
	return job.to.AddConsumer(c.Name, &replica.SavedConsumer{Created: job.begun, Config: config}, &c.Positions)
}

// neverJoins is for a replica that will only belong to a group once it is restored.
func neverJoins(journal.Position, consensus.Members, replica.Owner) (replica.Log, error) {
	return nil, errors.New("the stream is still being restored")
}
