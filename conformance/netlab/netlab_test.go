package netlab

import (
	"context"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"dunlin/conformance/target"
)

var enabled = flag.Bool("net", false, "run the tests that need network namespaces (make test-net)")

// binaries are the servers, by letter.
var binaries = map[byte]string{}

func TestMain(m *testing.M) {
	flag.Parse()
	if *enabled {
		for letter, get := range map[byte]func(context.Context) (target.Binary, error){'d': target.Dunlin, 'n': target.Reference} {
			b, err := get(context.Background())
			if err != nil {
				fmt.Fprintln(os.Stderr, "cannot get a server:", err)
				os.Exit(1)
			}
			binaries[letter] = b.Path
		}
	}
	os.Exit(m.Run())
}

// start starts a cluster with the given kinds of servers: d for Dunlin, n for nats-server. Each has routes to the first
// two.
func start(t *testing.T, kinds string) (*Lab, []*Node) {
	t.Helper()
	needs(t)
	lab := NewLab(t, len(kinds))
	return lab, startOn(t, lab, kinds, func(i int) string { return net.JoinHostPort(lab.Host(i).IP, strconv.Itoa(routePort)) })
}

// mixtures runs a test with Dunlin only, and with nats-server among the nodes.
func mixtures(t *testing.T, test func(t *testing.T, kinds string)) {
	for _, kinds := range []string{"ddd", "dnd", "nnd"} {
		t.Run(kinds, func(t *testing.T) { test(t, kinds) })
	}
}

func needs(t *testing.T) {
	t.Helper()
	if !*enabled {
		t.Skip("needs network namespaces: make test-net runs it")
	}
	if err := Possible(); err != nil {
		t.Skip(err)
	}
}

// startOn is start for servers that others reach at addr.
func startOn(t *testing.T, lab *Lab, kinds string, addr func(int) string) []*Node {
	t.Helper()
	return startAt(t, lab, kinds, func(i int) place {
		var seeds []string
		for j := range min(len(kinds), 2) {
			if j != i {
				seeds = append(seeds, addr(j))
			}
		}
		return place{cluster: "lab", seeds: seeds, options: fmt.Sprintf("advertise: %q", addr(i))}
	})
}

// startAt starts servers of the given kinds, each at its place.
func startAt(t *testing.T, lab *Lab, kinds string, at func(int) place) []*Node {
	t.Helper()
	var nodes []*Node
	for i := range kinds {
		node := &Node{t: t, host: lab.Host(i), bin: binaries[kinds[i]], conf: configure(t, lab.Host(i), i, at(i))}
		node.Start()
		nodes = append(nodes, node)
	}
	t.Cleanup(func() {
		if t.Failed() { // before the servers log each other's end
			for _, n := range nodes {
				t.Logf("log of %s:\n%s", n.Name(), tail(n.output.String()))
			}
		}
		for _, n := range nodes {
			if n.Running() {
				n.Kill()
			}
			if log := n.output.String(); strings.Contains(log, "panic:") || strings.Contains(log, "fatal error:") || strings.Contains(log, "DATA RACE") {
				t.Errorf("%s crashed:\n%s", n.Name(), tail(log))
			}
		}
	})
	return nodes
}

// untouched returns a function that reports whether neither end of a stream is in hurt.
func untouched(hurt ...int) func(from, to int) bool {
	return func(from, to int) bool {
		for _, h := range hurt {
			if from == h || to == h {
				return false
			}
		}
		return true
	}
}

// holdings counts what a server has open.
type holdings struct{ files, goroutines int }

func (n *Node) holds() holdings {
	n.t.Helper()
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.PID()))
	if err != nil {
		n.t.Fatal(err)
	}
	resp, err := http.Get(fmt.Sprintf("http://%s:%d/debug/pprof/goroutine?debug=1", n.host.IP, profilePort))
	if err != nil {
		n.t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	h := holdings{files: len(files)}
	if _, err := fmt.Fscanf(resp.Body, "goroutine profile: total %d", &h.goroutines); err != nil {
		n.t.Fatal(err)
	}
	return h
}

// TestKillEach: servers are killed and restarted, one after another. Nothing is lost between the others.
func TestKillEach(t *testing.T) {
	mixtures(t, func(t *testing.T, kinds string) {
		_, nodes := start(t, kinds)
		for i, node := range nodes {
			f := StartTraffic(t, nodes)
			f.Running(200)
			node.Kill()
			f.RunningAt(others(len(nodes), i), 400)
			node.Start()
			f.Settle()
			f.Running(200)
			f.Finish(untouched(i))
			f.close()
		}
	})
}

func others(n, but int) (list []int) {
	for i := range n {
		if i != but {
			list = append(list, i)
		}
	}
	return list
}

// TestCutOff: a server is cut off for long enough that the others notice, and then returns.
func TestCutOff(t *testing.T) {
	mixtures(t, func(t *testing.T, kinds string) {
		lab, nodes := start(t, kinds)
		f := StartTraffic(t, nodes)
		f.Running(200)
		before := nodes[0].holds()
		for range 2 {
			heal := lab.Cut([]int{2}, []int{0, 1})
			f.until("the others notice", func() string { return hasRoutes(nodes[0], 1) })
			f.until("the one that is cut off notices", func() string { return hasRoutes(nodes[2], 0) })
			f.Running(200)
			heal()
			f.Settle()
			f.Running(200)
		}
		f.Finish(untouched(2))
		f.until("nothing is left over", func() string {
			if after := nodes[0].holds(); after.files > before.files+slack || after.goroutines > before.goroutines+slack {
				return fmt.Sprintf("%v, before %v", after, before)
			}
			return ""
		})
	})
}

// slack is the permitted increase: monitoring requests are still running.
const slack = 4

// hasRoutes returns an error text if n is not connected to count other servers.
func hasRoutes(n *Node, count int) string {
	known, err := n.known()
	if err != nil {
		return err.Error()
	}
	if len(known) != count {
		return fmt.Sprintf("%s is connected to %d servers, want %d", n.Name(), len(known), count)
	}
	return ""
}

// TestHalves: four servers are split into two pairs, and then rejoin.
func TestHalves(t *testing.T) {
	lab, nodes := start(t, "dddd")
	f := StartTraffic(t, nodes)
	f.Running(200)
	heal := lab.Cut([]int{0, 1}, []int{2, 3})
	for _, n := range nodes {
		f.until("each half notices", func() string { return hasRoutes(n, 1) })
	}
	f.Running(200)
	heal()
	f.Settle()
	f.Running(200)
	f.Finish(func(from, to int) bool { return (from < 2) == (to < 2) })
}

// TestOneWay: a server can receive from another but not send to it.
func TestOneWay(t *testing.T) {
	lab, nodes := start(t, "ddd")
	f := StartTraffic(t, nodes)
	f.Running(200)
	f.HoldsBack(1) // as in TestClustersOneWay
	lab.Host(1).Mute(lab.Host(2))
	f.until("both notice", func() string {
		for _, i := range []int{1, 2} {
			if why := hasRoutes(nodes[i], 1); why != "" {
				return why
			}
		}
		return ""
	})
	f.Running(200)
	lab.Host(1).Unmute(lab.Host(2))
	f.Settle()
	f.Running(200)
	f.Finish(func(from, to int) bool { return from == to || from == 0 || to == 0 })
}

// TestFrozen: a server is suspended for a while, like a virtual machine that is being migrated, and then continues.
func TestFrozen(t *testing.T) {
	_, nodes := start(t, "ddd")
	f := StartTraffic(t, nodes)
	f.Running(200)
	f.Freeze(1)
	f.until("the others notice", func() string { return hasRoutes(nodes[0], 1) })
	f.RunningAt([]int{0, 2}, 400)
	f.Thaw(1)
	f.Settle()
	f.Running(200)
	f.Finish(untouched(1))
}

// TestSlowLink: the link to one server has a delay of two hundred milliseconds, then stalls for a moment. Nothing is
// lost.
func TestSlowLink(t *testing.T) {
	needs(t)
	const kinds = "ddd"
	lab := NewLab(t, len(kinds))
	link := NewLink(t, lab.Outside(), net.JoinHostPort(lab.Host(0).IP, strconv.Itoa(routePort)), 200*time.Millisecond)
	nodes := startOn(t, lab, kinds, func(i int) string {
		if i == 0 {
			return link.Addr()
		}
		return net.JoinHostPort(lab.Host(i).IP, strconv.Itoa(routePort))
	})
	f := StartTraffic(t, nodes)
	f.Running(400)
	link.Stall()
	f.Running(400)
	link.Resume()
	f.Running(400)
	f.Finish(func(int, int) bool { return true })
}

// TestRollingRestart: all servers are restarted in turn, under load.
func TestRollingRestart(t *testing.T) {
	mixtures(t, func(t *testing.T, kinds string) {
		_, nodes := start(t, kinds)
		restartInTurn(StartTraffic(t, nodes))
	})
}

// restartInTurn restarts each server, then ends f.
func restartInTurn(f *Traffic) {
	for _, node := range f.nodes {
		f.Running(200)
		node.Stop()
		node.Start()
		f.Settle()
	}
	f.Running(200)
	f.Finish(func(int, int) bool { return false })
}

// tail returns the last lines of a log.
func tail(s string) string {
	lines := strings.Split(s, "\n")
	return strings.Join(lines[max(0, len(lines)-40):], "\n")
}
