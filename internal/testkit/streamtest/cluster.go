package streamtest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Cluster is a cluster of three servers with the same streams. Each server has its own client.
type Cluster struct {
	T        *testing.T
	Mu       sync.Mutex
	Servers  map[consensus.Node]*Server
	Random   *rand.Rand
	Cut      map[[2]consensus.Node]bool // connections that do not transfer frames
	Loss     int                        // percentage of lost frames
	Delay    time.Duration              // maximum delay
	Far      time.Duration              // additional delay to another cluster
	frames   time.Duration              // increases with each frame sent there
	Finds    bool                       // servers must find each other
	Named    int                        // number of servers in the configuration; 0: three
	Drop     func(to consensus.Node, frame []byte) bool
	Journal  journal.Options           // zero: the usual one
	Copies   atomic.Int64              // number of copies that servers have received
	Disk     func(disk.FS) disk.FS     // wraps the servers' disks, if not nil
	Island   map[consensus.Node]int    // servers on different islands cannot reach each other
	Clusters map[consensus.Node]string // the servers' clusters
	// completed is the number of copies that contained only missing data.
	Completed atomic.Int64
	Skew      map[consensus.Node]time.Duration // how wrong their clocks are
	Older     consensus.Node                   // a server that the others believe to have an earlier version
	Apart     atomic.Bool                      // servers do not receive what clients of the others publish
	Options   func(*jetstream.Options)         // changes the options of servers that start, if not nil
	Leaving   atomic.Uint64                    // a server that should not lead anything
}

// Cluster returns the ClusterInfo from a stream's leader. Until all servers know a new leader, others may respond for
// it.
func (f *Cluster) Cluster(stream string) *jsapi.ClusterInfo {
	f.T.Helper()
	for range 10 {
		var info jsapi.StreamInfoResponse
		if by := f.Api("STREAM.INFO."+stream, "", &info); info.Cluster.Leader == fmt.Sprint("S", by) {
			return info.Cluster
		}
		time.Sleep(100 * time.Millisecond)
	}
	f.T.Fatalf("the leader of %s does not answer for it", stream)
	return nil
}

// Refuses expects a request to fail with an error.
func (f *Cluster) Refuses(subject, body, want string) {
	f.T.Helper()
	if answer, _ := f.Request("$JS.API."+subject, body); !strings.Contains(answer, want) {
		f.T.Errorf("%s %s: %s, want %s", subject, body, answer, want)
	}
}

func (f *Cluster) Create(config string) {
	f.T.Helper()
	name, _, _ := strings.Cut(strings.TrimPrefix(config, `{"name":"`), `"`)
	f.Api("STREAM.CREATE."+name, config, new(jsapi.StreamCreateResponse))
}

// System sends a request to all servers from the system account, until one responds.
func (f *Cluster) System(subject, body string) (answer string) {
	f.T.Helper()
	return f.SystemAwait(subject, body, func(string) bool { return true })
}

// SystemAwait is system for a request that several servers answer. It returns the first answer that is wanted.
func (f *Cluster) SystemAwait(subject, body string, wanted func(answer string) bool) (answer string) {
	f.T.Helper()
	answers := make(chan string, 100)
	for _, w := range f.All() {
		acc := account.New("SYS")
		acc.IsSystem = true
		if err := w.Engine.Enable(acc, nil); err != nil {
			f.T.Fatal(err)
		}
		client := local.New(acc, w.Tasks, "", 1)
		defer client.Close()
		defer func() { _ = w.Engine.Enable(account.New("SYS"), &Unlimited) }()
		client.Subscribe("reply", "", func(m *local.Msg) { answers <- string(m.Payload) })
		client.Request("$JS.API."+subject, "reply", nil, []byte(body))
	}
	for late := time.After(10 * time.Second); ; {
		select {
		case answer = <-answers:
			if wanted(answer) {
				return answer
			}
		case <-late:
			f.T.Fatalf("no server answers %s as expected; last answer: %q", subject, answer)
		}
	}
}

// Becomes waits until a stream is on the wanted servers, and checks that it has its messages.
func (f *Cluster) Becomes(stream string, msgs uint64, want ...string) {
	f.T.Helper()
	var names []string
	for range 100 {
		var info jsapi.StreamInfoResponse
		f.Api("STREAM.INFO."+stream, "", &info)
		names = []string{info.Cluster.Leader}
		for _, p := range info.Cluster.Replicas {
			names = append(names, p.Name)
		}
		slices.Sort(names)
		if info.State.Msgs != msgs {
			f.T.Fatalf("%s has %d messages of %d", stream, info.State.Msgs, msgs)
		}
		if slices.Equal(names, want) && info.Cluster.Desired == nil {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	f.T.Fatalf("%s is on %v, not on %v", stream, names, want)
}

// ServesOriginal expects S to be the original, and to work like any other stream.
func (f *Cluster) ServesOriginal() {
	f.T.Helper()
	time.Sleep(2 * time.Second)
	f.Until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"num_replicas":3`)
	f.Becomes("S", 2, "S1", "S2", "S3")
	if list, _ := f.Read(); !slices.Equal(list, []string{"both", "only the original"}) {
		f.T.Errorf("the stream has %q", list)
	}
}

// Api calls the API through all servers, and decodes the response.
func (f *Cluster) Api(subject, body string, into any) (by consensus.Node) {
	f.T.Helper()
	answer, by := f.Request("$JS.API."+subject, body)
	if err := json.Unmarshal([]byte(answer), into); err != nil || strings.Contains(answer, `"error"`) {
		f.T.Fatalf("%s: %s %v", subject, answer, err)
	}
	return by
}

// Spread creates the streams S0 to S3 with a message each. They do not all have the same leader.
func (f *Cluster) Spread() (n int) {
	f.T.Helper()
	leaders := map[consensus.Node]bool{}
	for ; n < 4; n++ {
		name := fmt.Sprint("S", n)
		f.Api("STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":[%q],"num_replicas":3}`, name, strings.ToLower(name)), new(jsapi.StreamCreateResponse))
		answer, _ := f.RequestWith([]byte("NATS/1.0\r\nNats-Msg-Id: 1\r\n\r\n"), strings.ToLower(name), "0123456789")
		if !strings.Contains(answer, `"seq":1`) {
			f.T.Fatal(answer)
		}
	}
	for range 100 {
		clear(leaders)
		for i := range n {
			leaders[f.Api(fmt.Sprint("STREAM.INFO.S", i), "", new(jsapi.StreamInfoResponse))] = true
		}
		if len(leaders) > 1 {
			return n
		}
		f.Api("STREAM.LEADER.STEPDOWN.S0", "", new(jsapi.Done))
		time.Sleep(time.Second)
	}
	f.T.Fatalf("one server leads all streams: %v", leaders)
	return n
}

// Expect sends a request and checks that the response contains a text.
func (f *Cluster) Expect(subject, body, want string) (answer string, by consensus.Node) {
	f.T.Helper()
	if answer, by = f.Request(subject, body); !strings.Contains(answer, want) {
		f.T.Fatalf("%s: %.300s", subject, answer)
	}
	return answer, by
}

// Lead makes a server the leader of S.
func (f *Cluster) Lead(by consensus.Node) {
	f.T.Helper()
	for range 20 {
		if _, leader := f.Expect("$JS.API.STREAM.INFO.S", "", `"state"`); leader == by {
			return
		}
		f.Request("$JS.API.STREAM.LEADER.STEPDOWN.S", fmt.Sprintf(`{"placement":{"preferred":"S%d"}}`, by))
		time.Sleep(3 * time.Second)
	}
	f.T.Fatalf("server %d never leads", by)
}

// Look returns everything that users see of S and its consumer c.
func (f *Cluster) Look() string {
	f.T.Helper()
	var all []string
	info, _ := f.Expect("$JS.API.STREAM.INFO.S", `{"deleted_details":true}`, `"state"`)
	var stream jsapi.StreamInfoResponse
	if err := json.Unmarshal([]byte(info), &stream); err != nil {
		f.T.Fatal(err)
	}
	all = append(all, fmt.Sprintf("%+v", stream.State))
	for seq := stream.State.FirstSeq; seq <= stream.State.LastSeq; seq++ {
		message, _ := f.Request("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq))
		all = append(all, message)
	}
	info, _ = f.Expect("$JS.API.CONSUMER.INFO.S.c", "", `"ack_floor"`)
	var consumer jsapi.ConsumerInfo
	if err := json.Unmarshal([]byte(info), &consumer); err != nil {
		f.T.Fatal(err)
	}
	return strings.Join(append(all, fmt.Sprintf("%+v %+v %d", consumer.Delivered.Stream, consumer.AckFloor.Stream, consumer.NumPending)), "\n")
}

// Leader returns the server that leads S.
func (f *Cluster) Leader() *Server {
	leader := f.Cluster("S").Leader
	for self, w := range f.All() {
		if fmt.Sprint("S", self) == leader {
			return w
		}
	}
	f.T.Fatal("no server leads S")
	return nil
}

// PassesOn makes the leader of KV a follower that lacks the last message, and requests that message from it. It returns
// false if the server no longer received direct gets, or became the leader again.
func (f *Cluster) PassesOn() bool {
	f.T.Helper()
	f.Request("kv.a", "old")
	time.Sleep(time.Second)
	var behind consensus.Node
	_, _ = fmt.Sscanf(f.Cluster("KV").Leader, "S%d", &behind)
	w, long := f.All()[behind], strings.Repeat("new", 1000)
	f.Mu.Lock()
	f.Drop = func(to consensus.Node, frame []byte) bool { return to == behind && len(frame) > len(long) }
	f.Mu.Unlock()
	defer func() {
		f.Mu.Lock()
		f.Drop = nil
		f.Mu.Unlock()
	}()
	f.Request("$JS.API.STREAM.LEADER.STEPDOWN.KV", "")
	f.Request("kv.a", long)
	passed := make(chan string, 10)
	answers := w.Ask("$JS.API.DIRECT.GET.KV.kv.a", "")
	time.Sleep(100 * time.Millisecond)
	sub := w.Client.Subscribe("$JS.API.DIRECT.GET.KV.kv.a", "_sys_", func(m *local.Msg) { passed <- m.Reply }) // another server
	time.Sleep(5 * time.Second)
	sub.Unsubscribe()
	if len(answers) > 0 {
		if answer := <-answers; !strings.Contains(answer, long) {
			f.T.Errorf("a server that is behind answers %.100q", answer)
		}
	}
	return len(passed) == 1
}

// Until repeats a request until the response contains a text.
func (f *Cluster) Until(subject, body, want string) {
	f.T.Helper()
	answer := ""
	for range 100 {
		if answer, _ = f.Request(subject, body); strings.Contains(answer, want) {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	f.T.Fatalf("%s never has %s: %s", subject, want, answer)
}

// Decider returns only the server that manages the list of streams, so that it gets each call once.
func (f *Cluster) Decider() *Cluster {
	f.T.Helper()
	for self, w := range f.All() {
		acc := account.New("SYS")
		acc.IsSystem = true
		if err := w.Engine.Enable(acc, nil); err != nil {
			f.T.Fatal(err)
		}
		g := w.Engine.Raftz("SYS", "")["SYS"]["_meta_"]
		if err := w.Engine.Enable(account.New("SYS"), &Unlimited); err != nil { // as system expects it
			f.T.Fatal(err)
		}
		if g != nil && g.State == sysapi.RaftLeader {
			return &Cluster{T: f.T, Servers: map[consensus.Node]*Server{self: w}}
		}
	}
	f.T.Fatal("no server decides about streams")
	return nil
}

// HadAll checks the streams that the groups had with the same name: each becomes available when the previous ones are
// deleted.
func (f *Cluster) HadAll(groups int) {
	found := map[string]bool{}
	for range groups {
		var info jsapi.StreamInfoResponse
		f.Api("STREAM.INFO.SHARED", "", &info)
		group := int(info.Config.Subjects[0][len("shared.")] - '0')
		if info.State.Msgs != uint64(3+group) || found[info.Config.Subjects[0]] {
			f.T.Errorf("%s has %d messages", info.Config.Subjects[0], info.State.Msgs)
		}
		found[info.Config.Subjects[0]] = true
		f.Api("STREAM.DELETE.SHARED", "", new(jsapi.Done))
		time.Sleep(5 * time.Second)
	}
}

// Has checks that the servers have exactly the streams of these users, with their messages.
func (f *Cluster) Has(users []*User) {
	var names jsapi.StreamNamesResponse
	f.Api("STREAM.NAMES", "", &names)
	wanted := 0
	for _, u := range users {
		wanted += len(u.Streams)
		for name, msgs := range u.Streams {
			var info jsapi.StreamInfoResponse
			f.Api("STREAM.INFO."+name, "", &info)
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

// Only returns a subset of the servers.
func (f *Cluster) Only(group ...consensus.Node) *Cluster {
	g := &Cluster{T: f.T, Servers: map[consensus.Node]*Server{}}
	for _, self := range group {
		g.Servers[self] = f.All()[self]
	}
	return g
}

// Meet connects all servers.
func (f *Cluster) Meet() {
	f.Mu.Lock()
	before := f.Island
	f.Island = nil
	f.Mu.Unlock()
	for self, w := range f.All() {
		for other := range f.All() {
			if before[self] != before[other] {
				w.Engine.Up(other)
			}
		}
	}
}

// Group returns the group that all servers belong to, or 0 if there are several.
func (f *Cluster) Group() (group journal.ID) {
	for _, w := range f.All() {
		switch g := w.Engine.Self().Meta; group {
		case 0, g:
			group = g
		default:
			return 0
		}
	}
	return group
}

// BecomesOne waits until all servers belong to one group.
func (f *Cluster) BecomesOne() {
	f.T.Helper()
	for range 600 {
		if f.Group() != 0 {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	for self, w := range f.All() {
		f.T.Errorf("server %d belongs to group %x", self, uint64(w.Engine.Self().Meta))
	}
	f.T.FailNow()
}

// BecomesHealthy checks a server's health as often as an impatient operator, and returns the last reason against it.
func (f *Cluster) BecomesHealthy(self consensus.Node, within time.Duration) (healthy bool, reason string) {
	for until := time.Now().Add(within); time.Now().Before(until); time.Sleep(2 * time.Millisecond) {
		fault := f.All()[self].Engine.ClusterHealth(false)
		if fault == nil {
			return true, reason
		}
		reason = fault.Error
	}
	return false, reason
}

// Says repeats a request in the system account until the response contains a text.
func (f *Cluster) Says(subject, body, want string) {
	f.T.Helper()
	if answer := f.System(subject, body); !strings.Contains(answer, want) {
		f.T.Fatalf("%s %s: %s, want %s", subject, body, answer, want)
	}
}

// Stored publishes to S, and checks the sequence.
func (f *Cluster) Stored(seq int) {
	f.T.Helper()
	id := fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", seq)
	if answer, _ := f.RequestWith(id, "s", fmt.Sprint("message ", seq)); !strings.Contains(answer, fmt.Sprintf(`"seq":%d`, seq)) {
		f.T.Fatalf("message %d: %s", seq, answer)
	}
}

// AwaitOneGroup waits until all servers belong to the same meta group, and know its leader.
func (f *Cluster) AwaitOneGroup() {
	f.T.Helper()
	for range 200 {
		groups, ready := map[journal.ID]bool{}, true
		for _, w := range f.All() {
			groups[w.Engine.Self().Meta] = true
			ready = ready && w.Engine.ClusterHealth(true) == nil
		}
		if len(groups) == 1 && ready {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	f.T.Fatal("the servers do not form one meta group")
}

// WithholdRoster keeps the log of the meta group from a server, or from none if that is 0. Streams are not affected.
func (f *Cluster) WithholdRoster(from consensus.Node) {
	group := f.Group()
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.Drop = func(to consensus.Node, frame []byte) bool {
		return to == from && frame[0] == consensus.FrameKind && journal.ID(binary.LittleEndian.Uint64(frame[1:])) == group
	}
}

func (f *Cluster) Start(self consensus.Node, fs *disk.Mem) {
	named := cmp.Or(f.Named, 3)
	w := Start(f.T, fs, func(o *jetstream.Options) {
		o.Server = fmt.Sprint("S", self%10) // 13 is S3 again, with another disk
		o.Members = &jetstream.Members{Node: self, Send: f.send(self), Peers: func() []jetstream.Peer { return f.peers(self) }, Expect: func() int { return named }}
		o.Members.Leaving = func() bool { return f.Leaving.Load() == uint64(self) }
		o.Members.Reaches = func(string, *account.Account, []byte) bool { return !f.Apart.Load() }
		if f.Clusters != nil {
			o.Members.Cluster = func() string { return f.Clusters[self] }
		}
		o.Log = slog.New(counter{slog.DiscardHandler, &f.Copies, &f.Completed})
		if f.Journal.FileSize > 0 {
			o.Journal = f.Journal
		}
		if f.Disk != nil {
			o.FS = f.Disk(o.FS)
		}
		if f.Skew != nil {
			o.Skew = func() time.Duration {
				f.Mu.Lock()
				defer f.Mu.Unlock()
				return f.Skew[self]
			}
		}
		if f.Options != nil {
			f.Options(o)
		}
		if !f.Finds {
			o.Members.InitialVoters = []consensus.Node{1, 2, 3}
		}
	})
	f.Mu.Lock()
	f.Servers[self] = w
	f.Mu.Unlock()
	f.bridge(self, w)
	for other, o := range f.All() {
		if other != self && f.sees(self, other) {
			o.Engine.Up(self)
			w.Engine.Up(other)
		}
	}
}

// sees reports whether two servers are connected.
func (f *Cluster) sees(a, b consensus.Node) bool {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	return f.Island[a] == f.Island[b]
}

// peers returns the other servers, as seen by self.
func (f *Cluster) peers(self consensus.Node) (list []jetstream.Peer) {
	for other, w := range f.All() {
		if other != self && f.sees(self, other) {
			p := w.Engine.Self()
			f.Mu.Lock()
			if other == f.Older {
				p.Version = 0
			}
			f.Mu.Unlock()
			p.Leaving = f.Leaving.Load() == uint64(other)
			list = append(list, p)
		}
	}
	return list
}

// bridge lets the engine request the info of a stream from others, as over routes. A call may be passed on by another
// server, and may be repeated.
func (f *Cluster) bridge(self consensus.Node, w *Server) {
	w.Client.Subscribe("$JS.API.STREAM.INFO.>", "", func(m *local.Msg) {
		way := "Test-Bridged"
		if wire.Field(m.Header, "Dunlin-Again") != nil {
			way = "Test-Bridged-Again"
		}
		if !strings.HasPrefix(m.Reply, "_INBOX.") && !strings.HasPrefix(m.Reply, "bridge.") || wire.Field(m.Header, way) != nil {
			return
		}
		for other, o := range f.All() {
			if other != self {
				o.Client.Request(m.Subject, fmt.Sprint("bridge.", uint64(self), ".", m.Reply), wire.SetField(nil, m.Header, way, []byte("1")), m.Payload)
			}
		}
	})
	w.Client.Subscribe("bridge.>", "", func(m *local.Msg) {
		to, reply, _ := strings.Cut(strings.TrimPrefix(m.Subject, "bridge."), ".")
		for other, o := range f.All() {
			if fmt.Sprint(uint64(other)) == to {
				o.Client.Publish(reply, "", m.Header, m.Payload)
			}
		}
	})
}

// send returns the network of one server.
func (f *Cluster) send(from consensus.Node) func(to consensus.Node, frame []byte) bool {
	return func(to consensus.Node, frame []byte) bool {
		f.Mu.Lock()
		w, delay := f.Servers[to], time.Duration(0)
		lost := w == nil || f.Island[from] != f.Island[to] || f.Drop != nil && f.Drop(to, frame) || f.Cut[[2]consensus.Node{from, to}] || f.Loss > 0 && f.Random.IntN(100) < f.Loss
		if f.Delay > 0 {
			delay = time.Duration(f.Random.Int64N(int64(f.Delay)))
		}
		if f.Clusters[from] != f.Clusters[to] {
			f.frames++
			delay += f.Far + f.frames // they arrive in order
		}
		f.Mu.Unlock()
		return !lost && w.Tasks.Go("frame", func(context.Context) {
			if delay > 0 {
				time.Sleep(delay)
			}
			frame := bytes.Clone(frame) // a connection reuses the memory for the next one
			defer clear(frame)
			if err := w.Engine.Receive(frame); err != nil {
				f.T.Error(err)
			}
		})
	}
}

// Kill ends a server, which loses everything that it had not synced.
func (f *Cluster) Kill(self consensus.Node) *disk.Mem {
	f.Mu.Lock()
	w := f.Servers[self]
	f.Mu.Unlock()
	f.Lose(self)
	fs := w.Fs.Restart(uint64(self))
	w.Stop()
	return fs
}

// Request sends a request to all servers, like a cluster would. The leader responds.
func (f *Cluster) Request(subject, body string) (answer string, by consensus.Node) {
	return f.RequestWith(nil, subject, body)
}

func (f *Cluster) RequestWith(header []byte, subject, body string) (answer string, by consensus.Node) {
	type answered struct {
		text string
		by   consensus.Node
	}
	answers := make(chan answered, 100)
	for try := range 60 {
		if try == 40 && f.needsOldReplicas() {
			f.Heal()
		}
		for self, w := range f.All() {
			reply := fmt.Sprint("reply.", w.LastID.Add(1))
			w.Client.Subscribe(reply, "", func(m *local.Msg) { answers <- answered{string(m.Header) + string(m.Payload), self} })
			if !w.Client.Request(subject, reply, header, []byte(body)) {
				f.T.Fatal("the client takes no more")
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
	f.T.Fatalf("no server answers %s; cut %v, loss %d, delay %s", subject, f.Cut, f.Loss, f.Delay)
	return "", 0
}

// needsOldReplicas reports whether the replicas of S are being changed. If the only old one is isolated at that moment,
// nobody may lead until the network has recovered, although most servers can reach each other.
func (f *Cluster) needsOldReplicas() bool {
	for _, w := range f.All() {
		if changing(w.Engine) {
			return true
		}
	}
	return false
}

func (f *Cluster) All() map[consensus.Node]*Server {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	all := map[consensus.Node]*Server{}
	for self, w := range f.Servers {
		all[self] = w
	}
	return all
}

// Read returns all messages of S, from the server that leads it.
func (f *Cluster) Read() (list []string, by consensus.Node) {
	f.T.Helper()
	answer, by := f.Request("$JS.API.STREAM.INFO.S", "")
	var info jsapi.StreamInfoResponse
	if err := json.Unmarshal([]byte(answer), &info); err != nil {
		f.T.Fatal(err)
	}
	for seq := range info.State.LastSeq {
		answer, _ := f.Request("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq+1))
		var got jsapi.MsgGetResponse
		if err := json.Unmarshal([]byte(answer), &got); err != nil || got.Message == nil {
			f.T.Fatal(answer, err)
		}
		list = append(list, string(got.Message.Data))
	}
	return list, by
}
