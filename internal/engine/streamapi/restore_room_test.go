package streamapi_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/archive"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/streamtest"
)

// archiveOf returns an archive without a state.
func archiveOf(t *testing.T, consumers []archive.Consumer, messages ...stream.Message) string {
	var out bytes.Buffer
	w := archive.NewWriter(&out, time.Now())
	for i := range consumers {
		if err := w.Consumer(&consumers[i]); err != nil {
			t.Fatal(err)
		}
	}
	for i := range messages {
		messages[i].Time = time.Now().UnixNano()
		if err := w.Messages(archive.AppendMessage(nil, &messages[i])); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// startLimited starts a server with a max_payload of 1 MiB, whose account may have 10 MiB in memory and one consumer.
func startLimited(t *testing.T) *streamtest.Server {
	w := streamtest.Start(t, disk.NewMem(), func(o *jetstream.Options) { o.Limits.Payload = 1 << 20 })
	limits := streamtest.Unlimited
	limits.MaxMemory, limits.MaxConsumers = 10<<20, 1
	if err := w.Engine.Enable(w.Account, &limits); err != nil {
		t.Fatal(err)
	}
	return w
}

const inMemory = `{"name":"S","storage":"memory"}`

// large returns n messages of max_payload bytes.
func large(n uint64) (list []stream.Message) {
	body := make([]byte, 1<<20)
	for i := range n {
		list = append(list, stream.Message{Seq: i + 1, Subject: []byte("S"), Body: body})
	}
	return list
}

func TestRestoreBeyondLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startLimited(t)
		defer w.Stop()
		var leaps []stream.Message
		for i := range uint64(2000) {
			leaps = append(leaps, stream.Message{Seq: i<<32 + 1, Subject: []byte("S")})
		}
		named := func(name string) archive.Consumer {
			return archive.Consumer{Name: name, Config: &jsapi.ConsumerConfig{Durable: name}}
		}
		for says, content := range map[string]string{
			"raise max_payload":           archiveOf(t, nil, stream.Message{Seq: 1, Subject: []byte("S"), Body: make([]byte, 2<<20)}),
			"limits exceeded for account": archiveOf(t, nil, large(12)...),
			"gaps of billions":            archiveOf(t, nil, leaps...),
			"failed: a sequence is out":   archiveOf(t, nil, stream.Message{Seq: 1<<64 - 1, Subject: []byte("S")}),
			"maximum consumers limit":     archiveOf(t, []archive.Consumer{named("c"), named("d")}),
		} {
			if answer := restoreArchive(w, inMemory, content); !strings.Contains(answer, says) {
				t.Errorf("%.300s, want %q", answer, says)
			}
			checkNothingLeft(w)
		}
		if answer := restoreArchive(w, inMemory, archiveOf(t, nil, large(9)...)); !strings.Contains(answer, `"messages":9,`) {
			t.Errorf("failed restores still take room: %s", answer)
		}
	})
}

// TestRestoresShareTheAccountsRoom: each of the archives would fit alone.
func TestRestoresShareTheAccountsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startLimited(t)
		defer w.Stop()
		begin := func(i int) string {
			return w.Call(fmt.Sprint("$JS.API.STREAM.RESTORE.R", i), fmt.Sprintf(`{"config":{"name":"R%d","storage":"memory"},"state":{}}`, i))
		}
		var first jsapi.RestoreResponse
		if err := jsapi.Decode([]byte(begin(0)), &first, false); err != nil {
			t.Fatal(err)
		}
		w.Call(first.DeliverSubject, archiveOf(t, nil, large(8)...))
		synctest.Wait()
		if answer := restoreArchive(w, inMemory, archiveOf(t, nil, large(8)...)); !strings.Contains(answer, "limits exceeded for account") {
			t.Errorf("the second restore: %s", answer)
		}
		for i := 1; i <= 8; i++ {
			if answer := begin(i); strings.Contains(answer, "already restoring 8 streams of the account") != (i == 8) {
				t.Errorf("beside %d others: %s", i, answer)
			}
		}
		if answer := w.Call(first.DeliverSubject, ""); !strings.Contains(answer, `"messages":8,`) {
			t.Errorf("the first restore: %s", answer)
		}
	})
}

func TestRestoreEscapesSubjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startLimited(t)
		defer w.Stop()
		longID := []byte("NATS/1.0\r\nNats-Msg-Id: " + strings.Repeat("i", 70_000) + "\r\n\r\n")
		restoreArchive(w, `{"name":"S"}`, archiveOf(t, nil,
			stream.Message{Seq: 1, Subject: []byte("s\r\nSECOND LINE")}, stream.Message{Seq: 2}, stream.Message{Seq: 3, Subject: []byte("S"), Header: longID}))
		for i, want := range []string{"s%0D%0ASECOND%20LINE", "%00", "S"} {
			var got jsapi.MsgGetResponse
			if w.API("STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, i+1), &got); got.Message.Subject != want {
				t.Errorf("message %d has the subject %q, want %q", i+1, got.Message.Subject, want)
			}
		}
		for i := range 20 { // enough to rebuild the table of ids
			if answer := w.Publish("S", fmt.Sprint("Nats-Msg-Id: ", i), "x"); answer != fmt.Sprintf(`{"stream":"S","seq":%d}`, 4+i) {
				t.Fatal(answer)
			}
		}
	})
}

func TestRestoreShortensWhatEscapesMakeTooLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startLimited(t)
		defer w.Stop()
		content := archiveOf(t, nil, stream.Message{Seq: 1, Subject: bytes.Repeat([]byte(" "), 30_000)}, stream.Message{Seq: 2, Subject: []byte("S")})
		if answer := restoreArchive(w, inMemory, content); !strings.Contains(answer, `"messages":2,`) {
			t.Errorf("%.300s", answer)
		}
	})
}

// TestPositionsAtTheEndOfSequences: a consumer that a client or an archive puts there has nothing left to deliver.
func TestPositionsAtTheEndOfSequences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startLimited(t)
		defer w.Stop()
		c := archive.Consumer{Name: "c", Config: &jsapi.ConsumerConfig{Durable: "c"}}
		c.Delivered.Stream, c.Floor.Stream = 1<<64-1, 1<<64-1
		restoreArchive(w, inMemory, archiveOf(t, []archive.Consumer{c}, stream.Message{Seq: 1, Subject: []byte("S")}))
		var info jsapi.ConsumerResponse
		if w.API("CONSUMER.INFO.S.c", "", &info); info.NumPending != 0 || info.Delivered.Stream > stream.LastSeqMax {
			t.Errorf("%+v", info.ConsumerInfo)
		}
	})
}
