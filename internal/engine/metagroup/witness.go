package metagroup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/raftid"
	"dunlin/internal/base/task"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/peerrpc"
)

// A server cannot tell that its directory was restored from an old snapshot, but the others can:
//
//  1. Each server announces its history, and the others remember how far they have seen it get.
//  2. A server whose history lacks that is outdated. The witness sends it no Raft frames, so it can neither give nor get
//     a vote there, and tells it.
//  3. The outdated server records that and announces it. From then on, it counts as down everywhere.
//  4. It takes a new number once the meta group has a leader without it. Until then, nothing changes on its disk.

const (
	peersFile  = "peers"
	peersMagic = "dunlin peers 1\n"
	// savePeersEvery is how often the progress of the others is written while they keep running.
	savePeersEvery = 30 * time.Second

	outdatedAdvice = "Start the other servers. If most of them were restored, stop all, and only then restore each one again from the same backup; " +
		"or run: nats server cluster rescue. A copy of a running server needs an empty store_dir"
)

var errOutdated = errors.New("the store_dir is older than another server remembers it; it was probably restored from an old snapshot, or copied")

// savedPeers is the content of the file.
type savedPeers struct {
	Node     consensus.Node                `json:"node"` // the number to which Runs and Outdated apply
	Runs     history                       `json:"runs"`
	Outdated bool                          `json:"outdated,omitempty"`
	Seen     map[consensus.Node]raftid.Run `json:"seen,omitempty"`
}

// standing says why a server gets no Raft frames.
type standing uint8

const (
	unchecked standing = 1 + iota // it has been down, and its history has not been checked since
	excluded                      // it is outdated, or this server is
)

// Witness keeps servers with an outdated directory out of all Raft groups.
type Witness struct {
	m       *Member
	all     *peerrpc.Members // including outdated servers
	journal *journal.Progress
	votes   *consensus.Votes
	opened  time.Time
	runs    history // as at the start; nil if the server has no identity of its own

	recorded atomic.Bool                                 // the file has the current run
	outdated atomic.Bool                                 // this server is
	barred   atomic.Pointer[map[consensus.Node]standing] // immutable; replaced under mu
	urgent   chan struct{}                               // signals that the file should be written now; holds one

	mu      sync.Mutex
	seen    map[consensus.Node]raftid.Run
	met     map[consensus.Node]bool // since the start, including servers of earlier versions
	changed bool                    // since the file was written
}

// Open reads what this server remembers, and records that it has started. It returns the members without the outdated
// ones.
func (w *Witness) Open(all *peerrpc.Members, j *journal.Progress, votes *consensus.Votes) (*peerrpc.Members, error) {
	w.all, w.journal, w.votes, w.urgent = all, j, votes, make(chan struct{}, 1)
	w.met, w.opened = map[consensus.Node]bool{}, time.Now()
	barred := map[consensus.Node]standing{}
	if w.barred.Store(&barred); w.m.stored.fixed {
		return all, nil
	}
	saved := new(savedPeers)
	switch err := disk.ReadSealed(w.m.FS, w.path(), peersMagic, saved); {
	case errors.Is(err, disk.ErrDamaged):
		saved = new(savedPeers)
		if err := (&Renewal{Options: w.m.Options}).SetAside(peersFile); err != nil {
			return nil, err
		}
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	}
	if saved.Node != w.m.Node() {
		saved.Runs, saved.Outdated = nil, false
	}
	w.runs, w.seen, w.changed = saved.Runs.begin(raftid.Run{Journal: j.Opened, Votes: votes.Index()}), map[consensus.Node]raftid.Run{}, true
	for node, run := range saved.Seen {
		w.seen[node], barred[node] = run, unchecked
	}
	if saved.Outdated {
		w.markOutdated()
	}
	w.save()
	trusted := *all
	trusted.Send, trusted.Peers = w.send, w.peers
	return &trusted, nil
}

func (w *Witness) path() string { return filepath.Join(w.m.Dir, peersFile) }

func (w *Witness) start() {
	if w.runs != nil {
		peerrpc.Serve(w.m.net, "outdated", w.receiveVerdict)
		w.m.Tasks.Go("check other servers", w.watch)
		w.m.Tasks.Go("remember other servers", w.keepSaved)
	}
}

// Describe adds the history of this server to its description.
func (w *Witness) Describe(p *peerrpc.Peer) {
	if w.runs == nil {
		return
	}
	p.Runs, p.Outdated = slices.Clone(w.runs), w.outdated.Load()
	now := &p.Runs[len(p.Runs)-1]
	now.Journal = w.journal.Synced()
	if now.Votes = w.votes.Index(); !w.recorded.Load() {
		now.ID = 0 // the next start would not know it
	}
}

func (w *Witness) send(to consensus.Node, frame []byte) bool {
	if frame[0] == consensus.FrameKind && (*w.barred.Load())[to] != 0 {
		return false
	}
	return w.all.Send(to, frame)
}

func (w *Witness) peers() []peerrpc.Peer {
	barred := *w.barred.Load()
	return slices.DeleteFunc(w.all.Peers(), func(p peerrpc.Peer) bool { return barred[p.Node] == excluded })
}

// Up reports that another server is up.
func (w *Witness) Up(node consensus.Node) {
	w.review()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.met[node] = true; (*w.barred.Load())[node] != excluded {
		w.m.net.Up(node)
	}
}

// hasMet reports whether this server has ever been connected to another one, as far as it remembers.
func (w *Witness) hasMet(node consensus.Node) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.met[node] || w.seen[node].ID != 0
}

// Down reports that another server is down. It may come back with another disk.
func (w *Witness) Down(node consensus.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.runs != nil {
		w.setStanding(node, unchecked)
		w.saveSoon()
	}
	w.m.net.Down(node)
}

// setStanding returns the previous standing. The caller holds mu.
func (w *Witness) setStanding(node consensus.Node, next standing) standing {
	barred := *w.barred.Load()
	was := barred[node]
	if was != next {
		changed := maps.Clone(barred)
		if changed[node] = next; next == 0 {
			delete(changed, node)
		}
		w.barred.Store(&changed)
	}
	return was
}

// review checks the histories of the servers that are up, and returns the outdated ones.
func (w *Witness) review() (outdated []peerrpc.Peer) {
	if w.runs == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.all.Peers() {
		seen, now := w.seen[p.Node], history(p.Runs).current()
		stale := p.Outdated || history(p.Runs).lacks(seen) && !w.isPair()
		if stale {
			outdated = append(outdated, p)
		} else if now.ID != 0 && (now.ID != seen.ID || now.Journal > seen.Journal || now.Votes > seen.Votes) {
			if w.seen[p.Node], w.changed = now, true; now.ID != seen.ID {
				w.saveSoon()
			}
		}
		if !stale && !w.outdated.Load() {
			if w.setStanding(p.Node, 0) == excluded {
				w.m.net.Up(p.Node)
			}
		} else if w.setStanding(p.Node, excluded) != excluded {
			if w.m.net.Down(p.Node); stale {
				w.m.Log.Error(fmt.Sprintf("Server %s has returned with an older store_dir than it had, and counts as down until it has rejoined as a new member", p.Name))
			}
		}
	}
	return outdated
}

// isPair reports whether there are only two servers. Each has all that was committed, and neither could replace the other.
func (w *Witness) isPair() bool {
	g := w.m.Group()
	return g != nil && len(g.Servers()) < 3 && w.all.Expect() < 3
}

// verdict tells a server that it is outdated. Server and Run tell it from other servers with its number.
type verdict struct {
	Server string `json:"outdated"` // its ID in INFO
	Run    uint32 `json:"run"`
	// Renew means that the meta group has a leader without it.
	Renew bool `json:"renew,omitempty"`
	// Copy means that its number belongs to a server with another name, which it must not replace.
	Copy bool `json:"copy,omitempty"`
}

// watch keeps up with the progress of the other servers, and tells the outdated ones.
func (w *Witness) watch(ctx context.Context) {
	for task.Sleep(ctx, pollEvery) {
		for _, p := range w.review() {
			v, g := verdict{Server: p.ID, Run: history(p.Runs).current().ID}, w.m.Group()
			w.m.net.Tell(p.Node, v)
			if g == nil || p.Copy || !w.m.net.HasLeader(g.log, nil) { // a copy must not replace an original that is restarting
				continue
			}
			listed := g.Server(p.Node)
			if listed == nil && !g.IsRemoved(p.Node) && p.Meta != g.ID {
				continue // that is for its own group to decide
			}
			v.Renew, v.Copy = true, listed != nil && listed.Name != p.Name && p.Name != p.ID // without server_name, its ID is its name
			g.log.Read(func(confirmed bool) {
				if confirmed {
					w.m.net.Tell(p.Node, v)
				}
			})
		}
	}
}

func (w *Witness) receiveVerdict(_ consensus.Node, v *verdict) (none struct{}) {
	if v.Server != w.m.ID || v.Run != 0 && v.Run != w.runs.current().ID {
		return none
	}
	w.markOutdated()
	if w.review(); v.Renew {
		w.m.renew(errOutdated, v.Copy)
	}
	return none
}

func (w *Witness) markOutdated() {
	if w.outdated.Swap(true) {
		return
	}
	w.m.Log.Error(w.Fault())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.changed = true
	w.saveSoon()
}

// Fault says what to do if this server is outdated, or has no meta leader while another one is; otherwise it is "".
func (w *Witness) Fault() string {
	if w.outdated.Load() {
		return fmt.Sprintf("%v. This server does not vote, and rejoins as a new member once the others have a meta leader. %s", errOutdated, outdatedAdvice)
	}
	if g := w.m.Group(); g == nil || g.log.Leader() != 0 {
		return ""
	}
	for _, p := range w.all.Peers() {
		if (*w.barred.Load())[p.Node] == excluded {
			return fmt.Sprintf("there is no meta leader, and server %s cannot vote, because it has returned with an older store_dir than it had. %s", p.Name, outdatedAdvice)
		}
	}
	return ""
}

func (w *Witness) saveSoon() {
	select {
	case w.urgent <- struct{}{}:
	default: // it is about to be written
	}
}

// keepSaved writes the file when a server comes or goes, now and then, and at the end.
func (w *Witness) keepSaved(ctx context.Context) {
	t := time.NewTicker(savePeersEvery)
	defer t.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
			w.review()
		case <-t.C:
		case <-w.urgent:
		}
		w.save()
	}
}

// save writes the file if it has changed. A disk that fails is reported elsewhere, and the next call tries again.
func (w *Witness) save() {
	w.mu.Lock()
	if g := w.m.Group(); g != nil {
		maps.DeleteFunc(w.seen, func(node consensus.Node, _ raftid.Run) bool { return g.IsRemoved(node) })
	}
	saved, changed := &savedPeers{w.m.Node(), w.runs, w.outdated.Load(), maps.Clone(w.seen)}, w.changed
	w.changed = false
	w.mu.Unlock()
	if !changed {
		return
	}
	if disk.WriteSealed(w.m.FS, w.path(), peersMagic, saved) == nil {
		w.recorded.Store(true)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.changed = true
}
