package serverfuzz

import (
	"fmt"
	"io"
	"runtime/metrics"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/simnet"
)

// stepsPerRun is how many steps a seed stands for.
const stepsPerRun = 400

// failurePrefix begins the line of the history that says why a run has failed.
const failurePrefix = "FAILED: "

// world is one run.
type world struct {
	seed    uint64
	dir     string
	history io.Writer // is written at once, because a panic ends the process
	exit    func()    // ends the process after a failure
	began   time.Time

	net        simnet.Network
	machines   []*machine
	replicas   int // the first so many machines are the cluster
	payloadMax int
	lineMax    int
	oddness    int // one in so many values is odd

	formed   atomic.Bool  // all servers are connected
	lostPort atomic.Int32 // of a connection between them that has closed since then
	progress atomic.Int64 // grows unless the run hangs
	readers  sync.WaitGroup

	peers     map[string]*peer
	owners    []*peer
	bystander bystander
	flood     flood

	streams   map[string]*jsapi.StreamConfig   // the last ones that were accepted, by name
	consumers map[string]*jsapi.ConsumerConfig // the same, by stream and name
	accepted  int                              // calls of the API
}

// run takes the steps with the given numbers.
func (w *world) run(steps []int) {
	d := newDice(w.seed, 0, 0)
	w.began, w.flood.alarm = time.Now(), make(chan struct{}, 1)
	w.payloadMax, w.lineMax, w.oddness = pick(d, 32<<10, 128<<10, 128<<10), pick(d, 4<<10, 4<<10, 4<<10, 32<<10), pick(d, 6, 12, 12, 30)
	w.peers, w.streams, w.consumers = map[string]*peer{}, map[string]*jsapi.StreamConfig{}, map[string]*jsapi.ConsumerConfig{}
	w.addMachines(d)
	w.note("seed %d: %d servers, max_payload %d, max_control_line %d", w.seed, len(w.machines), w.payloadMax, w.lineMax)
	w.start()
	w.createFixtures()
	for i, number := range steps {
		w.take(number)
		w.sleep(time.Millisecond)
		w.checkServers()
		if i%50 == 49 {
			w.checkBystander()
		}
	}
	w.note("the steps are over")
	w.sleep(2 * time.Second)
	w.restart(false)
	w.stop(false)
	if len(steps) == stepsPerRun && w.accepted == 0 {
		w.fail("the servers have refused every call, so the run has tested nothing")
	}
}

func (w *world) start() {
	for _, m := range w.machines {
		m.start()
	}
	w.sleep(3 * time.Second) // servers that have dialed each other at the same time close the duplicates
	w.connectOwners()
	w.connectBystander()
	w.formed.Store(true)
}

// stop shuts all servers down, or ends them like kill -9.
func (w *world) stop(kill bool) {
	w.checkServers()
	w.formed.Store(false)
	if kill {
		for _, m := range w.machines {
			m.host.Kill()
			m.disk = m.disk.Kill()
		}
	}
	late := time.AfterFunc(time.Minute, func() { w.fail("the servers do not shut down within a minute") })
	var all sync.WaitGroup
	for _, m := range w.machines {
		all.Go(m.server.Shutdown)
	}
	all.Wait()
	w.readers.Wait() // the servers have closed every connection
	late.Stop()
}

// restart checks that all streams in files are still there after the servers have stopped.
func (w *world) restart(kill bool) {
	w.checkBystander()
	before := w.surveyStreams()
	floods := w.flood.count
	w.stop(kill)
	w.start()
	w.checkBystander()
	after := w.surveyStreams()
	for name, old := range before {
		switch now := after[name]; {
		case old.Config.Storage != jsapi.FileStorage, w.flood.count > floods:
		case now == nil:
			w.fail("a stream is gone after a restart: %s", readable(name))
		case now.State.LastSeq < old.State.LastSeq && old.Config.PersistMode != jsapi.PersistAsync:
			w.fail("a stream has lost messages in a restart: %s ended at %d, and now at %d", readable(name), old.State.LastSeq, now.State.LastSeq)
		}
	}
}

// memoryMax bounds the process: all servers, their disks, and the clients. The collector works hard from memoryGoal on,
// so only memory that is in use can reach the bound.
const (
	memoryGoal = 224 << 20
	memoryMax  = 320 << 20
)

func (w *world) checkServers() {
	if port := w.lostPort.Load(); port != 0 {
		w.sleep(time.Millisecond) // both ends log the reason
		w.fail("a connection between servers has closed, on the port for %s", map[int32]string{6222: "routes", 7222: "gateways", leafPort: "leaf nodes"}[port])
	}
	w.checkMemory()
}

func (w *world) checkMemory() {
	mapped := []metrics.Sample{{Name: "/memory/classes/total:bytes"}} // it never shrinks, so it shows a peak afterwards
	if metrics.Read(mapped); mapped[0].Value.Uint64() > memoryMax {
		w.fail("the servers have used too much memory: %d MiB", mapped[0].Value.Uint64()>>20)
	}
}

func (w *world) sleep(d time.Duration) { w.await(d, nil, nil) }

// await lets time pass, until there is a response or its connection has ended.
func (w *world) await(d time.Duration, response <-chan []byte, ended <-chan struct{}) []byte {
	timer := time.NewTimer(d)
	defer timer.Stop()
	defer w.progress.Add(1)
	select {
	case body := <-response:
		return body
	case <-ended:
	case <-timer.C:
	case <-w.flood.alarm:
		w.endFlood()
	}
	return nil
}

// patience is how long servers may take to elect leaders and to answer.
const patience = time.Minute

// until repeats an attempt until it returns nil.
func (w *world) until(attempt func() error) {
	for began := time.Now(); ; w.sleep(250 * time.Millisecond) {
		err := attempt()
		if err == nil {
			return
		}
		if w.checkServers(); time.Since(began) > patience {
			w.fail("%v", err)
		}
	}
}

// note adds a line to the history.
func (w *world) note(format string, args ...any) {
	fmt.Fprintf(w.history, "%8.3f %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
}

// fail does not return. Any goroutine may call it. The text up to the first colon names the kind of the failure.
func (w *world) fail(format string, args ...any) {
	fmt.Fprintln(w.history, failurePrefix+fmt.Sprintf(format, args...))
	w.exit()
}

func (w *world) must(err error) {
	if err != nil {
		w.fail("%v", err)
	}
}

// readable quotes a text, with long repetitions as ‹unit×count›, and without the end of a text that is still too long.
func readable[T ~string | ~[]byte](text T) string {
	const shownMax, runMin = 900, 32
	var b strings.Builder
	for len(text) > 0 && b.Len() < shownMax {
		end := 2
		for end < len(text) && text[end] == text[end-2] {
			end++
		}
		switch {
		case end < runMin:
			b.WriteByte(text[0])
			text = text[1:]
		case text[0] == text[1]:
			fmt.Fprintf(&b, "‹%s×%d›", text[:1], end)
			text = text[end:]
		default:
			fmt.Fprintf(&b, "‹%s×%d›", text[:2], end/2)
			text = text[end&^1:]
		}
	}
	if len(text) > 0 {
		fmt.Fprintf(&b, "‹%d more bytes›", len(text))
	}
	quoted := strconv.Quote(b.String())
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}
