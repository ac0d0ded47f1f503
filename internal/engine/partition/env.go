package partition

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/clock"
	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/catalog"
	"dunlin/internal/engine/catchup"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/engine/quota"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// Options are what the partitions of a server need from it.
type Options struct {
	Server  string // the server's name
	ID      string // the server's ID
	Version string // shown in the info of streams and consumers
	Domain  string // "" = none
	Dir     string

	SyncInterval    time.Duration // how much of the latest acknowledged data a crash may lose
	BufferedBytes   int64         // how much may wait in one inbox
	BufferedMsgs    int
	SegmentBytes    int    // 0: the default
	RemoveMsgs      uint64 // how many messages one command removes at most; 0: the default
	CheckpointBytes int64  // a checkpoint is due after this many bytes

	Log    *slog.Logger
	Tasks  *task.Group
	Clock  *clock.Clock
	Quota  *quota.Server
	Ledger replica.Ledger
}

// Metadata is what partitions need to know about the cluster's list of streams.
type Metadata interface {
	// Upgraded reports whether all servers support the current version of the metadata.
	Upgraded() bool
	// LatestRevision is the revision of a stream's settings that the servers have agreed on; 0 if they do not answer.
	LatestRevision(ctx context.Context, id journal.ID) uint64
	// InCluster reports whether this server's cluster has a stream.
	InCluster(account, name string) bool
}

// Env is what all partitions of a server share, and the index of those that are open.
type Env struct {
	Options
	Journal   *journal.Journal          // set before the first partition is opened
	Net       *peerrpc.Network          // nil outside a cluster
	Neighbour atomic.Pointer[Neighbour] // nil unless a nats-server of the cluster has streams of its own
	TakenOver atomic.Int64              // how many partitions this server has taken over from other leaders
	// Confirms reports whether a stream on any server acknowledges what is published to a subject. The API sets it.
	Confirms func(acc *account.Account, subject string) bool

	metadata    Metadata // nil outside a cluster
	scheduler   *clock.Scheduler[*Partition]
	writers     chan struct{} // has a slot for each checkpoint that may be written at the same time
	openBatches openBatches
	worklists   worklists
	copier      *catchup.Copier // nil outside a cluster
	reclaimed   atomic.Int64    // when Reclaim last ran

	reservedMu sync.Mutex
	reserved   [2]meta.Sum // by the partitions that are served, for each type of storage

	mu      sync.RWMutex
	tenants map[string]*Tenant
	byID    map[journal.ID]*Partition
}

// NewEnv returns an environment without accounts.
func NewEnv(o Options) *Env {
	o.RemoveMsgs = cmp.Or(o.RemoveMsgs, removeMsgs)
	return &Env{
		Options: o, scheduler: clock.NewScheduler[*Partition](o.Clock, o.Tasks), writers: make(chan struct{}, writersMax),
		tenants: map[string]*Tenant{}, byID: map[journal.ID]*Partition{},
	}
}

// Join makes the partitions exchange snapshots and digests with other servers. It is called before the first one is
// opened.
func (e *Env) Join(n *peerrpc.Network, m Metadata) {
	e.Net, e.metadata = n, m
	e.copier = catchup.New(n, e.copiedStream)
	n.Handle(peerrpc.FrameAudit, e.receiveAudit)
}

// Stop stops the timers, and hands the accounts to the caller, which shuts them down.
func (e *Env) Stop() []*Tenant {
	e.scheduler.Stop()
	e.mu.Lock()
	defer e.mu.Unlock()
	defer clear(e.tenants)
	return slices.Collect(maps.Values(e.tenants))
}

// Register lists a tenant under the name of its account, in place of an earlier one.
func (e *Env) Register(t *Tenant) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tenants[t.Account.Name] = t
}

// Tenant returns an account by its name, or nil.
func (e *Env) Tenant(name string) *Tenant {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return e.tenants[name]
}

// Serves reports whether an account may have streams.
func (e *Env) Serves(account string) bool {
	t := e.Tenant(account)
	return t != nil && t.Limits() != nil
}

// Partition returns a partition by the number of its log, or nil if it is not open.
func (e *Env) Partition(id journal.ID) *Partition {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return e.byID[id]
}

// Count is the number of partitions.
func (e *Env) Count() int {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return len(e.byID)
}

// Reserved is how much the partitions reserve in a type of storage.
func (e *Env) Reserved(kind jsapi.Storage) int64 {
	e.reservedMu.Lock()
	defer e.reservedMu.Unlock()
	return e.reserved[kind].Int64()
}

// Select returns the partitions that match. The function runs under a lock, so it must be quick.
func (e *Env) Select(matches func(*Partition) bool) (list []*Partition) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	for _, p := range e.byID {
		if matches(p) {
			list = append(list, p)
		}
	}
	return list
}

// Enabled returns the accounts that may have streams, sorted by name.
func (e *Env) Enabled() (list []*Tenant) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	for _, t := range e.tenants {
		if t.Limits() != nil {
			list = append(list, t)
		}
	}
	slices.SortFunc(list, func(a, b *Tenant) int { return strings.Compare(a.Account.Name, b.Account.Name) })
	return list
}

// await returns when all channels are closed, or the server is shutting down.
func (e *Env) await(all []<-chan struct{}) {
	for _, done := range all {
		select {
		case <-done:
		case <-e.Tasks.Context().Done():
		}
	}
}

// result waits for the loop's answer, unless the server is shutting down.
func (e *Env) result(done <-chan error) error {
	select {
	case err := <-done:
		return err
	case <-e.Tasks.Context().Done():
		return ErrStopping
	}
}

// Reclaim makes partitions write checkpoints, at most once a second: only then are the files of deleted messages
// removed. Idle partitions have already written theirs.
func (e *Env) Reclaim() {
	now, last := e.Clock.Now(), e.reclaimed.Load()
	if now < last+int64(time.Second) || !e.reclaimed.CompareAndSwap(last, now) {
		return
	}
	for _, p := range e.Select(func(p *Partition) bool { return p.checkpointer.idleDetail.Load() == nil }) {
		p.enqueue(nil, op{run: p.replica.Checkpoint, refuse: func(*jsapi.Error) {}, passive: true, anywhere: true})
	}
}

// storeError is the error for clients if the log does not accept a command.
func (e *Env) storeError(err error) *jsapi.Error {
	if errors.Is(err, consensus.ErrNotLeader) {
		return jsapi.ErrClusterNotAvail
	}
	return jsapi.ErrStreamStoreFailed.With(e.PublicText(err))
}

// PublicText converts err for clients: it hides the path of the server's files.
func (e *Env) PublicText(err error) string {
	return strings.ReplaceAll(err.Error(), e.Dir+string(filepath.Separator), "")
}

// ReplicaOptions returns the options for the replica of a stream on this server.
func (e *Env) ReplicaOptions(a *meta.Assignment) replica.Options {
	checkpointed, number := uint64(0), consensus.Node(0)
	if e.Net != nil && a.InitialVoters != nil && a.ReplicaOn(e.Net.Self) != nil {
		number = a.ReplicaOn(e.Net.Self).Number
		checkpointed = e.Net.Groups.Checkpointed(a.ID, number)
	}
	return replica.Options{
		ID: a.ID, Name: a.Config.Name, Config: a.Config, Number: number, FS: e.Quota.Files, Dir: catalog.MessagesDir(e.Dir, a.ID), SegmentBytes: e.SegmentBytes,
		Journal: e.Journal, SyncInterval: e.SyncInterval > 0, Tasks: e.Tasks, Writers: e.writers, Log: e.Log, Checkpointed: checkpointed, Ledger: e.Ledger,
	}
}

var ErrStopping = errors.New("the server is shutting down")
