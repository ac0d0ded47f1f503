package partition_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/streamtest"
)

// slowJournal makes each sync of the journal take this long. In a synctest bubble, a command is then committed only
// when all other goroutines are blocked.
func slowJournal(delay time.Duration) func(*jetstream.Options) {
	return func(o *jetstream.Options) { o.FS = delayedDisk{o.FS, delay} }
}

type delayedDisk struct {
	disk.FS
	delay time.Duration
}

type delayedFile struct {
	disk.File
	delay time.Duration
}

func (d delayedDisk) file(name string, open func(string) (disk.File, error)) (disk.File, error) {
	f, err := open(name)
	if err != nil || !strings.Contains(name, "journal") {
		return f, err
	}
	return delayedFile{f, d.delay}, nil
}

func (d delayedDisk) Open(name string) (disk.File, error) { return d.file(name, d.FS.Open) }

func (d delayedDisk) Create(name string) (disk.File, error) { return d.file(name, d.FS.Create) }

func (f delayedFile) Sync() error {
	time.Sleep(f.delay)
	return f.File.Sync()
}

// TestPublishersAreServedDuringAPurge stores messages while others are removed. Messages that arrive after the start of
// the purge stay, and the response contains the number of all removed ones.
func TestPublishersAreServedDuringAPurge(t *testing.T) {
	for _, storage := range []string{"file", "memory"} {
		t.Run(storage, func(t *testing.T) { // in memory, a purge may end before a publisher has a response
			synctest.Test(t, func(t *testing.T) {
				w := streamtest.Start(t, disk.NewMem(), slowJournal(time.Millisecond)) // the purge cannot outrun the publisher
				defer w.Stop()
				w.API("STREAM.CREATE.S", fmt.Sprintf(`{"name":"S","subjects":["s.>"],"storage":%q}`, storage), nil)
				w.API("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","filter_subject":"s.a","ack_policy":"explicit"}}`, nil)
				fillStream(w, 2000)
				answers, stored := w.Ask("$JS.API.STREAM.PURGE.S", `{"filter":"s.a"}`), uint64(0)
				var answer jsapi.PurgeResponse
				for !answer.Success {
					w.Publish("s.a", "", "new")
					stored++
					select {
					case text := <-answers:
						if err := json.Unmarshal([]byte(strings.TrimSpace(text)), &answer); err != nil || !answer.Success {
							t.Fatal(text, err)
						}
					default:
					}
				}
				st := streamState(w)
				left := st.Subjects["s.a"]
				if storage == "file" && left < 2 || left+answer.Purged != 1000+stored || st.Subjects["s.b"] != 1000 {
					t.Errorf("%d were purged and %d published meanwhile, and there are %v", answer.Purged, stored, st.Subjects)
				}
				var c jsapi.ConsumerResponse
				if w.API("CONSUMER.INFO.S.c", "", &c); c.NumPending != left {
					t.Errorf("the consumer waits for %d messages of %d", c.NumPending, left)
				}
			})
		})
	}
}

func TestPurgesInSteps(t *testing.T) {
	for request, want := range map[string]string{
		`{"filter":"s.*"}`:              "200, map[]",
		`{"keep":5}`:                    "195, map[s.a:2 s.b:3]",
		`{"filter":"s.a","keep":7}`:     "93, map[s.a:7 s.b:100]",
		`{"filter":"s.*","keep":7}`:     "193, map[s.a:3 s.b:4]",
		`{"seq":101}`:                   "100, map[s.a:50 s.b:50]",
		`{"filter":"s.b","seq":101}`:    "50, map[s.a:100 s.b:50]",
		`{"keep":18446744073709551615}`: "0, map[s.a:100 s.b:100]",
		`{"seq":1000}`:                  "200, map[]",
	} {
		w := streamtest.Start(t, disk.NewMem())
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
		fillStream(w, 200)
		var answer jsapi.PurgeResponse
		w.API("STREAM.PURGE.S", request, &answer)
		if got := fmt.Sprintf("%d, %v", answer.Purged, streamState(w).Subjects); got != want {
			t.Errorf("%s: %s, want %s", request, got, want)
		}
		w.Stop()
	}
}

// TestACrashDuringAPurge cuts the power at any moment. Messages whose removal was confirmed do not return. Otherwise,
// the oldest may already be gone. The next purge removes the rest.
func TestACrashDuringAPurge(t *testing.T) {
	for seed := range uint64(12) {
		r, fs := rand.New(rand.NewPCG(seed, 0)), disk.NewMem()
		w := streamtest.Start(t, fs)
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
		fillStream(w, 60)
		fs.CrashAt(fs.Changes() + 1 + r.IntN(60))
		_, text, _ := strings.Cut(<-w.Ask("$JS.API.STREAM.PURGE.S", `{"filter":"s.a"}`), "\n")
		w.Stop()
		w = streamtest.Start(t, fs.Restart(r.Uint64()))
		st := streamState(w)
		if left := st.Subjects["s.a"]; strings.Contains(text, `"success":true`) && left > 0 || st.Subjects["s.b"] != 30 {
			t.Errorf("seed %d: after the answer %s, there are %v", seed, text, st.Subjects)
		}
		for seq := uint64(59); seq > 59-2*st.Subjects["s.a"]; seq -= 2 {
			w.API("STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq), nil)
		}
		w.API("STREAM.PURGE.S", `{"filter":"s.a"}`, nil)
		if st := streamState(w); st.Subjects["s.a"] != 0 || st.Subjects["s.b"] != 30 {
			t.Errorf("seed %d: after another purge, there are %v", seed, st.Subjects)
		}
		w.Stop()
	}
}

// TestAShorterMaxAge sets a max_age that all messages of a stream exceed. When the client gets the response, they are
// gone, and the configuration has the new value, even after a crash during the update.
func TestAShorterMaxAge(t *testing.T) {
	const config = `{"name":"S","subjects":["s.>"],"max_age":100000000,"duplicate_window":100000000}`
	for seed := range short.Count(uint64(12)) {
		r, fs := rand.New(rand.NewPCG(seed, 0)), disk.NewMem()
		w := streamtest.Start(t, fs)
		w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`, nil)
		fillStream(w, 60)
		old := streamState(w).LastTime
		for !streamState(w).LastTime.After(old.Add(1e8)) {
			w.Publish("s.c", "", "")
		}
		if seed > 0 {
			fs.CrashAt(fs.Changes() + 1 + r.IntN(60))
		}
		_, text, _ := strings.Cut(<-w.Ask("$JS.API.STREAM.UPDATE.S", config), "\n")
		var answer jsapi.StreamInfoResponse
		if err := json.Unmarshal([]byte(text), &answer); err != nil {
			t.Fatal(err)
		}
		if answer.StreamInfo != nil && answer.State.FirstSeq <= 60 {
			t.Errorf("seed %d: the answer has old messages: %s", seed, text)
		}
		w.Stop()
		w = streamtest.Start(t, fs.Restart(r.Uint64()))
		var info jsapi.StreamInfoResponse
		w.API("STREAM.INFO.S", "", &info)
		if updated := info.Config.MaxAge == 1e8; updated != (info.State.FirstSeq > 60) || answer.StreamInfo != nil && !updated {
			t.Errorf("seed %d: after the answer %s, max_age is %v, and the first message %d", seed, text, info.Config.MaxAge, info.State.FirstSeq)
		}
		w.Stop()
	}
}

// streamState returns the state of S, with the number of messages on each subject.
func streamState(w *streamtest.Server) jsapi.StreamState {
	w.T.Helper()
	var info jsapi.StreamInfoResponse
	w.API("STREAM.INFO.S", `{"subjects_filter":">"}`, &info)
	return info.State
}

// fillStream publishes messages to s.a and s.b in turn. In tests, each command removes only two messages, so a purge needs
// many commands.
func fillStream(w *streamtest.Server, n int) {
	w.T.Helper()
	for i := range n {
		if answer := w.Publish([]string{"s.a", "s.b"}[i%2], "", fmt.Sprint(i)); !strings.Contains(answer, `"seq"`) {
			w.T.Fatal(answer)
		}
	}
}
