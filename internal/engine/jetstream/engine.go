package jetstream

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/base/vault"
	"dunlin/internal/core/account"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// Options configure where streams are stored, and how much they may use.
type Options struct {
	FS      disk.FS
	Dir     string // used only for streams
	Tasks   *task.Group
	Log     *slog.Logger
	Server  string     // name
	ID      string     // of the server
	Version string     // shown in the info of streams and consumers
	Domain  string     // "" = none
	Keys    vault.Keys // used to encrypt files
	Strict  bool       // refuse requests with unknown fields
	// KeepLeaders leaves the leaders of streams where they are, however uneven their distribution.
	KeepLeaders bool

	// Skew is by how much the system's clock is wrong, in simulations.
	Skew func() time.Duration
	// SyncInterval is the period of acknowledged messages that a crash may lose; 0: nothing is lost.
	SyncInterval time.Duration
	// Limits on what may wait in the inbox of one stream.
	BufferedBytes int64
	BufferedMsgs  int

	// Requests is how many API calls of one account may wait; 0: 10,000.
	Requests int64

	Limits Limits
	// Members is set if several servers decide about streams together.
	Members *Members
	// Journal, SegmentBytes and RemoveMsgs override the usual sizes.
	Journal      journal.Options
	SegmentBytes int
	RemoveMsgs   uint64 // how many messages one command removes at most if there are many
	Files        int64  // how many files streams may have open before idle ones soon close theirs; 0: a quarter of the process's limit
}

// longLock is a lock that may be held for a long time, while files are being opened.
type longLock chan struct{}

func (t longLock) Lock() { t <- struct{}{} }

func (t longLock) Unlock() { <-t }

// Limits may change while streams are open. 0 means no limit.
type Limits struct {
	MaxMemory, MaxStorage    int64 // of all streams; account.Nothing allows none
	Duplicates               time.Duration
	AckPending, RequestBatch int
	Consumers                int // per stream, if neither it nor its account sets a limit
	Replicated               int // how many streams with several replicas may be placed on a server
	Batching                 Batching
}

// Engine manages the streams of a server.
type Engine struct {
	o           Options
	openBatches openBatches
	log         *slog.Logger
	tasks       *task.Group
	lock        disk.Lock
	journal     *journal.Journal
	found       []journal.Found // streams that had something in the journal, until Settle
	files       *files
	held        held
	space       space
	reclaimed   atomic.Int64 // the time of the last one
	catalog     *Catalog
	cluster     *cluster                  // nil if this server is not in a cluster
	neighbour   atomic.Pointer[Neighbour] // nil: no nats-server of the cluster has its own streams
	clock       *Clock
	scheduler   Scheduler

	limits  atomic.Pointer[Limits]
	writers chan struct{} // has a place for each checkpoint that may be written at the same time

	restoring atomic.Int64 // number of streams
	takenOver atomic.Int64 // how many streams this server has taken over from other leaders

	changing longLock // held while accounts or the roster open and close streams; taken before mu

	mu      sync.RWMutex
	tenants map[string]*tenant
	byID    map[journal.ID]*Partition
}

// Open opens the folder and finds out which streams exist. Accounts get theirs when they are enabled.
func Open(o Options) (*Engine, error) {
	o.Requests = cmp.Or(o.Requests, 10_000)
	o.FS = disk.Tolerant(o.FS, func(text string) { o.Log.Warn(text) })
	e := &Engine{o: o, changing: make(longLock, 1), log: o.Log, tasks: o.Tasks.Child("jetstream"), clock: newClock(), tenants: map[string]*tenant{}, byID: map[journal.ID]*Partition{}, writers: make(chan struct{}, writersMax)}
	if e.clock.skew = o.Skew; o.Skew != nil {
		e.clock.last += int64(o.Skew())
	}
	e.limits.Store(&o.Limits)
	e.scheduler = Scheduler{clock: e.clock, tasks: e.tasks}
	if err := o.FS.MakeDir(o.Dir); err != nil {
		return nil, fmt.Errorf("cannot create their folder: %w; set store_dir (-sd) to a folder that the server can write to", err)
	}
	var err error
	if e.lock, err = o.FS.Lock(o.Dir); errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w; give the folder to the user that runs the server, or set store_dir (-sd) to another one", err)
	} else if err != nil {
		return nil, err
	}
	e.space.checkpoint = checkpointBytes
	if size, err := o.FS.Size(o.Dir); err == nil {
		e.space.checkpoint = min(checkpointBytes, size/16)
	}
	e.o.FS, err = vault.Open(o.FS, o.Dir, o.Keys, func(text string) { o.Log.Info(text) })
	if err != nil {
		return nil, errors.Join(err, e.lock.Close())
	}
	e.files = newFiles(e.o.FS, o.Files)
	if err := e.open(); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	e.tasks.Go("read all messages", e.scrub)
	e.warnOfSpace()
	return e, nil
}

func (e *Engine) open() error {
	if e.o.Members == nil {
		if err := e.checkAlone(); err != nil {
			return err
		}
	}
	o := e.o.Journal
	o.FS, o.Dir, o.Tasks = e.o.FS, filepath.Join(e.o.Dir, "journal"), e.tasks
	o.Pinned, o.Stalled, o.SyncInterval = e.pinned, e.stalled, e.o.SyncInterval
	j, report, err := journal.Open(o)
	if err != nil {
		return err
	}
	e.journal, e.found = j, j.Groups()
	for _, d := range report.Damage {
		e.log.Error(d.String())
	}
	for _, text := range report.Warnings {
		e.log.Warn(text)
	}
	switch {
	case report.Torn && e.o.SyncInterval > 0:
		e.log.Warn(fmt.Sprintf("Discarded an incomplete write at the end of the journal; messages acknowledged in the last %s before the crash may be lost, as sync_interval allows", e.o.SyncInterval))
	case report.Torn:
		e.log.Info("Discarded an incomplete write at the end of the journal; no acknowledged message was lost, except in streams with persist_mode async")
	}
	if e.catalog, err = openCatalog(e.o.FS, e.o.Dir, j); err != nil {
		return err
	}
	if m := e.o.Members; m != nil {
		if e.o.Domain != "" {
			if err := e.loadNeighbour(); err != nil {
				return err
			}
		}
		return e.joinCluster(m)
	}
	return nil
}

// SetLimits changes the limits for requests from now on.
func (e *Engine) SetLimits(l Limits) { e.limits.Store(&l) }

// Close closes all streams. Everything that was acknowledged is already on disk.
func (e *Engine) Close() error {
	e.scheduler.Stop()
	var errs []error
	e.mu.Lock()
	tenants := e.tenants
	e.tenants = nil
	e.mu.Unlock()
	for _, t := range tenants {
		t.leave()
		for _, p := range t.list() {
			if !p.isIdle() {
				p.ask(func() { p.leader.shutdown() }, func(*jsapi.Error) {})
			}
		}
	}
	if e.cluster != nil && e.catalog != nil {
		e.handOver(tenants)
	}
	if e.journal != nil {
		errs = append(errs, e.journal.Close())
	}
	for _, t := range tenants {
		for _, p := range t.list() {
			p.inbox.stopWaiting()
		}
	}
	e.tasks.Close()
	for _, t := range tenants {
		t.client.Close()
		for _, p := range t.list() {
			p.inbox.seal()
			errs = append(errs, p.replica.Stop())
		}
	}
	if e.lock != nil {
		errs = append(errs, e.lock.Close())
	}
	disk.CloseIdle()
	return errors.Join(errs...)
}

// Enable gives an account its streams, or changes its limits if it already has them. Without limits, the account has no
// streams, and its requests are refused.
func (e *Engine) Enable(acc *account.Account, limits *jsapi.AccountLimits) error {
	e.changing.Lock()
	defer e.changing.Unlock()
	e.mu.Lock()
	t := e.tenants[acc.Name]
	if t != nil && (t.limits.Load() == nil) == (limits == nil) {
		t.limits.Store(limits)
		e.mu.Unlock()
		return nil
	}
	old := t
	t = newTenant(e, acc, limits)
	e.tenants[acc.Name] = t
	e.mu.Unlock()
	if old != nil {
		old.leave()
		old.close()
	}
	if limits == nil {
		e.warnOfUnused(acc.Name, len(e.catalog.List(acc.Name)), withoutJetStream(acc))
		t.subscribeAPI()
		return nil
	}
	var late []<-chan struct{}
	for _, p := range t.loadAll(e.catalog.List(acc.Name)) {
		late = append(late, p.start())
		t.add(p)
	}
	e.await(late)
	t.subscribeAPI()
	t.restartSources("")
	return nil
}

// CloseRemoved closes the streams of accounts that are no longer in the configuration. If an account comes back, Enable
// opens them again.
func (e *Engine) CloseRemoved() error {
	e.mu.RLock()
	var removed []*account.Account
	for _, t := range e.tenants {
		if t.account.Gone() && t.limits.Load() != nil {
			removed = append(removed, t.account)
		}
	}
	e.mu.RUnlock()
	var errs []error
	for _, acc := range removed {
		errs = append(errs, e.Enable(acc, nil))
	}
	return errors.Join(errs...)
}

// Accounts are those with streams on this server, whether enabled or not.
func (e *Engine) Accounts() []string { return slices.Collect(maps.Keys(e.catalog.Accounts())) }

// Others is how many other servers that keep streams are connected.
func (e *Engine) Others() int {
	if e.o.Members == nil {
		return 0
	}
	return len(e.o.Members.Peers())
}

// await returns when all of them are done, or when the server is shutting down.
func (e *Engine) await(all []<-chan struct{}) {
	for _, done := range all {
		select {
		case <-done:
		case <-e.tasks.Context().Done():
		}
	}
}

func (t *tenant) newStream(a *Assignment) *Partition {
	p := (&Partition{engine: t.engine, tenant: t, id: a.ID, name: a.Config.Name}).connectParts()
	p.assignment.Store(a)
	p.out.pub = broker.New(t.account, rand.Uint64())
	p.out.setPrefix()
	return p
}

// loadAll opens streams in parallel: one for each processor, and one more, since some are waiting for the disk. A
// stream that cannot be opened refuses everything except its deletion.
func (t *tenant) loadAll(entries []*Assignment) []*Partition {
	streams := make([]*Partition, len(entries))
	var next atomic.Int64
	some := func(context.Context) {
		for i := int(next.Add(1)) - 1; i < len(entries); i = int(next.Add(1)) - 1 {
			p, err := t.load(entries[i])
			if streams[i] = p; err == nil {
				p.releaseFiles()
			} else { // the other streams can be used
				t.engine.log.Error(fmt.Sprintf("Stream %q of account %q is offline: %v", p.name, t.account.Name, err))
			}
		}
	}
	helpers := t.engine.tasks.Child("opening")
	for range min(runtime.GOMAXPROCS(0), len(entries)-1) {
		helpers.Go("streams", some)
	}
	some(helpers.Context())
	helpers.Close()
	return streams
}

// load opens a stream and applies its log to the end. After an error, the stream is offline.
func (t *tenant) load(a *Assignment) (*Partition, error) { return t.loadRestored(a, nil) }

// loadRestored is load for a stream that has just been restored. A stream in memory has no files to load.
func (t *tenant) loadRestored(a *Assignment, from *replica.Restoration) (*Partition, error) {
	p := t.newStream(a)
	unsettled, err := p.open(a, from)
	switch {
	case err != nil || unsettled == 0 || p.Replicated(): // otherwise the leader does it
	case unsettled == journal.Control:
		if err = p.settings.configure(a.Config, unsettled); err != nil {
			p.ask(func() { p.replica.Fence(err) }, func(*jsapi.Error) {})
		}
	default:
		_ = p.settings.configure(a.Config, unsettled) // the next start tries again
	}
	return p, err
}

// replicaOptions are the options for the replica of a stream on this server.
func (e *Engine) replicaOptions(of *Assignment) replica.Options {
	return replica.Options{
		ID: of.ID, Name: of.Config.Name, Config: of.Config, FS: e.files, Dir: e.messagesDir(of.ID), SegmentBytes: e.o.SegmentBytes,
		Journal: e.journal, SyncInterval: e.o.SyncInterval > 0, Tasks: e.tasks, Writers: e.writers, Log: e.log,
	}
}

// startupWork is the work that begin has to do once a stream is open.
type startupWork struct {
	removals bool // messages expired while the stream was closed, or consumers that needed them have ended
	erasures bool // that a crash has interrupted
	orphans  bool // clients may be subscribed to consumers that have ended
}

// open opens the replica. If unsettled is not 0, the log needs another command with the settings, of that kind.
func (p *Partition) open(a *Assignment, from *replica.Restoration) (unsettled journal.Kind, err error) {
	p.inbox.active = true // the loop must not run before the replica is open
	defer p.inbox.returnLoop()
	var join func(journal.Position, consensus.Members, replica.Owner) (replica.Log, error)
	if p.Replicated() {
		join = p.join
	}
	options := p.engine.replicaOptions(a)
	options.Join, options.Restored = join, from
	p.replica, err = replica.Open(options, replicaHost{p, &p.inbox, &p.checkpointer, &p.snapshots})
	if err != nil {
		return 0, err
	}
	machine := p.replica.Machine
	if !bytes.Equal(marshal(machine.Config()), marshal(a.Config)) { // it is new, or a crash has interrupted an update
		unsettled = journal.Control
	} else if machine.Outdated() {
		unsettled = journal.Passing
	}
	p.updateUsage()
	p.checkpointer.lastWork = p.now()
	due, ok := machine.Due()
	p.startup = startupWork{removals: ok && due <= p.checkpointer.lastWork, erasures: p.replica.Erasing()}
	if term := p.inbox.takeTerm(); term != nil {
		p.setTerm(*term)
		if l := p.leader; l != nil {
			p.startup.removals = p.startup.removals || len(l.proposals) > 0
			p.startup.orphans = len(l.orphanSubjects) > 0
		}
	}
	return unsettled, nil
}

// messagesDirName contains a folder for each stream.
const messagesDirName = "messages"

func (e *Engine) messagesDir(id journal.ID) string {
	return filepath.Join(e.o.Dir, messagesDirName, fmt.Sprintf("%016x", uint64(id)))
}

// configure changes the settings of the stream, and returns when they are in force.
func (s *settings) configure(config *jsapi.StreamConfig, kind journal.Kind) error {
	p := s.p
	done := make(chan error, 1)
	p.ask(func() {
		next := *p.assignment.Load()
		next.Config = config
		err := p.leader.configure(kind, func() *Assignment { return &next }, func(r stream.Result) {
			if r.Err != nil {
				done <- r.Err
				return
			}
			done <- nil
		})
		if err != nil {
			done <- err
		}
	}, func(err *jsapi.Error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-p.engine.tasks.Context().Done():
		return errStopping
	}
}

// start does what is due when a stream has been opened. Once the result is closed, all messages that expired while the
// stream was closed have been removed.
func (p *Partition) start() <-chan struct{} {
	done := make(chan struct{})
	end := func() { close(done) }
	if p.startup.removals {
		p.enqueue(nil, op{
			run: func() {
				if p.leader.propose(stream.Begin(nil, stream.KindNow, p.now()), func(stream.Result) { end() }) != nil {
					end()
				}
			},
			refuse: func(*jsapi.Error) { end() },
		})
	} else {
		end()
	}
	if p.startup.erasures {
		p.enqueue(nil, op{run: p.replica.EraseOn, refuse: func(*jsapi.Error) {}})
	}
	if p.startup.orphans {
		p.enqueue(nil, op{run: func() { p.leader.awaitOrphans() }, refuse: func(*jsapi.Error) {}})
	}
	return done
}

var errStopping = errors.New("the server is shutting down")
