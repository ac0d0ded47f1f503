package metagroup_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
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
	f := startIslands(t, 0, groups...)
	f.Random = rand.New(rand.NewPCG(r.Uint64(), 1))
	home := f.Island
	var users []*user
	var busy sync.WaitGroup
	for i, group := range groups {
		u := &user{cluster: f, random: rand.New(rand.NewPCG(r.Uint64(), uint64(i))), home: group, name: fmt.Sprint("G", i), streams: map[string][]string{}, done: make(chan struct{})}
		users = append(users, u)
		name := fmt.Sprint("shared.", i)
		u.until("$JS.API.STREAM.CREATE.SHARED", fmt.Sprintf(`{"name":"SHARED","subjects":[%q],"num_replicas":%d}`, name, len(group)), `"did_create":true`)
		for n := range 3 + i {
			u.until(name, fmt.Sprint(name, " ", n), `"seq":`)
		}
		busy.Go(u.work)
	}
	time.Sleep(time.Duration(r.IntN(3000)) * time.Millisecond)
	f.JoinIslands()
	for range 20 {
		time.Sleep(time.Duration(r.IntN(1000)) * time.Millisecond)
		disturbIslands(f, r, home)
	}
	f.Heal()
	f.JoinIslands()
	time.Sleep(5 * time.Second)
	for _, u := range users {
		close(u.done)
	}
	busy.Wait()
	f.AwaitMerge()
	time.Sleep(10 * time.Second)
	checkSharedStreams(f, len(users))
	checkUserStreams(f, users)
	f.KillAll()
}

// TestLeadersDieWhileGroupsMeet interrupts the power of one group's leader at each step, for a while.
func TestLeadersDieWhileGroupsMeet(t *testing.T) {
	const request, invitation = 10, 4
	for step := 1; step <= 5; step += short.Stride() {
		for victim := range 2 {
			synctest.Test(t, func(t *testing.T) {
				groups := [][]consensus.Node{{1, 2, 3}, {4, 5, 6}}
				f := startIslands(t, 0, groups...)
				var leaders []consensus.Node
				for i, group := range groups {
					g := f.Subset(group...)
					g.Until(fmt.Sprint("$JS.API.STREAM.CREATE.S", i), fmt.Sprintf(`{"name":"S%d","subjects":["s%d"],"num_replicas":3}`, i, i), `"did_create":true`)
					g.Until(fmt.Sprint("s", i), "before", `"seq":1`)
					for self := range g.MetaLeader().Servers {
						leaders = append(leaders, self)
					}
				}
				steps, reached := 0, make(chan struct{})
				f.Mu.Lock()
				f.Drop = func(_ consensus.Node, frame []byte) bool {
					if frame[0] == request && bytes.Contains(frame, []byte(`"bring"`)) || frame[0] == invitation {
						if steps++; steps == step {
							close(reached)
						}
					}
					return steps >= step // until the leader is killed
				}
				f.Mu.Unlock()
				f.JoinIslands()
				<-reached
				fs := f.Kill(leaders[victim])
				f.Mu.Lock()
				f.Drop = nil
				f.Mu.Unlock()
				time.Sleep(10 * time.Second)
				f.Start(leaders[victim], fs)
				f.AwaitMerge()
				f.Until("$JS.API.STREAM.NAMES", "", `"streams":["S0","S1"]`)
				for i := range groups {
					f.Until(fmt.Sprint("s", i), "after", `"seq":2`)
				}
				f.KillAll()
			})
		}
	}
}

// disturbIslands cuts a server's power, separates or joins the islands, or changes the quality of the network.
func disturbIslands(f *streamtest.Cluster, r *rand.Rand, home map[consensus.Node]int) {
	switch r.IntN(6) {
	case 0:
		f.Heal()
	case 1:
		f.Mu.Lock()
		f.Loss, f.Delay = r.IntN(20), time.Duration(r.IntN(50))*time.Millisecond
		f.Mu.Unlock()
	case 2:
		f.Mu.Lock()
		f.Island = home
		f.Mu.Unlock()
	case 3:
		f.JoinIslands()
	default:
		one := consensus.Node(1 + r.IntN(len(home)))
		fs := f.Kill(one)
		time.Sleep(time.Duration(r.IntN(2000)) * time.Millisecond)
		f.Start(one, fs)
	}
}

// checkSharedStreams checks the stream SHARED of each former group: each becomes available when the previous one is
// deleted.
func checkSharedStreams(f *streamtest.Cluster, groups int) {
	found := map[string]bool{}
	for range groups {
		var info jsapi.StreamInfoResponse
		f.API("STREAM.INFO.SHARED", "", &info)
		group := int(info.Config.Subjects[0][len("shared.")] - '0')
		if info.State.Msgs != uint64(3+group) || found[info.Config.Subjects[0]] {
			f.T.Errorf("%s has %d messages", info.Config.Subjects[0], info.State.Msgs)
		}
		found[info.Config.Subjects[0]] = true
		f.API("STREAM.DELETE.SHARED", "", new(jsapi.Done))
		time.Sleep(5 * time.Second)
	}
}

// checkUserStreams checks that the servers have exactly the streams of these users, with their messages.
func checkUserStreams(f *streamtest.Cluster, users []*user) {
	var names jsapi.StreamNamesResponse
	f.API("STREAM.NAMES", "", &names)
	wanted := 0
	for _, u := range users {
		wanted += len(u.streams)
		for name, msgs := range u.streams {
			var info jsapi.StreamInfoResponse
			f.API("STREAM.INFO."+name, "", &info)
			if info.Error != nil || int(info.State.Msgs) != len(msgs) {
				f.T.Errorf("%s has %d messages of %d: %+v", name, info.State.Msgs, len(msgs), info.Error)
				continue
			}
			for i, text := range msgs {
				answer, _ := f.Request("$JS.API.STREAM.MSG.GET."+name, fmt.Sprintf(`{"seq":%d}`, i+1))
				var got jsapi.MsgGetResponse
				if err := json.Unmarshal([]byte(answer), &got); err != nil || got.Message == nil || string(got.Message.Data) != text {
					f.T.Errorf("%s, message %d: %s", name, i+1, answer)
				}
			}
		}
	}
	if len(names.Streams) != wanted {
		f.T.Errorf("there are the streams %v, and there should be %d", names.Streams, wanted)
	}
}

// user is a client of one group.
type user struct {
	cluster *streamtest.Cluster
	random  *rand.Rand
	home    []consensus.Node
	name    string
	made    int
	streams map[string][]string // existing streams, with their messages
	done    chan struct{}
}

// work creates, deletes and publishes to streams until done is closed.
func (u *user) work() {
	for {
		select {
		case <-u.done:
			return
		default:
		}
		switch n := u.random.IntN(10); {
		case len(u.streams) < 3 || n == 0:
			u.made++
			replicas := 1 + 2*u.random.IntN(2)
			if len(u.home) == 1 {
				replicas = 1
			}
			name := fmt.Sprintf("%s-%d", u.name, u.made)
			u.until("$JS.API.STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":[%q],"num_replicas":%d}`, name, name, replicas), `"did_create":true`)
			u.streams[name] = []string{}
		case n == 1:
			name := u.randomStream()
			u.until("$JS.API.STREAM.DELETE."+name, "", `"success":true`, `"err_code":10059`)
			delete(u.streams, name)
		default:
			name := u.randomStream()
			id := fmt.Sprint(name, " ", len(u.streams[name]))
			u.until(name, id, `"seq":`)
			u.streams[name] = append(u.streams[name], id)
		}
		time.Sleep(time.Duration(u.random.IntN(100)) * time.Millisecond)
	}
}

// randomStream returns one of the user's streams.
func (u *user) randomStream() string {
	names := slices.Sorted(maps.Keys(u.streams))
	return names[u.random.IntN(len(names))]
}

// until repeats a request to the servers that are connected to the user's own, until the response contains one of the
// texts.
func (u *user) until(subject, body string, want ...string) {
	header := []byte("NATS/1.0\r\nNats-Msg-Id: " + body + "\r\n\r\n")
	if strings.HasPrefix(subject, "$") {
		header = nil
	}
	last := ""
	for range 300 {
		answers := make(chan string, 100)
		for self, w := range u.cluster.All() {
			if !u.cluster.Connected(self, u.home[0]) {
				continue
			}
			reply := fmt.Sprint("reply.", w.LastID.Add(1))
			sub := w.Client.Subscribe(reply, "", func(m *local.Msg) {
				select {
				case answers <- string(m.Payload):
				default:
				}
			})
			defer sub.Unsubscribe()
			w.Client.Request(subject, reply, header, []byte(body))
		}
		for late := time.After(2 * time.Second); late != nil; {
			select {
			case last = <-answers:
				for _, text := range want { // a refused publish also has a "seq"
					if strings.Contains(last, text) && !strings.Contains(last, `"seq":0`) {
						return
					}
				}
				if !strings.Contains(last, `"code":503`) {
					u.cluster.T.Logf("%s: %s", subject, last)
				}
			case <-late:
				late = nil
			}
		}
	}
	u.cluster.T.Errorf("%s is never answered as it should: %s", subject, last)
}
