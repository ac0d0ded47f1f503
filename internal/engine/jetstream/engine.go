package jetstream

import (
	"bytes"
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

// Engine manages the streams of a server.
type Engine struct {
	o       Options
	log     *slog.Logger
	tasks   *task.Group
	lock    disk.Lock
	journal *journal.Journal
	found   []journal.Found // the groups that had commands in the journal, until Settle
	catalog *Catalog
	env     *Env
	api     *API
	member  *Member // nil outside a cluster

	changing longLock // held while accounts or the metadata open and close partitions
}

// Open opens the directory and finds out which streams exist. Accounts get theirs when they are enabled.
func Open(o Options) (*Engine, error) {
	o.FS = disk.Tolerant(o.FS, func(text string) { o.Log.Warn(text) })
	e := &Engine{o: o, changing: make(longLock, 1), log: o.Log, tasks: o.Tasks.Child("jetstream")}
	if err := o.FS.MakeDir(o.Dir); err != nil {
		return nil, fmt.Errorf("cannot create their folder: %w; set store_dir (-sd) to a folder that the server can write to", err)
	}
	var err error
	if e.lock, err = o.FS.Lock(o.Dir); errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w; give the folder to the user that runs the server, or set store_dir (-sd) to another one", err)
	} else if err != nil {
		return nil, err
	}
	e.o.FS, err = vault.Open(o.FS, o.Dir, o.Keys, func(text string) { o.Log.Info(text) })
	if err != nil {
		return nil, errors.Join(err, e.lock.Close())
	}
	e.env = e.newEnv()
	e.api = NewAPI(APIOptions{Env: e.env, Directory: e.directory, Strict: o.Strict, Requests: o.Requests})
	if err := e.open(); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	e.tasks.Go("read all messages", e.env.scrub)
	e.env.Quota.Disk.warnOfSpace()
	return e, nil
}

// newEnv prepares what the partitions share.
func (e *Engine) newEnv() *Env {
	o, now, checkpoint := &e.o, newClock(e.o.Skew), int64(checkpointBytes)
	if size, err := o.FS.Size(o.Dir); err == nil {
		checkpoint = min(checkpoint, size/16)
	}
	q := &ServerQuota{Files: newFiles(o.FS, o.Files), Disk: &Disk{FS: o.FS, Dir: o.Dir, Lock: e.lock, Log: o.Log, Clock: now}}
	q.SetLimits(o.Limits)
	env := NewEnv(EnvOptions{
		Server: o.Server, ID: o.ID, Version: o.Version, Domain: o.Domain, Dir: o.Dir, Log: o.Log, Tasks: e.tasks, Clock: now, Quota: q,
		SyncInterval: o.SyncInterval, BufferedBytes: o.BufferedBytes, BufferedMsgs: o.BufferedMsgs,
		SegmentBytes: o.SegmentBytes, RemoveMsgs: o.RemoveMsgs, CheckpointBytes: checkpoint,
	})
	q.Disk.Filled, q.Disk.Reclaim = env.adviseDiskFull, env.reclaim
	return env
}

// open opens the journal and the catalog, and joins the cluster if there is one.
func (e *Engine) open() error {
	if e.o.Members == nil {
		if err := checkAlone(e.o.FS, e.o.Dir); err != nil {
			return err
		}
	}
	o := e.o.Journal
	o.FS, o.Dir, o.Tasks = e.o.FS, filepath.Join(e.o.Dir, "journal"), e.tasks
	o.Pinned, o.Stalled, o.SyncInterval = e.pinned, e.env.Quota.Disk.stalled, e.o.SyncInterval
	j, report, err := journal.Open(o)
	if err != nil {
		return err
	}
	e.journal, e.env.Journal, e.found = j, j, j.Groups()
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
	if e.catalog, err = openCatalog(e.o.FS, e.o.Dir, j); err != nil || e.o.Members == nil {
		return err
	}
	return e.joinCluster()
}

// Close closes all streams. Everything that was acknowledged is already on disk.
func (e *Engine) Close() (err error) {
	tenants := e.env.Stop()
	e.api.Close()
	for _, t := range tenants {
		t.Shutdown()
	}
	e.HandOver()
	if e.journal != nil {
		err = e.journal.Close()
	}
	for _, t := range tenants {
		t.StopWaiting()
	}
	e.tasks.Close()
	for _, t := range tenants {
		err = errors.Join(err, t.Stop())
	}
	err = errors.Join(err, e.lock.Close())
	disk.CloseIdle()
	return err
}

// Enable gives an account its streams, or changes its limits if it already has them. Without limits, the account has no
// streams, and its requests are refused.
func (e *Engine) Enable(acc *account.Account, limits *jsapi.AccountLimits) error {
	e.changing.Lock()
	defer e.changing.Unlock()
	old := e.env.Tenant(acc.Name)
	if old != nil && (old.Limits() == nil) == (limits == nil) {
		old.SetLimits(limits)
		return nil
	}
	t := e.env.NewTenant(acc, limits)
	e.env.Register(t)
	if old != nil {
		e.api.Remove(acc.Name)
		old.Unsubscribe()
		old.close()
	}
	if limits == nil {
		e.warnOfUnused(acc.Name, len(e.catalog.List(acc.Name)), withoutJetStream(acc))
		e.api.Add(t)
		return nil
	}
	t.loadAll(e.catalog.List(acc.Name))
	e.api.Add(t)
	t.restartSources("")
	return nil
}

// CloseRemoved closes the streams of accounts that are no longer in the configuration. If an account comes back, Enable
// opens them again.
func (e *Engine) CloseRemoved() (err error) {
	for _, t := range e.env.enabled() {
		if t.Account.Gone() {
			err = errors.Join(err, e.Enable(t.Account, nil))
		}
	}
	return err
}

// Unused reports whether no account has a stream, either on this server or on those that share streams with it.
func (e *Engine) Unused() bool {
	g := e.member.group()
	return e.env.Count() == 0 && (g == nil || len(g.Streams()) == 0)
}

// Serves reports whether an account may have streams.
func (e *Engine) Serves(account string) bool { return e.env.Serves(account) }

// Limits may change while streams are open. 0 means no limit.
type Limits struct {
	MaxMemory, MaxStorage    int64 // of all streams; account.Nothing allows none
	Duplicates               time.Duration
	AckPending, RequestBatch int
	Consumers                int // per stream, if neither it nor its account sets a limit
	Replicated               int // how many streams with several replicas may be placed on a server
	Batching                 Batching
}

// Refusing returns the reason why streams with files accept no messages; nil if they do.
func (e *Engine) Refusing() error { return e.env.Quota.Disk.Refusing(e.journal.Refusing()) }

// SetLimits changes the limits for requests from now on.
func (e *Engine) SetLimits(l Limits) { e.env.Quota.SetLimits(l) }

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
func (e *Env) await(all []<-chan struct{}) {
	for _, done := range all {
		select {
		case <-done:
		case <-e.Tasks.Context().Done():
		}
	}
}

func (t *Tenant) newStream(a *Assignment) *Partition {
	p := (&Partition{env: t.Env, Tenant: t, ID: a.ID, Name: a.Config.Name}).connectParts()
	p.assignment.Store(a)
	p.out.pub = broker.New(t.Account, rand.Uint64())
	p.out.setPrefix()
	return p
}

// loadAll opens streams in parallel: one for each processor, and one more, since some are waiting for the disk. A
// stream that cannot be opened refuses everything except its deletion. loadAll returns when the streams are available,
// and messages that expired in the meantime have been removed.
func (t *Tenant) loadAll(entries []*Assignment) {
	streams := make([]*Partition, len(entries))
	var next atomic.Int64
	some := func(context.Context) {
		for i := int(next.Add(1)) - 1; i < len(entries); i = int(next.Add(1)) - 1 {
			p, err := t.Load(entries[i], nil)
			if streams[i] = p; err == nil {
				p.releaseFiles()
			} else { // the other streams can be used
				t.Env.Log.Error(fmt.Sprintf("Stream %q of account %q is offline: %v", p.Name, t.Account.Name, err))
			}
		}
	}
	helpers := t.Env.Tasks.Child("opening")
	for range min(runtime.GOMAXPROCS(0), len(entries)-1) {
		helpers.Go("streams", some)
	}
	some(helpers.Context())
	helpers.Close()
	var late []<-chan struct{}
	for _, p := range streams {
		late = append(late, p.start())
		t.add(p)
	}
	t.Env.await(late)
}

// Load opens a partition and applies its log to the end. After an error, the partition is offline. from is nil, except
// for a stream in memory that has just been restored.
func (t *Tenant) Load(a *Assignment, from *replica.Restoration) (*Partition, error) {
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
func (e *Env) replicaOptions(of *Assignment) replica.Options {
	return replica.Options{
		ID: of.ID, Name: of.Config.Name, Config: of.Config, FS: e.Quota.Files, Dir: MessagesDir(e.Dir, of.ID), SegmentBytes: e.SegmentBytes,
		Journal: e.Journal, SyncInterval: e.SyncInterval > 0, Tasks: e.Tasks, Writers: e.writers, Log: e.Log,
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
	options := p.env.replicaOptions(a)
	options.Join, options.Restored = join, from
	p.replica, err = replica.Open(options, replicaHost{p, &p.inbox, &p.checkpointer, &p.snapshots})
	if err != nil {
		return 0, err
	}
	machine := p.replica.Machine
	if !bytes.Equal(jsapi.Encode(machine.Config()), jsapi.Encode(a.Config)) { // it is new, or a crash has interrupted an update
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

// MessagesDir is the directory of a stream's files, below that of all streams.
func MessagesDir(dir string, id journal.ID) string {
	return filepath.Join(dir, messagesDirName, fmt.Sprintf("%016x", uint64(id)))
}

// configure changes the settings of the stream, and returns when they are in force.
func (s *settings) configure(config *jsapi.StreamConfig, kind journal.Kind) error {
	p := s.p
	done := make(chan error, 1)
	p.ask(func() {
		next := *p.Assignment()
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
	case <-p.env.Tasks.Context().Done():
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
