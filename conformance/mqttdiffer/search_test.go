package mqttdiffer

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dunlin/conformance/target"
)

var (
	cases    = flag.Uint64("differ-cases", 20, "play so many fixed cases with each reference and topology")
	length   = flag.Duration("differ", 0, "look for differences for so long, with new seeds; 0 plays the fixed ones")
	first    = flag.Uint64("differ-seed", 0, "play only the case of this seed; with -differ, those from there on")
	patience = flag.Duration("differ-patience", 15*time.Second, "wait so long for a packet that the reference has sent")
	known    = flag.String("differ-deviations", "testdata/deviations.txt", "read the known deviations from this file")
)

const (
	casesPerStart = 200 // the servers are replaced after that, because retained messages and groups pile up
	findingsMax   = 3   // for each reference and topology
)

var topologies = []string{single, cluster, leaf, domains}

var dunlinBinary = sync.OnceValues(func() (target.Binary, error) { return target.Dunlin(context.Background()) })

func TestNATSServer(t *testing.T) {
	reference, err := target.Reference(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	compareTopologies(t, reference)
}

func TestMosquitto(t *testing.T) {
	path, err := target.Program(mosquitto)
	required := slices.ContainsFunc(strings.Fields(os.Getenv("CONFORMANCE_STRICT")), func(s string) bool { return s == "1" || s == mosquitto })
	if errors.Is(err, target.ErrNotInstalled) && !required {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	compareTopologies(t, target.Binary{Path: path, Name: mosquitto})
}

func compareTopologies(t *testing.T, reference target.Binary) {
	t.Parallel()
	dunlin, err := dunlinBinary()
	if err != nil {
		t.Fatal(err)
	}
	all, err := readDeviations(*known)
	if err != nil {
		t.Fatal(err)
	}
	over := time.Now().Add(*length)
	for i, topology := range topologies {
		t.Run(topology, func(t *testing.T) {
			s := &search{t: t, topology: topology, binaries: [2]target.Binary{reference, dunlin}}
			s.known, s.patience = all.between(reference.Name, topology), *patience
			s.next, s.more = seeds(i, time.Until(over)/time.Duration(len(topologies)-i))
			for s.more(s.next) && s.findings < findingsMax {
				s.playSome()
			}
			if s.compared == 0 && !t.Failed() {
				t.Error("nothing was compared")
			}
			t.Logf("%d cases, %d steps were the same", s.played, s.compared)
		})
	}
}

// seeds returns the first seed for a topology, and which ones follow. Each topology has its own fixed seeds.
func seeds(topology int, limit time.Duration) (from uint64, more func(uint64) bool) {
	from, count, over := uint64(1000*topology+1), *cases, time.Now().Add(limit)
	if testing.Short() {
		count /= 5
	}
	switch {
	case *first != 0:
		from, count = *first, 1
	case *length != 0:
		from, count = uint64(over.UnixNano()), 1
	}
	return from, func(seed uint64) bool { return seed < from+count || *length != 0 && time.Now().Before(over) }
}

// search is the state of one subtest.
type search struct {
	pair
	t                *testing.T
	topology         string
	binaries         [2]target.Binary
	next             uint64
	more             func(seed uint64) bool
	played, findings int
}

// playSome starts the servers, and plays cases until they have to be replaced.
func (s *search) playSome() {
	s.reference = s.start(s.binaries[0].Name, s.binaries[0])
	defer s.stop(s.reference)
	s.dunlin = s.start(s.topology, s.binaries[1])
	defer s.stop(s.dunlin)
	for n := 0; n < casesPerStart && s.more(s.next) && s.findings < findingsMax; n++ {
		seed := s.next
		s.next, s.played = s.next+1, s.played+1
		found, err := s.try(seed)
		switch {
		case found == nil:
		case found.repeats:
			s.findings++
			s.t.Errorf("seed %d\n%s", seed, found)
		case *length != 0 && found.onlyMissing():
			s.findings++
			s.t.Errorf("seed %d lacked a packet, but not every time; look for a timer or a race\n%s", seed, found)
		default:
			s.t.Logf("seed %d differed, but not every time\n%s", seed, found)
		}
		if err != nil {
			s.t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func (s *search) start(name string, binary target.Binary) *player {
	p, err := start(s.t.Context(), name, binary)
	if err != nil {
		s.t.Fatal(err)
	}
	return p
}

func (s *search) stop(p *player) {
	if err := p.stop(); err != nil {
		s.t.Error(err)
	}
}

// TestSeedsRepeat: a seed always gives the same case, so a finding can be played again.
func TestSeedsRepeat(t *testing.T) {
	text := func(seed uint64) string { return fmt.Sprint(plan(generate(seed, true), deviations{}.skips, true)) }
	for seed := range uint64(100) {
		if a, b := text(seed), text(seed); a != b {
			t.Fatalf("seed %d: first\n%s\nthen\n%s", seed, a, b)
		}
	}
}
