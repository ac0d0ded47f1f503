package jetstream_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/vault"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// TestCheck checks an intact directory, encrypted or not, and finds a changed byte in it.
func TestCheck(t *testing.T) {
	for _, keys := range []vault.Keys{{}, {Now: "secret"}} {
		fs := disk.NewMem()
		w := streamtest.Start(t, fs, func(o *jetstream.Options) { o.Keys = keys })
		for _, name := range []string{"ONE", "TWO"} {
			w.API("STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":["%s"]}`, name, name), nil)
			for range 500 {
				w.Publish(name, "A: b", strings.Repeat("x", 1000))
			}
			w.API("STREAM.MSG.DELETE."+name, `{"seq":7}`, nil)
		}
		w.Stop()
		check := func() *jetstream.Checked {
			t.Helper()
			before := fs.Changes()
			read := int64(0)
			found, err := jetstream.Check(context.Background(), fs, "js", keys, false, func(n, _ int64) { read = n })
			if err != nil {
				t.Fatal(err)
			}
			if read != found.Bytes || read < 200_000 {
				t.Errorf("%d bytes were read, and the last progress says %d", found.Bytes, read)
			}
			if fs.Changes() != before {
				t.Errorf("the directory was changed")
			}
			return found
		}
		found := check()
		if found.Damaged() || len(found.Streams) != 2 || found.Streams[1].Name != "TWO" || found.Streams[1].Messages+found.Streams[1].Changes < 499 {
			t.Fatalf("an intact directory: %+v", found)
		}
		damageSegment(t, fs, found.Streams[1].ID)
		found = check()
		if !found.Damaged() || len(found.Streams[0].Damage) != 0 || len(found.Streams[1].Damage) != 1 || !strings.Contains(found.Streams[1].Damage[0], ".seg is damaged") {
			t.Errorf("a changed byte: %+v", found)
		}
	}
}

// TestRepair: a stream with a damaged message continues without it, and with its consumer. The report lists the
// message.
func TestRepair(t *testing.T) {
	for _, keys := range []vault.Keys{{}, {Now: "secret"}} {
		fs := disk.NewMem()
		run := func() *streamtest.Server {
			return streamtest.Start(t, fs, func(o *jetstream.Options) { o.Keys = keys })
		}
		w := run()
		w.API("STREAM.CREATE.ONE", `{"name":"ONE","subjects":["ONE"],"retention":"workqueue"}`, nil)
		w.API("CONSUMER.DURABLE.CREATE.ONE.c", `{"stream_name":"ONE","config":{"durable_name":"c","ack_policy":"explicit"}}`, nil)
		for range 500 {
			w.Publish("ONE", "A: b", strings.Repeat("x", 1000))
		}
		w.API("STREAM.MSG.DELETE.ONE", `{"seq":7}`, nil) // causes a checkpoint
		w.Stop()
		check := func(repair bool) jetstream.CheckedStream {
			t.Helper()
			found, err := jetstream.Check(t.Context(), fs, "js", keys, repair, func(int64, int64) {})
			if err != nil || len(found.Streams) != 1 || len(found.Journal) > 0 {
				t.Fatalf("%+v, %v", found, err)
			}
			return found.Streams[0]
		}
		one := check(true)
		if len(one.Damage)+len(one.Repaired)+len(one.Aside) > 0 {
			t.Fatalf("a whole stream: %+v", one)
		}
		damageSegment(t, fs, one.ID)
		if one = check(false); len(one.Damage) != 1 || len(one.Repaired) > 0 {
			t.Errorf("before: %+v", one)
		}
		one = check(true)
		if len(one.Damage) > 0 || len(one.Repaired) != 1 || len(one.Aside) != 1 || !strings.HasSuffix(one.Aside[0], ".seg.damaged") || one.Messages != 498 {
			t.Errorf("repaired: %+v", one)
		}
		if one = check(true); len(one.Damage)+len(one.Repaired) > 0 || len(one.Aside) != 1 {
			t.Errorf("afterwards: %+v", one)
		}
		w = run()
		w.Publish("ONE", "", "new")
		if s := w.StreamInfo("ONE").State; s.Msgs != 499 || s.LastSeq != 501 || s.NumDeleted != 2 {
			t.Errorf("after a start: %+v", s)
		}
		var c jsapi.ConsumerResponse
		if w.API("CONSUMER.INFO.ONE.c", "", &c); c.NumPending != 499 {
			t.Errorf("its consumer: %+v", c)
		}
		w.Stop()
	}
}

// TestRepairJournal: a stream continues although the journal lacks some of its messages. The segments of a large stream
// contain them.
func TestRepairJournal(t *testing.T) {
	for _, c := range []struct {
		size  int
		want  string
		count int
	}{
		{0, "0 of their messages were found in segments, others may be lost. 49 later messages have new sequences", 99},
		{10_000, "1 of their messages were found in segments, 0 are lost", 100},
	} {
		t.Run(fmt.Sprint(c.size), func(t *testing.T) { repairJournal(t, c.size, c.want, c.count) })
	}
}

func repairJournal(t *testing.T, size int, want string, count int) {
	fs := disk.NewMem()
	w := streamtest.Start(t, fs)
	w.API("STREAM.CREATE.ONE", `{"name":"ONE","subjects":["ONE"]}`, nil)
	for n := range 100 {
		w.Publish("ONE", "", fmt.Sprintf("message %03d%s", n, strings.Repeat(" ", size)))
	}
	w.Stop()
	streamtest.EachFile(t, fs, "js/journal", func(file string, content []byte) {
		at := strings.Index(string(content), "message 050")
		if at < 0 {
			return
		}
		f, err := fs.Open(file)
		if err == nil {
			_, err = f.WriteAt([]byte("?"), int64(at))
		}
		if err != nil {
			t.Fatal(err)
		}
		f.Close()
	})
	check := func(repair bool) jetstream.CheckedStream {
		t.Helper()
		found, err := jetstream.Check(t.Context(), fs, "js", vault.Keys{}, repair, func(int64, int64) {})
		if err != nil || len(found.Streams) != 1 || len(found.Journal)+len(found.Unused) == 0 || found.Damaged() == repair {
			t.Fatalf("%+v, %v", found, err)
		}
		return found.Streams[0]
	}
	if one := check(false); len(one.Damage) != 1 || !strings.Contains(one.Damage[0], "are lost") {
		t.Errorf("before: %+v", one)
	}
	if one := check(true); len(one.Damage) > 0 || len(one.Repaired) != 1 || one.Messages != uint64(count) || !strings.Contains(one.Repaired[0], want) {
		t.Errorf("repaired: %+v", one)
	}
	w = streamtest.Start(t, fs)
	defer w.Stop()
	w.Publish("ONE", "", "new")
	list := w.AwaitMessages("ONE", uint64(count+1))
	if !strings.Contains(list[49], "message 049") || !strings.Contains(list[count-1], fmt.Sprintf("%d ONE message 099", count)) || !strings.Contains(list[count], "new") {
		t.Errorf("the stream has %.50q", list)
	}
}

// damageSegment changes a byte in the second segment of a stream, because the first one may just have been replaced.
func damageSegment(t *testing.T, fs disk.FS, id string) {
	t.Helper()
	f, err := fs.Open("js/messages/" + id + "/0000000000000002.seg")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("?"), 20_000); err != nil {
		t.Fatal(err)
	}
}
