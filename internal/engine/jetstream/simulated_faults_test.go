package jetstream_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/streamtest"
)

// TestSimulatedRepairs simulates three or five servers whose disks fail, are damaged or are replaced. An operator who
// trusts the health check causes one fault after the other. Meanwhile,
//   - each stream with several replicas acknowledges a message within three seconds, with the next sequence;
//   - the cluster becomes healthy again without help.
//
// In the end, every server that leads a stream has all its messages.
func TestSimulatedRepairs(t *testing.T) {
	var passed time.Duration
	faults := 0
	for seed := *simulateFirst; passed < short.Count(*simulate)/6; seed++ {
		ok := t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				s := newRepairs(t, seed)
				for range 12 {
					s.disturb()
					faults++
				}
				s.compare()
				passed += time.Since(began)
			})
		})
		if !ok {
			t.Fatalf("seed %d failed after %d faults in all", seed, faults)
		}
	}
	t.Logf("%s have passed, with %d faults", passed, faults)
}

type repairs struct {
	*streamtest.Cluster
	random   *rand.Rand
	log      testkit.Log
	streams  []string
	stored   int // messages in each stream
	numbers  consensus.Node
	restarts [10]atomic.Bool // by the last digit of a server's number
	history  []string
}

func newRepairs(t *testing.T, seed uint64) *repairs {
	servers := 3 + 2*int(seed%2)
	s := &repairs{random: rand.New(rand.NewPCG(seed, 26)), numbers: 1000}
	s.Cluster = &streamtest.Cluster{T: t, Discover: true, Configured: servers, Random: rand.New(rand.NewPCG(seed, 24))}
	if s.Delay = time.Duration(s.random.IntN(20)) * time.Millisecond; seed%4 < 2 {
		s.Journal = streamtest.SmallJournal
	}
	s.Options = func(o *jetstream.Options) {
		o.Restart = func() { s.restarts[o.Members.Node%10].Store(true) }
		streamtest.LogTo(&s.log)(o)
	}
	t.Cleanup(func() {
		if s.KillAll(); t.Failed() {
			lines := s.log.Lines()
			t.Logf("faults: %q\n%s", s.history, strings.Join(lines[max(0, len(lines)-30):], "\n"))
		}
	})
	for self := range consensus.Node(servers) {
		s.Start(self+1, disk.NewMem())
	}
	time.Sleep(5 * time.Second)
	for i, replicas := range []int{3, 3, servers} {
		name := fmt.Sprint("S", i)
		s.streams = append(s.streams, name)
		s.Until("$JS.API.STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":[%[1]q],"num_replicas":%d,"duplicate_window":%d}`, name, replicas, time.Hour), `"created"`)
	}
	s.awaitHealth()
	return s
}

// disturb causes one fault, and waits until it is repaired.
func (s *repairs) disturb() {
	all := slices.Sorted(maps.Keys(s.All()))
	self := all[s.random.IntN(len(all))]
	note := func(what string) { s.history = append(s.history, fmt.Sprint(self, ": ", what)) }
	switch s.random.IntN(8) {
	case 0:
		note("empty disk")
		s.Kill(self)
		s.Start(s.unusedNumber(self), disk.NewMem())
	case 1:
		note("power failure")
		fs := s.Kill(self)
		s.publishFor(3 * time.Second)
		s.Start(self, fs)
	case 2, 3:
		name := pick(s.random, diskFaults)
		note(name + " disk")
		sick := s.All()[self]
		diskFaults[name](sick)
		s.publishFor(8 * time.Second)
		sick.FS.SetSpace(-1)
		sick.FS.Script(nil)
		sick.DelaySyncs(0)
	case 4:
		note("idle")
		time.Sleep(90 * time.Second)
	default:
		note(s.damageFile(self))
	}
	s.awaitHealth()
}

func pick[T any](r *rand.Rand, from map[string]T) string {
	return slices.Sorted(maps.Keys(from))[r.IntN(len(from))]
}

// unusedNumber returns a number for a server with the same name.
func (s *repairs) unusedNumber(self consensus.Node) consensus.Node {
	s.numbers += 10000
	return s.numbers + self%10
}

// damageFile restarts a server with any one of its files damaged.
func (s *repairs) damageFile(self consensus.Node) string {
	fs, files := s.Kill(self), map[string]bool{}
	streamtest.EachFile(s.T, fs, "js", func(name string, text []byte) {
		if len(text) > 4 {
			files[name] = true
		}
	})
	name, how := pick(s.random, files), pick(s.random, fileDamage)
	changeFile(s.T, fs, name, fileDamage[how])
	if filepath.Base(name) == "identity" {
		self = s.unusedNumber(self)
	}
	s.Start(self, fs)
	if s.All()[self].Engine.Self().Node != self {
		s.Restart(self)
	}
	return name + " " + how
}

// publish stores a message in each stream, and restarts the servers that have asked for it.
func (s *repairs) publish() {
	for self := range s.All() {
		if s.restarts[self%10].Swap(false) {
			s.Restart(self)
		}
	}
	s.stored++
	header := fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", s.stored)
	for _, name := range s.streams {
		for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
			got, _ := s.RequestWithHeader(header, name, strings.Repeat("x", 3000))
			if took := time.Since(began); took > 3*time.Second {
				s.T.Fatalf("message %d of %s after %s: %s", s.stored, name, took, got)
			}
			if !strings.Contains(got, `"error"`) {
				if !strings.Contains(got, fmt.Sprint(`"seq":`, s.stored)) {
					s.T.Fatalf("message %d of %s: %s", s.stored, name, got)
				}
				break
			}
		}
	}
}

func (s *repairs) publishFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		s.publish()
	}
}

// awaitHealth publishes until all servers are healthy.
func (s *repairs) awaitHealth() {
	for began := time.Now(); ; time.Sleep(300 * time.Millisecond) {
		s.publish()
		reason := ""
		for self, w := range s.All() {
			if fault := cmp.Or(w.Engine.ClusterHealth(false), w.Engine.Health("", "", "")); fault != nil {
				reason = fmt.Sprint("server ", self, ": ", fault.Error)
				break
			}
		}
		if reason == "" {
			return
		}
		if time.Since(began) > 40*time.Second {
			s.T.Fatal(reason)
		}
	}
}

// compare reads the first and the last message of each stream from several leaders.
func (s *repairs) compare() {
	for _, name := range s.streams {
		for range 3 {
			s.Until("$JS.API.STREAM.INFO."+name, "", fmt.Sprintf(`"messages":%d,`, s.stored))
			for _, seq := range []int{1, s.stored} {
				s.Until("$JS.API.STREAM.MSG.GET."+name, fmt.Sprintf(`{"seq":%d}`, seq), `"data":"eHh4`)
			}
			s.Request("$JS.API.STREAM.LEADER.STEPDOWN."+name, "")
			time.Sleep(time.Second)
		}
	}
}
