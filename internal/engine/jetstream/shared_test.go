package jetstream_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// flock is a cluster of three servers with the same streams. Each server has its own client.
type flock struct {
	t        *testing.T
	mu       sync.Mutex
	servers  map[consensus.Node]*world
	random   *rand.Rand
	cut      map[[2]consensus.Node]bool // connections that do not transfer frames
	loss     int                        // percentage of lost frames
	delay    time.Duration              // maximum delay
	far      time.Duration              // additional delay to another cluster
	frames   time.Duration              // increases with each frame sent there
	finds    bool                       // servers must find each other
	named    int                        // number of servers in the configuration; 0: three
	drop     func(to consensus.Node, frame []byte) bool
	journal  journal.Options           // zero: the usual one
	copies   atomic.Int64              // number of copies that servers have received
	disk     func(disk.FS) disk.FS     // wraps the servers' disks, if not nil
	island   map[consensus.Node]int    // servers on different islands cannot reach each other
	clusters map[consensus.Node]string // the servers' clusters
	// completed is the number of copies that contained only missing data.
	completed atomic.Int64
	skew      map[consensus.Node]time.Duration // how wrong their clocks are
	older     consensus.Node                   // a server that the others believe to have an earlier version
	apart     atomic.Bool                      // servers do not receive what clients of the others publish
	options   func(*jetstream.Options)         // changes the options of servers that start, if not nil
	leaving   atomic.Uint64                    // a server that should not lead anything
}

func (f *flock) start(self consensus.Node, fs *disk.Mem) {
	named := cmp.Or(f.named, 3)
	w := start(f.t, fs, func(o *jetstream.Options) {
		o.Server = fmt.Sprint("S", self%10) // 13 is S3 again, with another disk
		o.Members = &jetstream.Members{Node: self, Send: f.send(self), Peers: func() []jetstream.Peer { return f.peers(self) }, Expect: func() int { return named }}
		o.Members.Leaving = func() bool { return f.leaving.Load() == uint64(self) }
		o.Members.Reaches = func(string, *account.Account, []byte) bool { return !f.apart.Load() }
		if f.clusters != nil {
			o.Members.Cluster = func() string { return f.clusters[self] }
		}
		o.Log = slog.New(counter{slog.DiscardHandler, &f.copies, &f.completed})
		if f.journal.FileSize > 0 {
			o.Journal = f.journal
		}
		if f.disk != nil {
			o.FS = f.disk(o.FS)
		}
		if f.skew != nil {
			o.Skew = func() time.Duration {
				f.mu.Lock()
				defer f.mu.Unlock()
				return f.skew[self]
			}
		}
		if f.options != nil {
			f.options(o)
		}
		if !f.finds {
			o.Members.InitialVoters = []consensus.Node{1, 2, 3}
		}
	})
	f.mu.Lock()
	f.servers[self] = w
	f.mu.Unlock()
	f.bridge(self, w)
	for other, o := range f.all() {
		if other != self && f.sees(self, other) {
			o.engine.Up(self)
			w.engine.Up(other)
		}
	}
}

// sees reports whether two servers are connected.
func (f *flock) sees(a, b consensus.Node) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.island[a] == f.island[b]
}

// peers returns the other servers, as seen by self.
func (f *flock) peers(self consensus.Node) (list []jetstream.Peer) {
	for other, w := range f.all() {
		if other != self && f.sees(self, other) {
			p := w.engine.Self()
			f.mu.Lock()
			if other == f.older {
				p.Version = 0
			}
			f.mu.Unlock()
			p.Leaving = f.leaving.Load() == uint64(other)
			list = append(list, p)
		}
	}
	return list
}

// TestServersFindEachOther: servers form a cluster for streams once most of the servers in the configuration are there.
// Streams that one of them already had are kept.
func TestServersFindEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.NewMem()
		alone := start(t, fs)
		alone.api("STREAM.CREATE.OLD", `{"name":"OLD","subjects":["old"]}`, nil)
		alone.call("old", "before")
		alone.stop()

		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true}
		f.start(1, fs)
		time.Sleep(time.Minute)
		if f.all()[1].engine.Self().Meta != 0 {
			t.Fatal("one server of three begins alone")
		}
		f.start(2, disk.NewMem())
		if answer, _ := f.request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":2,"subjects":["s"]}`); !strings.Contains(answer, `"did_create":true`) {
			t.Fatal(answer)
		}
		for _, c := range [...][2]string{{"s", `"seq":1`}, {"old", `"seq":2`}} {
			if answer, _ := f.request(c[0], ""); !strings.Contains(answer, c[1]) {
				t.Errorf("%s: %s", c[0], answer)
			}
		}
		f.until("$JS.API.STREAM.NAMES", "", `"streams":["OLD","S"]`) // the others soon know about the old stream
		f.until("$JS.API.STREAM.INFO.OLD", "", `"messages":2`)
		if text, err := disk.Read(f.all()[1].fs, "js/catalog"); err != nil || !strings.HasPrefix(string(text), "dunlin catalog 2\n") {
			t.Errorf("older versions would serve a replicated stream alone: %q %v", text, err)
		}
		if one, two := f.all()[1].engine.Self().Meta, f.all()[2].engine.Self().Meta; one == 0 || one != two {
			t.Errorf("the servers belong to the groups %x and %x", uint64(one), uint64(two))
		}
		f.killAll()
	})
}

// bridge lets the engine request the info of a stream from others, as over routes. A call may be passed on by another
// server, and may be repeated.
func (f *flock) bridge(self consensus.Node, w *world) {
	w.client.Subscribe("$JS.API.STREAM.INFO.>", "", func(m *local.Msg) {
		way := "Test-Bridged"
		if wire.Field(m.Header, "Dunlin-Again") != nil {
			way = "Test-Bridged-Again"
		}
		if !strings.HasPrefix(m.Reply, "_INBOX.") && !strings.HasPrefix(m.Reply, "bridge.") || wire.Field(m.Header, way) != nil {
			return
		}
		for other, o := range f.all() {
			if other != self {
				o.client.Request(m.Subject, fmt.Sprint("bridge.", uint64(self), ".", m.Reply), wire.SetField(nil, m.Header, way, []byte("1")), m.Payload)
			}
		}
	})
	w.client.Subscribe("bridge.>", "", func(m *local.Msg) {
		to, reply, _ := strings.Cut(strings.TrimPrefix(m.Subject, "bridge."), ".")
		for other, o := range f.all() {
			if fmt.Sprint(uint64(other)) == to {
				o.client.Publish(reply, "", m.Header, m.Payload)
			}
		}
	})
}

// send returns the network of one server.
func (f *flock) send(from consensus.Node) func(to consensus.Node, frame []byte) bool {
	return func(to consensus.Node, frame []byte) bool {
		f.mu.Lock()
		w, delay := f.servers[to], time.Duration(0)
		lost := w == nil || f.island[from] != f.island[to] || f.drop != nil && f.drop(to, frame) || f.cut[[2]consensus.Node{from, to}] || f.loss > 0 && f.random.IntN(100) < f.loss
		if f.delay > 0 {
			delay = time.Duration(f.random.Int64N(int64(f.delay)))
		}
		if f.clusters[from] != f.clusters[to] {
			f.frames++
			delay += f.far + f.frames // they arrive in order
		}
		f.mu.Unlock()
		return !lost && w.tasks.Go("frame", func(context.Context) {
			if delay > 0 {
				time.Sleep(delay)
			}
			frame := bytes.Clone(frame) // a connection reuses the memory for the next one
			defer clear(frame)
			if err := w.engine.Receive(frame); err != nil {
				f.t.Error(err)
			}
		})
	}
}

// kill ends a server, which loses everything that it had not synced.
func (f *flock) kill(self consensus.Node) *disk.Mem {
	f.mu.Lock()
	w := f.servers[self]
	f.mu.Unlock()
	f.lose(self)
	fs := w.fs.Restart(uint64(self))
	w.stop()
	return fs
}

// lose makes the others notice that a server is gone.
func (f *flock) lose(self consensus.Node) {
	f.mu.Lock()
	delete(f.servers, self)
	f.mu.Unlock()
	for _, o := range f.all() {
		o.engine.Down(self)
	}
}

// request sends a request to all servers, like a cluster would. The leader responds.
func (f *flock) request(subject, body string) (answer string, by consensus.Node) {
	return f.requestWith(nil, subject, body)
}

func (f *flock) requestWith(header []byte, subject, body string) (answer string, by consensus.Node) {
	type answered struct {
		text string
		by   consensus.Node
	}
	answers := make(chan answered, 100)
	for try := range 60 {
		if try == 40 && f.needsOldReplicas() {
			f.heal()
		}
		for self, w := range f.all() {
			reply := fmt.Sprint("reply.", w.lastID.Add(1))
			w.client.Subscribe(reply, "", func(m *local.Msg) { answers <- answered{string(m.Header) + string(m.Payload), self} })
			if !w.client.Request(subject, reply, header, []byte(body)) {
				f.t.Fatal("the client takes no more")
			}
		}
		late := time.After(time.Duration(try+1) * 100 * time.Millisecond)
		for waits := true; waits; {
			select {
			case a := <-answers:
				if !strings.Contains(a.text, `"err_code":10008`) { // otherwise it has just lost the leadership
					return a.text, a.by
				}
			case <-late:
				waits = false
			}
		}
	}
	f.t.Fatalf("no server answers %s; cut %v, loss %d, delay %s", subject, f.cut, f.loss, f.delay)
	return "", 0
}

// needsOldReplicas reports whether the replicas of S are being changed. If the only old one is isolated at that moment,
// nobody may lead until the network has recovered, although most servers can reach each other.
func (f *flock) needsOldReplicas() bool {
	for _, w := range f.all() {
		if w.engine.Changing("A", "S") {
			return true
		}
	}
	return false
}

func (f *flock) all() map[consensus.Node]*world {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := map[consensus.Node]*world{}
	for self, w := range f.servers {
		all[self] = w
	}
	return all
}

// read returns all messages of S, from the server that leads it.
func (f *flock) read() (list []string, by consensus.Node) {
	f.t.Helper()
	answer, by := f.request("$JS.API.STREAM.INFO.S", "")
	var info jsapi.StreamInfoResponse
	if err := json.Unmarshal([]byte(answer), &info); err != nil {
		f.t.Fatal(err)
	}
	for seq := range info.State.LastSeq {
		answer, _ := f.request("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq+1))
		var got jsapi.MsgGetResponse
		if err := json.Unmarshal([]byte(answer), &got); err != nil || got.Message == nil {
			f.t.Fatal(answer, err)
		}
		list = append(list, string(got.Message.Data))
	}
	return list, by
}

// TestStreamOnThreeServers publishes while the leader loses its power, again and again. In the end, each acknowledged
// message exists at its sequence, whichever server is the leader, and a consumer continues where it was.
func TestStreamOnThreeServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, journal.Options{})
		expect := func(subject, body, want string) (answer string, by consensus.Node) {
			t.Helper()
			if answer, by = f.request(subject, body); !strings.Contains(answer, want) {
				t.Fatalf("%s: %s", subject, answer)
			}
			return answer, by
		}
		expect("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"subjects":["s"]}`, `"did_create":true`)
		expect("$JS.API.CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"all"}}`, `"name":"c"`)
		acked := map[uint64]string{}
		publish := func(body string) (by consensus.Node) {
			t.Helper()
			answer, by := expect("s", body, `"seq"`)
			var ack jsapi.PubAck
			if err := json.Unmarshal([]byte(answer), &ack); err != nil || acked[ack.Seq] != "" {
				t.Fatal(answer, err)
			}
			acked[ack.Seq] = body
			return by
		}
		for round := range 6 {
			leader := consensus.Node(0)
			for n := range 20 {
				leader = publish(fmt.Sprint("message ", round, " ", n))
			}
			expect("$JS.API.CONSUMER.MSG.NEXT.S.c", "", acked[uint64(round+1)]) // it continues with the next one
			time.Sleep(time.Second)                                             // this is logged within 0.1 s
			fs := f.kill(leader)
			if by := publish(fmt.Sprint("message ", round, " after")); by == leader {
				t.Fatalf("server %d leads, and was killed", by)
			}
			f.start(leader, fs)
		}
		for range 3 {
			list, leader := f.read()
			for seq, body := range acked {
				if int(seq) > len(list) || list[seq-1] != body {
					t.Fatalf("server %d has %d messages, and not %q at %d", leader, len(list), body, seq)
				}
			}
			fs := f.kill(leader)
			f.read()
			f.start(leader, fs)
		}
		f.killAll()
	})
}

// underFaults publishes while one or all servers lose their power, connections are interrupted in one or both
// directions, and frames are lost, delayed and reordered. Each message has an id, so that a publisher may repeat it.
func underFaults(t *testing.T, seed uint64, size int, sizes journal.Options) {
	f := &flock{t: t, journal: sizes, servers: map[consensus.Node]*world{}, random: rand.New(rand.NewPCG(seed, 24)), cut: map[[2]consensus.Node]bool{}}
	for self := range consensus.Node(3) {
		f.start(self+1, disk.NewMem())
	}
	if answer, _ := f.request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"subjects":["s"]}`); !strings.Contains(answer, `"did_create":true`) {
		t.Fatal(answer)
	}
	faults := rand.New(rand.NewPCG(seed, 25))
	acked := map[uint64]string{}
	for n := range 300 {
		if n%6 == 0 {
			f.harm(faults)
		}
		body := fmt.Sprint("message ", n, strings.Repeat("x", size))
		answer, _ := f.requestWith(fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", n), "s", body)
		var ack jsapi.PubAck
		if err := json.Unmarshal([]byte(answer), &ack); err != nil || ack.Seq == 0 {
			t.Fatalf("message %d: %s %v", n, answer, err)
		}
		if was := acked[ack.Seq]; was != "" {
			t.Fatalf("%q and %q have the sequence %d", was, body, ack.Seq)
		}
		acked[ack.Seq] = body
	}
	f.heal()
	for range 3 { // each server becomes the leader, or has agreed with one
		list, leader := f.read()
		if len(list) != len(acked) {
			t.Errorf("server %d has %d messages, and %d were acknowledged", leader, len(list), len(acked))
		}
		for seq, body := range acked {
			if int(seq) > len(list) || list[seq-1] != body {
				t.Fatalf("server %d has %d messages, and not %q at %d", leader, len(list), body, seq)
			}
		}
		f.start(leader, f.kill(leader))
	}
	f.killAll()
}

// heal ends all network faults.
func (f *flock) heal() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.cut)
	f.loss, f.delay = 0, 0
}

// harm causes a random fault. A majority is restarted at once, otherwise nothing would continue.
func (f *flock) harm(r *rand.Rand) {
	one := consensus.Node(1 + r.IntN(3))
	other := 1 + one%3
	f.mu.Lock()
	cut := func(ends ...consensus.Node) {
		clear(f.cut)
		for i := 0; i < len(ends); i += 2 {
			f.cut[[2]consensus.Node{ends[i], ends[i+1]}] = true
		}
	}
	third := 6 - one - other
	switch r.IntN(9) {
	case 0:
		clear(f.cut)
	case 1: // one way
		cut(one, other)
	case 2: // one server is isolated
		cut(one, other, other, one, one, third, third, one)
	case 3: // one can send but not receive
		cut(other, one, third, one)
	case 4: // two cannot reach each other, but both can reach the third
		cut(one, other, other, one)
	case 5:
		f.loss, f.delay = r.IntN(30), time.Duration(r.IntN(50))*time.Millisecond
	case 6:
		f.loss, f.delay = 0, 0
	case 7:
		f.mu.Unlock()
		f.start(one, f.kill(one))
		return
	case 8: // all at once
		f.mu.Unlock()
		disks := map[consensus.Node]*disk.Mem{}
		for self := range f.all() {
			disks[self] = f.kill(self)
		}
		for self, fs := range disks {
			f.start(self, fs)
		}
		return
	}
	f.mu.Unlock()
}

// TestServersStopInTurn: a server that stops hands over its leaderships, so that its clients do not have to wait for an
// election.
func TestServersStopInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, journal.Options{})
		if answer, _ := f.request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"subjects":["s"]}`); !strings.Contains(answer, `"did_create":true`) {
			t.Fatal(answer)
		}
		for range 6 {
			_, leader := f.request("s", "before")
			w := f.all()[leader]
			w.stop()
			f.lose(leader)
			asked := time.Now()
			if _, by := f.request("s", "after"); by == leader || time.Since(asked) > 500*time.Millisecond {
				t.Errorf("server %d answers %s after server %d has stopped", by, time.Since(asked), leader)
			}
			f.start(leader, w.fs.Restart(1))
		}
		f.killAll()
	})
}

// TestFollowersGiveSpaceBack publishes more than fits into a journal. For that, each server writes checkpoints, and
// continues from them after a restart.
func TestFollowersGiveSpaceBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlock(t, journal.Options{})
		f.request("$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":3,"subjects":["s"],"max_msgs":10}`)
		body := strings.Repeat("x", 50_000)
		for range 300 {
			if answer, _ := f.request("s", body); !strings.Contains(answer, `"seq"`) {
				t.Fatal(answer)
			}
		}
		for self := range f.all() {
			f.start(self, f.kill(self))
			time.Sleep(5 * time.Second) // it catches up
			if answer, _ := f.request("s", body); !strings.Contains(answer, `"seq"`) {
				t.Fatal(answer)
			}
		}
		for self, w := range f.all() {
			if fault := w.engine.Health("A", "S", ""); fault != nil {
				t.Errorf("server %d: %+v", self, fault)
			}
		}
		f.killAll()
	})
}
