package conformance

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

var (
	soak     = flag.Duration("soak", 6*time.Second, "how long the clusters of TestClusterSoak are shaken")
	soakSeed = flag.Uint64("soak-seed", 1, "what is done to them; 0 = chosen by the clock")
)

// In a cluster of five, random nodes are killed, frozen, stopped and restarted as another kind, one at a time. Clients
// of the other nodes lose no messages and get none twice. In the end, all nodes have the same information.
func TestClusterSoak(t *testing.T) {
	long(t, "it keeps five servers busy")
	seed := *soakSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	kinds := []composition{"ddddd", "dnddn"}
	if *real || *update {
		kinds = []composition{"nnnnn"}
	}
	t.Parallel()
	for _, k := range kinds {
		t.Run(string(k), func(t *testing.T) {
			t.Parallel()
			t.Logf("-soak-seed %d", seed)
			rnd := rand.New(rand.NewPCG(seed, 1))
			c := serveCluster(t, k, setup{seedAll: true})
			mixed := strings.Contains(string(k), "n") && strings.Contains(string(k), "d")
			events := 0
			for end := time.Now().Add(*soak); time.Now().Before(end) && !t.Failed(); events++ {
				shake(t, c, rnd, mixed)
			}
			t.Logf("%d events", events)
			if events == 0 {
				t.Error("nothing happened")
			}
			tablesAgree(t, c)
		})
	}
}

// shake does something random to one node.
func shake(t *testing.T, c *cluster, rnd *rand.Rand, mixed bool) {
	t.Helper()
	victim, what := rnd.IntN(len(c.nodes)), rnd.IntN(4)
	kind := byte('n')
	if c.nodes[victim].binary.Name == "dunlin" {
		kind = 'd'
	}
	freeze := 100*time.Millisecond + time.Duration(rnd.IntN(700))*time.Millisecond
	settledWhile(t, c, victim, func() {
		n := c.nodes[victim]
		switch what {
		case 0:
			t.Logf("node %d is killed", victim)
			n.Kill()
			c.replace(victim, kind)
		case 1:
			t.Logf("node %d is frozen for %s", victim, freeze)
			must(t, n.Signal(syscall.SIGSTOP))
			thaw := time.NewTimer(freeze)
			<-thaw.C
			must(t, n.Signal(syscall.SIGCONT))
		case 2:
			t.Logf("node %d ends", victim)
			n.Stop()
			c.replace(victim, kind)
		case 3:
			if mixed {
				kind = "nd"[rnd.IntN(2)]
			}
			t.Logf("node %d goes on as %c", victim, kind)
			n.Stop()
			c.replace(victim, kind)
		}
		c.await(c.nodes...)
	})
}

// After subscriptions and nodes have come and gone, each node knows exactly the current subscriptions of every other.
func TestClusterTables(t *testing.T) {
	over(t, threes(), func(t *testing.T, kinds composition) {
		c := serveCluster(t, kinds, setup{})
		tablesAgree(t, c)
		c.nodes[1].Kill()
		c.nodes[1].start()
		c.await(c.nodes...)
		tablesAgree(t, c)
	})
}

// tablesAgree subscribes on every node, cancels half of the subscriptions, and checks what every other node reports.
func tablesAgree(t *testing.T, c *cluster) {
	t.Helper()
	conns := c.dialAll()
	defer func() {
		for _, nc := range conns {
			nc.Close()
		}
	}()
	want := make([][]string, len(conns))
	for i, nc := range conns {
		var gone []*nats.Subscription
		for n := range 40 {
			subject := fmt.Sprintf("table.%d.%d", i, n)
			var sub *nats.Subscription
			var err error
			switch n % 4 {
			case 0:
				sub, err = nc.SubscribeSync(subject)
			case 1:
				sub, err = nc.QueueSubscribeSync(subject, "g")
			case 2:
				subject += ".*"
				sub, err = nc.SubscribeSync(subject)
			case 3:
				subject += ".>"
				sub, err = nc.QueueSubscribeSync(subject, "h")
			}
			must(t, err)
			if n%3 == 0 {
				gone = append(gone, sub)
				continue
			}
			want[i] = append(want[i], subject)
		}
		for _, sub := range gone {
			must(t, sub.Unsubscribe())
		}
		slices.Sort(want[i])
	}
	known(t, conns...)
	for i := range c.nodes {
		for j := range c.nodes {
			if i == j {
				continue
			}
			var have []string
			within(t, soon, fmt.Sprintf("node %d knows what node %d wants", i, j), func() bool {
				have = interestOf(t, c.nodes[i], fmt.Sprintf("N%d", j))
				return slices.Equal(have, want[j])
			})
		}
	}
}

// routeOf is a connection to another server, as reported by a node.
type routeOf struct {
	Name string   `json:"remote_name"`
	Subs []string `json:"subscriptions_list"`
}

func routesOf(t *testing.T, n *served) []routeOf {
	t.Helper()
	resp, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/routez?subs=1", n.HTTP))
	must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 16<<20))
	must(t, err)
	var routez struct {
		Routes []routeOf `json:"routes"`
	}
	must(t, json.Unmarshal(body, &routez))
	return routez.Routes
}

// interestOf returns the subscriptions that a node has received from a peer, without the servers' own and without
// inboxes.
func interestOf(t *testing.T, n *served, peer string) []string {
	t.Helper()
	var out []string
	for _, r := range routesOf(t, n) {
		if r.Name != peer {
			continue
		}
		for _, s := range r.Subs {
			if !strings.HasPrefix(s, "$") && !strings.HasPrefix(s, "_INBOX") {
				out = append(out, s)
			}
		}
	}
	slices.Sort(out)
	return out
}
