package clustersim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/engine/journal"
	"dunlin/internal/testkit/simnet"
	"dunlin/internal/testkit/streamtest"
)

// world is one run.
type world struct {
	t      *testing.T
	dir    string
	random *rand.Rand // only for the operator
	began  time.Time

	net       simnet.Network
	machines  []*machine
	roundTrip time.Duration // the longest between two machines
	syncTime  time.Duration // of a healthy disk
	journal   journal.Options
	streams   []*stream

	ctx        context.Context // ends with the run, or with the first failure
	cancel     context.CancelFunc
	background sync.WaitGroup
	idle       atomic.Bool // no client sends anything
	draining   atomic.Bool // only workers do

	mu      sync.Mutex
	log     *os.File // the steps, and the logs of the servers
	steps   []string
	failure string
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, dir: t.TempDir(), random: rand.New(rand.NewPCG(seed, 37)), began: time.Now()}
	w.ctx, w.cancel = context.WithCancel(t.Context())
	var err error
	if w.log, err = os.Create(filepath.Join(os.TempDir(), "dunlin-"+strings.ReplaceAll(t.Name(), "/", "-")+".log")); err != nil {
		t.Fatal(err)
	}
	for i := range 3 + 2*w.random.IntN(2) {
		w.machines = append(w.machines, w.newMachine(fmt.Sprint("n", i+1), i))
	}
	w.syncTime = w.between(0, 10*time.Millisecond)
	w.journal = journal.Options{FileSize: 1 << 20, Total: 32 << 20, Long: 4 << 20, Batch: 256 << 10, Part: 64 << 10}
	if w.random.IntN(2) == 0 { // a server that was away has to copy messages
		w.journal = streamtest.SmallJournal
	}
	w.spreadOut()
	w.note("%d servers, round trips of up to %s, syncs of %s, journal files of %d KiB", len(w.machines), w.roundTrip, w.syncTime, w.journal.FileSize>>10)
	return w
}

func (w *world) newMachine(name string, index int) *machine {
	return &machine{w: w, name: name, addr: netip.AddrFrom4([4]byte{10, 0, 0, byte(index + 1)}), disk: disk.NewMem()}
}

// slowSyncMin is the fastest sync of a slow disk. Servers only give way to others from 0.4 s on. Below that, the disk has to
// keep up with the clients, and with tiny batches it does not.
func (w *world) slowSyncMin() time.Duration {
	if w.journal.Batch < 64<<10 {
		return 450 * time.Millisecond
	}
	return 100 * time.Millisecond
}

// spreadOut puts the machines into one room, one region or the whole world, or moves only the first one far away.
func (w *world) spreadOut() {
	shape := w.random.IntN(5)
	for i, a := range w.machines {
		for _, b := range w.machines[i+1:] {
			roundTrip := w.between(200*time.Microsecond, 2*time.Millisecond)
			switch {
			case shape == 2:
				roundTrip = w.between(2*time.Millisecond, 40*time.Millisecond)
			case shape == 3, shape == 4 && i == 0:
				roundTrip = w.between(50*time.Millisecond, 500*time.Millisecond)
			}
			w.net.SetDelay(a.addr, b.addr, roundTrip/2)
			w.roundTrip = max(w.roundTrip, roundTrip)
		}
	}
}

// close ends the clients and servers, and reports a failure with what has led to it.
func (w *world) close() {
	if w.ctx.Err() != nil {
		w.dump()
	}
	w.cancel()
	for _, m := range w.machines {
		m.kill()
	}
	w.background.Wait()
	err := w.log.Close()
	if w.failure != "" {
		w.t.Errorf("%s\n%s\nThe logs of the servers are in %s", w.failure, strings.Join(w.steps, "\n"), w.log.Name())
	} else if err = errors.Join(err, os.Remove(w.log.Name())); err != nil {
		w.t.Error(err)
	}
}

// dump adds the state of each server's Raft groups to the log.
func (w *world) dump() {
	for _, m := range w.machines {
		for _, account := range []string{"SYS", "APP"} {
			if p := m.running.Load(); p != nil {
				ask := &nats.Msg{Subject: "$SYS.REQ.SERVER." + p.ID() + ".RAFTZ", Data: fmt.Appendf(nil, `{"account":%q}`, account)}
				if response, err := request(context.Background(), p.sys, ask, time.Second); err == nil {
					fmt.Fprintf(w.log, "%s %s\n", m, response.Data)
				}
			}
		}
	}
}

// note records a step of the operator.
func (w *world) note(format string, args ...any) {
	line := w.record(" == " + fmt.Sprintf(format, args...))
	w.mu.Lock()
	defer w.mu.Unlock()
	w.steps = append(w.steps, line)
}

// record writes a line to the log, until the run has ended, and returns it with its time.
func (w *world) record(line string) string {
	if line = fmt.Sprintf("%8.3f %s", time.Since(w.began).Seconds(), line); w.ctx.Err() == nil {
		fmt.Fprintln(w.log, line)
	}
	return line
}

// fail ends the run because a promise is broken. Any goroutine may call it.
func (w *world) fail(format string, args ...any) {
	if w.ctx.Err() != nil {
		return
	}
	w.note("FAILED: "+format, args...)
	w.mu.Lock()
	w.failure = fmt.Sprintf(format, args...)
	w.mu.Unlock()
	w.cancel()
}

// fatal is fail for the operator, and does not return.
func (w *world) fatal(format string, args ...any) {
	w.fail(format, args...)
	w.t.FailNow()
}

func (w *world) must(err error) {
	if err != nil {
		w.fatal("%v", err)
	}
}

// wait lets time pass for the operator. It does not return after a failure.
func (w *world) wait(d time.Duration) {
	if !task.Sleep(w.ctx, d) {
		w.t.FailNow()
	}
}

// until repeats an attempt until it returns nil.
func (w *world) until(limit time.Duration, attempt func() error) {
	for began := time.Now(); ; w.wait(200 * time.Millisecond) {
		err := attempt()
		if err == nil {
			return
		}
		if time.Since(began) > limit+50*w.roundTrip {
			w.fatal("after %s: %v", time.Since(began).Round(time.Second), err)
		}
	}
}

func (w *world) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.random.Int64N(int64(most-least)))
}

// except returns the other machines.
func (w *world) except(these ...*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return slices.Contains(these, m) })
}

// anyProcess returns a running server, or nil.
func (w *world) anyProcess() *process {
	for _, i := range rand.Perm(len(w.machines)) {
		if p := w.machines[i].running.Load(); p != nil {
			return p
		}
	}
	return nil
}

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }
