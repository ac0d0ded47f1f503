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
	"dunlin/internal/testkit/streamtest"
)

// cloned returns two copies of the disk of a server with the stream S. The older one has one message, and the original
// has a second one, which is only in its journal.
func cloned(t *testing.T) (older, original *disk.Mem) {
	small := func(o *jetstream.Options) { o.Journal = streamtest.SmallJournal }
	w := streamtest.Start(t, disk.NewMem(), small)
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
	w.Call("s", "both")
	w.Stop()
	older = w.FS.Kill()
	w = streamtest.Start(t, w.FS.Kill(), small)
	w.Call("s", "only the original")
	original = w.FS.Kill()
	w.Stop()
	return older, original
}

// withOlderClone starts a cluster that serves the older copy, and returns the disk of the original.
func withOlderClone(t *testing.T) (f *streamtest.Cluster, original *disk.Mem) {
	older, original := cloned(t)
	f = &streamtest.Cluster{T: t, Discover: true, Journal: streamtest.SmallJournal}
	f.Start(1, older)
	f.Start(2, disk.NewMem())
	f.Until("$JS.API.STREAM.NAMES", "", `"streams":["S"]`)
	return f, original
}

// TestClonedServer: a server joins a cluster that knows an older copy of its stream. Its own copy is kept, whatever has
// happened to the other one, and is served once that is deleted.
func TestClonedServer(t *testing.T) {
	remove := func(f *streamtest.Cluster) { f.Until("$JS.API.STREAM.DELETE.S", "", `"success":true`) }
	scaleUp := func(f *streamtest.Cluster) {
		f.Until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"num_replicas":3`)
		f.AwaitReplicas("S", 1, "S1", "S2", "S3")
	}
	restart := func(f *streamtest.Cluster) { f.Start(3, f.Kill(3)) }
	for name, c := range map[string]struct{ before, after []func(*streamtest.Cluster) }{
		"served":   {after: []func(*streamtest.Cluster){restart, remove}},
		"scaled":   {after: []func(*streamtest.Cluster){scaleUp, restart, remove}},
		"long ago": {before: []func(*streamtest.Cluster){remove}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, original := withOlderClone(t)
				defer f.KillAll()
				for _, step := range slices.Concat(c.before, []func(*streamtest.Cluster){func(f *streamtest.Cluster) { f.Start(3, original) }}, c.after) {
					step(f)
					time.Sleep(3 * time.Second)
				}
				checkServesOriginal(f)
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
			defer f.KillAll()
			f.WithholdMetadata(3)
			f.Start(3, original)
			time.Sleep(time.Second) // until it has been invited
			crash := original.Changes() + at
			original.CrashAt(crash)
			f.WithholdMetadata(0)
			time.Sleep(time.Second)
			reached = original.Changes() >= crash
			f.Start(3, f.Kill(3))
			time.Sleep(3 * time.Second)
			f.Until("$JS.API.STREAM.DELETE.S", "", `"success":true`)
			time.Sleep(100 * time.Millisecond)
			f.Expect("$JS.API.STREAM.INFO.S", "", `"messages":2,`)
		})
	}
}

// TestClonesInTwoClusters: each copy has got replicas and messages of its own when the clusters meet. Both are kept.
func TestClonesInTwoClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		older, original := cloned(t)
		f := &streamtest.Cluster{T: t, Discover: true, Configured: 2, Island: map[consensus.Node]int{3: 1, 4: 1}}
		defer f.KillAll()
		for i, fs := range []*disk.Mem{older, disk.NewMem(), original, disk.NewMem()} {
			f.Start(consensus.Node(i+1), fs)
		}
		time.Sleep(5 * time.Second)
		for i, g := range []*streamtest.Cluster{f.Subset(1, 2), f.Subset(3, 4)} {
			g.Until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":2}`, `"num_replicas":2`)
			time.Sleep(5 * time.Second)
			g.Expect("s", fmt.Sprint("cluster ", i), `"seq"`)
		}
		f.JoinIslands()
		f.AwaitMerge()
		var last []string
		for range 2 {
			time.Sleep(5 * time.Second)
			list, _ := f.Messages()
			last = append(last, list[len(list)-1])
			f.Until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":4}`, `"num_replicas":4`)
			f.AwaitReplicas("S", uint64(len(list)), "S1", "S2", "S3", "S4")
			f.Until("$JS.API.STREAM.DELETE.S", "", `"success":true`)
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

// TestCloneIsReported: the log names the directory that has the messages.
func TestCloneIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, original := withOlderClone(t)
		defer f.KillAll()
		var text atomic.Pointer[string]
		f.Options = func(o *jetstream.Options) { o.Log = slog.New(lastError{slog.DiscardHandler, &text}) }
		f.Start(3, original)
		time.Sleep(3 * time.Second)
		dirs, err := original.List("js/messages")
		if err != nil || len(dirs) != 1 || !streamtest.MessagesContain(t, original, "only the original") {
			t.Fatalf("the server has the directories %v: %v", dirs, err)
		}
		if got := text.Load(); got == nil || !strings.Contains(*got, dirs[0].Name) {
			t.Errorf("the log does not name %s", dirs[0].Name)
		}
	})
}

// TestCommandsFreeTheSpace: a server that was away while a stream was deleted removes its files, like all others.
func TestCommandsFreeTheSpace(t *testing.T) {
	for name, command := range map[string]func(*streamtest.Cluster){
		"delete": func(f *streamtest.Cluster) { f.Until("$JS.API.STREAM.DELETE.S", "", `"success":true`) },
		"account purge": func(f *streamtest.Cluster) {
			if answer := f.MetaLeader().SystemRequest("ACCOUNT.PURGE.A", ""); !strings.Contains(answer, `"initiated":true`) {
				f.T.Fatal(answer)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := streamtest.NewCluster(t)
				f.Until("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"did_create":true`)
				f.Expect("s", "message", `"seq":1`)
				time.Sleep(time.Second)
				fs := f.Kill(3)
				time.Sleep(3 * time.Second)
				command(f)
				f.Start(3, fs)
				time.Sleep(5 * time.Second)
				f.Expect("$JS.API.STREAM.NAMES", "", `"total":0`)
				for self, w := range f.All() {
					if dirs, err := w.FS.List("js/messages"); len(dirs) > 0 {
						t.Errorf("server %d has the directories %v: %v", self, dirs, err)
					}
				}
			})
		})
	}
}

// checkServesOriginal expects S to be the original, and to work like any other stream.
func checkServesOriginal(f *streamtest.Cluster) {
	f.T.Helper()
	time.Sleep(2 * time.Second)
	f.Until("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"num_replicas":3}`, `"num_replicas":3`)
	f.AwaitReplicas("S", 2, "S1", "S2", "S3")
	if list, _ := f.Messages(); !slices.Equal(list, []string{"both", "only the original"}) {
		f.T.Errorf("the stream has %q", list)
	}
}
