package jetstream

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"dunlin/internal/base/clock"
	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/base/vault"
	"dunlin/internal/core/account"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/catalog"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/engine/quota"
	"dunlin/internal/engine/streamapi"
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
	// ScopedAcks puts the domain and the account into the subjects of acknowledgements and flow control.
	ScopedAcks bool

	// Skew is the error of the system's clock, in simulations.
	Skew func() time.Duration
	// SyncInterval is the period of acknowledged messages that a crash may lose; 0: nothing is lost.
	SyncInterval time.Duration
	// Limits on what may wait in the inbox of one stream.
	BufferedBytes int64
	BufferedMsgs  int

	// Requests is how many API calls of one account may wait; 0: 10,000.
	Requests int64

	Limits quota.Limits
	// Members is set in a cluster.
	Members *peerrpc.Members
	// Restart asks the server to close the engine and open a new one. It must not wait. Only used in a cluster.
	Restart func()
	// Journal, SegmentBytes, RemoveMsgs and UnappliedMax override the usual sizes.
	Journal      journal.Options
	SegmentBytes int
	RemoveMsgs   uint64 // the most messages that one command removes
	UnappliedMax int64  // bytes that may wait to be synced or applied before followers accept no more
	Files        int64  // how many files streams may have open before idle ones soon close theirs; 0: a quarter of the process's limit
}

// These types are part of the options.
type (
	Limits    = quota.Limits
	Batching  = quota.Batching
	Members   = peerrpc.Members
	Peer      = peerrpc.Peer
	Neighbour = partition.Neighbour
)

// ErrReopening explains why a server has no engine after Options.Restart.
var ErrReopening = errors.New("the streams of this server are being opened again")

// Engine manages the streams of a server.
type Engine struct {
	o       Options
	log     *slog.Logger
	tasks   *task.Group
	lock    disk.Lock
	timed   *disk.Timed // nil outside a cluster
	journal *journal.Journal
	found   []journal.Found // the groups that had commands in the journal, until Settle
	catalog *catalog.Catalog
	ledger  ledger
	env     *partition.Env
	api     *streamapi.API
	member  *metagroup.Member     // nil outside a cluster
	unfit   atomic.Pointer[error] // the watchdog's last result

	surveyed       atomic.Pointer[survey] // the last one that found no fault
	accountChanges atomic.Uint64          // counts the calls of Enable

	changing  task.LongMutex // held while accounts or the metadata open and close partitions
	reserving task.LongMutex // held outside a cluster while a stream reserves space
}

// Open opens the directory and finds out which streams exist. Accounts get theirs when they are enabled.
func Open(o Options) (*Engine, error) {
	var timed *disk.Timed
	if o.Members != nil {
		timed = disk.NewTimed(o.FS)
		o.FS = timed
	}
	o.FS = disk.Tolerant(o.FS, func(text string) { o.Log.Warn(text) })
	e := &Engine{o: o, timed: timed, log: o.Log, tasks: o.Tasks.Child("jetstream")}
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
	e.ledger.e = e
	e.env = e.newEnv()
	e.api = streamapi.New(streamapi.Options{Env: e.env, Directory: e.directory, Strict: o.Strict, Requests: o.Requests})
	if err := e.open(); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	e.tasks.Go("read all messages", e.scrub)
	e.env.Quota.Disk.WarnOfSpace()
	return e, nil
}

// newEnv prepares what the partitions share.
func (e *Engine) newEnv() *partition.Env {
	o, now, checkpoint := &e.o, clock.New(e.o.Skew), int64(partition.CheckpointBytesMax)
	if size, err := o.FS.Size(o.Dir); err == nil {
		checkpoint = min(checkpoint, size/16)
	}
	q := &quota.Server{Files: quota.NewFiles(o.FS, o.Files), Disk: &quota.Disk{FS: o.FS, Dir: o.Dir, Lock: e.lock, Log: o.Log, Clock: now}}
	q.SetLimits(o.Limits)
	env := partition.NewEnv(partition.Options{
		Server: o.Server, ID: o.ID, Version: o.Version, Domain: o.Domain, ScopedAcks: o.ScopedAcks, Dir: o.Dir, Log: o.Log, Tasks: e.tasks, Clock: now, Quota: q,
		SyncInterval: o.SyncInterval, BufferedBytes: o.BufferedBytes, BufferedMsgs: o.BufferedMsgs,
		SegmentBytes: o.SegmentBytes, RemoveMsgs: o.RemoveMsgs, CheckpointBytes: checkpoint, Ledger: &e.ledger,
	})
	q.Disk.Filled, q.Disk.Reclaim = env.AdviseDiskFull, env.Reclaim
	return env
}

// open opens the journal and the catalog, and joins the cluster if there is one.
func (e *Engine) open() error {
	if e.o.Members == nil {
		if err := metagroup.CheckAlone(e.o.FS, e.o.Dir); err != nil {
			return err
		}
	}
	o := e.o.Journal
	o.FS, o.Dir, o.Tasks = e.o.FS, filepath.Join(e.o.Dir, "journal"), e.tasks
	o.Pinned, o.Stalled, o.SyncInterval = e.pinned, e.env.Quota.Disk.Stalled, e.o.SyncInterval
	r := e.newRecovery()
	if r.renewal != nil {
		o.Losing = r.renewal.LoseJournal
	}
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
	if e.o.Members != nil {
		return e.joinCluster(r, report)
	}
	e.catalog, err = catalog.Open(e.o.FS, e.o.Dir, j)
	return err
}

// Close closes all streams. Everything that was acknowledged is already on disk.
func (e *Engine) Close() (err error) {
	e.HandOver() // first, so that clients of other servers go on with the next leaders
	e.member.SayFarewell(func(server consensus.Node) bool { return e.answerBehind(server, nil).Behind != nil })
	tenants := e.env.Stop()
	e.api.Close()
	for _, t := range tenants {
		t.Shutdown()
	}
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
	e.ledger.save()
	err = errors.Join(err, e.lock.Close())
	disk.CloseIdle()
	return err
}

// Enable gives an account its streams, or changes its limits if it already has them. Without limits, the account has no
// streams, and its requests are refused.
func (e *Engine) Enable(acc *account.Account, limits *jsapi.AccountLimits) error {
	e.changing.Lock()
	defer e.changing.Unlock()
	defer e.accountChanges.Add(1)
	old := e.env.Tenant(acc.Name)
	if old != nil && (old.Limits() == nil) == (limits == nil) {
		old.Quota.SetLimits(limits)
		return nil
	}
	t := e.env.NewTenant(acc, limits)
	e.env.Register(t)
	if old != nil {
		e.api.Remove(acc.Name)
		old.Unsubscribe()
		old.Close()
	}
	if limits == nil {
		e.warnOfUnused(acc.Name, len(e.catalog.List(acc.Name)), withoutJetStream(acc))
		e.api.Add(t)
		return nil
	}
	t.OpenAll(slices.DeleteFunc(e.catalog.List(acc.Name), e.awaitsReplica))
	e.api.Add(t)
	t.RestartSources("")
	return nil
}

// CloseRemoved closes the streams of accounts that are no longer in the configuration. If an account comes back, Enable
// opens them again.
func (e *Engine) CloseRemoved() (err error) {
	for _, t := range e.env.Enabled() {
		if t.Account.Gone() {
			err = errors.Join(err, e.Enable(t.Account, nil))
		}
	}
	return err
}

// Unused reports whether no account has a stream, either on this server or on those that share streams with it.
func (e *Engine) Unused() bool {
	g := e.member.Group()
	return e.env.Count() == 0 && (g == nil || !metagroup.Query(g, (*meta.State).HasStreams))
}

// Serves reports whether an account may have streams.
func (e *Engine) Serves(account string) bool { return e.env.Serves(account) }

// Refusing returns the reason why streams with files accept no messages; nil if they do.
func (e *Engine) Refusing() error { return e.env.Quota.Disk.Refusing(e.journal.Refusing()) }

// SetLimits changes the limits for requests from now on.
func (e *Engine) SetLimits(l quota.Limits) { e.env.Quota.SetLimits(l) }

// Accounts returns the accounts with streams on this server, whether enabled or not.
func (e *Engine) Accounts() []string { return slices.Collect(maps.Keys(e.catalog.Accounts())) }

// Others is how many other servers that keep streams are connected.
func (e *Engine) Others() int {
	if e.o.Members == nil {
		return 0
	}
	return len(e.o.Members.Peers())
}

// Has reports whether this server has a stream, or a replica of it.
func (e *Engine) Has(account, stream string) bool { return e.Partition(account, stream) != nil }

// Partition returns this server's replica of a stream, or nil.
func (e *Engine) Partition(account, stream string) *partition.Partition {
	if t := e.env.Tenant(account); t != nil {
		return t.Partition([]byte(stream))
	}
	return nil
}
