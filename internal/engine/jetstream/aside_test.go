package jetstream_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/testkit/short"
)

// cloned returns two copies of the disk of a server with the stream S. The older one has one message, and the original
// has a second one, which is only in its journal.
func cloned(t *testing.T) (older, original *disk.Mem) {
	small := func(o *jetstream.Options) { o.Journal = smallJournal }
	w := start(t, disk.NewMem(), small)
	w.api("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
	w.call("s", "both")
	w.stop()
	older = w.fs.Kill()
	w = start(t, w.fs.Kill(), small)
	w.call("s", "only the original")
	original = w.fs.Kill()
	w.stop()
	return older, original
}

// withOlderClone starts a cluster that serves the older copy, and returns the disk of the original.
func withOlderClone(t *testing.T) (f *flock, original *disk.Mem) {
	older, original := cloned(t)
	f = &flock{t: t, servers: map[consensus.Node]*world{}, finds: true, journal: smallJournal}
	f.start(1, older)
	f.start(2, disk.NewMem())
	f.until("$JS.API.STREAM.NAMES", "", `"streams":["S"]`)
	return f, original
}

// servesOriginal expects S to be the original, and to work like any other stream.
func (f *flock) servesOriginal() {
	f.t.Helper()
	time.Sleep(2 * time.Second)
	f.until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"num_replicas":3`)
	f.becomes("S", 2, "S1", "S2", "S3")
	if list, _ := f.read(); !slices.Equal(list, []string{"both", "only the original"}) {
		f.t.Errorf("the stream has %q", list)
	}
}

// TestClonedServer: a server joins a cluster that knows an older copy of its stream. Its own copy is kept, whatever has
// happened to the other one, and is served once that is deleted.
func TestClonedServer(t *testing.T) {
	remove := func(f *flock) { f.until("$JS.API.STREAM.DELETE.S", "", `"success":true`) }
	scaleUp := func(f *flock) {
		f.until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"num_replicas":3`)
		f.becomes("S", 1, "S1", "S2", "S3")
	}
	restart := func(f *flock) { f.start(3, f.kill(3)) }
	for name, c := range map[string]struct{ before, after []func(*flock) }{
		"served":   {after: []func(*flock){restart, remove}},
		"scaled":   {after: []func(*flock){scaleUp, restart, remove}},
		"long ago": {before: []func(*flock){remove}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, original := withOlderClone(t)
				defer f.killAll()
				for _, step := range slices.Concat(c.before, []func(*flock){func(f *flock) { f.start(3, original) }}, c.after) {
					step(f)
					time.Sleep(3 * time.Second)
				}
				f.servesOriginal()
			})
		})
	}
}

// TestPowerFailsWhileACloneIsSetAside interrupts the power at every change to the disk.
func TestPowerFailsWhileACloneIsSetAside(t *testing.T) {
	t.Parallel()
	for at, reached := 1, true; reached && !t.Failed(); at += short.Stride() {
		synctest.Test(t, func(t *testing.T) {
			f, original := withOlderClone(t)
			defer f.killAll()
			f.withholdRoster(3)
			f.start(3, original)
			time.Sleep(time.Second) // until it has been invited
			crash := original.Changes() + at
			original.CrashAt(crash)
			f.withholdRoster(0)
			time.Sleep(time.Second)
			reached = original.Changes() >= crash
			f.start(3, f.kill(3))
			time.Sleep(3 * time.Second)
			f.until("$JS.API.STREAM.DELETE.S", "", `"success":true`)
			time.Sleep(100 * time.Millisecond)
			f.expect("$JS.API.STREAM.INFO.S", "", `"messages":2,`)
		})
	}
}

// TestClonesInTwoClusters: each copy has got replicas and messages of its own when the clusters meet. Both are kept.
func TestClonesInTwoClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		older, original := cloned(t)
		f := &flock{t: t, servers: map[consensus.Node]*world{}, finds: true, named: 2, island: map[consensus.Node]int{3: 1, 4: 1}}
		defer f.killAll()
		for i, fs := range []*disk.Mem{older, disk.NewMem(), original, disk.NewMem()} {
			f.start(consensus.Node(i+1), fs)
		}
		time.Sleep(5 * time.Second)
		for i, g := range []*flock{f.only(1, 2), f.only(3, 4)} {
			g.until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":2}`, `"num_replicas":2`)
			time.Sleep(5 * time.Second)
			g.expect("s", fmt.Sprint("cluster ", i), `"seq"`)
		}
		f.meet()
		f.becomesOne()
		var last []string
		for range 2 {
			time.Sleep(5 * time.Second)
			list, _ := f.read()
			last = append(last, list[len(list)-1])
			f.until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":4}`, `"num_replicas":4`)
			f.becomes("S", uint64(len(list)), "S1", "S2", "S3", "S4")
			f.until("$JS.API.STREAM.DELETE.S", "", `"success":true`)
		}
		if slices.Sort(last); !slices.Equal(last, []string{"cluster 0", "cluster 1"}) {
			t.Errorf("the streams end with %q", last)
		}
	})
}

// lastError remembers the last error that a server logs.
type lastError struct {
	slog.Handler
	text *atomic.Pointer[string]
}

func (lastError) Enabled(_ context.Context, l slog.Level) bool { return l == slog.LevelError }
func (h lastError) Handle(_ context.Context, r slog.Record) error {
	h.text.Store(&r.Message)
	return nil
}

// TestCloneIsReported: the log names the folder that has the messages.
func TestCloneIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, original := withOlderClone(t)
		defer f.killAll()
		var text atomic.Pointer[string]
		f.options = func(o *jetstream.Options) { o.Log = slog.New(lastError{slog.DiscardHandler, &text}) }
		f.start(3, original)
		time.Sleep(3 * time.Second)
		dirs, err := original.List("js/messages")
		if err != nil || len(dirs) != 1 || !stored(t, original, "only the original") {
			t.Fatalf("the server has the folders %v: %v", dirs, err)
		}
		if got := text.Load(); got == nil || !strings.Contains(*got, dirs[0].Name) {
			t.Errorf("the log does not name %s", dirs[0].Name)
		}
	})
}

// TestCommandsFreeTheSpace: a server that was away while a stream was deleted removes its files, like all others.
func TestCommandsFreeTheSpace(t *testing.T) {
	for name, command := range map[string]func(*flock){
		"delete": func(f *flock) { f.until("$JS.API.STREAM.DELETE.S", "", `"success":true`) },
		"account purge": func(f *flock) {
			if answer := f.decider().system("ACCOUNT.PURGE.A", ""); !strings.Contains(answer, `"initiated":true`) {
				f.t.Fatal(answer)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := three(t)
				f.until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
				f.expect("s", "message", `"seq":1`)
				time.Sleep(time.Second)
				fs := f.kill(3)
				time.Sleep(3 * time.Second)
				command(f)
				f.start(3, fs)
				time.Sleep(5 * time.Second)
				f.expect("$JS.API.STREAM.NAMES", "", `"total":0`)
				for self, w := range f.all() {
					if dirs, err := w.fs.List("js/messages"); len(dirs) > 0 {
						t.Errorf("server %d has the folders %v: %v", self, dirs, err)
					}
				}
			})
		})
	}
}
