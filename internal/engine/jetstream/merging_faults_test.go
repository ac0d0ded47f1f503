package jetstream_test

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
	f.random = rand.New(rand.NewPCG(r.Uint64(), 1))
	home := f.island
	var users []*user
	var busy sync.WaitGroup
	for i, group := range groups {
		u := &user{f: f, r: rand.New(rand.NewPCG(r.Uint64(), uint64(i))), home: group, name: fmt.Sprint("G", i), streams: map[string][]string{}, done: make(chan struct{})}
		users = append(users, u)
		name := fmt.Sprint("shared.", i)
		u.until("$JS.API.STREAM.CREATE.SHARED", fmt.Sprintf(`{"name":"SHARED","subjects":[%q],"num_replicas":%d}`, name, len(group)), `"did_create":true`)
		for n := range 3 + i {
			u.until(name, fmt.Sprint(name, " ", n), `"seq":`)
		}
		busy.Go(u.work)
	}
	time.Sleep(time.Duration(r.IntN(3000)) * time.Millisecond)
	f.meet()
	for range 20 {
		time.Sleep(time.Duration(r.IntN(1000)) * time.Millisecond)
		f.disturb(r, home)
	}
	f.heal()
	f.meet()
	time.Sleep(5 * time.Second)
	for _, u := range users {
		close(u.done)
	}
	busy.Wait()
	f.becomesOne()
	time.Sleep(10 * time.Second)
	f.hadAll(len(users))
	f.has(users)
	f.killAll()
}

// disturb interrupts a server's power, separates the groups, or makes the network worse.
func (f *flock) disturb(r *rand.Rand, home map[consensus.Node]int) {
	switch r.IntN(6) {
	case 0:
		f.heal()
	case 1:
		f.mu.Lock()
		f.loss, f.delay = r.IntN(20), time.Duration(r.IntN(50))*time.Millisecond
		f.mu.Unlock()
	case 2:
		f.mu.Lock()
		f.island = home
		f.mu.Unlock()
	case 3:
		f.meet()
	default:
		one := consensus.Node(1 + r.IntN(len(home)))
		fs := f.kill(one)
		time.Sleep(time.Duration(r.IntN(2000)) * time.Millisecond)
		f.start(one, fs)
	}
}

// user is a client of one group.
type user struct {
	f       *flock
	r       *rand.Rand
	home    []consensus.Node
	name    string
	made    int
	streams map[string][]string // existing streams, with their messages
	done    chan struct{}
}

func (u *user) work() {
	for {
		select {
		case <-u.done:
			return
		default:
		}
		switch n := u.r.IntN(10); {
		case len(u.streams) < 3 || n == 0:
			u.made++
			name := fmt.Sprintf("%s-%d", u.name, u.made)
			u.until("$JS.API.STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":[%q],"num_replicas":%d}`, name, name, 1+2*u.r.IntN(2)*whether(len(u.home) > 1)), `"did_create":true`)
			u.streams[name] = []string{}
		case n == 1:
			name := u.any()
			u.until("$JS.API.STREAM.DELETE."+name, "", `"success":true`, `"err_code":10059`)
			delete(u.streams, name)
		default:
			name := u.any()
			id := fmt.Sprint(name, " ", len(u.streams[name]))
			u.until(name, id, `"seq":`)
			u.streams[name] = append(u.streams[name], id)
		}
		time.Sleep(time.Duration(u.r.IntN(100)) * time.Millisecond)
	}
}

func whether(is bool) int {
	if is {
		return 1
	}
	return 0
}

// any returns one of the user's streams.
func (u *user) any() string {
	names := slices.Sorted(maps.Keys(u.streams))
	return names[u.r.IntN(len(names))]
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
		for self, w := range u.f.all() {
			if !u.f.sees(self, u.home[0]) {
				continue
			}
			reply := fmt.Sprint("reply.", w.lastID.Add(1))
			sub := w.client.Subscribe(reply, "", func(m *local.Msg) {
				select {
				case answers <- string(m.Payload):
				default:
				}
			})
			defer sub.Unsubscribe()
			w.client.Request(subject, reply, header, []byte(body))
		}
		for late := time.After(2 * time.Second); late != nil; {
			select {
			case last = <-answers:
				for _, text := range want {
					if strings.Contains(last, text) {
						return
					}
				}
				if !strings.Contains(last, `"code":503`) {
					u.f.t.Logf("%s: %s", subject, last)
				}
			case <-late:
				late = nil
			}
		}
	}
	u.f.t.Errorf("%s is never answered as it should: %s", subject, last)
}

// hadAll checks the streams that the groups had with the same name: each becomes available when the previous ones are
// deleted.
func (f *flock) hadAll(groups int) {
	found := map[string]bool{}
	for range groups {
		var info jsapi.StreamInfoResponse
		f.api("STREAM.INFO.SHARED", "", &info)
		group := int(info.Config.Subjects[0][len("shared.")] - '0')
		if info.State.Msgs != uint64(3+group) || found[info.Config.Subjects[0]] {
			f.t.Errorf("%s has %d messages", info.Config.Subjects[0], info.State.Msgs)
		}
		found[info.Config.Subjects[0]] = true
		f.api("STREAM.DELETE.SHARED", "", new(jsapi.Done))
		time.Sleep(5 * time.Second)
	}
}

// has checks that the servers have exactly the streams of these users, with their messages.
func (f *flock) has(users []*user) {
	var names jsapi.StreamNamesResponse
	f.api("STREAM.NAMES", "", &names)
	wanted := 0
	for _, u := range users {
		wanted += len(u.streams)
		for name, msgs := range u.streams {
			var info jsapi.StreamInfoResponse
			f.api("STREAM.INFO."+name, "", &info)
			if info.Error != nil || int(info.State.Msgs) != len(msgs) {
				f.t.Errorf("%s has %d messages of %d: %+v", name, info.State.Msgs, len(msgs), info.Error)
				continue
			}
			for i, text := range msgs {
				answer, _ := f.request("$JS.API.STREAM.MSG.GET."+name, fmt.Sprintf(`{"seq":%d}`, i+1))
				var got jsapi.MsgGetResponse
				if err := json.Unmarshal([]byte(answer), &got); err != nil || got.Message == nil || string(got.Message.Data) != text {
					f.t.Errorf("%s, message %d: %s", name, i+1, answer)
				}
			}
		}
	}
	if len(names.Streams) != wanted {
		f.t.Errorf("there are the streams %v, and there should be %d", names.Streams, wanted)
	}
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
					g := f.only(group...)
					g.until(fmt.Sprint("$JS.API.STREAM.CREATE.S", i), fmt.Sprintf(`{"name":"S%d","subjects":["s%d"],"num_replicas":3}`, i, i), `"did_create":true`)
					g.until(fmt.Sprint("s", i), "before", `"seq":1`)
					for self := range g.decider().servers {
						leaders = append(leaders, self)
					}
				}
				steps, reached := 0, make(chan struct{})
				f.mu.Lock()
				f.drop = func(_ consensus.Node, frame []byte) bool {
					if frame[0] == question && bytes.Contains(frame, []byte(`"bring"`)) || frame[0] == invitation {
						if steps++; steps == step {
							close(reached)
						}
					}
					return steps >= step // until the leader is killed
				}
				f.mu.Unlock()
				f.meet()
				<-reached
				fs := f.kill(leaders[victim])
				f.mu.Lock()
				f.drop = nil
				f.mu.Unlock()
				time.Sleep(10 * time.Second)
				f.start(leaders[victim], fs)
				f.becomesOne()
				f.until("$JS.API.STREAM.NAMES", "", `"streams":["S0","S1"]`)
				for i := range groups {
					f.until(fmt.Sprint("s", i), "after", `"seq":2`)
				}
				f.killAll()
			})
		}
	}
}
