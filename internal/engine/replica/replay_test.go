package replica

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/packed"
	"dunlin/internal/core/consumer"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/store"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/short"
)

var replaySeeds = flag.Int("replay.seeds", 10, "how many random logs TestEveryCheckpoint replays")

// TestEveryCheckpoint replays a log of random commands, with a checkpoint at every position. Each time, the commands
// after it must have the same results, and lead to the same state.
func TestEveryCheckpoint(t *testing.T) {
	const length = 70
	for seed := range short.Count(*replaySeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			g := &generator{Rand: rand.New(rand.NewPCG(uint64(seed), 23)), now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()}
			first := openReplica(t, disk.NewMem())
			var log [][]byte
			var results, states []string
			for range length {
				log = append(log, g.command(first))
				results = append(results, first.play(t, log))
				states = append(states, first.dump(t))
			}
			for at := range length {
				fs := disk.NewMem()
				s := openReplica(t, fs)
				for i := range length {
					if got := s.play(t, log[:i+1]); got != results[i] {
						t.Fatalf("from a checkpoint at %d, command %d gives\n%s\nand not\n%s", at, i+1, got, results[i])
					}
					if i == at || i < at && (at-i)%9 == 0 { // earlier checkpoints contain only changes
						s.saveNow(t)
					}
					if i == at {
						s = openReplica(t, fs.Kill())
					}
					if i == at || i == length-1 {
						if got := s.dump(t); got != states[i] {
							t.Fatalf("after command %d, %q, from a checkpoint at %d:\n%s", i+1, log[i], at, difference(got, states[i]))
						}
					}
				}
			}
		})
	}
}

// difference returns the lines that only one of two texts contains.
func difference(got, want string) (text string) {
	g, w := strings.Split(got, "\n"), strings.Split(want, "\n")
	for _, line := range g {
		if !slices.Contains(w, line) {
			text += "got  " + line + "\n"
		}
	}
	for _, line := range w {
		if !slices.Contains(g, line) {
			text += "want " + line + "\n"
		}
	}
	return text
}

// openReplica opens a stream without a log, from its last checkpoint.
func openReplica(t *testing.T, fs *disk.Mem) *Replica {
	r := &Replica{o: Options{Name: "S", FS: fs, Dir: "S", SegmentBytes: 2 << 10, Config: &jsapi.StreamConfig{Name: "S", Storage: jsapi.FileStorage}}}
	r.Consumers = Consumers{replica: r, ByName: map[string]*Consumer{}}
	options := r.storeOptions()
	options.Goes = nil
	st, saved, err := store.Open(options)
	if err != nil {
		t.Fatal(err)
	}
	r.Store, r.Machine, r.applied = st, stream.New(st, &r.Consumers), journal.Position{Index: saved.Applied}
	if err := r.restore(saved); err != nil {
		t.Fatal(err)
	}
	return r
}

// play applies the last command of a log.
func (r *Replica) play(t *testing.T, log [][]byte) string {
	t.Helper()
	if r.Applied() != uint64(len(log)-1) {
		t.Fatalf("command %d follows %d", len(log), r.Applied())
	}
	out, err := r.Machine.Apply(log[len(log)-1])
	if err != nil {
		t.Fatalf("%q: %v", log[len(log)-1], err)
	}
	r.applied.Index++
	text := ""
	for _, done := range out.Results {
		text += fmt.Sprintf("%d %v %d %s %v\n", done.Seq, done.Duplicate, done.Purged, done.Value, done.Err)
	}
	for sent := range out.Republished {
		text += fmt.Sprintf("%s %d %d %q\n", sent.To, sent.Message.Seq, sent.Last, sent.Message.Body)
	}
	return text
}

func (r *Replica) saveNow(t *testing.T) {
	for _, c := range r.Consumers.ByName {
		c.State.Trim(r.Store.First())
	}
	c, err := r.Store.Checkpoint(r.applied.Index, r.Machine, &r.Consumers, (*unerased)(r))
	if err == nil {
		err = r.Store.Finish(c, c.Write())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// dump describes the complete state of a stream, in a form that does not depend on its history.
func (r *Replica) dump(t *testing.T) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%+v\n", r.Store.State())
	for seq := uint64(0); ; seq++ {
		found, ok := r.Store.Next(nil, seq)
		if !ok {
			break
		}
		seq = found.Seq
		m, _, err := r.Store.Load(seq)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&b, "message %d %d %s %q %q\n", m.Seq, m.Time, m.Subject, m.Header, m.Body)
	}
	for _, name := range slices.Sorted(maps.Keys(r.Consumers.ByName)) {
		c := r.Consumers.ByName[name]
		c.State.Trim(r.Store.First())
		fmt.Fprintf(&b, "consumer %s %q %x\n", name, AppendSet(nil, name, &c.Saved), c.State.AppendTo(nil))
	}
	saved := packed.NewReader(r.Machine.Save(nil, true))
	fmt.Fprintf(&b, "settings %s\ntime %d, last id %s, aged %d\n", saved.Bytes(), saved.Int(), saved.Bytes(), saved.Uint())
	var timers []string
	for range saved.Count(2) {
		timers = append(timers, fmt.Sprintf("timer %020d %d\n", saved.Int(), saved.Uint()))
	}
	slices.Sort(timers)
	fmt.Fprintf(&b, "%s%q\n", strings.Join(timers, ""), saved.Take(saved.Len()))
	return b.String()
}

// generator generates commands that a leader could propose.
type generator struct {
	*rand.Rand
	now    int64
	config *jsapi.StreamConfig
}

func one[T any](g *generator, of ...T) T { return of[g.IntN(len(of))] }

func (g *generator) subject() string { return one(g, "a", "b", "c.1", "c.2") }

func (g *generator) command(r *Replica) []byte {
	g.now += int64(one(g, 0, time.Millisecond, time.Second, time.Second, 3*time.Second))
	if g.config == nil {
		g.configure()
		return g.settings()
	}
	last := r.Store.Last()
	switch n := g.IntN(100); {
	case n < 45:
		command := stream.Begin(nil, stream.KindAppend, g.now)
		for range 1 + g.IntN(4) {
			command = stream.AddMessage(command, []byte(g.subject()), g.header(r), g.body())
			if g.IntN(6) == 0 {
				command = stream.AddTogether(command, g.together(r))
			}
		}
		if g.IntN(8) == 0 {
			_, bytes := r.Store.Held()
			return stream.Within(nil, command, bytes+uint64(g.IntN(200)))
		}
		return command
	case n < 52:
		if seq := 1 + g.Uint64N(last+1); g.IntN(4) == 0 {
			return stream.Erase(g.now, seq, []byte("x"))
		} else {
			return stream.Remove(g.now, seq)
		}
	case n < 57:
		filter, before, keep := one(g, "", ">", "a", "c.*"), uint64(0), uint64(0)
		if before = uint64(g.IntN(3)) * last / 2; before == 0 {
			keep = uint64(g.IntN(3))
		}
		return stream.Purge(g.now, filter, before, keep)
	case n < 64:
		g.configure()
		return g.settings()
	case n < 69:
		return stream.Begin(nil, stream.KindNow, g.now)
	case n < 70:
		return stream.Begin(nil, stream.KindSeal, g.now)
	case n < 78:
		return g.copy(r)
	}
	command := stream.Begin(nil, stream.KindConsumer, g.now)
	for range 1 + g.IntN(2) {
		command = g.part(r, command)
	}
	return command
}

func (g *generator) together(r *Replica) (messages []byte) {
	for range 1 + g.IntN(4) {
		header := g.header(r)
		if g.IntN(2) == 0 {
			header = nil
		}
		messages = stream.AddMessage(messages, []byte(g.subject()), header, g.body())
	}
	return messages
}

func (g *generator) settings() []byte {
	command, err := stream.Settings(g.now, g.config)
	if err != nil {
		panic(err)
	}
	return command
}

// configure changes almost everything that users may change, and some things that they may not.
func (g *generator) configure() {
	c := &jsapi.StreamConfig{
		Name: "S", Subjects: []string{"a", "b", "c.*"}, Storage: jsapi.FileStorage, MaxMsgSize: -1,
		Retention:  one(g, jsapi.RetainLimits, jsapi.RetainInterest, jsapi.RetainWork),
		Duplicates: one(g, 0, time.Second, 5*time.Second, time.Minute), MaxAge: one(g, 0, 0, 4*time.Second, 20*time.Second),
		MaxMsgs: one(g, int64(-1), 5, 20), MaxBytes: one(g, int64(-1), -1, 500), MaxMsgsPer: one(g, int64(-1), -1, 1, 3),
		Discard: one(g, jsapi.DiscardOld, jsapi.DiscardNew), AllowRollup: g.IntN(4) > 0, DenyPurge: g.IntN(8) == 0,
		AllowMsgTTL: g.IntN(4) > 0, AllowMsgSchedules: g.IntN(4) > 0, AllowAtomic: g.IntN(4) > 0, DeleteMarkerTTL: one(g, 0, 2*time.Second),
	}
	c.DiscardNewPer = c.Discard == jsapi.DiscardNew && c.MaxMsgsPer > 0 && g.IntN(2) == 0
	if g.IntN(4) == 0 {
		c.SubjectTransform = &jsapi.SubjectTransform{Source: "a", Destination: "c.1"}
	}
	if g.IntN(4) == 0 {
		c.Republish = &jsapi.Republish{Source: "c.*", Destination: "r.{{wildcard(1)}}"}
	}
	if old := g.config; old != nil {
		if c.AllowMsgCounter = old.AllowMsgCounter; old.Retention != jsapi.RetainLimits || c.Retention == jsapi.RetainWork {
			c.Retention = old.Retention
		}
		if old.Mirror != nil && g.IntN(3) > 0 {
			c.Mirror = old.Mirror
		}
	} else if c.AllowMsgCounter = g.IntN(6) == 0; !c.AllowMsgCounter && g.IntN(4) == 0 {
		c.Mirror = &jsapi.StreamSource{Name: "M"}
	}
	g.config = c
}

func (g *generator) body() []byte { return []byte(strings.Repeat("x", g.IntN(40))) }

func (g *generator) header(r *Replica) []byte {
	if g.config.AllowMsgCounter {
		return fmt.Appendf(nil, "NATS/1.0\r\nNats-Incr: %d\r\n\r\n", g.IntN(9)-3)
	}
	text := ""
	add := func(name string, value any) { text += fmt.Sprintf("%s: %v\r\n", name, value) }
	if g.IntN(3) == 0 {
		add(jsapi.HdrMsgID, g.IntN(6))
	}
	switch g.IntN(16) {
	case 0:
		add(jsapi.HdrExpectedLastSeq, r.Store.Last())
	case 1:
		add(jsapi.HdrExpectedSubjSeq, r.Store.LastOf([]byte("a")))
	case 2:
		add(jsapi.HdrExpectedLastMsgID, g.IntN(6))
	case 3:
		add(jsapi.HdrRollup, one(g, "sub", "sub", "all"))
	case 4, 5, 6:
		add(jsapi.HdrTTL, one(g, "1s", "5", "never"))
	case 7, 8:
		add(jsapi.HdrSchedule, one(g, "@every 2s", "*/3 * * * * *", "@at "+time.Unix(0, g.now).UTC().Add(time.Duration(g.IntN(5)-1)*time.Second).Format(time.RFC3339)))
		add(jsapi.HdrScheduleTarget, g.subject())
		if g.IntN(2) == 0 {
			add(jsapi.HdrScheduleSource, g.subject())
		}
		if g.IntN(2) == 0 {
			add(jsapi.HdrScheduleTTL, "2s")
		}
	case 9:
		add(jsapi.HdrScheduler, g.subject())
		add(jsapi.HdrScheduleNext, jsapi.ScheduleNextPurge)
	}
	if text == "" {
		return nil
	}
	return []byte("NATS/1.0\r\n" + text + "\r\n")
}

// copy returns messages from another stream, which were stored there some time ago.
func (g *generator) copy(r *Replica) []byte {
	source := "X"
	if g.config.Mirror != nil {
		source = ""
	}
	at := r.Machine.Copied(source)
	command := stream.BeginCopy(nil, g.now, source, at)
	for range 1 + g.IntN(3) {
		at.Seq += 1 + uint64(g.IntN(5)/4)
		command = stream.AddCopy(command, at.Seq, g.now-int64(g.IntN(8))*int64(time.Second), []byte(g.subject()), g.header(r), g.body())
	}
	return command
}

// part adds a command for a consumer.
func (g *generator) part(r *Replica, command []byte) []byte {
	name := one(g, "c0", "c1", "c2")
	c := r.Consumers.ByName[name]
	if c == nil || g.IntN(8) == 0 {
		config := &jsapi.ConsumerConfig{
			Name: name, Durable: name, FilterSubject: one(g, "", "a", "c.*"), AckPolicy: one(g, jsapi.AckExplicit, jsapi.AckExplicit, jsapi.AckAll, jsapi.AckNone),
			AckWait: time.Second, MaxDeliver: one(g, -1, 1, 2), MaxAckPending: 100, DeliverPolicy: one(g, jsapi.DeliverAll, jsapi.DeliverNew, jsapi.DeliverLast),
		}
		if c != nil {
			config.DeliverPolicy, config.AckPolicy = c.Saved.Config.DeliverPolicy, c.Saved.Config.AckPolicy
		}
		return AppendSet(command, name, &SavedConsumer{Created: time.Unix(0, g.now).UTC(), Config: config})
	}
	switch g.IntN(12) {
	case 0:
		return AppendDelete(command, name)
	case 1:
		return AppendState(command, name, consumer.AppendPause(nil, g.now+int64(g.IntN(3))*int64(time.Second)))
	case 2:
		return AppendState(command, name, consumer.AppendReset(nil, 1+g.Uint64N(r.Store.Last()+1)))
	}
	d := consumer.NewDispatch(g.config, c.Saved.Config, &c.State, r.Store, g.now)
	out := &client{}
	for range 2 {
		d.Pull(g.now, "r", &jsapi.PullRequest{Batch: 1 + g.IntN(6), NoWait: true}, out)
		d.Run(g.now, r.Store, out)
		for _, got := range *out {
			switch g.IntN(6) {
			case 0:
			case 1:
				d.Ack(g.now, got, jsapi.Ack{Kind: jsapi.AckAgain, Delay: time.Duration(g.IntN(3)) * time.Second}, out)
			case 2:
				d.Ack(g.now, got, jsapi.Ack{Kind: jsapi.AckTerm}, out)
			default:
				d.Ack(g.now, got, jsapi.Ack{Kind: jsapi.AckDone}, out)
			}
		}
		*out = nil
	}
	if body, ok := d.Report(nil); ok {
		return AppendState(command, name, body)
	}
	return command
}

// client receives the deliveries of a consumer.
type client []jsapi.Delivery

func (c *client) Deliver(_ string, _ uint64, d jsapi.Delivery, _ string) bool {
	*c = append(*c, d)
	return true
}
func (c *client) Status(string, consumer.Status) {}
func (c *client) Note(consumer.Event)            {}
func (c *client) MayDeliver() bool               { return true }
func (c *client) HeaderSize(uint64) int          { return 0 }
func (c *client) NewID() string                  { return "x" }
func (c *client) Listens(string) bool            { return true }
