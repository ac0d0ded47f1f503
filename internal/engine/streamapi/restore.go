package streamapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"dunlin/internal/core/meta"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/archive"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

// A stream that is being restored is invisible until its archive has been read completely:
//
//  1. It is added to the catalog as a deleted stream. If the server crashes from here on, the next start removes its
//     files.
//  2. The client sends the archive in chunks, which go to the stream's directory as they arrive. Each one is answered
//     once there is room for the next one.
//  3. An empty chunk ends the archive. The directory gets its only checkpoint.
//  4. The stream is listed with all others, and opened from the directory as after a restart.

const (
	// restoreSubject is the prefix of the subjects for chunks; the stream and an id follow.
	restoreSubject = "$JS.SNAPSHOT.RESTORE."
	// chunkTimeout is how long a client may take to send the next chunk.
	chunkTimeout = 30 * time.Second
)

var errSilence = fmt.Errorf("the client has sent nothing for %s", chunkTimeout)

// restoreJob is a stream that a client is sending.
type restoreJob struct {
	svc        *Service
	assignment *meta.Assignment
	state      jsapi.StreamState // as the client reports it
	by         *request
	user       broker.Restorer
	who        jsapi.EventClient
	begun      time.Time
	near       string        // the client's cluster, where the stream is preferably placed
	client     *local.Client // receives the chunks

	to      *replica.Restoration
	found   *jsapi.StreamState // according to the archive
	room    restoreRoom
	escaped uint64 // messages whose subject was not valid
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
	if !r.decode(&q) {
		return
	}
	s, config := r.svc, &q.Config
	job := &restoreJob{
		svc: s, state: q.State, by: r, who: r.requesterInfo(), begun: time.Now().UTC(), read: make(chan struct{}),
		assignment: s.newStream(config), user: r.restorer(),
	}
	job.room = restoreRoom{svc: s, config: job.assignment.Config}
	if config.Name != r.to.Stream {
		r.fail(jsapi.ErrStreamMismatch)
		return
	}
	job.near = r.clusterOfClient(config)
	if err := job.check(); err != nil {
		r.fail(err)
		return
	}
	subj, err := job.begin()
	if err != nil {
		r.fail(refusalOf(err, jsapi.ErrStreamRestore))
		return
	}
	s.Client.Publish(jsapi.SubjectRestoreCreate+config.Name, "", nil, jsapi.Encode(&jsapi.RestoreCreate{
		Event: partition.NewEvent(jsapi.TypeRestoreCreate), Stream: config.Name, Client: job.who, Domain: s.Env.Domain,
	}))
	r.answer(&jsapi.RestoreResponse{Response: r.head(nil), DeliverSubject: subj})
}

// check applies the checks for new streams.
func (job *restoreJob) check() *jsapi.Error {
	s, config := job.svc, job.assignment.Config
	dir := s.api.Directory()
	if dir.Lookup(s.Account.Name, config.Name) != nil {
		return jsapi.ErrStreamNameExistRestoreFailed
	}
	scope := s.scope(false)
	scope.Restoring = true
	if !scope.Clustered && config.Replicas > 1 {
		if err := jsapi.CheckStreamAlone(config, scope); err != nil {
			return err
		}
		s.Env.Log.Warn(fmt.Sprintf("Stream %q of account %q is restored with one replica instead of %d, because this server is not in a cluster", config.Name, s.Account.Name, config.Replicas))
		config.Replicas = 1
	}
	if err := jsapi.CheckStream(config, scope); err != nil {
		return err
	}
	if err := job.by.checkStreamDestinations(config, nil); err != nil {
		return err
	}
	return dir.Place(s.Tenant, job.assignment, job.near, true)
}

// begin creates the directory, and returns the subject for the chunks.
func (job *restoreJob) begin() (subj string, err error) {
	env := job.svc.Env
	if err := job.room.enter(); err != nil {
		return "", err
	}
	if job.to, err = job.svc.api.Directory().Stage(job.assignment); err != nil {
		job.room.leave()
		return "", err
	}
	from, to := io.Pipe()
	job.chunks = to
	if !env.Tasks.Go("restore", func(ctx context.Context) { job.run(ctx, from) }) {
		return "", partition.ErrStopping
	}
	job.client = local.New(job.svc.Account, env.Tasks, "", rand.Uint64())
	subj = restoreSubject + job.assignment.Config.Name + "." + partition.NewID()
	job.silent = time.AfterFunc(chunkTimeout, func() { env.Tasks.Run(job.giveUp) })
	job.client.Subscribe(subj, "", job.receiveChunk)
	return subj, nil
}

// run reads the archive. If it is invalid, everything is removed.
func (job *restoreJob) run(ctx context.Context, from *io.PipeReader) {
	stop := context.AfterFunc(ctx, func() { from.CloseWithError(partition.ErrStopping) })
	defer stop()
	defer close(job.read)
	defer job.room.leave()
	job.err = job.readArchive(from)
	if job.err != nil {
		from.CloseWithError(job.err)
		job.discard()
	}
}

func (job *restoreJob) discard() {
	env := job.svc.Env
	if err := errors.Join(job.to.Discard(), job.svc.api.Directory().Unstage(job.assignment)); err != nil && env.Tasks.Context().Err() == nil {
		env.Log.Warn(fmt.Sprintf("Files of the stream %q, which was not restored, are left behind until the next start: %v", job.assignment.Config.Name, err))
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
		job.silent.Reset(chunkTimeout)
		return
	}
	job.chunks.Close()
	<-job.read
	job.client.Close()
	s, reply := job.svc, m.Reply
	enter := func() { job.activate(reply) }
	if s.group() != nil && s.queue.add(s.Env.Tasks, enter) || s.Client.Take(func(*local.Msg) { enter() }, new(wire.Msg)) {
		return
	}
	job.discard()
}

// activate makes the stream available to clients. Like all changes of the account's list of streams, it waits for its
// turn.
func (job *restoreJob) activate(reply string) {
	if job.err != nil { // everything has already been removed
		job.answer(reply, nil, job.err)
		return
	}
	if err := job.create(); err != nil {
		if !errors.Is(err, metagroup.ErrNoQuorum) { // otherwise the others may still decide that it exists
			job.discard()
		}
		job.answer(reply, nil, err)
		return
	}
	job.svc.adviseStream(jsapi.SubjectStreamCreated, "create", job.assignment.Config.Name)
	job.by.awaitInfo(job.assignment, chunkTimeout,
		func(info *jsapi.StreamInfo) { job.answer(reply, info, nil) }, func(err *jsapi.Error) { job.answer(reply, nil, err) })
}

// create adds the stream to the directory.
func (job *restoreJob) create() error {
	if !job.svc.serves() {
		return jsapi.ErrNotEnabledForAccount
	}
	if err := job.check(); err != nil { // other streams may exist by now
		return err
	}
	_, held := job.to.Store.Held()
	if err := job.room.check(int64(held)); err != nil {
		return err
	}
	return job.svc.create(job.assignment, job.near, job.to)
}

// answer answers the last chunk.
func (job *restoreJob) answer(reply string, info *jsapi.StreamInfo, err error) {
	a := &jsapi.StreamCreateResponse{Response: jsapi.Response{Type: jsapi.StreamCreate.ResponseType()}, StreamInfo: info}
	if err != nil {
		a.Error = jsapi.ErrStreamRestore.With(job.svc.Env.PublicText(err))
	} else {
		a.Domain = "" // the form that clients know
	}
	job.complete()
	if reply != "" {
		job.svc.Client.Publish(reply, "", nil, jsapi.Encode(a))
	}
}

// complete announces the end of the restore, whatever its result.
func (job *restoreJob) complete() {
	s, name := job.svc, job.assignment.Config.Name
	s.Client.Publish(jsapi.SubjectRestoreComplete+name, "", nil, jsapi.Encode(&jsapi.RestoreComplete{
		Event: partition.NewEvent(jsapi.TypeRestoreComplete), Stream: name, Start: job.begun, End: time.Now().UTC(), Bytes: job.bytes, Client: job.who, Domain: s.Env.Domain,
	}))
}

// end completes the files.
func (job *restoreJob) end() error {
	state := job.found
	if state == nil {
		state = &job.state
	}
	if job.escaped > 0 {
		job.svc.Env.Log.Warn(fmt.Sprintf("The backup of stream %q of account %q has %d messages whose subject is empty or contains a space or line break; they are restored with %%XX escapes",
			job.assignment.Config.Name, job.svc.Account.Name, job.escaped))
	}
	return job.to.Finish(state.FirstSeq, state.LastSeq, jsapi.Nanos(state.LastTime))
}

// State implements archive.Handler.
func (job *restoreJob) State(s *jsapi.StreamState) error {
	job.found = s
	return jsapi.CheckTimes(s)
}

// Message implements archive.Handler. A subject that no client could publish to is escaped: refusing it would cost the
// whole backup.
func (job *restoreJob) Message(m *stream.Message) error {
	if escaped := subject.Escape(m.Subject); len(escaped) != len(m.Subject) {
		m.Subject = escaped
		job.escaped++
		if len(escaped) > stream.SubjectMax {
			m.Subject = subject.Shorten(escaped)
		}
	}
	_, held := job.to.Store.Held()
	if job.room.grow(held, job.to.Store.Size(len(m.Subject), len(m.Header), len(m.Body))) {
		if err := job.room.check(0); err != nil {
			return err
		}
	}
	m.Header = job.user.CheckHeader(m.Header)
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
	if most := job.room.limits().MessageBytes; most > 0 && len(jsapi.Encode(config)) > most {
		return fmt.Errorf("the configuration of consumer %q exceeds the maximum payload size; raise max_payload to restore this stream", c.Name)
	}
	scope := &jsapi.ConsumerScope{
		Stream: job.assignment.Config, Clustered: job.svc.Env.Net != nil,
		Others: func(yield func(*jsapi.ConsumerConfig) bool) {
			for _, other := range job.to.Consumers.ByName {
				if !yield(other.Saved.Config) {
					return
				}
			}
		},
	}
	if limits := job.svc.Limits().For(scope.Stream.Replicas); limits != nil {
		scope.ConsumersMax = limits.MaxConsumers
	}
	if err := jsapi.CheckConsumer(config, scope); err != nil {
		return fmt.Errorf("consumer %q: %w", c.Name, err)
	}
	if d := refusedDestination(config.Destinations(job.assignment.Config.Name), nil, job.user.Denied); d != nil {
		return fmt.Errorf("consumer %q: %w", c.Name, explain(d))
	}
	return job.to.AddConsumer(c.Name, &replica.SavedConsumer{Created: job.begun, Config: config}, &c.Positions)
}
