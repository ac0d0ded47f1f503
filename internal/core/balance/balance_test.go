package balance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"dunlin/internal/testkit/short"
)

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// others returns a server for each count.
func others(counts ...int) (list []Server) {
	for i, n := range counts {
		list = append(list, Server{ID: fmt.Sprint("s", i+1), Clients: n})
	}
	return list
}

func sum(list []Portion) (n int) {
	for _, p := range list {
		n += p.Clients
	}
	return n
}

// TestFirstPlan: what a server does when it finds others.
func TestFirstPlan(t *testing.T) {
	for _, c := range []struct {
		name   string
		own    int
		others []int
		want   int // number of clients in the trial
	}{
		{"alone", 5000, nil, 0},
		{"even", 100, []int{100, 100}, 0},
		{"few clients", 15, []int{0}, 0},
		{"some more than few", 40, []int{0}, 10},
		{"within a tenth", 1060, []int{1000, 1000}, 0},
		{"less than others", 10, []int{1000, 1000}, 0},
		{"one is new", 3000, []int{3000, 0}, 100},
		{"two are new", 10_000, []int{10_000, 10_000, 0, 0}, 400},
	} {
		t.Run(c.name, func(t *testing.T) {
			var b Balance
			if got := b.Next(start, c.own, others(c.others...)); got != nil {
				t.Errorf("sends %v to servers that have just come", got)
			}
			now, sent := start.Add(presentMin), map[string]int{}
			for range 1000 {
				list := b.Next(now, c.own, others(c.others...))
				if sum(list) > stepMax {
					t.Fatalf("sends %v at a time", list)
				}
				for _, p := range list {
					b.Sent(p.To, p.Clients)
					sent[p.To] += p.Clients
				}
				now = now.Add(Every)
			}
			total := 0
			for id, n := range sent {
				total += n
				if i := slices.IndexFunc(others(c.others...), func(s Server) bool { return s.ID == id }); c.others[i] >= c.own {
					t.Errorf("sends %d clients to a server that has %d", n, c.others[i])
				}
			}
			if total != c.want {
				t.Errorf("sends %d clients; want %d", total, c.want)
			}
		})
	}
}

// cluster is a simulated cluster.
type cluster struct {
	random  *rand.Rand
	now     time.Time
	clients []int
	told    []Server    // what all know about each server
	at      []time.Time // since when
	decide  []*Balance
	most    int     // limit for each server, 0 for none
	reach   float64 // fraction of the clients that go where they are sent; the others go anywhere, or come back
	moves   int
}

func newCluster(seed uint64, reach float64, clients ...int) *cluster {
	c := &cluster{random: rand.New(rand.NewPCG(seed, 2)), now: start, reach: reach}
	for _, n := range clients {
		c.add(n)
	}
	return c
}

func (c *cluster) add(clients int) {
	c.clients = append(c.clients, clients)
	c.told = append(c.told, Server{ID: fmt.Sprint(len(c.told)), Clients: clients})
	c.at = append(c.at, c.now)
	c.decide = append(c.decide, new(Balance))
}

// run advances the time, and returns how many clients were moved.
func (c *cluster) run(d time.Duration) int {
	before := c.moves
	for end := c.now.Add(d); c.now.Before(end); c.now = c.now.Add(Every) {
		for i := range c.clients {
			others := slices.Delete(slices.Clone(c.told), i, i+1)
			since := c.now.Sub(c.at[i])
			if since >= 10*time.Second || since >= TellEvery && c.told[i].Clients != c.clients[i] && c.decide[i].Tells(c.now, c.told[i].Clients, c.clients[i], others) {
				c.told[i].Clients, c.told[i].Full, c.at[i] = c.clients[i], c.most > 0 && c.clients[i]*10 >= c.most*9, c.now
			}
		}
		for i, b := range c.decide {
			list := slices.Delete(slices.Clone(c.told), i, i+1)
			for _, p := range b.Next(c.now, c.clients[i], list) {
				b.Sent(p.To, p.Clients)
				for range p.Clients {
					c.move(i, p.To)
				}
			}
		}
	}
	return c.moves - before
}

func (c *cluster) move(from int, to string) {
	c.moves++
	if c.reach == 0 {
		return // it comes back
	}
	at := slices.IndexFunc(c.told, func(s Server) bool { return s.ID == to })
	if c.random.Float64() >= c.reach {
		at = c.random.IntN(len(c.clients))
	}
	c.clients[from]--
	c.clients[at]++
}

func (c *cluster) uneven() float64 {
	total := 0
	for _, n := range c.clients {
		total += n
	}
	share := float64(total) / float64(len(c.clients))
	return max(float64(slices.Max(c.clients))-share, share-float64(slices.Min(c.clients))) / share
}

// TestEvenWithinAMinute: servers join, or one comes back empty. Wherever clients go, a minute later all servers have
// about the same number, and no more clients move.
func TestEvenWithinAMinute(t *testing.T) {
	for _, reach := range []float64{1, 0.5, 0.3} {
		for _, shape := range [][]int{{10_000, 10_000, 10_000, 0, 0}, {9000, 9000, 0}, {300, 300, 300, 0, 0}, {1000, 0}, {100, 100, 0}, {500, 400, 300, 200, 100, 0}} {
			t.Run(fmt.Sprint(reach, shape), func(t *testing.T) {
				for seed := range short.Count(uint64(5)) {
					c := newCluster(seed, reach, shape...)
					excess, share := 0, 0
					for _, n := range shape {
						share += n
					}
					share /= len(shape)
					for _, n := range shape {
						excess += max(0, n-share)
					}
					moved := c.run(time.Minute)
					if off := c.uneven(); off > 0.25 || reach == 1 && off > 0.11 && share > 100 {
						t.Errorf("seed %d: %.0f %% off after a minute: %v", seed, 100*off, c.clients)
					}
					if reach == 1 && moved > excess*11/10 {
						t.Errorf("seed %d: moved %d clients, %d were too many", seed, moved, excess)
					}
					c.run(time.Minute)
					if moved := c.run(10 * time.Minute); moved > 0 {
						t.Errorf("seed %d: %d clients moved later: %v", seed, moved, c.clients)
					}
				}
			})
		}
	}
}

// TestNobodyArrives: if clients come back because they cannot reach another server, they are soon left alone.
func TestNobodyArrives(t *testing.T) {
	c := newCluster(1, 0, 10_000, 10_000, 0)
	if moved := c.run(time.Hour); moved > 6000 {
		t.Errorf("%d clients were sent away in vain in an hour", moved)
	}
	before := c.moves
	c.reach = 1
	c.run(3 * time.Hour)
	if c.uneven() > 0.11 {
		t.Errorf("%v after others can be reached; %d clients moved", c.clients, c.moves-before)
	}
}

// TestFullServersSendClientsBack: servers at their limit move clients to one that has restarted.
func TestFullServersSendClientsBack(t *testing.T) {
	c := newCluster(1, 1, 950, 950, 0)
	c.most = 1000
	c.run(time.Minute)
	if c.uneven() > 0.11 {
		t.Errorf("the servers have %v clients after a minute", c.clients)
	}
}

// TestFullServersGetNothing: a server that is full with less than its share keeps its clients, and the others share the
// rest.
func TestFullServersGetNothing(t *testing.T) {
	var b Balance
	list := []Server{{ID: "full", Clients: 90, Full: true}, {ID: "empty"}}
	b.Next(start, 1000, list)
	sent := 0
	for now := start.Add(presentMin); now.Before(start.Add(time.Minute)); now = now.Add(Every) {
		for _, p := range b.Next(now, 1000-sent, list) {
			if p.To == "full" {
				t.Fatalf("sends %d clients to a full server", p.Clients)
			}
			b.Sent(p.To, p.Clients)
			sent += p.Clients
			list[1].Clients += p.Clients
		}
	}
	if sent < 480 || sent > 500 {
		t.Errorf("sends %d of 1000 clients to one other server", sent)
	}
	list[1].Full = true
	if got := b.Next(start.Add(time.Hour), 5000, list); got != nil {
		t.Errorf("sends %v although all are full", got)
	}
}

// TestNobodyCanGo: if all clients of a server are busy, it checks them less and less often, until another server joins.
func TestNobodyCanGo(t *testing.T) {
	var b Balance
	now := start
	looks := func(d time.Duration, others []Server) (n int) {
		for end := now.Add(d); now.Before(end); now = now.Add(Every) {
			if len(b.Next(now, 1000, others)) > 0 {
				n++
			}
		}
		return n
	}
	looks(time.Hour, others(0))
	if n := looks(time.Hour, others(0)); n > int(time.Hour/Every)/10 {
		t.Errorf("looks for clients %d times an hour", n)
	}
	if looks(presentMin+time.Second, others(0, 0)) == 0 {
		t.Error("waits although a server has come")
	}
}

// TestTells: changes in the numbers are only announced immediately while that matters.
func TestTells(t *testing.T) {
	for _, c := range []struct {
		name      string
		told, own int
		others    []int
		want      bool
	}{
		{"even", 1000, 1010, []int{1000, 990}, false},
		{"few clients", 3, 5, []int{4, 0}, false},
		{"has more", 1000, 1200, []int{1000, 1000}, true},
		{"had more", 1500, 1000, []int{1000, 1000}, true},
		{"another has fewer", 1000, 1001, []int{1000, 0}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var b Balance
			b.Next(start, c.own, others(c.others...))
			if !b.Tells(start, c.told, c.own, others(c.others...)) {
				t.Error("does not tell servers that have just come")
			}
			if got := b.Tells(start.Add(presentMin), c.told, c.own, others(c.others...)); got != c.want {
				t.Errorf("tells: %v", got)
			}
		})
	}
}
