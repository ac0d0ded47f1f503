package netlab

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	streamKinds = flag.String("streams", "ddd", "servers of the tests with replicated streams: d for Dunlin, n for nats-server")
	faultsFor   = flag.Duration("faults", 0, "instead of each fault once, on new servers, have them one after the other at random for so long")
	faultNames  = flag.String("which", ".", "regular expression for the names of these")
)

// startStreams starts a cluster with JetStream. With go test -artifacts, the stores and logs are kept.
func startStreams(t *testing.T, kinds string) (*Lab, []*Node) {
	t.Helper()
	needs(t)
	lab := NewLab(t, len(kinds))
	dir := t.ArtifactDir() // must be called here, so that it still exists in the cleanup
	var nodes []*Node
	t.Cleanup(func() {
		for _, n := range nodes {
			if err := os.WriteFile(filepath.Join(dir, n.Name()+".log"), []byte(n.output.String()), 0o644); err != nil {
				t.Error(err)
			}
		}
	})
	nodes = startAt(t, lab, kinds, func(i int) place {
		at := place{cluster: "lab", streams: fmt.Sprintf("jetstream { store_dir: %q, max_file: 10GB, max_mem: 100MB }", filepath.Join(dir, fmt.Sprint("N", i)))}
		for j := range kinds {
			if j != i {
				at.seeds = append(at.seeds, net.JoinHostPort(lab.Host(j).IP, strconv.Itoa(routePort)))
			}
		}
		return at
	})
	return lab, nodes
}

// trouble describes the servers for a fault. For the bucket, the leader of the stream is an ordinary server.
type trouble struct {
	lab    *Lab
	nodes  []*Node
	f      *Records
	leader int
	rest   []int // the other servers
}

// Each fault breaks something and repairs it. Clients that can still store messages must continue in the meantime.
var faults = []struct {
	name string
	do   func(x trouble)
}{
	{"kill the leader", func(x trouble) { x.kill(x.leader) }},
	{"kill a follower", func(x trouble) { x.kill(x.rest[0]) }},
	{"kill a majority", func(x trouble) { x.killAll(x.leader, x.rest[0]) }},
	{"kill all", func(x trouble) { x.killAll(0, 1, 2) }},
	{"freeze the leader", func(x trouble) { x.freeze(x.leader) }},
	{"freeze a follower", func(x trouble) { x.freeze(x.rest[0]) }},
	{"cut off the leader", func(x trouble) { x.cut([]int{x.leader}, x.rest, x.rest) }},
	{"cut off a follower", func(x trouble) { x.cut(x.rest[:1], []int{x.leader, x.rest[1]}, []int{x.leader, x.rest[1]}) }},
	{"cut between the leader and a follower", func(x trouble) { x.cut([]int{x.leader}, x.rest[:1], x.rest[1:]) }},
	{"leader is not heard", func(x trouble) { x.mute([]int{x.leader}, x.rest) }},
	{"leader does not hear", func(x trouble) { x.mute(x.rest, []int{x.leader}) }},
	{"restart in turn", func(x trouble) {
		for _, n := range x.nodes {
			n.Stop()
			n.Start()
			x.f.Whole()
		}
	}},
}

// away is how many values each publisher stores during a failure.
const away = 50

func (x trouble) kill(i int) {
	x.nodes[i].Kill()
	x.f.Going(others(len(x.nodes), i), away)
	x.nodes[i].Start()
}

func (x trouble) killAll(which ...int) {
	for _, i := range which {
		x.nodes[i].Signal(syscall.SIGKILL)
	}
	for _, i := range which {
		<-x.nodes[i].ended
	}
	for _, i := range which {
		x.nodes[i].Start()
	}
}

func (x trouble) freeze(i int) {
	x.nodes[i].Signal(syscall.SIGSTOP)
	x.f.Going(others(len(x.nodes), i), away)
	x.nodes[i].Signal(syscall.SIGCONT)
}

// cut separates a from b, while the clients of the servers in going continue.
func (x trouble) cut(a, b, going []int) {
	heal := x.lab.Cut(a, b)
	x.f.Going(going, away)
	heal()
}

// mute blocks what a sends to b.
func (x trouble) mute(a, b []int) {
	each := func(do func(x, y *Host)) {
		for _, i := range a {
			for _, j := range b {
				do(x.lab.Host(i), x.lab.Host(j))
			}
		}
	}
	each((*Host).Mute)
	x.f.Going(x.rest, away)
	each((*Host).Unmute)
}

// TestStreamFaults: after any fault, each acknowledged message is on all replicas, once and at its sequence, and each
// value of a key has replaced the previous revision.
func TestStreamFaults(t *testing.T) {
	if *faultsFor > 0 {
		atRandom(t, *faultsFor)
		return
	}
	for i, fault := range faults {
		t.Run(fault.name, func(t *testing.T) {
			lab, nodes := startStreams(t, *streamKinds)
			strike(t, lab, nodes, "S", i)
		})
	}
}

// atRandom repeatedly causes one to three faults in quick succession, each time with new streams.
func atRandom(t *testing.T, most time.Duration) {
	var list []int
	for i, fault := range faults {
		if regexp.MustCompile(*faultNames).MatchString(fault.name) {
			list = append(list, i)
		}
	}
	lab, nodes := startStreams(t, *streamKinds)
	for end, round := time.Now().Add(most), 0; time.Now().Before(end) && !t.Failed(); round++ {
		which := make([]int, 1+rand.IntN(3))
		for i := range which {
			which[i] = list[rand.IntN(len(list))]
		}
		strike(t, lab, nodes, fmt.Sprint("S", round), which...)
	}
}

// strike causes faults in a cluster under load, waits until it has recovered, and checks the result.
func strike(t *testing.T, lab *Lab, nodes []*Node, stream string, which ...int) {
	f := StartRecords(t, nodes, stream)
	defer f.close()
	f.Whole()
	f.Going([]int{0, 1, 2}, 20)
	f.Mark()
	for _, i := range which {
		f.Spread()
		leader := f.Leader()
		t.Logf("%s: %s, %s", stream, faults[i].name, nodes[leader].Name())
		faults[i].do(trouble{lab, nodes, f, leader, others(len(nodes), leader)})
	}
	mended := time.Now()
	f.Whole()
	f.Going([]int{0, 1, 2}, 20)
	t.Logf("whole after %.1f s; %s", time.Since(mended).Seconds(), f.Noticed())
	for _, wrong := range f.Finish() {
		if strings.Contains(*streamKinds, "d") {
			t.Error(wrong)
		} else {
			t.Log("nats-server:", wrong)
		}
	}
	f.Delete()
}
