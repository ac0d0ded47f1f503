package partition_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/stream"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
	"dunlin/internal/testkit/streamtest"
)

// trap is a subscriber that panics.
type trap struct{}

func (trap) Deliver([]wire.Msg, *sublist.Sub, *sublist.Batch) int { panic("trapped") }

// mined is a disk on which creating a segment panics while armed is set: a command that needs one panics at every replay.
type mined struct {
	disk.FS
	armed *atomic.Bool
}

// poison is large enough to be written to a segment at once.
var poison = strings.Repeat("x", 300<<10)

func (d mined) Create(name string) (disk.File, error) {
	if d.armed.Load() && strings.Contains(name, "messages") {
		panic("mined")
	}
	return d.FS.Create(name)
}

func (d mined) install(o *jetstream.Options) {
	o.Tasks.ExpectPanics()
	d.FS = o.FS
	o.FS = d
}

func wantStopped(t *testing.T, s *streamtest.Server, stopped bool) {
	t.Helper()
	synctest.Wait()
	if fault := s.Engine.Health("A", "S", ""); (fault != nil) != stopped || stopped && !strings.Contains(fault.Error, "internal error") {
		t.Fatalf("health reports %+v", fault)
	}
}

func publishFrom(s *streamtest.Server, m wire.Msg) {
	pub := broker.New(s.Account, 1)
	pub.MayControl = true
	pub.Publish(&m, pub.Lookup(m.Subject), false)
	pub.FlushAll()
}

// corrupt stores a message that is in no command, and panics.
func corrupt(p *partition.Partition) {
	p.Corrupt(stream.AddMessage(stream.Begin(nil, stream.KindAppend, time.Now().UnixNano()), []byte("s"), nil, []byte("half")))
	panic("half done")
}

func TestPanicStopsOneReplicaUntilItIsReopened(t *testing.T) {
	type cause func(*testing.T, *streamtest.Server, *partition.Partition)
	request := func(subject, body string) cause {
		return func(_ *testing.T, s *streamtest.Server, _ *partition.Partition) {
			publishFrom(s, wire.Msg{Subject: []byte(subject), Reply: []byte("trap"), Body: []byte(body)})
		}
	}
	for name, c := range map[string]struct {
		stored uint64
		cause  cause
	}{
		"acknowledgement": {2, request("s", "stored")},
		"two batches": {3, func(t *testing.T, s *streamtest.Server, p *partition.Partition) {
			s.DelaySyncs(10 * time.Millisecond)
			for range 2 {
				request("s", "stored")(t, s, p)
				synctest.Wait()
			}
			time.Sleep(100 * time.Millisecond)
		}},
		"delivery":   {1, request("$JS.API.CONSUMER.MSG.NEXT.S.c", "1")},
		"direct get": {1, request("$JS.API.DIRECT.GET.S.s", "")},
		"API call":   {1, request("$JS.API.STREAM.INFO.S", "")},
		"inbox": {1, func(_ *testing.T, s *streamtest.Server, _ *partition.Partition) {
			publishFrom(s, wire.Msg{Subject: []byte("s"), Header: 100})
		}},
		"waiting call": {1, func(t *testing.T, _ *streamtest.Server, p *partition.Partition) {
			var refusal *jsapi.Error
			if p.Ask(func() { corrupt(p) }, func(why *jsapi.Error) { refusal = why }); refusal == nil {
				t.Error("the call was not refused")
			}
		}},
		"result of a command": {1, func(t *testing.T, _ *streamtest.Server, p *partition.Partition) {
			refused := make(chan struct{})
			p.Ask(func() {
				_ = p.Propose(stream.KindNow, func(r stream.Result) {
					if r.Err == nil {
						corrupt(p)
					}
					close(refused)
				})
			}, nil)
			<-refused
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := streamtest.Start(t, disk.NewMem())
				defer s.Stop()
				s.Tasks.ExpectPanics()
				s.Account.Subscribe(sublist.NewSub(trap{}, []byte("trap"), nil, nil))
				s.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"allow_direct":true}`, nil)
				s.API("STREAM.CREATE.other", `{"name":"other"}`, nil)
				s.API("CONSUMER.DURABLE.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
				s.Call("s", "first")
				synctest.Wait()
				p := s.Engine.Partition("A", "S")
				c.cause(t, s, p)
				wantStopped(t, s, true)
				if got := s.Call("s", "refused"); !strings.Contains(got, "internal error") {
					t.Errorf("the stopped stream responds %s", got)
				}
				if got := s.Call("other", ""); !strings.Contains(got, `"seq":1`) {
					t.Errorf("another stream responds %s", got)
				}
				time.Sleep(time.Second)
				wantStopped(t, s, false)
				if got := s.StreamInfo("S").State.Msgs; got != c.stored || p.HeldBytes() != 0 {
					t.Errorf("%d messages, want %d; %d bytes are held", got, c.stored, p.HeldBytes())
				}
				if got := s.Call("$JS.API.CONSUMER.MSG.NEXT.S.c", "1"); !strings.HasSuffix(got, "first") {
					t.Errorf("the consumer delivers %q", got)
				}
				if got := s.Call("s", "next"); strings.Contains(got, "error") {
					t.Errorf("the reopened stream responds %s", got)
				}
			})
		})
	}
}

func TestStateAfterAPanicIsNotSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := streamtest.Start(t, disk.NewMem())
		s.Tasks.ExpectPanics()
		s.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		s.Call("s", "first")
		p := s.Engine.Partition("A", "S")
		p.Ask(func() { corrupt(p) }, func(*jsapi.Error) {})
		p.Checkpoint(func() {})
		_ = p.Close() // otherwise this writes a last checkpoint
		s.Stop()
		s = streamtest.Start(t, s.FS)
		defer s.Stop()
		if got := s.StreamInfo("S").State.Msgs; got != 1 {
			t.Errorf("%d messages, want 1", got)
		}
	})
}

// Reopening would empty it.
func TestStreamInMemoryStaysStoppedAfterAPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := streamtest.Start(t, disk.NewMem())
		defer s.Stop()
		s.Tasks.ExpectPanics()
		s.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"storage":"memory"}`, nil)
		p := s.Engine.Partition("A", "S")
		p.Ask(func() { corrupt(p) }, func(*jsapi.Error) {})
		time.Sleep(time.Hour)
		wantStopped(t, s, true)
		s.API("STREAM.DELETE.S", "", nil)
	})
}

func TestCommandThatAlwaysPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := mined{armed: new(atomic.Bool)}
		s := streamtest.Start(t, disk.NewMem(), d.install)
		s.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		s.API("STREAM.CREATE.other", `{"name":"other","storage":"memory"}`, nil)
		d.armed.Store(true)
		s.Call("s", poison)
		wantStopped(t, s, true)
		s.Stop()
		s = streamtest.Start(t, s.FS, d.install)
		defer s.Stop()
		wantStopped(t, s, true)
		time.Sleep(time.Hour)
		if n := s.Tasks.Panics()["stream"]; n < 10 || n > 25 {
			t.Errorf("%d attempts in an hour", n)
		}
		if got := s.Call("other", ""); !strings.Contains(got, `"seq":1`) {
			t.Errorf("another stream responds %s", got)
		}
		d.armed.Store(false)
		time.Sleep(5 * time.Minute)
		wantStopped(t, s, false)
		if got := s.StreamInfo("S").State.Msgs; got != 1 {
			t.Errorf("%d messages, want the one in the log", got)
		}
	})
}

func TestCheckpointThatAlwaysPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := mined{armed: new(atomic.Bool)}
		s := streamtest.Start(t, disk.NewMem(), d.install)
		defer s.Stop()
		s.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		d.armed.Store(true)
		s.Call("s", "small")
		time.Sleep(10 * time.Minute)
		d.armed.Store(false)
		time.Sleep(5 * time.Minute)
		if got, n := s.StreamInfo("S").State.Msgs, s.Tasks.Panics()["stream"]; got != 1 || n == 0 || n > 10 {
			t.Errorf("%d messages after %d panics", got, n)
		}
	})
}

func TestOtherReplicasContinueAfterAPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := mined{armed: new(atomic.Bool)}
		f := streamtest.NewCluster(t, func(c *streamtest.Cluster) {
			c.Options = func(o *jetstream.Options) {
				if o.Server == "S1" {
					d.install(o)
				}
			}
		})
		f.Expect("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
		makeLeader(f, 1)
		d.armed.Store(true)
		first := f.All()[1]
		first.Ask("s", poison)
		first.Until("there is a panic", func() bool { return first.Tasks.Panics()["stream"] > 0 })
		wantStopped(t, first, true) // later, it is online from each reopening until the command arrives again
		time.Sleep(3 * time.Second)
		f.Expect("s", "meanwhile", `"seq":2`)
		time.Sleep(10 * time.Minute)
		if n := f.All()[1].Tasks.Panics()["stream"]; n > 15 {
			t.Errorf("%d panics in ten minutes", n)
		}
		d.armed.Store(false)
		time.Sleep(5 * time.Minute)
		wantStopped(t, f.All()[1], false)
		f.AwaitReplicas("S", 2, "S1", "S2", "S3")
	})
}
