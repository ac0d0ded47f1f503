package consensus

import (
	"fmt"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// instant is the resolution of simulated time.
const instant = 5 * time.Millisecond

// timedWorld is a world in which messages and syncs take time, and each server's clock ticks regularly.
type timedWorld struct {
	*world
	roundTrip time.Duration
	now       time.Duration
	flying    []flight // in the order of arrival
	machines  []machine
}

type flight struct {
	arrives time.Duration
	message *pb.Message
}

// machine has the clock and the disk of a server. As in the journal, a sync covers the writes that were waiting when it
// began, so a write can take twice as long as a sync.
type machine struct {
	phase   time.Duration // of its ticks
	sync    time.Duration
	busy    bool // other groups keep its disk syncing all the time
	syncing bool
	writes  int // that the current sync covers
	done    time.Duration
}

// conditions describe the network and the disks of a cluster.
type conditions struct {
	roundTrip, sync time.Duration
	mixed           bool // only some of the disks are slow
}

func newTimedWorld(t *testing.T, seed uint64, size int, c conditions) *timedWorld {
	cryptotest.SetGlobalRandom(t, seed) // for Raft's random election time-outs
	w := &timedWorld{world: newWorld(t, seed, size), roundTrip: c.roundTrip}
	for _, s := range w.servers {
		m := machine{phase: time.Duration(w.IntN(int(tick/instant))) * instant, sync: c.sync, busy: w.IntN(2) == 0}
		if c.mixed && w.IntN(2) == 0 {
			m.sync = 0
		}
		w.machines = append(w.machines, m)
		for _, other := range w.servers {
			s.notice(other)
		}
	}
	return w
}

// advance lets an instant pass.
func (w *timedWorld) advance() {
	w.now += instant
	for _, m := range w.sent {
		w.flying = append(w.flying, flight{w.now + w.roundTrip/2, m})
	}
	w.sent = w.sent[:0]
	for ; len(w.flying) > 0 && w.flying[0].arrives <= w.now; w.flying = w.flying[1:] {
		m := w.flying[0].message
		if to := w.servers[m.GetTo()-1]; to.group != nil {
			to.do(to.group.Receive(m))
		}
	}
	for i, s := range w.servers {
		if s.group == nil {
			continue
		}
		m := &w.machines[i]
		m.runDisk(s, w.now)
		if w.now%tick == m.phase && !s.group.Asleep() {
			s.do(s.group.Tick())
		}
	}
}

func (m *machine) runDisk(s *server, now time.Duration) {
	if m.syncing && now >= m.done {
		for m.syncing = false; m.writes > 0; m.writes-- {
			s.sync()
		}
	}
	for m.writes == 0 && len(s.queue) > 0 && s.queue[0].vote == nil && len(s.queue[0].append) == 0 {
		s.sync() // it only waited for earlier writes
	}
	if !m.syncing && (m.busy || len(s.queue) > 0) {
		m.syncing, m.writes, m.done = true, len(s.queue), now+m.sync
	}
}

func (w *timedWorld) pass(d time.Duration) {
	for end := w.now + d; w.now < end; {
		w.advance()
	}
}

// elect waits until a server leads and has committed an entry, and returns how long that took.
func (w *timedWorld) elect(limit time.Duration) (leader *server, took time.Duration) {
	w.t.Helper()
	for began := w.now; w.now-began <= limit; w.advance() {
		if i := slices.IndexFunc(w.servers, func(s *server) bool { return s.group != nil && s.leads }); i >= 0 {
			return w.servers[i], w.now - began
		}
	}
	w.t.Fatalf("no server leads after %s", limit)
	return nil, 0
}

// serve checks that a leader stays in office and commits, both when it is busy and after the group has slept.
func (w *timedWorld) serve(leader *server) {
	w.t.Helper()
	term := leader.group.status().Term
	for range 2 {
		for range 10 {
			w.propose(leader)
			w.pass(300 * time.Millisecond)
		}
		w.pass(10 * time.Second)
	}
	if now := leader.group.status().Term; !leader.leads || now != term || len(w.waiting) > 0 {
		w.t.Fatalf("the leader of term %d is in term %d, leads: %v, and %d commands are not committed", term, now, leader.leads, len(w.waiting))
	}
}

// kill ends a server. The others notice that one after the other, within the interval at which they check.
func (w *timedWorld) kill(dead *server) {
	dead.crash()
	clear(w.waiting)
	w.pass(w.roundTrip / 2) // the end of a connection arrives after its last messages
	w.reportLoss(dead, 50)
}

// reportLoss tells the running servers, up to so many milliseconds apart, that one is gone.
func (w *timedWorld) reportLoss(dead *server, apart int) {
	for _, i := range w.Perm(len(w.servers)) {
		if s := w.servers[i]; s.group != nil {
			w.pass(time.Duration(w.IntN(apart)) * time.Millisecond)
			delete(s.up, dead.self)
			s.do(s.group.Lost(dead.self, 0))
		}
	}
}

// failover runs a group from its first election until a second leader has served, and returns how long the slower of
// the two elections took, and how long the second one did.
func (w *timedWorld) failover(seed uint64, limit time.Duration) (slowest, second time.Duration) {
	if seed%2 == 0 { // a new stream campaigns at once; the metadata group waits for a time-out
		first := w.servers[w.IntN(len(w.servers))]
		for wait := campaignFirst; wait < campaignLast; wait *= 2 {
			first.do(first.group.Campaign())
			w.pass(wait)
		}
	}
	leader, first := w.elect(limit)
	w.serve(leader)
	if seed%4 < 2 { // it dies while commands are on their way
		w.propose(leader)
		w.pass(instant)
	}
	w.kill(leader)
	leader, second = w.elect(limit)
	w.serve(leader)
	return max(first, second), second
}

// TestElectionsFinish: groups elect a leader that lasts, however distant the servers and however slow their disks. With
// a fast network and fast disks, the first replica in line takes over at its next attempt.
func TestElectionsFinish(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		conditions
		limit, failover time.Duration // for any election, and for the median one after a leader's death
	}{
		{conditions{}, 4 * time.Second, 300 * ms},
		{conditions{roundTrip: 150 * ms}, 5 * time.Second, time.Second},
		{conditions{roundTrip: 500 * ms}, 15 * time.Second, 3 * time.Second},
		{conditions{sync: 350 * ms}, 10 * time.Second, 2 * time.Second},
		{conditions{sync: 2000 * ms}, 40 * time.Second, 15 * time.Second},
		{conditions{sync: 2000 * ms, mixed: true}, 40 * time.Second, 15 * time.Second},
		{conditions{roundTrip: 500 * ms, sync: 2000 * ms}, time.Minute, 20 * time.Second},
		{conditions{roundTrip: 500 * ms, sync: 2000 * ms, mixed: true}, time.Minute, 20 * time.Second},
	} {
		for _, size := range []int{3, 5} {
			t.Run(fmt.Sprintf("%d servers, round trip %s, sync %s, mixed %v", size, c.roundTrip, c.sync, c.mixed), func(t *testing.T) {
				var failovers []time.Duration
				var slowest time.Duration
				for seed := *first; seed < *first+uint64(max(1, *seeds/15)); seed++ {
					t.Run(fmt.Sprint(seed), func(t *testing.T) {
						most, second := newTimedWorld(t, seed, size, c.conditions).failover(seed, c.limit)
						slowest, failovers = max(slowest, most), append(failovers, second)
					})
				}
				if len(failovers) == 0 {
					return
				}
				slices.Sort(failovers)
				median := failovers[len(failovers)/2]
				t.Logf("failover: median %s, longest %s; longest election: %s", median, slices.Max(failovers), slowest)
				if median > c.failover {
					t.Errorf("the median failover takes %s, want at most %s", median, c.failover)
				}
			})
		}
	}
}

// TestDistantCandidatesDoNotCollide: a turn is shorter than a round trip, so several replicas ask for pre-votes at the same
// time. One election is enough nevertheless: two round trips for it, one for the first commit, and one to spare.
func TestDistantCandidatesDoNotCollide(t *testing.T) {
	for _, roundTrip := range []time.Duration{300 * time.Millisecond, 480 * time.Millisecond} {
		for _, size := range []int{3, 5} {
			t.Run(fmt.Sprintf("%d servers, round trip %s", size, roundTrip), func(t *testing.T) {
				for seed := *first; seed < *first+uint64(*seeds); seed++ {
					w := newTimedWorld(t, seed, size, conditions{roundTrip: roundTrip})
					leader, _ := w.elect(time.Minute)
					w.pass(3 * time.Second)
					w.propose(leader)
					w.pass(time.Duration(w.IntN(2)) * instant)
					leader.crash()
					w.pass(roundTrip/2 + 2*instant + time.Duration(w.IntN(2))*time.Second) // after silence, Raft's own time-outs end, too
					w.reportLoss(leader, 400)
					if _, took := w.elect(time.Minute); took > 500*time.Millisecond+4*roundTrip {
						t.Errorf("seed %d: the election has taken %s", seed, took)
					}
				}
			})
		}
	}
}

// TestSplitVoteIsRepeatedAtOnce: two candidates that have voted for themselves do not wait for a time-out.
func TestSplitVoteIsRepeatedAtOnce(t *testing.T) {
	w := newTimedWorld(t, 1, 3, conditions{})
	leader, _ := w.elect(4 * time.Second)
	w.pass(3 * time.Second)
	term := leader.group.status().Term
	leader.crash()
	for _, s := range w.servers {
		if s != leader {
			s.notice(leader)
			s.group.backoff.yielded = true // otherwise only one becomes a candidate
			s.do(s.group.Campaign())
		}
	}
	if next, _ := w.elect(300 * time.Millisecond); next.group.status().Term != term+2 {
		t.Errorf("the leader of term %d is followed by one of term %d, so the votes were not split", term, next.group.status().Term)
	}
}

// TestNoBackoffWithoutMajority: a long time without a majority does not delay the election that follows it.
func TestNoBackoffWithoutMajority(t *testing.T) {
	w := newTimedWorld(t, 1, 3, conditions{})
	leader, _ := w.elect(4 * time.Second)
	follower := w.servers[int(leader.self)%3]
	w.kill(follower)
	w.kill(leader)
	w.pass(time.Minute)
	follower.queue, w.machines[follower.self-1] = nil, machine{}
	follower.start()
	w.elect(500 * time.Millisecond)
}
