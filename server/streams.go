package server

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/vault"
	"dunlin/internal/base/version"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/operator"
	"dunlin/internal/peer/replication"
	"dunlin/internal/proto/jsapi"
)

// streams is the server's part of JetStream.
type streams struct {
	*env
	*neighbours
	tenants       *tenants
	operator      *operator.Mode // nil without an operator
	reloadOptions func(*Options) error
	exclusively   func(func()) // runs a function while no reload does
	restarting    atomic.Bool  // see restartStreams

	engine atomic.Pointer[jetstream.Engine] // nil without streams
	off    atomic.Pointer[error]            // why there are no streams although they are configured
	net    atomic.Pointer[replication.Net]  // to the streams of other servers; nil without a cluster

	adjusting atomic.Bool // a reload is in progress that makes room for the streams of a nats-server
	beside    atomic.Bool // this server's streams can only be reached through their domain
	reported  atomic.Bool // the log has said that a nats-server also has streams, and no domain distinguishes them
}

// startStreams opens the streams directory, and gives accounts their streams. If another server has stored something
// there, it leaves that alone, and continues without streams.
func (s *streams) startStreams(opts *Options) error {
	if !opts.JetStream {
		return nil
	}
	if why := opts.StreamsOff(); why != "" {
		s.off.Store(new(errors.New(why))) // warn has already logged it
		return nil
	}
	dir, err := opts.StreamsDir()
	if err != nil {
		return err
	}
	if foreign := filepath.Join(dir, "jetstream"); hasFiles(foreign) {
		why := fmt.Sprintf("jetstream has no effect: %s holds the streams of nats-server, which Dunlin does not read and has not touched; name another store_dir", foreign)
		s.off.Store(new(errors.New(why)))
		s.log.Warn(why)
		return nil
	}
	o := s.streamOptions(opts, filepath.Join(dir, "streams"))
	if s.simulation != nil {
		s.simulation(&o)
	}
	e, err := jetstream.Open(o)
	if err != nil {
		return fmt.Errorf("streams: %w", err)
	}
	encrypted := ""
	if opts.Streams.Key != "" {
		encrypted = ", encrypted"
	}
	s.log.Info(fmt.Sprintf("Streams are stored in %s%s; %s", dir, encrypted, syncPolicy(opts.Streams.SyncInterval)))
	s.engine.Store(e)
	if n := e.Neighbour(); n != nil && opts.Streams.Elsewhere == "" && n.Domain != opts.Streams.Domain {
		s.foundNATSStreams(n.Name, n.Domain) // it was there when this server ended
	} else {
		s.yieldAPI(e, opts)
	}
	s.replicate(e)
	if s.operator != nil {
		s.operator.LoadAll(e.Accounts())
	}
	if err := s.shareStreams(e, opts); err != nil {
		return err
	}
	s.infoChanged()
	return e.Settle()
}

// syncPolicy describes what a crash of the machine may cost.
func syncPolicy(interval time.Duration) string {
	if interval == 0 {
		return "a message is synced to the disk before it is acknowledged"
	}
	return fmt.Sprintf("the disk is synced every %s (sync_interval), and a crash of the machine can lose the messages acknowledged since", interval)
}

// shareStreams gives each account its streams, and closes those of accounts that a reload has removed.
func (s *streams) shareStreams(e *jetstream.Engine, opts *Options) error {
	for _, a := range s.tenants.all() {
		if err := e.Enable(a, streamLimits(opts, a)); err != nil {
			return err
		}
	}
	return e.CloseRemoved()
}

// shareStreamsOf gives one account of operator mode its streams.
func (s *streams) shareStreamsOf(o *Options, a *account.Account) {
	if e := s.engine.Load(); e != nil {
		if err := e.Enable(a, streamLimits(o, a)); err != nil {
			s.log.Error(fmt.Sprintf("Cannot open the streams of account %s: %v", a.Name, err))
		}
	}
}

// reloadStreams starts or stops the streams, or changes the limits of accounts.
func (s *streams) reloadStreams(_, opts *Options) {
	e := s.engine.Load()
	err := error(nil)
	switch {
	case opts.JetStream && e == nil:
		err = s.startStreams(opts)
	case e != nil && opts.StreamsOff() != "":
		s.stopStreams()
		err = s.startStreams(opts) // it logs why there are none
		s.infoChanged()
	case !opts.JetStream:
		s.stopStreams()
		s.infoChanged()
	default:
		e.SetLimits(streamBounds(opts))
		s.yieldAPI(e, opts)
		err = s.shareStreams(e, opts)
	}
	if err != nil {
		s.log.Error("Cannot apply the new configuration of streams: " + err.Error())
	}
}

// leaveStreams hands the streams over to other servers of the cluster.
func (s *streams) leaveStreams() {
	if e := s.engine.Load(); e != nil {
		e.HandOver()
	}
}

func (s *streams) stopStreams() {
	s.off.Store(nil)
	s.closeStreams()
}

func (s *streams) closeStreams() {
	if e := s.engine.Swap(nil); e != nil {
		s.logClose("streams", e.Close())
		s.stopReplicating()
	}
}

func (s *streams) streamOptions(o *Options, dir string) jetstream.Options {
	j := &o.Streams
	return jetstream.Options{
		FS: disk.OS, Dir: dir, Tasks: s.group, Log: s.log, Server: o.ServerName, ID: s.id, Requests: int64(j.RequestQueue), Domain: j.Domain, Keys: vault.Keys{Now: j.Key, Previous: j.PreviousKey}, Strict: !j.Lenient, KeepLeaders: j.KeepLeaders, Version: version.NATS,
		SyncInterval: j.SyncInterval, BufferedBytes: j.MaxBufferedSize, BufferedMsgs: j.MaxBufferedMsgs, Limits: streamBounds(o),
		Members: s.members(o), Restart: s.restartStreams, ScopedAcks: o.FeatureFlags[config.FlagScopedAcks],
	}
}

// streamBounds are the limits that a reload may change.
func streamBounds(o *Options) jetstream.Limits {
	j := &o.Streams
	memory := j.MaxMemory
	if memory <= 0 && memory != account.Nothing {
		memory = ownMemory() / 4 * 3
	}
	return jetstream.Limits{
		MaxMemory: memory, MaxStorage: j.MaxStorage, Payload: int(o.MaxPayload),
		Duplicates: j.DuplicateWindow, AckPending: j.MaxAckPending, RequestBatch: j.MaxRequestBatch, Consumers: max(0, j.MaxConsumers), Replicated: max(0, j.MaxHAAssets),
		Batching: jetstream.Batching{Open: j.Batches.MaxPerStream, Total: j.Batches.MaxTotal, Msgs: j.Batches.MaxMsgs, Timeout: j.Batches.Timeout},
	}
}

// ownMemory returns how much memory the process may use: the limit of its container or of the Go runtime, or everything that
// the machine has. 0 means unknown.
func ownMemory() int64 {
	limit := debug.SetMemoryLimit(-1)
	for _, of := range []func() (uint64, error){memlimit.FromCgroup, memlimit.FromSystem} {
		if n, err := of(); err == nil && n > 0 && n < uint64(limit) {
			limit = int64(n)
		}
	}
	if limit == math.MaxInt64 {
		return 0
	}
	return limit
}

func hasFiles(dir string) bool {
	list, err := os.ReadDir(dir)
	return err == nil && len(list) > 0
}

// streamLimits returns what an account may store, nil for no streams. If no accounts are configured, the default
// account may use everything.
func streamLimits(o *Options, a *account.Account) *jsapi.AccountLimits {
	if a.IsSystem {
		return nil
	}
	if o.Operator.On() {
		return a.Streams()
	}
	alone := true
	for _, c := range o.Accounts {
		if c.Name == a.Name {
			return accountLimits(c.JetStream)
		}
		alone = alone && c.Name == o.SystemAccount
	}
	if !alone {
		return nil
	}
	return accountLimits(new(config.AccountStreams))
}

func accountLimits(s *config.AccountStreams) *jsapi.AccountLimits {
	if s == nil {
		return nil
	}
	var tiers map[string]jsapi.AccountLimits
	if len(s.Tiers) > 0 {
		tiers = make(map[string]jsapi.AccountLimits, len(s.Tiers))
		for name, tier := range s.Tiers {
			tiers[name] = *accountLimits(tier)
		}
	}
	return &jsapi.AccountLimits{
		Tiers: tiers, MaxMemory: limitOf(s.MaxMemory), MaxStorage: limitOf(s.MaxStorage),
		MaxStreams: limitOf(s.MaxStreams), MaxConsumers: limitOf(s.MaxConsumers), MaxAckPending: limitOf(s.MaxAckPending),
		MemoryMaxStreamBytes: limitOf(s.MemoryStreamBytes), StorageMaxStreamBytes: limitOf(s.StorageStreamBytes), MaxBytesRequired: s.MaxBytesRequired,
	}
}

// limitOf returns a limit as the API writes it, where -1 means unlimited.
func limitOf[T int | int64](n T) T {
	switch {
	case n == account.Nothing:
		return 0
	case n <= 0:
		return -1
	}
	return n
}

// whyOff explains why there are no streams although they are configured.
func (s *streams) whyOff() error {
	if why := s.off.Load(); why != nil {
		return *why
	}
	return nil
}

// lastSequence returns the sequence of the newest message of a stream, if this server knows it without asking others.
func (s *streams) lastSequence(account, stream string) (seq uint64, ok bool) {
	if e := s.engine.Load(); e != nil {
		return e.Last(account, stream)
	}
	return 0, false
}
