package announce_test

import (
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/core/interest"
	"dunlin/internal/core/perm"
	"dunlin/internal/peer/announce"
	"dunlin/internal/peer/conn"
)

// owner is the owner of the connection.
type owner struct{}

func (owner) SlowConsumer(int, int64) {}
func (owner) Awake()                  {}
func (owner) Pings() conn.Pings       { return conn.Pings{} }
func (owner) Watched(bool)            {}
func (owner) Stale()                  {}

// world contains an account, the part of it that is announced, and what the other server knows as a result.
type world struct {
	*announce.Teller
	acc     *account.Account
	rnd     *rand.Rand
	members map[string]int
	knows   map[string]int
	allowed *perm.Set
}

func newWorld(t *testing.T, seed uint64) *world {
	near, far := net.Pipe()
	group := task.NewGroup("test")
	read := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, far) // until near is closed
		close(read)
	}()
	t.Cleanup(func() {
		_ = near.Close() // never fails
		group.Close()
		<-read
	})
	var limits atomic.Pointer[conn.Limits]
	limits.Store(conn.NewLimits(1<<20, time.Minute, conn.PolicyClose))
	c := new(conn.Conn)
	c.Init(near, group, owner{}, &limits)
	w := &world{acc: account.New("A"), rnd: rand.New(rand.NewPCG(seed, 0)), members: make(map[string]int), knows: make(map[string]int)}
	w.acc.Interest = new(interest.Ledger)
	w.Teller = announce.New(announce.Config{
		Conn: c, Group: group,
		Line: func(dst []byte, _ string, ch *interest.Change, weight int) []byte {
			subj, queue := ch.Subject, ch.Queue
			if w.knows[subj+" "+queue] = weight; weight == 0 {
				delete(w.knows, subj+" "+queue)
			}
			return append(dst, subj...)
		},
		Size:    func(_, subj, _ string) int { return len(subj) },
		Allowed: func() *perm.Set { return w.allowed },
		Carries: func(string) bool { return true },
	})
	return w
}

func (w *world) subject() string { return "s." + strconv.Itoa(w.rnd.IntN(20)) }

// change adds or removes a subscription.
func (w *world) change() {
	subj, queue := w.subject(), []string{"", "q"}[w.rnd.IntN(2)]
	key := subj + " " + queue
	if w.members[key] > 0 && w.rnd.IntN(2) == 0 {
		w.members[key]--
		w.acc.Interest.Remove(subj, queue)
		return
	}
	w.members[key]++
	w.acc.Interest.Add(subj, queue)
}

// reload changes which subjects may be announced.
func (w *world) reload(t *testing.T) {
	before := &announce.Before{Allowed: w.allowed}
	if w.allowed = nil; before.Allowed == nil {
		allowed, err := perm.Compile(&perm.Permissions{Subscribe: &perm.Subjects{Allow: []string{"s.*"}, Deny: []string{w.subject(), w.subject(), w.subject()}}})
		if err != nil {
			t.Fatal(err)
		}
		w.allowed = allowed
	}
	for range 3 { // start with some subscriptions
		w.change()
		w.Tell(w.acc)
	}
	w.Again(before)
}

// check compares what the other server knows with the actual state.
func (w *world) check(t *testing.T, when string) {
	t.Helper()
	want := make(map[string]int)
	for key, n := range w.members {
		subj, queue, _ := strings.Cut(key, " ")
		if n == 0 || !w.allowed.CanSubscribe([]byte(subj), []byte(queue)) {
			continue
		}
		if want[key] = n; queue == "" {
			want[key] = 1
		}
	}
	if !maps.Equal(w.knows, want) {
		t.Fatalf("%s: the other server knows\n%v, want\n%v", when, w.knows, want)
	}
}

// TestTold: when Step has called last, the other server knows everything. From then on, when Tell or Again returns, it
// knows all changes before that, whatever changes in between.
func TestTold(t *testing.T) {
	for seed := range uint64(200) {
		w := newWorld(t, seed)
		accounts := []*account.Account{w.acc}
		for range w.rnd.IntN(60) {
			w.change()
		}
		steps, last := 0, false
		for !w.Step(accounts, func() { last = true; w.check(t, "last") }) {
			if last {
				t.Fatal("Step goes on after last")
			}
			if steps++; steps > 20 {
				continue
			}
			if w.change(); !w.Tell(w.acc) {
				t.Fatal("Tell is behind")
			}
			if w.rnd.IntN(10) == 0 {
				w.reload(t)
			}
		}
		if !last {
			t.Fatal("Step is done without last")
		}
		for range 40 {
			for range w.rnd.IntN(5) {
				w.change()
			}
			if w.rnd.IntN(10) == 0 {
				w.reload(t)
			} else if !w.Tell(w.acc) {
				t.Fatal("Tell is behind")
			}
			w.check(t, "later")
		}
		w.Close()
	}
}

// TestUnfitInterestIsLeftOut: the other server would end the connection over these lines.
func TestUnfitInterestIsLeftOut(t *testing.T) {
	w, reported := newWorld(t, 1), 0
	w.Unfit = func(string, []byte) { reported++ }
	for _, subj := range []string{"fine", "a\rb", "a..b", strings.Repeat("s", 70_000)} {
		w.acc.Interest.Add(subj, "")
	}
	for done := false; !done; {
		done = w.Step([]*account.Account{w.acc}, func() {})
	}
	if len(w.knows) != 1 || w.knows["fine "] != 1 || reported != 3 {
		t.Errorf("the other server knows %d subjects, and %d were reported", len(w.knows), reported)
	}
}
