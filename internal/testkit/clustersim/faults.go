package clustersim

import (
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"dunlin/internal/base/disk"
)

// operator causes the faults of a world, on the goroutine of the test.
type operator struct{ *world }

// episodes are what can happen to a healthy cluster. Each ends its faults before it returns.
var episodes = map[string]func(operator){
	"restart":   func(w operator) { w.restart(pick(w.random, w.machines)) },
	"kill":      operator.kill,
	"power":     operator.powerFailure,
	"disk":      operator.badDisk,
	"damage":    operator.damage,
	"latent":    operator.latentDamage,
	"empty":     operator.emptyDisk,
	"snapshot":  operator.oldSnapshot,
	"forgotten": operator.forgottenMessages,
	"clone":     operator.clone,
	"link":      operator.stalledLink,
	"late":      operator.lateCopies,
	"upheaval":  operator.lossInStorm,
	"partition": operator.partition,
	"storm":     operator.storm,
	"commands":  operator.administer,
	"edit":      operator.missedEdit,
	"grow":      operator.growInTrouble,
	"evacuate":  operator.evacuate,
	"remove":    operator.removeServer,
	"rescue":    operator.rescue,
}

func pickName[T any](r *rand.Rand, from map[string]T) string {
	return pick(r, slices.Sorted(maps.Keys(from)))
}

func (w operator) start(these ...*machine) {
	w.note("start %s", these)
	for _, m := range these {
		m.start()
	}
}

// strike causes a fault on one server, while messages are on their way or after all streams have gone to sleep.
func (w operator) strike(m *machine, within time.Duration, what string, fault func()) {
	asleep := w.random.IntN(6) == 0
	if asleep {
		w.note("idle")
		w.idle.Store(true)
		w.wait(w.between(10*time.Second, 70*time.Second))
	}
	w.expectWithout(m, within)
	if !asleep && w.random.IntN(3) > 0 { // otherwise at the very moment of the health check
		w.wait(time.Nanosecond)
		w.burst()
	}
	w.note("%s: %s", m, what)
	fault()
	w.idle.Store(false)
}

// outage lets a fault last, mostly for longer than the others may take to notice.
func (w operator) outage() { w.wait(w.between(0, 12*time.Second) + 4*w.roundTrip) }

func (w operator) restart(m *machine) {
	w.strike(m, afterRestart, "rolling restart", m.stop)
	w.outage()
	w.start(m)
}

func (w operator) kill() {
	m := pick(w.random, w.machines)
	w.strike(m, afterKill, "kill -9", m.kill)
	w.outage()
	w.start(m)
}

func (w operator) powerFailure() {
	m := pick(w.random, w.machines)
	w.strike(m, afterFault, "power failure", m.powerOff)
	w.outage()
	w.start(m)
}

var diskFaults = map[string]func(*machine){
	"full disk":           func(m *machine) { m.disk.SetSpace(0) },
	"hanging disk":        func(m *machine) { m.syncDelay.Store(int64(time.Hour)) },
	"slow disk":           func(m *machine) { m.syncDelay.Store(int64(m.w.between(m.w.slowSyncMin(), 3*time.Second))) },
	"failing writes":      failing(syscall.EIO, disk.OpWrite),
	"failing syncs":       failing(syscall.EIO, disk.OpSync, disk.OpSyncDir),
	"no space at a sync":  failing(syscall.ENOSPC, disk.OpSync),
	"no file descriptors": failing(syscall.EMFILE, disk.OpOpen, disk.OpCreate, disk.OpSyncDir),
}

func failing(with error, ops ...disk.Op) func(*machine) {
	return func(m *machine) {
		m.disk.Script(func(op disk.Op, _ string) error {
			if slices.Contains(ops, op) {
				return with
			}
			return nil
		})
	}
}

func (w operator) badDisk() {
	m, name := pick(w.random, w.machines), pickName(w.random, diskFaults)
	w.strike(m, afterFault, name, func() { diskFaults[name](m) })
	w.outage()
	w.note("%s: the disk works", m)
	m.mendDisk()
}

func (w operator) stall(from, to []*machine) {
	w.note("nothing from %s reaches %s", from, to)
	for _, a := range from {
		for _, b := range to {
			w.net.Stall(a.addr, b.addr)
		}
	}
}

func (w operator) separate(these, those []*machine) {
	w.stall(these, those)
	w.stall(those, these)
}

func (w operator) resume() {
	w.note("all links deliver")
	w.net.Resume()
}

// shuffled splits the machines at random, into n and the rest.
func (w operator) shuffled(n int) (these, those []*machine) {
	all := slices.Clone(w.machines)
	w.random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:n], all[n:]
}

// stalledLink stalls the link between two servers, in one direction or both. All others still reach both.
func (w operator) stalledLink() {
	ends, others := w.shuffled(2)
	w.expect(afterFault, func(s *stream) []*machine {
		if s.dependsOn(ends[0]) && s.dependsOn(ends[1]) { // its only replica is moving from one to the other
			return nil
		}
		return others
	})
	w.burst()
	if w.stall(ends[:1], ends[1:]); w.random.IntN(2) == 0 {
		w.stall(ends[1:], ends[:1])
	}
	w.outage()
	w.resume()
}

// lateCopies lets a leader go and return while a client's server hears nothing from it. That server sends each message to
// both leaders.
func (w operator) lateCopies() {
	s := pick(w.random, w.streams[1:3]) // they have no message IDs
	if len(s.hosts) < 3 {
		return
	}
	first, second := s.hosts[0], s.hosts[1]
	w.expectNothing()
	w.separate([]*machine{first}, []*machine{pick(w.random, w.except(first, second))})
	for _, m := range []*machine{second, first} {
		w.note("%s is asked to lead %s: %v", m, s.name, s.askToLead(m))
		for range 4 {
			w.burst()
			w.wait(w.between(0, 500*time.Millisecond))
		}
	}
	w.resume()
	w.wait(afterFault)
}

// partition splits the cluster. Each stream works on the side that has most of its replicas, with or without a meta leader.
func (w operator) partition() {
	w.awaitMoves()
	few, many := w.shuffled(1 + w.random.IntN(len(w.machines)/2))
	w.expect(afterFault, func(s *stream) []*machine {
		if 2*len(slices.DeleteFunc(slices.Clone(s.hosts), func(m *machine) bool { return slices.Contains(many, m) })) > len(s.hosts) {
			return few
		}
		return many
	})
	w.burst()
	w.separate(few, many)
	w.outage()
	w.resume()
}

// storm overlaps faults that destroy nothing with commands. Streams need not be available meanwhile.
func (w operator) storm() {
	w.note("storm")
	w.expectNothing()
	for range 5 + w.random.IntN(15) {
		w.burst()
		w.gust()
		w.wait(w.between(0, 3*time.Second))
	}
	w.resume()
	for _, m := range w.machines {
		if m.mendDisk(); m.running.Load() == nil {
			w.start(m)
		}
	}
	w.wait(15 * time.Second) // commands that were on their way have had their effect
}

func (w operator) gust() {
	m := pick(w.random, w.machines)
	switch w.random.IntN(14) {
	case 0, 1:
		w.separate(w.shuffled(1 + w.random.IntN(len(w.machines)/2)))
	case 2:
		w.stall([]*machine{m}, w.except(m))
	case 3:
		w.stall(w.except(m), []*machine{m})
	case 4, 5, 6:
		w.resume()
	case 7:
		other := pick(w.random, w.except(m))
		w.note("the connections between %s and %s are reset", m, other)
		w.net.Reset(m.addr, other.addr)
	case 8:
		if m.running.Load() == nil {
			w.start(m)
		} else {
			w.note("%s: power failure", m)
			m.powerOff()
		}
	case 9:
		w.note("all lose power")
		for _, m := range w.machines {
			m.powerOff()
		}
		w.start(w.machines...)
	case 10:
		name := pickName(w.random, diskFaults)
		w.note("%s: %s", m, name)
		diskFaults[name](m)
		w.outage()
		m.mendDisk()
	default:
		w.background.Go(w.chooseCommand())
	}
}
