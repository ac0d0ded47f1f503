package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/invariant"
	"dunlin/internal/base/packed"
	"dunlin/internal/base/task"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/store"
	"dunlin/internal/proto/jsapi"
)

// Options identify the stream, and contain what the replicas of a server share.
type Options struct {
	ID     journal.ID
	Name   string // in errors and logs
	Config *jsapi.StreamConfig
	Number consensus.Node // of the replica in its group, if it has one

	FS           disk.FS
	Dir          string // of the stream's messages
	SegmentBytes int
	Journal      *journal.Journal
	SyncInterval bool // a crash of the machine may lose the end of the log

	// Join takes part in a log that several servers share, after the last command in the checkpoint. members are those
	// in the checkpoint; none if they have not changed yet. Without Join, the journal is the log.
	Join func(applied journal.Position, members consensus.Members, owner Owner) (Log, error)

	// Checkpointed is the index of the last checkpoint that the replica is known to have written. Files with less are
	// damaged, unless the log still has the difference.
	Checkpointed uint64
	// Ledger does the same for a stream whose log is the journal. It may be nil.
	Ledger Ledger

	// Restored is the content of a new stream in memory; nil: it is empty.
	Restored *Restoration

	Tasks   *task.Group
	Writers chan struct{} // has a place for each checkpoint that may be written at the same time
	Log     *slog.Logger
}

// Ledger remembers, outside the files of streams, which of them have written a checkpoint.
type Ledger interface {
	NoteCheckpoint(journal.ID)
	HasCheckpoint(journal.ID) bool
}

// Host is the stream that a replica belongs to. Apart from those of Owner, its methods are called by the goroutine that
// uses the replica.
type Host interface {
	Owner
	// Do makes the host's goroutine call run. Any goroutine may call it, in any state.
	Do(run func())
	// Changed reports a change of the replica's state, and the reason.
	Changed(before, now State, why error)
	// Postponed reports that a checkpoint could not be written. The log still has everything. replayed: the store had
	// to be opened again, and the log was replayed.
	Postponed(err error, replayed bool)
}

// Replica is one stream on this server.
type Replica struct {
	o     Options
	host  Host
	state State

	Log       Log
	Store     *store.Store
	Machine   *stream.Machine
	Consumers Consumers
	// Spare is set if the sender of the next copy has reported that a majority has the stream without this replica.
	Spare bool

	applied   journal.Position // of the last command
	digests   digests
	members   consensus.Members
	unsaved   int64         // bytes of commands since the last checkpoint
	writing   *writing      // the checkpoint that is being written
	again     bool          // another checkpoint is due
	postponed error         // why the last checkpoint that failed did so
	resting   store.Options // for the store of an idle replica
	recalled  bool          // there is a file with commands from when the stream was stopped
	cause     error         // why the replica is offline
	failed    error         // of the log
	erasing   []erasing
	erasures  uint64 // how many commands have removed a message that has to be erased
	wiped     wiped
	copying   *Copy // next to the files, nil if there is none
	readings  []*Reading
	wantsAll  bool // copying only what it lacks was not enough
}

// Open opens the replica, and applies its log to the end. See the package's description of the recovery. After an
// error, the result can still be deleted.
func Open(o Options, host Host) (*Replica, error) {
	if o.Join == nil && o.Ledger != nil && o.Ledger.HasCheckpoint(o.ID) {
		o.Checkpointed = max(o.Checkpointed, 1)
	}
	r := &Replica{o: o, host: host}
	return r, r.begin()
}

func (r *Replica) begin() error {
	r.Consumers = Consumers{replica: r, ByName: map[string]*Consumer{}}
	var unfinished *Copy
	err := contain(r, func() (err error) {
		if unfinished, err = resumeCopy(r); err != nil {
			return err
		}
		return r.open(unfinished)
	})
	if unfinished != nil {
		unfinished.attach(r, err)
	}
	if err == nil {
		r.become(Active, nil)
		return nil
	}
	if r.Store != nil {
		err = errors.Join(err, r.Store.Close())
	}
	if r.Log != nil {
		r.Log.Leave()
	}
	r.Log, r.Store = &journalLog{journal: r.o.Journal, id: r.o.ID}, nil
	r.become(Offline, err)
	return err
}

func (r *Replica) open(unfinished *Copy) error {
	options := r.storeOptions()
	if unfinished != nil {
		options.Beside = unfinished.store
	}
	st, saved, err := store.Open(options)
	if err != nil {
		return err
	}
	if from := r.o.Restored; from != nil {
		st, saved, r.o.Restored = from.Store, from.saved(), nil
	}
	r.Store, r.Machine, r.applied = st, stream.New(st, &r.Consumers), journal.Position{Index: saved.Applied}
	if err := r.restore(saved); err != nil {
		return err
	}
	if r.o.Join != nil {
		log, err := r.o.Join(r.applied, r.members, r.host)
		if err == nil {
			r.Log = log
			noteCheckpoint(r, saved.Applied)
		}
		return err
	}
	noteCheckpoint(r, saved.Applied)
	if !r.Durable() {
		r.Log = newMemoryLog(r.host)
		return nil
	}
	if err := r.recall(); err != nil {
		return err
	}
	r.Log, err = JoinJournal(r.o.Journal, r.o.ID, r.applied.Index, r.host, r.relaxed(), func(at journal.Position, body []byte) error {
		_, err := r.Apply(at, body)
		return err
	})
	return err
}

// restore applies everything in a checkpoint except for the messages.
func (r *Replica) restore(saved *store.Saved) error {
	r.Consumers.restoring = true
	defer func() { r.Consumers.restoring = false }()
	for i, parts := range saved.Parts {
		for _, part := range parts {
			err := error(nil)
			switch i {
			case 0:
				err = r.Machine.Load(part)
			case 1:
				err = r.Consumers.Apply(0, part)
			case 2:
				err = (*unerased)(r).load(part)
			case 3:
				err = (*agreed)(r).load(part)
			default:
				err = fmt.Errorf("its checkpoint has a part that this version does not know; start a newer version of dunlin")
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Replica) config() *jsapi.StreamConfig {
	if r.Machine != nil && r.Machine.Config().Name != "" {
		return r.Machine.Config()
	}
	return r.o.Config
}

// Durable reports whether the replica has files. The replicas of a group always do: if one came back without data, it
// could not keep its promises to the others.
func (r *Replica) Durable() bool { return r.o.Config.Storage == jsapi.FileStorage || r.o.Join != nil }

// Applied is the index of the last command that was applied.
func (r *Replica) Applied() uint64 { return r.applied.Index }

// relaxed reports whether a crash of the machine may lose the end of the log.
func (r *Replica) relaxed() bool {
	return r.o.SyncInterval || r.config().PersistMode == jsapi.PersistAsync
}

func (r *Replica) storeOptions() store.Options {
	if !r.Durable() {
		return store.Options{}
	}
	options := store.Options{
		FS: r.o.FS, Dir: r.o.Dir, SegmentBytes: r.o.SegmentBytes, Goes: r.goes, Compress: r.config().Compression == jsapi.CompressS2,
	}
	options.Suffices = func(applied uint64) bool {
		want, j := r.o.Checkpointed, r.o.Journal
		return applied >= want || j.Has(r.o.ID, applied+1) && j.Has(r.o.ID, want)
	}
	if r.Store != nil { // consumers remember this count
		options.Removals = r.Store.Removals() + 1
	}
	return options
}

// goes reports whether the log continues after a command, if that can be determined.
func (r *Replica) goes(from uint64) bool {
	found := r.relaxed() || r.o.Journal.Has(r.o.ID, from+1)
	if !found {
		_ = readKept(r.o.FS, r.o.Dir, func(index uint64, _ []byte) error { // recall reports any error
			found = found || index == from+1
			return nil
		})
	}
	return found
}

// agreed is only needed by a log that several servers share: the term of the last command, and the replicas.
type agreed Replica

// Save implements store.Part.
func (a *agreed) Save(dst []byte, _ bool) []byte {
	dst = binary.LittleEndian.AppendUint64(a.members.Append(binary.AppendUvarint(dst, a.applied.Term)), a.digests.sum)
	return a.wiped.append(dst)
}

func (a *agreed) load(saved []byte) error {
	r := packed.NewReader(saved)
	a.applied.Term = r.Uint()
	a.members = consensus.ReadMembers(&r)
	if b := r.Take(8); b != nil {
		a.digests.sum = binary.LittleEndian.Uint64(b)
	}
	if a.wiped = (wiped{from: a.applied.Index}); r.Len() > 0 { // earlier versions did not write it
		a.wiped.read(&r)
	}
	return r.Err()
}

// SetMembers sets the replicas that the stream has after a command, which is applied next.
func (r *Replica) SetMembers(m consensus.Members) {
	r.members = m
	r.digests = digests{} // new members only know what comes after that
}

// Detach makes a replica independent of a group that has ended, so that its next checkpoint can be opened with the
// journal as its log. It applies all commands that this server has, because it may not know which are committed.
// Afterwards, the replica can only be flushed and closed.
func (r *Replica) Detach() error {
	log, ok := r.Log.(*consensus.Log)
	if !ok || r.Ended() {
		return nil
	}
	err := log.Rest(r.applied.Index, func(at journal.Position, body []byte) {
		if !r.Ended() {
			_, _ = r.Apply(at, body) // after an error, the replica is offline and Flush fails
		}
	})
	r.SetMembers(consensus.Members{})
	r.applied.Term, r.unsaved = 0, max(r.unsaved, 1)
	return err
}

// parts are the contents of a checkpoint apart from the messages. For logs of a single server, they only include parts
// that the first version knows.
func (r *Replica) parts() []store.Part {
	parts := []store.Part{r.Machine, &r.Consumers, (*unerased)(r)}
	if r.o.Join != nil {
		parts = append(parts, (*agreed)(r))
	}
	return parts
}

// Apply applies a committed command, including those that are replayed after a crash. If it returns an error, the
// replica is offline.
func (r *Replica) Apply(at journal.Position, body []byte) (*stream.Outcome, error) {
	invariant.Check(at.Index > r.applied.Index, "stream %q applies command %d after %d", r.o.Name, at.Index, r.applied.Index)
	r.dropCopy()
	if len(body) == 0 { // an entry of the log itself
		r.applied = at
		r.unsaved++
		return new(stream.Outcome), nil
	}
	var out *stream.Outcome
	err := contain(r, func() (err error) {
		out, err = r.Machine.Apply(body)
		return err
	})
	r.applied = at
	r.unsaved += int64(len(body))
	if err != nil {
		r.Fence(err)
		return nil, err
	}
	if r.o.Join != nil {
		r.digest(out)
	}
	r.noteErased(at.Index, body, out)
	return out, nil
}

// Fence takes the replica offline, because it must not continue from an uncertain state.
func (r *Replica) Fence(err error) {
	if r.state != Opening && !r.Ended() {
		r.become(Offline, err)
	}
}

// Fail handles the permanent failure of the log: nothing changes until it is opened again, but messages can still
// be read.
func (r *Replica) Fail(err error) {
	if r.failed = err; r.state == Active {
		r.become(ReadOnly, err)
	}
}

// Rest closes the files, and keeps only the consumers in memory.
func (r *Replica) Rest() {
	r.resting = r.storeOptions()
	if err := r.Store.Close(); err != nil {
		r.Fence(err)
		return
	}
	r.Store, r.Machine = nil, nil
	r.become(Idle, nil)
}

// Wake opens the files of an idle replica.
func (r *Replica) Wake() error {
	st, saved, err := store.Open(r.resting)
	if err != nil {
		return err
	}
	r.Store, r.Machine = st, stream.New(st, &r.Consumers)
	if saved.Applied != r.applied.Index {
		return fmt.Errorf("%s was changed while the server was running", r.o.Dir)
	}
	if len(saved.Parts) > 0 { // otherwise it has never applied anything
		for _, part := range saved.Parts[0] {
			if err := r.Machine.Load(part); err != nil {
				return err
			}
		}
	}
	if r.failed != nil {
		r.become(ReadOnly, r.failed)
	} else {
		r.become(Active, nil)
	}
	return nil
}

// Stop closes the files when the server ends. The log has everything that they lack.
func (r *Replica) Stop() (err error) {
	if c := r.copying; c != nil && r.canResume(c) {
		err = c.suspend()
	} else if c != nil {
		err = c.Discard()
	}
	if r.Store != nil && r.state != Closed {
		err = errors.Join(err, r.Store.Close())
	}
	return err
}

// Close ends the replica's part. It tries to write a last checkpoint; the log keeps whatever the files lack. See Flush.
func (r *Replica) Close() (err error) {
	if r.state == Closed {
		return nil
	}
	r.dropCopy()
	r.settleFiles()
	if r.state <= ReadOnly && r.unsaved > 0 && r.Durable() && r.Store.Err() == nil && r.copying.allowsCheckpoint() {
		var c *store.Checkpoint
		if c, err = r.checkpoint(); err == nil {
			err = r.Store.Finish(c, c.Write())
		}
		if err == nil {
			release(r, r.applied.Index)
		}
	}
	r.Log.Leave()
	if r.Store != nil {
		err = errors.Join(err, r.Store.Close())
	}
	r.become(Closed, err)
	return err
}

// Delete removes the stream from this server, with its commands and files.
func (r *Replica) Delete() (err error) {
	r.Log.Drop()
	r.dropCopy()
	r.settleFiles()
	if r.Store != nil {
		err = r.Store.Close()
	}
	if r.Durable() {
		err = errors.Join(err, RemoveAll(r.o.FS, r.o.Dir))
	}
	if r.state != Closed {
		r.become(Closed, err)
	}
	return err
}

// RemoveAll removes the folder of a stream.
func RemoveAll(fsys disk.FS, dir string) error {
	list, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range list {
		err = errors.Join(err, fsys.Remove(filepath.Join(dir, f.Name)))
	}
	return errors.Join(err, fsys.Remove(dir))
}
