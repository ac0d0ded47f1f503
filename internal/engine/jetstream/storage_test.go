package jetstream_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/catalog"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// If a stream could not be created, it must not replace one that was created later after a restart.
func TestCreateAfterAFailure(t *testing.T) {
	fs := disk.NewMem()
	w := streamtest.Start(t, fs)
	fs.Script(func(op disk.Op, name string) error {
		if strings.Contains(name, "messages") {
			return syscall.ENOSPC
		}
		return nil
	})
	for range 3 {
		if answer := w.Call("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`); !strings.Contains(answer, `"error"`) {
			t.Fatal(answer)
		}
	}
	fs.Script(nil)
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
	if answer := w.Call("s", "x"); strings.Contains(answer, "error") {
		t.Fatal(answer)
	}
	for range 5 {
		w.Stop()
		fs = fs.Restart(1)
		w = streamtest.Start(t, fs)
		var info jsapi.StreamInfoResponse
		w.API("STREAM.INFO.S", "", &info)
		if info.State.Msgs != 1 {
			t.Fatalf("%d messages after a restart", info.State.Msgs)
		}
	}
	w.Stop()
}

// A stream that has stopped because of an error does not keep the others from accepting messages, and has all of its
// own after a restart.
func TestAStoppedStreamHoldsNoSpace(t *testing.T) {
	fs := disk.NewMem()
	w := streamtest.Start(t, fs)
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
	w.API("STREAM.CREATE.T", `{"name":"T","subjects":["t"],"max_msgs":100}`, nil)
	body, big, acked := strings.Repeat("x", 10_000), strings.Repeat("x", 1<<20), 0
	for ; acked < 50; acked++ {
		if answer := w.Call("s", body); strings.Contains(answer, "error") {
			t.Fatal(answer)
		}
	}
	dir := catalog.MessagesDir("js", w.Engine.Partition("A", "S").ID)
	var stopped atomic.Bool
	fs.Script(func(op disk.Op, name string) error {
		reopens := op == disk.OpOpen && name == dir
		if reopens || !stopped.Load() && op == disk.OpWrite && strings.Contains(name, "messages") {
			return errors.New("input/output error")
		}
		return nil
	})
	for !strings.Contains(w.Call("$JS.API.STREAM.INFO.S", ""), "error") {
		w.Ask("s", body)
	}
	stopped.Store(true)
	for range 200 {
		if answer := w.Call("s", body); !strings.Contains(answer, "offline") {
			t.Fatalf("a message for a stopped stream: %s", answer)
		}
	}
	for _, answer := range []<-chan string{w.Ask("s", big), w.Ask("s", big), w.Ask("s", big)} { // more than may wait
		if text := <-answer; !strings.Contains(text, "offline") {
			t.Errorf("messages for a stopped stream: %s", text)
		}
	}
	for range 3 {
		for range 1000 {
			if answer := w.Call("t", body); strings.Contains(answer, "error") {
				t.Fatal(answer)
			}
		}
		w.Stop()
		fs = fs.Restart(1)
		w = streamtest.Start(t, fs)
		var info jsapi.StreamInfoResponse
		w.API("STREAM.INFO.S", "", &info)
		if info.State.Msgs < uint64(acked) || info.State.Msgs != info.State.LastSeq {
			t.Fatalf("%d messages up to %d, and at least %d were acknowledged", info.State.Msgs, info.State.LastSeq, acked)
		}
		for range 100 {
			if answer := w.Call("s", body); strings.Contains(answer, "error") {
				t.Fatal(answer)
			}
		}
		acked = int(info.State.Msgs) + 100
	}
	w.Stop()
}

// An update that is interrupted by a crash applies either completely or not at all.
func TestACrashDuringAnUpdate(t *testing.T) {
	for change, done := 1, false; !done; change++ {
		fs := disk.NewMem()
		w := streamtest.Start(t, fs)
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"max_msgs":5}`, nil)
		fs.CrashAt(fs.Changes() + change)
		answer := w.Ask("$JS.API.STREAM.UPDATE.S", `{"name":"S","subjects":["s"],"max_msgs":2}`)
		select {
		case text := <-answer:
			done = !strings.Contains(text, `"error"`)
		case <-time.After(streamtest.Patience):
			t.Fatal("no answer")
		}
		w.Stop()
		w = streamtest.Start(t, fs.Restart(uint64(change)))
		for range 7 {
			w.Call("s", "x")
		}
		var info jsapi.StreamInfoResponse
		w.API("STREAM.INFO.S", "", &info)
		if want := uint64(info.Config.MaxMsgs); info.State.Msgs != want || done && want != 2 {
			t.Errorf("a crash at change %d: %d messages, and %d are allowed", change, info.State.Msgs, want)
		}
		w.Stop()
	}
}

// If an account temporarily may not have streams, it finds them again later. In the meantime, they do not block the
// journal.
func TestAnAccountWithoutStreamsForATime(t *testing.T) {
	fs := disk.NewMem()
	w := streamtest.Start(t, fs)
	other, limits := account.New("B"), streamtest.Unlimited
	if err := w.Engine.Enable(other, &limits); err != nil {
		t.Fatal(err)
	}
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
	b := streamtest.Server{T: t, FS: fs, Engine: w.Engine, Account: other, Client: local.New(other, w.Tasks, "", 2)}
	b.API("STREAM.CREATE.T", `{"name":"T","subjects":["t"],"max_msgs":10}`, nil)
	acked, body := 0, strings.Repeat("x", 10_000)
	for round := range 6 {
		for range 30 {
			if answer := w.Call("s", body); strings.Contains(answer, "error") {
				t.Fatal(answer)
			}
			acked++
		}
		if err := w.Engine.Enable(w.Account, nil); err != nil {
			t.Fatal(err)
		}
		if round == 0 {
			for range 1000 {
				if answer := b.Call("t", body); strings.Contains(answer, "error") {
					t.Fatal(answer)
				}
			}
		}
		if err := w.Engine.Enable(w.Account, &limits); err != nil {
			t.Fatal(err)
		}
		var info jsapi.StreamInfoResponse
		w.API("STREAM.INFO.S", "", &info)
		if int(info.State.Msgs) != acked {
			t.Fatalf("%d messages, and %d were acknowledged", info.State.Msgs, acked)
		}
	}
	b.Client.Close()
	w.Stop()
}

// If the last part of a state file is damaged, that is not the result of a crash: its content is no longer available
// anywhere else.
func TestADamagedStateIsNotTakenForACrash(t *testing.T) {
	for _, removed := range []bool{false, true} {
		fs := disk.NewMem()
		w := streamtest.Start(t, fs)
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		dirs, err := fs.List("js/messages")
		if err != nil || len(dirs) != 1 {
			t.Fatal(dirs, err)
		}
		w.API("STREAM.CREATE.T", `{"name":"T","subjects":["t"],"max_msgs":10}`, nil)
		body, limits := strings.Repeat("x", 10_000), streamtest.Unlimited
		publish := func(subject string, n int) {
			for range n {
				if answer := w.Call(subject, body); strings.Contains(answer, "error") {
					t.Fatal(answer)
				}
			}
		}
		for range 2 {
			publish("s", 50)
			for _, l := range []*jsapi.AccountLimits{nil, &limits} { // each change causes a checkpoint of S
				if err := w.Engine.Enable(w.Account, l); err != nil {
					t.Fatal(err)
				}
			}
		}
		publish("t", 1500) // the journal reuses its files
		w.Stop()
		fs = fs.Restart(1)
		damageState(t, fs, "js/messages/"+dirs[0].Name, removed)
		for range 2 {
			w = streamtest.Start(t, fs)
			if answer := w.Call("$JS.API.STREAM.INFO.S", ""); !strings.Contains(answer, "damaged") || strings.Contains(answer, "js/") {
				t.Errorf("a damaged stream (file removed: %v): %s", removed, answer)
			}
			publish("t", 1)
			w.Stop()
			fs = fs.Restart(1)
		}
	}
}

func damageState(t *testing.T, fs *disk.Mem, dir string, remove bool) {
	t.Helper()
	list, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range list {
		if name := dir + "/" + e.Name; !strings.HasSuffix(name, ".state") {
			continue
		} else if remove {
			err = errors.Join(fs.Remove(name), fs.SyncDir(dir))
		} else if f, openErr := fs.Open(name); openErr == nil {
			_, err = f.WriteAt([]byte("damage"), e.Size-10)
			err = errors.Join(err, f.Sync(), f.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A stream whose log accepts nothing tries again at intervals, not constantly.
func TestNoSpaceForTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.NewMem()
		w := streamtest.Start(t, fs, func(o *jetstream.Options) { o.Journal.Reserve = 64 << 10 })
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"max_age":3600000000000}`, nil)
		w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
		w.Call("s", "x")
		fs.SetSpace(1 << 30)
		free, _ := fs.Free("")
		fs.SetSpace(1<<30 - free)
		for !strings.Contains(w.Call("$JS.API.CONSUMER.PAUSE.S.c", `{}`), "error") { // it uses the reserve
		}
		time.Sleep(2 * time.Hour) // this would take for ever if something was constantly busy
		fs.SetSpace(-1)
		time.Sleep(time.Minute)
		var info jsapi.StreamInfoResponse
		if w.API("STREAM.INFO.S", "", &info); info.State.Msgs > 0 {
			t.Error("the message has not expired")
		}
		w.Stop()
	})
}

// If messages were removed while a stream was idle, its consumers must count their pending messages again.
func TestPendingAfterIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := streamtest.Start(t, disk.NewMem())
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"]}`, nil)
		for range 10 {
			w.Call("s", "x")
		}
		w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
		for seq := 2; seq < 10; seq += 2 {
			for i := range 2 {
				w.API("STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d,"no_erase":true}`, seq+i), nil)
			}
			var info jsapi.ConsumerResponse
			if w.API("CONSUMER.INFO.S.c", "", &info); info.NumPending != uint64(10-seq) {
				t.Errorf("%d messages are pending, and %d are there", info.NumPending, 10-seq)
			}
			time.Sleep(5 * time.Minute)
		}
		w.Stop()
	})
}

// Messages that expire one by one do not need a sync each.
func TestMessagesExpireTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.NewMem()
		w := streamtest.Start(t, fs)
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"max_age":20000000000}`, nil)
		for range 1000 {
			w.Call("s", "x")
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(5 * time.Second) // and nobody publishes any more
		before := fs.Changes()
		time.Sleep(20 * time.Second)
		if n := fs.Changes() - before; n > 500 {
			t.Errorf("the disk was changed %d times", n)
		}
		var info jsapi.StreamInfoResponse
		if w.API("STREAM.INFO.S", "", &info); info.State.Msgs > 0 {
			t.Errorf("%d messages are left", info.State.Msgs)
		}
		w.Stop()
	})
}

// A journal that cannot be synced accepts nothing more. Publishers get an error, but stored messages can be read, also
// by consumers. The next start finds everything that was acknowledged.
func TestReadingWithoutAJournal(t *testing.T) {
	fs := disk.NewMem()
	w := streamtest.Start(t, fs)
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"max_age":3600000000000}`, nil)
	w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
	for range 3 {
		if answer := w.Call("s", "x"); strings.Contains(answer, "error") {
			t.Fatal(answer)
		}
	}
	fs.Script(func(op disk.Op, name string) error {
		if op == disk.OpSync && strings.HasSuffix(name, ".journal") {
			return errors.New("input/output error")
		}
		return nil
	})
	for range 3 {
		for _, c := range [][2]string{{"s", "x"}, {"$JS.API.STREAM.PURGE.S", ""}, {"$JS.API.CONSUMER.DELETE.S.c", ""}, {"$JS.API.STREAM.CREATE.T", `{"name":"T"}`}} {
			if answer := w.Call(c[0], c[1]); !strings.Contains(answer, "a single server must then be restarted") {
				t.Errorf("%s: %s", c[0], answer)
			}
		}
		var m jsapi.MsgGetResponse
		if w.API("STREAM.MSG.GET.S", `{"seq":3}`, &m); string(m.Message.Data) != "x" {
			t.Errorf("the message is %+v", m.Message)
		}
		w.Pull(1)
	}
	w.Stop()
	w = streamtest.Start(t, fs.Restart(1))
	defer w.Stop()
	var info jsapi.StreamInfoResponse
	if w.API("STREAM.INFO.S", "", &info); info.State.Msgs < 3 {
		t.Errorf("%d messages after a restart", info.State.Msgs)
	}
	if answer := w.Call("s", "x"); strings.Contains(answer, "error") {
		t.Error(answer)
	}
}

// If an account has no streams at a start, its existing streams are set aside and found again later. A damaged one does
// not keep the server from starting.
func TestStreamsOfAnAccountThatIsNotThere(t *testing.T) {
	fs := disk.NewMem()
	var dir string
	for round := range 5 {
		w := streamtest.Start(t, fs) // with only account A
		if round%2 == 0 {
			other, limits := account.New("B"), streamtest.Unlimited
			if err := w.Engine.Enable(other, &limits); err != nil {
				t.Fatal(err)
			}
			b := streamtest.Server{T: t, FS: fs, Engine: w.Engine, Account: other, Client: local.New(other, w.Tasks, "", 2)}
			if round == 0 {
				b.API("STREAM.CREATE.T", `{"name":"T","subjects":["t"]}`, nil)
				dirs, err := fs.List("js/messages")
				if err != nil || len(dirs) != 1 {
					t.Fatal(dirs, err)
				}
				dir = "js/messages/" + dirs[0].Name
			}
			answer := b.Call("t", "x")
			if want := fmt.Sprintf(`"seq":%d}`, 1+round/2); round < 4 && !strings.Contains(answer, want) || round == 4 && !strings.Contains(answer, "damaged") {
				t.Errorf("round %d: %s", round, answer)
			}
			b.Client.Close()
		}
		w.Stop()
		fs = fs.Restart(1)
		if round == 2 {
			damageState(t, fs, dir, false)
			if err := errors.Join(fs.Remove(dir+"/0000000000000001.seg"), fs.SyncDir(dir)); err != nil {
				t.Fatal(err)
			}
		}
	}
}
