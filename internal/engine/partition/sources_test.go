package partition_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit/short"
	"dunlin/internal/testkit/streamtest"
)

func TestMirrorsAndSources(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"O"}}`, nil) // before O exists
	w.API("STREAM.CREATE.O", `{"name":"O","subjects":["o.*"]}`, nil)
	for i := range 4 {
		w.Call(fmt.Sprint("o.", i), fmt.Sprint("m", i))
	}
	w.API("STREAM.CREATE.MT", `{"name":"MT","mirror":{"name":"O","opt_start_seq":2,"subject_transforms":[{"src":"o.*","dest":"t.{{wildcard(1)}}"}]}}`, nil)
	w.API("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"sources":[{"name":"O","filter_subject":"o.3"},{"name":"O","subject_transforms":[{"src":"o.1","dest":"one"},{"src":"o.2","dest":"o.2"}]}]}`, nil)
	wantMessages(w, "M", "1 o.0 m0", "2 o.1 m1", "3 o.2 m2", "4 o.3 m3")
	wantMessages(w, "MT", "2 t.1 m1", "3 t.2 m2", "4 t.3 m3")
	w.AwaitMessages("S", 3)
	info := w.StreamInfo("S")
	if len(info.Sources) != 2 || info.Sources[0].Seq != 4 || info.Sources[1].Seq != 3 || info.Sources[0].Lag != 0 || info.Sources[0].Error != nil {
		t.Errorf("sources are %s", text(info.Sources))
	}

	w.API("STREAM.UPDATE.M", `{"name":"M","subjects":["m"]}`, nil)
	w.Call("o.4", "only for the others")
	w.AwaitMessages("MT", 4)
	w.Call("m", "own")
	wantMessages(w, "M", "1 o.0 m0", "2 o.1 m1", "3 o.2 m2", "4 o.3 m3", "5 m own")
}

func text(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

// TestMirrorOfRemoteStream: a mirror that has never reached its origin does not claim that messages are missing there.
func TestMirrorOfRemoteStream(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"O","external":{"api":"$JS.far.API"}},"mirror_direct":true}`, nil)
	answer := w.Ask("$JS.API.DIRECT.GET.O", `{"seq":1}`)
	w.Until("an error", func() bool {
		e := w.StreamInfo("M").Mirror.Error
		return e != nil && strings.Contains(e.Description, "$JS.far.API")
	})
	select {
	case text := <-answer:
		t.Error(text)
	default:
	}
}

// TestRecreatedSource deletes a stream and creates another one with the same name.
func TestRecreatedSource(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.O", `{"name":"O","subjects":["o"]}`, nil)
	w.API("STREAM.CREATE.S", `{"name":"S","sources":[{"name":"O"}]}`, nil)
	w.Call("o", "a")
	w.Call("o", "b")
	w.AwaitMessages("S", 2)
	w.API("STREAM.DELETE.O", "", nil)
	w.API("STREAM.CREATE.O", `{"name":"O","subjects":["o"]}`, nil)
	w.Call("o", "c")
	wantMessages(w, "S", "1 o a Nats-Stream-Source: O 1 > > o", "2 o b Nats-Stream-Source: O 2 > > o", "3 o c Nats-Stream-Source: O 1 > > o")
}

// TestSourcingIntoAFullStream: a stream that was full copies the rest once there is space.
func TestSourcingIntoAFullStream(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.O", `{"name":"O","subjects":["o"],"retention":"workqueue"}`, nil)
	w.API("STREAM.CREATE.S", `{"name":"S","sources":[{"name":"O"}],"max_msgs":2,"discard":"new"}`, nil)
	for i := range 4 {
		w.Call("o", fmt.Sprint(i))
	}
	w.Until("an error", func() bool { s := w.StreamInfo("S").Sources[0]; return s.Error != nil && s.Seq == 2 })
	w.API("STREAM.PURGE.S", "", nil)
	wantMessages(w, "S", "3 o 2 Nats-Stream-Source: O 3 > > o", "4 o 3 Nats-Stream-Source: O 4 > > o")
	w.AwaitMessages("O", 0)
}

// TestFinishedJobsDoNotComeAgain cuts the power while a work queue copies jobs from another one, and workers complete
// them.
func TestFinishedJobsDoNotComeAgain(t *testing.T) {
	for seed := range short.Count(uint64(4)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 0))
			fs := disk.NewMem()
			w := streamtest.Start(t, fs)
			w.API("STREAM.CREATE.O", fmt.Sprintf(`{"name":"O","subjects":["o"],"retention":%q}`, []string{"limits", "workqueue"}[seed%2]), nil)
			w.API("STREAM.CREATE.Q", `{"name":"Q","retention":"workqueue","sources":[{"name":"O"}]}`, nil)
			w.API("CONSUMER.CREATE.Q.c", `{"stream_name":"Q","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":1000000000}}`, nil)
			jobs, confirmed := 0, map[string]bool{}
			done := map[string]bool{} // false if only published
			for range 3 {
				fs.CrashAt(fs.Changes() + 1 + r.IntN(60))
				for publishJob(w, &jobs, done) && doJob(w, done, confirmed, time.Second) {
				}
				w.Stop()
				fs = fs.Restart(r.Uint64())
				w = streamtest.Start(t, fs)
			}
			for job := range done {
				for !done[job] {
					if !doJob(w, done, confirmed, streamtest.Patience) {
						t.Fatalf("job %s is not done, and none is left: %v", job, done)
					}
				}
			}
			w.Stop()
		})
	}
}

// TestSourcesOfWorkQueue: mirrors and sources do not take any work away, whether they or the workers come first.
// Completed work stays until it is copied, or nobody copies it any more.
func TestSourcesOfWorkQueue(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.Q", `{"name":"Q","subjects":["q.*"],"retention":"workqueue"}`, nil)
	w.API("CONSUMER.CREATE.Q.a", `{"stream_name":"Q","config":{"durable_name":"a","name":"a","filter_subject":"q.a","ack_policy":"explicit"}}`, nil)
	w.Call("q.a", "1")
	w.API("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"Q"}}`, nil)
	w.API("STREAM.CREATE.S", `{"name":"S","sources":[{"name":"Q"}]}`, nil)
	w.AwaitMessages("M", 1)
	w.AwaitMessages("S", 1)
	w.API("CONSUMER.CREATE.Q.b", `{"stream_name":"Q","config":{"durable_name":"b","name":"b","filter_subject":"q.b","ack_policy":"explicit"}}`, nil)
	w.Call("q.b", "2")
	w.AwaitMessages("M", 2)
	w.AwaitMessages("S", 2)
	w.AwaitMessages("Q", 2)
	ackMessages(w, "Q", "a", 1)
	ackMessages(w, "Q", "b", 1)
	w.AwaitMessages("Q", 0)

	w.API("CONSUMER.CREATE.Q.slow", `{"stream_name":"Q","config":{"durable_name":"slow","name":"slow","sourcing":true,"ack_policy":"explicit"}}`, nil)
	w.Call("q.a", "3")
	w.Call("q.b", "4")
	ackMessages(w, "Q", "a", 1)
	w.AwaitMessages("Q", 2)
	w.API("CONSUMER.DELETE.Q.slow", "", nil)
	wantMessages(w, "Q", "4 q.b 4")
}

// TestMirrorDropsExpectations: conditions that a publisher has set for the original stream are not mirrored.
func TestMirrorDropsExpectations(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	defer w.Stop()
	w.API("STREAM.CREATE.O", `{"name":"O","subjects":["o"]}`, nil)
	w.API("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"O"}}`, nil)
	w.Publish("o", "Nats-Expected-Stream: O", "one")
	w.Publish("o", "Nats-Expected-Stream: O\r\nNote: Nats-Expected-Stream", "two")
	wantMessages(w, "M", "1 o one", "2 o two Note: Nats-Expected-Stream")
}

// wantMessages waits until a stream has as many messages as list, and compares them.
func wantMessages(w *streamtest.Server, name string, list ...string) {
	w.T.Helper()
	if got := w.AwaitMessages(name, uint64(len(list))); strings.Join(got, "\n") != strings.Join(list, "\n") {
		w.T.Errorf("%s has\n%s\nnot\n%s", name, strings.Join(got, "\n"), strings.Join(list, "\n"))
	}
}

// publishJob publishes the next job. It returns false if the disk has failed.
func publishJob(w *streamtest.Server, jobs *int, done map[string]bool) bool {
	*jobs++
	job := fmt.Sprint(*jobs)
	var ack jsapi.PubAckResponse
	if err := json.Unmarshal([]byte(w.Call("o", job)), &ack); err != nil || ack.Error != nil {
		return false
	}
	done[job] = false
	return true
}

// doJob gets a job and waits for a confirmation of its completion. Confirmed jobs must not be redelivered. It returns
// false if nothing arrives, because after a crash nobody responds.
func doJob(w *streamtest.Server, done, confirmed map[string]bool, wait time.Duration) bool {
	w.T.Helper()
	var reply, job string
	select {
	case got := <-w.Ask("$JS.API.CONSUMER.MSG.NEXT.Q.c", `{"expires":5000000000}`):
		reply, job, _ = strings.Cut(got, "\n")
	case <-time.After(wait):
	}
	if !strings.HasPrefix(reply, "$JS.ACK.") {
		return false
	}
	_, job, _ = strings.Cut(job, "\r\n\r\n")
	if confirmed[job] {
		w.T.Errorf("job %s comes again", job)
	}
	done[job] = true // uncertain: the crash may come before the confirmation
	select {
	case <-w.Ask(reply, "+ACK"):
		confirmed[job] = true
		return true
	case <-time.After(wait):
		return false
	}
}

// ackMessages pulls and acknowledges the next n messages of a consumer.
func ackMessages(w *streamtest.Server, stream, consumer string, n int) {
	w.T.Helper()
	answers := w.Ask("$JS.API.CONSUMER.MSG.NEXT."+stream+"."+consumer, fmt.Sprintf(`{"batch":%d}`, n))
	for range n {
		to, _, _ := strings.Cut(<-answers, "\n")
		w.Call(to, "+ACK")
	}
}

// TestMirrorOutlivesItsOrigin: it answers direct gets with what it has, also after a restart.
func TestMirrorOutlivesItsOrigin(t *testing.T) {
	w := streamtest.Start(t, disk.NewMem())
	w.API("STREAM.CREATE.O", `{"name":"O","subjects":["o"],"allow_direct":true}`, nil)
	w.API("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"O"}}`, nil)
	w.Call("o", "kept")
	w.AwaitMessages("M", 1)
	w.API("STREAM.DELETE.O", "", nil)
	for range 2 {
		if answer := w.Call("$JS.API.DIRECT.GET.O", `{"seq":1}`); !strings.HasSuffix(answer, "kept") {
			t.Error(answer)
		}
		w = w.Kill()
	}
	w.Stop()
}
