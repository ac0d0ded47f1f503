package jetstream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
)

const (
	metaFile  = "roster"
	metaMagic = "dunlin roster 1\n"
)

// Group is this server's part in the meta group, which keeps the roster. Each member of the group is a server.
type Group struct {
	Placer Placer
	Losses Losses
	merger merger
	voters voters

	member        *Member
	net           *Network
	tasks         *task.Group // of this group
	id            journal.ID
	initialVoters []consensus.Node
	left          []journal.ID // groups that the server belonged to before
	leaving       atomic.Bool  // the server is about to belong to another group
	log           *consensus.Log
	leads         atomic.Bool
	ledSince      atomic.Int64 // Unix time in ns
	version       atomic.Int64 // the roster's level, for goroutines that must not wait for mu
	caughtUp      atomic.Bool  // see learned

	saving   sync.Mutex // held while the file is written
	replaced bool       // guarded by saving: the server belongs to another group

	mu           sync.Mutex
	state        State
	at           journal.Position // of the last order that was applied
	reconciledTo uint64           // up to here, this server has already carried out newer orders than the roster shows
	members      consensus.Members
	changed      bool // since the file was last written
	waiting      map[uint64]chan error
	dirty        map[journal.ID]bool // streams that reconcile has to check

	failed    error
	mergeSeen time.Time // see meets

	wake chan struct{} // has one place: touched has something
}

// savedState is the content of the file.
type savedState struct {
	Group   journal.ID         `json:"group"`
	At      journal.Position   `json:"at"`
	Members *consensus.Members `json:"members"`
	State   json.RawMessage    `json:"roster"`
	// Instead is the group that had the roster before it lost most of its servers.
	Instead journal.ID `json:"instead,omitempty"`
}

// openGroup makes this server take part in the meta group. Decisions from the time when it was away arrive later.
func openGroup(m *Member, id *identity) (*Group, error) {
	g := &Group{
		member: m, net: m.net, tasks: m.Tasks.Child("meta"), id: id.Meta, initialVoters: id.InitialVoters, left: id.Left, members: consensus.Members{Voters: id.InitialVoters}, state: NewState(),
		waiting: map[uint64]chan error{}, dirty: map[journal.ID]bool{}, wake: make(chan struct{}, 1),
	}
	g.Placer.g, g.merger.g = g, g
	g.Losses = Losses{g: g, warned: map[consensus.Node]time.Time{}}
	g.voters = voters{g: g, lastSeen: map[consensus.Node]time.Time{}}
	if err := g.load(); err != nil {
		return nil, err
	}
	g.reconciledTo = m.Catalog.LastMetaIndex(g.Wrote)
	return g, g.join()
}

// end stops this server from taking part: the group has become part of another one.
func (g *Group) end() {
	g.saving.Lock()
	g.replaced = true
	g.saving.Unlock()
	g.tasks.Cancel()
	g.log.Drop()
	g.leads.Store(false)
	g.Failed(ErrMerging)
}

// Log is the group's Raft log.
func (g *Group) Log() *consensus.Log { return g.log }

// IsLeader reports whether this server is the meta leader, and has applied all earlier commands.
func (g *Group) IsLeader() bool { return g.leads.Load() }

// LedSince is when this server last became or ceased to be the meta leader, as a Unix time in ns.
func (g *Group) LedSince() int64 { return g.ledSince.Load() }

// HasRemovals reports whether any server was removed, so that streams may need a rescue.
func (g *Group) HasRemovals() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.state.Removed) > 0 && g.state.Version >= Version
}

func (g *Group) path() string { return filepath.Join(g.member.Dir, metaFile) }

// load reads the file. It may still be that of a group that the server has left.
func (g *Group) load() error {
	saved := new(savedState)
	err := readSealed(g.member.FS, g.path(), metaMagic, saved)
	if errors.Is(err, fs.ErrNotExist) || err == nil && slices.Contains(g.left, saved.Group) {
		return nil
	}
	var fresh State
	if err == nil {
		fresh, err = DecodeState(saved.State)
	}
	if err == nil && (saved.Group != g.id || saved.Members == nil) {
		err = fmt.Errorf("%s belongs to another cluster", g.path())
	}
	if err == nil {
		g.restore(saved, fresh)
	}
	return err
}

// snapshot returns the content of the file.
func (g *Group) snapshot() (*savedState, error) {
	text, err := json.Marshal(&g.state)
	members := g.members
	return &savedState{Group: g.id, At: g.at, Members: &members, State: text}, err
}

// Save writes the file, so that the log need not keep what it contains.
func (g *Group) Save() error {
	g.saving.Lock()
	defer g.saving.Unlock()
	g.mu.Lock()
	if !g.changed || g.replaced {
		g.mu.Unlock()
		return nil
	}
	saved, err := g.snapshot()
	g.changed = false
	g.mu.Unlock()
	if err == nil {
		err = writeSealed(g.member.FS, g.path(), metaMagic, saved)
	}
	if err != nil {
		g.mu.Lock()
		g.changed = true
		g.mu.Unlock()
		return fmt.Errorf("the list of servers and streams: %w", err)
	}
	g.log.Release(saved.At.Index)
	return nil
}

// Behind implements consensus.Source.
func (g *Group) Behind(l *consensus.Log, to consensus.Node) {
	g.member.Tasks.Go("copy of the roster", func(ctx context.Context) {
		upTo := g.net.sendSnapshot(ctx, l, to, "the list of servers and streams", func(w io.Writer) (uint64, error) {
			g.mu.Lock()
			saved, err := g.snapshot()
			g.mu.Unlock()
			if err != nil {
				return 0, err
			}
			l.Keep(to, saved.At.Index)
			text, err := json.Marshal(saved)
			if err != nil {
				return 0, err
			}
			return saved.At.Index, writeSection(w, sectionMetadata, text)
		})
		l.Copied(to, upTo)
	})
}

// receiveSnapshot makes this server continue from the roster of another one.
func (g *Group) receiveSnapshot(ctx context.Context, text []byte) error {
	saved := new(savedState)
	if err := json.Unmarshal(text, saved); err != nil || saved.Group != g.id || saved.Members == nil {
		return errSection
	}
	fresh, err := DecodeState(saved.State)
	if err != nil {
		return errSection
	}
	g.saving.Lock()
	defer g.saving.Unlock()
	if g.replaced {
		return ErrMerging
	}
	if needed, err := g.log.Suspend(ctx, saved.At); !needed {
		return err
	}
	err = writeSealed(g.member.FS, g.path(), metaMagic, saved)
	if err == nil {
		g.mu.Lock()
		g.restore(saved, fresh)
		g.mu.Unlock()
	}
	return errors.Join(err, g.join())
}

// restore continues from a saved roster. All its streams may differ from those of this server.
func (g *Group) restore(saved *savedState, st State) {
	g.at, g.members, g.changed = saved.At, *saved.Members, false
	for id := range st.Streams {
		g.dirty[id] = true
	}
	g.state = st
	g.version.Store(int64(st.Version))
	g.wakeReconciler()
}

// join takes part in the log, from the position that was applied.
func (g *Group) join() error {
	log, err := g.net.Groups.Open(g.id, consensus.Saved{Self: g.net.Self, Members: g.members, Applied: g.at}, g)
	if err != nil {
		return fmt.Errorf("the list of servers and streams: %w", err)
	}
	if g.log == nil { // after a copy, it already exists
		g.log = log
	}
	return nil
}

// Leads implements consensus.Owner.
func (g *Group) Leads(term uint64) {
	g.ledSince.Store(time.Now().UnixNano())
	g.leads.Store(term > 0)
}

// Members implements consensus.Owner.
func (g *Group) Members(at journal.Position, members consensus.Members) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.advance(at)
	g.members = members
}

// Committed implements consensus.Owner.
func (g *Group) Committed(at journal.Position, body []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.advance(at)
	if len(body) == 0 { // an entry of the log itself
		return
	}
	cmd := new(Command)
	if err := json.Unmarshal(body, cmd); err != nil {
		return // no server proposes that
	}
	touched, err := g.state.Apply(at.Index, cmd)
	g.version.Store(int64(g.state.Version))
	if cmd.Import != nil && cmd.Import.Group != 0 {
		g.mergeSeen = time.Now()
	}
	if w := g.waiting[cmd.RequestID]; w != nil {
		w <- err
		delete(g.waiting, cmd.RequestID)
	}
	for _, id := range touched {
		g.dirty[id] = true
		g.wakeReconciler()
	}
}

// advance records how far the roster has caught up. After a restart, a server reads orders again that it has already
// carried out. It waits until it has read the last one, otherwise it would mistake later streams for others.
func (g *Group) advance(at journal.Position) {
	if g.at.Index < g.reconciledTo && at.Index >= g.reconciledTo {
		g.wakeReconciler()
	}
	g.at, g.changed = at, true
}

// CatchUp returns when the roster has every order that was committed before the call. It returns false if no leader
// confirms that in time.
func (g *Group) CatchUp(ctx context.Context) bool {
	done := make(chan bool, 1)
	g.log.Read(func(ok bool) { done <- ok })
	select {
	case ok := <-done:
		return ok
	case <-ctx.Done():
		return false
	}
}

// wakeReconciler makes reconcile check the touched streams.
func (g *Group) wakeReconciler() {
	select {
	case g.wake <- struct{}{}:
	default: // it will do so anyway
	}
}

// Failed implements consensus.Owner.
func (g *Group) Failed(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failed = err
	for _, w := range g.waiting {
		w <- err
	}
	clear(g.waiting)
	if errors.Is(err, journal.ErrClosed) || errors.Is(err, ErrMerging) { // the server is shutting down, or continues in another group
		return
	}
	g.member.Log.Error(fmt.Sprintf("This server no longer takes part in decisions about streams, until it is restarted: %v", err))
}

// Time limits for an order.
const (
	proposeTimeout    = 4 * time.Second // until it is given up; clients wait for five seconds
	leaderlessTimeout = time.Second     // the same if there is no leader
	proposeRetry      = time.Second     // until it is repeated: it may have been lost together with a leader
	leaderless        = 20 * time.Millisecond
)

var ErrNoQuorum = errors.New("most of the servers that manage streams cannot be reached; check whether it was done")

// Propose makes the servers agree on an order, and returns when this server knows the result.
func (g *Group) Propose(ctx context.Context, cmd *Command) error {
	g.mu.Lock()
	cmd.RequestID, cmd.Group, cmd.After = rand.Uint64(), g.id, g.at.Index
	g.mu.Unlock()
	body, err := json.Marshal(cmd)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	g.mu.Lock()
	if g.failed != nil {
		g.mu.Unlock()
		return g.failed
	}
	g.waiting[cmd.RequestID] = done
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		delete(g.waiting, cmd.RequestID)
		g.mu.Unlock()
	}()
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for led := time.Now(); ; {
		wait := leaderless
		if g.send(body) {
			led, wait = time.Now(), proposeRetry
		} else if time.Since(led) > leaderlessTimeout {
			return ErrNoQuorum
		}
		again := time.NewTimer(wait)
		select {
		case err := <-done:
			again.Stop()
			return err
		case <-ctx.Done():
			again.Stop()
			return ErrNoQuorum
		case <-again.C:
		}
	}
}

// send passes an order to the log, on this server or on the one that leads it. It returns false if there is no
// leader, as far as this server knows.
func (g *Group) send(body []byte) bool {
	if g.IsLeader() {
		_, err := g.log.Propose(body, journal.Control)
		return err == nil
	}
	to := g.log.Leader()
	return to != 0 && to != g.net.Self && g.net.Send(to, append([]byte{frameCommand}, body...))
}

// receiveCommand handles an order that another server has given.
func (g *Group) receiveCommand(body []byte) error {
	cmd := new(Command)
	if err := json.Unmarshal(body, cmd); err != nil {
		return fmt.Errorf("an order of another server: %w", err)
	}
	if g.IsLeader() && (cmd.Group == g.id || cmd.Group == 0) {
		_, _ = g.log.Propose(body, journal.Control) // the other server will try again
	}
	return nil
}

const ReconcileRetry = 10 * time.Second

// reconcile makes the streams of this server match the roster, whenever that has changed.
func (g *Group) reconcile(ctx context.Context) {
	again := time.NewTimer(0) // for what has failed, for example because the disk was full
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-again.C:
		case <-g.wake:
		}
		g.mu.Lock()
		if g.at.Index < g.reconciledTo {
			g.mu.Unlock()
			continue
		}
		touched := g.dirty
		g.dirty = map[journal.ID]bool{}
		g.mu.Unlock()
		for id := range touched {
			if err := g.member.Host.Reconcile(ctx, g, id); err != nil && ctx.Err() == nil && !errors.Is(err, journal.ErrClosed) {
				if !errors.Is(err, ErrMerging) && !errors.Is(err, ErrNoQuorum) { // otherwise, only the other servers do not know yet
					g.member.Log.Error(err.Error())
				}
				g.mu.Lock()
				g.dirty[id] = true
				g.mu.Unlock()
				again.Reset(ReconcileRetry)
			}
		}
	}
}

// Wrote reports whether an entry of the catalog comes from this group's roster. The first version did not record that.
func (g *Group) Wrote(a *Assignment) bool {
	return a.MetaGroup == g.id || a.MetaGroup == 0 && g.left == nil
}

// Stamp is an entry for the catalog, with the position in the log that the roster has reached.
func (g *Group) Stamp(e Assignment) *Assignment {
	g.mu.Lock()
	defer g.mu.Unlock()
	e.MetaIndex, e.MetaGroup = g.at.Index, g.id
	return &e
}

func (g *Group) Stream(id journal.ID) *Assignment {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Streams[id]
}

func (g *Group) Servers() (list []*Server) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.state.Servers {
		list = append(list, s)
	}
	return list
}

func (g *Group) Lookup(account, name string) *Assignment {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Lookup(account, name)
}

func (g *Group) List(account string) []*Assignment {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.List(account)
}

// refusalOf is the error for a client whose order was refused.
func refusalOf(err error, otherwise *jsapi.Error) *jsapi.Error {
	var known *jsapi.Error
	switch {
	case errors.As(err, &known):
		return known
	case errors.Is(err, ErrNoQuorum):
		return jsapi.ErrClusterNotAvail
	}
	return otherwise.With(err)
}
