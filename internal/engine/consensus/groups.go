package consensus

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"dunlin/internal/base/task"
	"dunlin/internal/engine/journal"
)

// tick is the interval at which groups get the time.
const tick = 100 * time.Millisecond

// Options are shared by all groups of a server.
type Options struct {
	Journal *journal.Journal
	Votes   *Votes
	Tasks   *task.Group
	Log     *slog.Logger
	Self    Node // this server's number
	// Send sends a message to another server, given by its number. It must not wait. If it returns false, the message
	// is lost, as on any network.
	Send func(to Node, frame []byte) bool
	// UnappliedMax is how many bytes may wait to be synced or applied before followers accept no more; 0: 256 MiB.
	UnappliedMax int64
	// Forgotten, unless nil, is called with [ErrForgotten]. It must not wait.
	Forgotten func(error)
}

// Groups runs the Raft groups of one server: it provides them with a clock, a disk and a network.
type Groups struct {
	o Options

	mu    sync.RWMutex // may be locked while a log is locked
	byID  map[journal.ID]*Log
	awake map[*Log]bool
	up    map[Node]int // the servers that are up, and how many of their audits are missing
	// sleeping has the groups that are not awake, by the server of their leader. Neither leader nor term changes while
	// a group sleeps.
	sleeping map[Node]map[*Log]sleeper
	news     []news // that the groups do not know yet

	full   atomic.Bool                   // the journal refuses messages
	unfit  atomic.Pointer[map[Node]bool] // see SetUnfit
	budget Budget

	unapplied atomic.Int64 // the sum of all replicas: see Unapplied
}

// New starts the clock.
func New(o Options) *Groups {
	gs := &Groups{o: o, byID: map[journal.ID]*Log{}, awake: map[*Log]bool{}, sleeping: map[Node]map[*Log]sleeper{}, up: map[Node]int{}}
	gs.unfit.Store(new(map[Node]bool))
	o.Tasks.Go("consensus clock", func(ctx context.Context) {
		t := time.NewTicker(tick)
		defer t.Stop()
		for n := 1; ; n++ {
			select {
			case <-ctx.Done():
				return
			case <-t.C:
			}
			gs.full.Store(o.Journal.Refusing() != nil)
			for _, l := range gs.ticking() {
				l.tick()
			}
			if n%auditTicks == 0 {
				gs.audit()
			}
		}
	})
	return gs
}

// FrameKind is the first byte of every frame that groups send. Other packages may send frames of other kinds on the
// same connection.
const FrameKind = 1

// frameHead precedes a message of Raft: the kind, the group's number, little endian, and flags.
const frameHead = 1 + 8 + 1

// The flags of a frame. Earlier versions take any of them for flagFull.
const (
	flagFull  = 1 << iota // the sender's journal refuses messages
	flagUnfit             // the sending replica cannot apply commands
)

// Receive handles a frame from another server. It returns an error if the frame is invalid.
func (gs *Groups) Receive(frame []byte) error {
	if len(frame) < frameHead || frame[0] != FrameKind {
		return errors.New("a frame of another server is too short, or of another kind")
	}
	id := journal.ID(binary.LittleEndian.Uint64(frame[1:]))
	if id == 0 {
		return gs.audited(frame[frameHead:])
	}
	m := new(pb.Message)
	if err := proto.Unmarshal(frame[frameHead:], m); err != nil {
		return fmt.Errorf("a frame of another server: %w", err)
	}
	gs.mu.RLock()
	l := gs.byID[id]
	gs.mu.RUnlock()
	if l != nil {
		l.step(func() (Effects, error) {
			if Node(m.GetTo()) != l.self { // it is for an earlier replica of this server
				return Effects{}, nil
			}
			if from := Node(m.GetFrom()); l.group.members.Has(from) {
				l.heard[from] = heard{time.Now(), frame[frameHead-1]&flagFull != 0, frame[frameHead-1]&flagUnfit != 0}
			}
			if m.GetType() == pb.MsgApp && len(m.GetEntries()) > 0 && !l.hasRoom(len(frame)) {
				return Effects{}, nil // the leader will send them again
			}
			return l.group.Receive(m)
		})
	}
	return nil
}

// heard describes the last message of a replica.
type heard struct {
	at    time.Time
	full  bool // its server's journal refuses messages
	unfit bool
}

// Owner is called by a log, from any goroutine. It must not wait.
type Owner interface {
	// Committed passes on a command to apply; a command without a body belongs to Raft itself.
	Committed(at journal.Position, body []byte)
	// Members passes on an entry that has changed the members, in order with those of Committed. The next checkpoint
	// has to include them. A replica that is not among them has been removed.
	Members(at journal.Position, m Members)
	// Leads reports that this server leads in a term, after all commands of earlier terms were passed on. Term 0 means
	// that it follows.
	Leads(term uint64)
	// Failed: nothing more is committed until the server is restarted.
	Failed(err error)
}

// Log is a group with its part of the journal.
type Log struct {
	groups  *Groups
	id      journal.ID
	self    Node
	owner   Owner
	journal *journal.Group
	before  uint64 // entries up to this index do not belong to the group

	servers     atomic.Pointer[map[Node]Node]
	sleepsUnder Node // its key in Groups.sleeping; guarded by the lock of the groups

	mu      sync.Mutex // held during a step, and while its effects are carried out
	group   *Group
	disk    *journalDisk
	stopped bool
	heard   map[Node]heard // from each other replica
	backlog []unwritten
	kept    kept
	reads   reads
	asleep  bool      // it gets no ticks
	led     Node      // the leader, 0 for none
	ledLast Node      // the last one that is known
	ledAt   time.Time // when it replaced the previous one
	// suspended: it is stopped until the group is opened again.
	suspended  bool
	suspending atomic.Int32 // how many calls of Suspend are waiting
	ownerUnfit bool         // see SetUnfit

	unapplied  *Unapplied
	awaitsRoom bool // a goroutine will flush the backlog when the journal is less busy
	outOfSpace bool // the backlog waits because the journal is full

	// Effects that are waiting for the disk, oldest first.
	queue struct {
		sync.Mutex
		writes []*pending
		ready  []func() (Effects, error) // their callbacks, to be stepped
		active bool                      // a goroutine is doing that
	}
}

var errOnlyCopy = errors.New("the journal has commands that are missing from its checkpoint, and no other replica has them; they are kept")

// Open takes part in a group. Entries that the journal has after the checkpoint are passed to the owner once the
// servers agree that they are committed. Entries of another replica are forgotten, unless this one is the only voter:
// then nothing could replace them, and Open fails.
func (gs *Groups) Open(id journal.ID, saved Saved, owner Owner) (*Log, error) {
	l, fresh := gs.resumed(id), gs.stale(id, saved.Applied)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.self, l.owner, l.before, l.heard = saved.Self, owner, saved.Applied.Index, map[Node]heard{}
	join, known := gs.o.Journal.Join, false
	if saved.Vote, known = gs.o.Votes.Of(id, saved.Self); !known {
		saved.Vote, known = gs.o.Votes.former(id, &saved)
	}
	if !known && slices.Equal(saved.Members.Voters, []Node{saved.Self}) && gs.o.Journal.Has(id, saved.Applied.Index+1) {
		return nil, errOnlyCopy
	}
	if !known || fresh {
		join, fresh = gs.o.Journal.JoinEmpty, true
	}
	l.Locate(saved.Servers)
	l.countUnapplied()
	var err error
	if l.journal, err = join(id, saved.Applied, (*synced)(l), false); err != nil {
		return nil, err
	}
	l.disk = &journalDisk{gs.o.Journal, id, saved.Applied, fresh}
	if l.group, err = Open(saved, l.disk, &gs.budget, l.isUp, gs.o.Log); err != nil {
		l.journal.Leave()
		return nil, err
	}
	l.group.tasks = gs.o.Tasks
	l.reads.brought = saved.Applied.Index
	l.stopped, l.suspended, l.kept, l.asleep, l.backlog, l.outOfSpace = false, false, kept{}, false, nil, false
	gs.mu.Lock()
	gs.byID[id] = l
	gs.unlist(l)
	gs.awake[l] = true
	gs.mu.Unlock()
	return l, nil
}

// step makes one call of the group, and carries out its effects.
func (l *Log) step(call func() (Effects, error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped {
		return
	}
	l.do(call())
	l.release()
	l.serveReads()
}

// Watcher is an Owner that wants to know when Log.Leader changes. It is called under the log's lock.
type Watcher interface{ LeaderChanged() }

// do carries out effects. The caller holds the lock.
func (l *Log) do(e Effects, err error) {
	l.noteSleep()
	if l.led != l.group.leader {
		if w, ok := l.owner.(Watcher); ok {
			w.LeaderChanged()
		}
	}
	if l.led = l.group.leader; l.led != 0 && l.led != l.ledLast {
		if l.ledLast != 0 {
			l.ledAt = time.Now()
		}
		l.ledLast = l.led
	}
	for err == nil {
		if err = l.store(&e); err != nil {
			break
		}
		for _, m := range e.Send {
			l.send(m)
		}
		l.feed(e.Behind)
		for _, entry := range e.Apply {
			if entry.Members != nil {
				l.owner.Members(entry.At, *entry.Members)
			} else {
				l.owner.Committed(entry.At, entry.Body)
			}
		}
		if n := len(e.Apply); n > 0 {
			l.reads.brought = e.Apply[n-1].At.Index
		}
		l.reads.states = append(l.reads.states, e.Reads...)
		if e.Leads != nil {
			l.owner.Leads(*e.Leads)
			l.reads.of = leading{} // it may know more now
		}
		if e.Applied == nil {
			return
		}
		e, err = e.Applied()
	}
	l.stopped = true
	l.abandonWrites()
	l.noReads()
	l.release()
	if !errors.Is(err, journal.ErrClosed) { // otherwise the server is shutting down
		l.resign()
		l.owner.Failed(err)
	}
	if errors.Is(err, ErrForgotten) && l.groups.o.Forgotten != nil {
		l.groups.o.Forgotten(err)
	}
}

func (l *Log) send(m *pb.Message) {
	frame, err := proto.MarshalOptions{}.MarshalAppend(l.groups.frame(l.id), m)
	if err == nil {
		if l.ownerUnfit {
			frame[frameHead-1] |= flagUnfit
		}
		l.groups.o.Send(l.Server(Node(m.GetTo())), frame) // lost messages are repeated
	}
}

// Locate sets on which servers the group's replicas are. A missing replica has the same number as its server. The map
// must not change afterwards.
func (l *Log) Locate(servers map[Node]Node) { l.servers.Store(&servers) }

// Server is the server of a replica.
func (l *Log) Server(replica Node) Node {
	if servers := l.servers.Load(); servers != nil && (*servers)[replica] != 0 {
		return (*servers)[replica]
	}
	return replica
}

// Propose proposes a command, and returns the position at which it is applied. If another one is applied at that index,
// this one never will be.
func (l *Log) Propose(body []byte, kind journal.Kind) (at journal.Position, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped {
		return at, ErrNotLeader
	}
	if len(body) > CommandMax {
		return at, ErrTooLarge
	}
	if kind == journal.Publish {
		if err := l.refusing(); err != nil {
			return at, err
		}
	}
	at, e, err := l.group.Propose(kind, body)
	if err != nil {
		return at, err
	}
	l.do(e, nil)
	return at, nil
}

// Change proposes one step towards other members. It returns before that is done; the owner of each replica is passed
// the new members.
func (l *Log) Change(c Change) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped {
		return ErrNotLeader
	}
	e, err := l.group.Change(c)
	if err == nil {
		l.do(e, nil)
	}
	return err
}

// Erase overwrites, on this server, the matching commands up to an index. They have been released.
func (l *Log) Erase(upTo uint64, matches func(command []byte) bool) error {
	return l.groups.o.Journal.Erase(l.id, upTo, func(record []byte) bool {
		return len(record) > 1 && journal.Kind(record[0]) != kindMembers && matches(record[1:])
	})
}

// Drop forgets everything, because the log or this replica was deleted. The server may take part again as another
// replica.
func (l *Log) Drop() {
	l.stop()
	l.groups.o.Journal.Drop(l.id)
	_ = l.groups.o.Votes.put(l.id, promise{}, func() {}) // otherwise the next replica here replaces it
	_ = l.groups.o.Votes.put(checkpointKey(l.id), promise{}, func() {})
}

// Leave stops this server from taking part, for now.
func (l *Log) Leave() {
	l.stop()
	l.journal.Leave()
}

func (l *Log) stop() {
	l.mu.Lock()
	l.stopped = true
	l.abandonWrites()
	l.noReads()
	l.group.log.tail.release()
	l.mu.Unlock()
	l.groups.mu.Lock()
	defer l.groups.mu.Unlock()
	l.groups.unlist(l)
	if l.groups.byID[l.id] == l {
		delete(l.groups.byID, l.id)
	}
}

// HandOver makes another server lead, if one has everything that this one has. The owner is called when this server
// follows.
func (l *Log) HandOver() {
	l.step(func() (Effects, error) {
		if next := cmp.Or(l.fitSuccessor(), l.group.Successor()); next != 0 && l.group.Leader() == l.group.self {
			return l.group.Transfer(next)
		}
		return Effects{}, nil
	})
}
