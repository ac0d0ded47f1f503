package metagroup_test

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/streamtest"
)

var mergeSeeds = flag.Int("merging.seeds", 4, "how many random runs TestGroupsMeetUnderFaults makes")

// TestGroupsMeetUnderFaults connects two or three groups of servers while the clients of each create and delete
// streams, and publish. Servers lose their power, and connections fail. In the end, there is a single group, which has
// every stream once, with all its messages.
func TestGroupsMeetUnderFaults(t *testing.T) {
	for seed := range short.Count(*mergeSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { meetUnderFaults(t, rand.New(rand.NewPCG(uint64(seed), 5))) })
		})
	}
}

func meetUnderFaults(t *testing.T, r *rand.Rand) {
	groups := [][]consensus.Node{{1, 2, 3}, {4, 5, 6}}
	if r.IntN(2) == 0 {
		groups = [][]consensus.Node{{1, 2, 3}, {4}, {5, 6, 7}}
	}
	f := apart(t, 0, groups...)
	f.Random = rand.New(rand.NewPCG(r.Uint64(), 1))
	home := f.Island
	var users []*streamtest.User
	var busy sync.WaitGroup
	for i, group := range groups {
		u := &streamtest.User{F: f, R: rand.New(rand.NewPCG(r.Uint64(), uint64(i))), Home: group, Name: fmt.Sprint("G", i), Streams: map[string][]string{}, Done: make(chan struct{})}
		users = append(users, u)
		name := fmt.Sprint("shared.", i)
		u.Until("$JS.API.STREAM.CREATE.SHARED", fmt.Sprintf(`{"name":"SHARED","subjects":[%q],"num_replicas":%d}`, name, len(group)), `"did_create":true`)
		for n := range 3 + i {
			u.Until(name, fmt.Sprint(name, " ", n), `"seq":`)
		}
		busy.Go(u.Work)
	}
	time.Sleep(time.Duration(r.IntN(3000)) * time.Millisecond)
	f.Meet()
	for range 20 {
		time.Sleep(time.Duration(r.IntN(1000)) * time.Millisecond)
		f.Disturb(r, home)
	}
	f.Heal()
	f.Meet()
	time.Sleep(5 * time.Second)
	for _, u := range users {
		close(u.Done)
	}
	busy.Wait()
	f.BecomesOne()
	time.Sleep(10 * time.Second)
	f.HadAll(len(users))
	f.Has(users)
	f.KillAll()
}

// TestLeadersDieWhileGroupsMeet interrupts the power of one group's leader at each step, for a while.
func TestLeadersDieWhileGroupsMeet(t *testing.T) {
	const question, invitation = 10, 4
	for step := 1; step <= 5; step += short.Stride() {
		for victim := range 2 {
			synctest.Test(t, func(t *testing.T) {
				groups := [][]consensus.Node{{1, 2, 3}, {4, 5, 6}}
				f := apart(t, 0, groups...)
				var leaders []consensus.Node
				for i, group := range groups {
					g := f.Only(group...)
					g.Until(fmt.Sprint("$JS.API.STREAM.CREATE.S", i), fmt.Sprintf(`{"name":"S%d","subjects":["s%d"],"num_replicas":3}`, i, i), `"did_create":true`)
					g.Until(fmt.Sprint("s", i), "before", `"seq":1`)
					for self := range g.Decider().Servers {
						leaders = append(leaders, self)
					}
				}
				steps, reached := 0, make(chan struct{})
				f.Mu.Lock()
				f.Drop = func(_ consensus.Node, frame []byte) bool {
					if frame[0] == question && bytes.Contains(frame, []byte(`"bring"`)) || frame[0] == invitation {
						if steps++; steps == step {
							close(reached)
						}
					}
					return steps >= step // until the leader is killed
				}
				f.Mu.Unlock()
				f.Meet()
				<-reached
				fs := f.Kill(leaders[victim])
				f.Mu.Lock()
				f.Drop = nil
				f.Mu.Unlock()
				time.Sleep(10 * time.Second)
				f.Start(leaders[victim], fs)
				f.BecomesOne()
				f.Until("$JS.API.STREAM.NAMES", "", `"streams":["S0","S1"]`)
				for i := range groups {
					f.Until(fmt.Sprint("s", i), "after", `"seq":2`)
				}
				f.KillAll()
			})
		}
	}
}
