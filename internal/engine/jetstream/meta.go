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

// meta is this server's part in the meta group, which keeps the roster. Each member of the group is a server.
type meta struct {
	engine   *Engine
	tasks    *task.Group // of this group
	id       journal.ID
	founders []consensus.Node
	left     []journal.ID // groups that the server belonged to before
	leaving  atomic.Bool  // the server is about to belong to another group
	log      *consensus.Log
	leads    atomic.Bool
	ledSince atomic.Int64 // Unix time in ns
	arrived  arrivedCalls // calls about the list of streams
	level    atomic.Int64 // the roster's level, for goroutines that must not wait for mu
	caughtUp atomic.Bool  // see learned
	told     uint64       // the last term that tellLeader has announced

	saving sync.Mutex // held while the file is written
	over   bool       // guarded by saving: the server belongs to another group

	mu      sync.Mutex
	roster  roster
	at      journal.Position // of the last order that was applied
	past    uint64           // up to here, this server has already carried out newer orders than the roster shows
	members consensus.Members
	changed bool // since the file was last written
	waiting map[uint64]chan error
	touched map[journal.ID]bool // streams that carryOut has to check

	failed error
	met    time.Time                    // see meets
	heard  map[consensus.Node]time.Time // when other servers were last seen; for tend
	warned map[consensus.Node]time.Time // see accepts; guarded by mu

	wake chan struct{} // has one place: touched has something
}

// savedMeta is the content of the file.
type savedMeta struct {
	Group   journal.ID         `json:"group"`
	At      journal.Position   `json:"at"`
	Members *consensus.Members `json:"members"`
	Roster  json.RawMessage    `json:"roster"`
	// Instead is the group that had the roster before it lost most of its servers.
	Instead journal.ID `json:"instead,omitempty"`
}

// joinMeta makes this server take part in the meta group. Decisions from the time when it was away arrive later.
func joinMeta(e *Engine, id *identity) (*meta, error) {
	m := &meta{
		engine: e, tasks: e.tasks.Child("meta"), id: id.Meta, founders: id.Founders, left: id.Left, members: consensus.Members{Voters: id.Founders}, roster: newRoster(),
		waiting: map[uint64]chan error{}, touched: map[journal.ID]bool{}, wake: make(chan struct{}, 1), heard: map[consensus.Node]time.Time{}, warned: map[consensus.Node]time.Time{},
	}
	if err := m.load(); err != nil {
		return nil, err
	}
	m.past = e.catalog.seen(m.wrote)
	return m, m.join()
}

// end stops this server from taking part: the group has become part of another one.
func (m *meta) end() {
	m.saving.Lock()
	m.over = true
	m.saving.Unlock()
	m.tasks.Cancel()
	m.log.Drop()
	m.leads.Store(false)
	m.Failed(errJoins)
}

func (m *meta) path() string { return filepath.Join(m.engine.o.Dir, metaFile) }

// load reads the file. It may still be that of a group that the server has left.
func (m *meta) load() error {
	saved := new(savedMeta)
	err := readSealed(m.engine.o.FS, m.path(), metaMagic, saved)
	if errors.Is(err, fs.ErrNotExist) || err == nil && slices.Contains(m.left, saved.Group) {
		return nil
	}
	fresh := newRoster()
	if err == nil {
		err = json.Unmarshal(saved.Roster, &fresh)
	}
	if err == nil && (saved.Group != m.id || saved.Members == nil) {
		err = fmt.Errorf("%s belongs to another cluster", m.path())
	}
	if err == nil {
		m.take(saved, fresh)
	}
	return err
}

// snapshot returns the content of the file.
func (m *meta) snapshot() (*savedMeta, error) {
	text, err := json.Marshal(&m.roster)
	members := m.members
	return &savedMeta{Group: m.id, At: m.at, Members: &members, Roster: text}, err
}

// save writes the file, so that the log need not keep what it contains.
func (m *meta) save() error {
	m.saving.Lock()
	defer m.saving.Unlock()
	m.mu.Lock()
	if !m.changed || m.over {
		m.mu.Unlock()
		return nil
	}
	saved, err := m.snapshot()
	m.changed = false
	m.mu.Unlock()
	if err == nil {
		err = writeSealed(m.engine.o.FS, m.path(), metaMagic, saved)
	}
	if err != nil {
		m.mu.Lock()
		m.changed = true
		m.mu.Unlock()
		return fmt.Errorf("the list of servers and streams: %w", err)
	}
	m.log.Release(saved.At.Index)
	return nil
}

// Behind implements consensus.Source.
func (m *meta) Behind(l *consensus.Log, to consensus.Node) {
	m.engine.tasks.Go("copy of the roster", func(ctx context.Context) {
		upTo := m.engine.copyTo(ctx, l, to, "the list of servers and streams", func(w io.Writer) (uint64, error) {
			m.mu.Lock()
			saved, err := m.snapshot()
			m.mu.Unlock()
			if err != nil {
				return 0, err
			}
			l.Keep(to, saved.At.Index)
			text, err := json.Marshal(saved)
			if err != nil {
				return 0, err
			}
			return saved.At.Index, writeSection(w, copyRoster, text)
		})
		l.Copied(to, upTo)
	})
}

// takeCopy makes this server continue from the roster of another one.
func (m *meta) takeCopy(ctx context.Context, text []byte) error {
	saved, fresh := new(savedMeta), newRoster()
	if err := json.Unmarshal(text, saved); err != nil || saved.Group != m.id || saved.Members == nil {
		return errSection
	}
	if err := json.Unmarshal(saved.Roster, &fresh); err != nil {
		return errSection
	}
	m.saving.Lock()
	defer m.saving.Unlock()
	if m.over {
		return errJoins
	}
	if needed, err := m.log.Suspend(ctx, saved.At); !needed {
		return err
	}
	err := writeSealed(m.engine.o.FS, m.path(), metaMagic, saved)
	if err == nil {
		m.mu.Lock()
		m.take(saved, fresh)
		m.mu.Unlock()
	}
	return errors.Join(err, m.join())
}

// take continues from a saved roster. All its streams may differ from those of this server.
func (m *meta) take(saved *savedMeta, r roster) {
	m.at, m.members, m.changed = saved.At, *saved.Members, false
	for id, e := range r.Streams {
		r.index(e)
		m.touched[id] = true
	}
	m.roster = r
	m.level.Store(int64(r.Level))
	m.rouse()
}

// join takes part in the log, from the position that was applied.
func (m *meta) join() error {
	log, err := m.engine.shared.groups.Open(m.id, consensus.Saved{Self: m.engine.shared.self, Members: m.members, Applied: m.at}, m)
	if err != nil {
		return fmt.Errorf("the list of servers and streams: %w", err)
	}
	if m.log == nil { // after a copy, it already exists
		m.log = log
	}
	return nil
}

// Leads implements consensus.Owner.
func (m *meta) Leads(term uint64) {
	m.ledSince.Store(time.Now().UnixNano())
	m.leads.Store(term > 0)
}

// Members implements consensus.Owner.
func (m *meta) Members(at journal.Position, members consensus.Members) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(at)
	m.members = members
}

// Committed implements consensus.Owner.
func (m *meta) Committed(at journal.Position, body []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(at)
	if len(body) == 0 { // an entry of the log itself
		return
	}
	o := new(order)
	if err := json.Unmarshal(body, o); err != nil {
		return // no server proposes that
	}
	touched, err := m.roster.apply(at.Index, o)
	m.level.Store(int64(m.roster.Level))
	if o.Bring != nil && o.Bring.Group != 0 {
		m.met = time.Now()
	}
	if w := m.waiting[o.Ticket]; w != nil {
		w <- err
		delete(m.waiting, o.Ticket)
	}
	for _, id := range touched {
		m.touched[id] = true
		m.rouse()
	}
}

// advance records how far the roster has caught up. After a restart, a server reads orders again that it has already
// carried out. It waits until it has read the last one, otherwise it would mistake later streams for others.
func (m *meta) advance(at journal.Position) {
	if m.at.Index < m.past && at.Index >= m.past {
		m.rouse()
	}
	m.at, m.changed = at, true
}

// catchUp returns when the roster has every order that was committed before the call. It returns false if no leader
// confirms that in time.
func (m *meta) catchUp(ctx context.Context) bool {
	done := make(chan bool, 1)
	m.log.Read(func(ok bool) { done <- ok })
	select {
	case ok := <-done:
		return ok
	case <-ctx.Done():
		return false
	}
}

// rouse makes carryOut check the touched streams.
func (m *meta) rouse() {
	select {
	case m.wake <- struct{}{}:
	default: // it will do so anyway
	}
}

// Failed implements consensus.Owner.
func (m *meta) Failed(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failed = err
	for _, w := range m.waiting {
		w <- err
	}
	clear(m.waiting)
	if errors.Is(err, journal.ErrClosed) || errors.Is(err, errJoins) { // the server is shutting down, or continues in another group
		return
	}
	m.engine.log.Error(fmt.Sprintf("This server no longer takes part in decisions about streams, until it is restarted: %v", err))
}

// Time limits for an order.
const (
	agreeMax   = 4 * time.Second // until it is given up; clients wait for five seconds
	leadMax    = time.Second     // the same if there is no leader
	orderAgain = time.Second     // until it is repeated: it may have been lost together with a leader
	leaderless = 20 * time.Millisecond
)

var errNoMajority = errors.New("most of the servers that manage streams cannot be reached; check whether it was done")

// give makes the servers agree on an order, and returns when this server knows the result.
func (m *meta) give(ctx context.Context, o *order) error {
	m.mu.Lock()
	o.Ticket, o.Group, o.After = rand.Uint64(), m.id, m.at.Index
	m.mu.Unlock()
	body, err := json.Marshal(o)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	m.mu.Lock()
	if m.failed != nil {
		m.mu.Unlock()
		return m.failed
	}
	m.waiting[o.Ticket] = done
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		delete(m.waiting, o.Ticket)
		m.mu.Unlock()
	}()
	ctx, cancel := context.WithTimeout(ctx, agreeMax)
	defer cancel()
	for led := time.Now(); ; {
		wait := leaderless
		if m.propose(body) {
			led, wait = time.Now(), orderAgain
		} else if time.Since(led) > leadMax {
			return errNoMajority
		}
		again := time.NewTimer(wait)
		select {
		case err := <-done:
			again.Stop()
			return err
		case <-ctx.Done():
			again.Stop()
			return errNoMajority
		case <-again.C:
		}
	}
}

// propose passes an order to the log, on this server or on the one that leads it. It returns false if there is no
// leader, as far as this server knows.
func (m *meta) propose(body []byte) bool {
	if m.leads.Load() {
		_, err := m.log.Propose(body, journal.Control)
		return err == nil
	}
	to := m.log.Leader()
	return to != 0 && to != m.engine.shared.self && m.engine.o.Members.Send(to, append([]byte{frameOrder}, body...))
}

// ordered handles an order that another server has given.
func (m *meta) ordered(body []byte) error {
	o := new(order)
	if err := json.Unmarshal(body, o); err != nil {
		return fmt.Errorf("an order of another server: %w", err)
	}
	if m.leads.Load() && (o.Group == m.id || o.Group == 0) {
		_, _ = m.log.Propose(body, journal.Control) // the other server will try again
	}
	return nil
}

const carryOutAgain = 10 * time.Second

// carryOut makes the streams of this server match the roster, whenever that has changed.
func (m *meta) carryOut(ctx context.Context) {
	again := time.NewTimer(0) // for what has failed, for example because the disk was full
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-again.C:
		case <-m.wake:
		}
		m.mu.Lock()
		if m.at.Index < m.past {
			m.mu.Unlock()
			continue
		}
		touched := m.touched
		m.touched = map[journal.ID]bool{}
		m.mu.Unlock()
		for id := range touched {
			if err := m.engine.settleStream(ctx, m, id); err != nil && ctx.Err() == nil && !errors.Is(err, journal.ErrClosed) {
				if !errors.Is(err, errJoins) && !errors.Is(err, errNoMajority) { // otherwise, only the other servers do not know yet
					m.engine.log.Error(err.Error())
				}
				m.mu.Lock()
				m.touched[id] = true
				m.mu.Unlock()
				again.Reset(carryOutAgain)
			}
		}
	}
}

// wrote reports whether an entry of the catalog comes from this group's roster. The first version did not record that.
func (m *meta) wrote(e *entry) bool { return e.Roster == m.id || e.Roster == 0 && m.left == nil }

// noted is an entry for the catalog, with the position in the log that the roster has reached.
func (m *meta) noted(e entry) *entry {
	m.mu.Lock()
	defer m.mu.Unlock()
	e.Seen, e.Roster = m.at.Index, m.id
	return &e
}

func (m *meta) stream(id journal.ID) *entry {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.roster.Streams[id]
}

func (m *meta) servers() (list []*server) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.roster.Servers {
		list = append(list, s)
	}
	return list
}

func (m *meta) named(account, name string) *entry {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.roster.named(account, name)
}

func (m *meta) of(account string) []*entry {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.roster.of(account)
}

// refusalOf is the error for a client whose order was refused.
func refusalOf(err error, otherwise *jsapi.Error) *jsapi.Error {
	var known *jsapi.Error
	switch {
	case errors.As(err, &known):
		return known
	case errors.Is(err, errNoMajority):
		return jsapi.ErrClusterNotAvail
	}
	return otherwise.With(err)
}
