package jetstream_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/short"
)

// until repeats check until it returns true.
func (w *world) until(what string, check func() bool) {
	w.t.Helper()
	if !testkit.Within(patience, check) {
		w.t.Fatalf("%s: not after %v", what, patience)
	}
}

func (w *world) info(name string) *jsapi.StreamInfoResponse {
	w.t.Helper()
	var info jsapi.StreamInfoResponse
	if err := json.Unmarshal([]byte(w.call("$JS.API.STREAM.INFO."+name, "")), &info); err != nil || info.Error != nil {
		w.t.Fatalf("info of %s: %v, %v", name, err, info.Error)
	}
	return &info
}

// holds waits until a stream has this many messages, and lists them.
func (w *world) holds(name string, n uint64) (list []string) {
	w.t.Helper()
	var info *jsapi.StreamInfoResponse
	w.until(fmt.Sprintf("%s has %d messages", name, n), func() bool { info = w.info(name); return info.State.Msgs == n })
	for seq := info.State.FirstSeq; seq <= info.State.LastSeq && seq > 0; seq++ {
		var m jsapi.MsgGetResponse
		if answer := w.call("$JS.API.STREAM.MSG.GET."+name, fmt.Sprintf(`{"seq":%d}`, seq)); json.Unmarshal([]byte(answer), &m) != nil || m.Error != nil {
			continue
		}
		header := strings.ReplaceAll(strings.TrimSpace(strings.TrimPrefix(string(m.Message.Header), "NATS/1.0\r\n")), "\r\n", "|")
		if at := strings.Index(header, jsapi.HdrStreamSource); at >= 0 {
			header = header[:strings.LastIndexByte(header, ' ')] // without the identity
		}
		list = append(list, strings.TrimSpace(fmt.Sprintf("%d %s %s %s", m.Message.Seq, m.Message.Subject, m.Message.Data, header)))
	}
	return list
}

func (w *world) wants(name string, list ...string) {
	w.t.Helper()
	if got := w.holds(name, uint64(len(list))); strings.Join(got, "\n") != strings.Join(list, "\n") {
		w.t.Errorf("%s has\n%s\nnot\n%s", name, strings.Join(got, "\n"), strings.Join(list, "\n"))
	}
}

func TestCopies(t *testing.T) {
	w := start(t, disk.NewMem())
	defer w.stop()
	w.api("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"O"}}`, nil) // before O exists
	w.api("STREAM.CREATE.O", `{"name":"O","subjects":["o.*"]}`, nil)
	for i := range 4 {
		w.call(fmt.Sprint("o.", i), fmt.Sprint("m", i))
	}
	w.api("STREAM.CREATE.MT", `{"name":"MT","mirror":{"name":"O","opt_start_seq":2,"subject_transforms":[{"src":"o.*","dest":"t.{{wildcard(1)}}"}]}}`, nil)
	w.api("STREAM.CREATE.S", `{"name":"S","subjects":["s"],"sources":[{"name":"O","filter_subject":"o.3"},{"name":"O","subject_transforms":[{"src":"o.1","dest":"one"},{"src":"o.2","dest":"o.2"}]}]}`, nil)
	w.wants("M", "1 o.0 m0", "2 o.1 m1", "3 o.2 m2", "4 o.3 m3")
	w.wants("MT", "2 t.1 m1", "3 t.2 m2", "4 t.3 m3")
	w.holds("S", 3)
	info := w.info("S")
	if len(info.Sources) != 2 || info.Sources[0].Seq != 4 || info.Sources[1].Seq != 3 || info.Sources[0].Lag != 0 || info.Sources[0].Error != nil {
		t.Errorf("sources are %s", text(info.Sources))
	}

	w.api("STREAM.UPDATE.M", `{"name":"M","subjects":["m"]}`, nil)
	w.call("o.4", "only for the others")
	w.holds("MT", 4)
	w.call("m", "own")
	w.wants("M", "1 o.0 m0", "2 o.1 m1", "3 o.2 m2", "4 o.3 m3", "5 m own")
}

func text(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

// TestMirrorOfElsewhere: a mirror responds to direct gets for a stream that is not on this server.
func TestMirrorOfElsewhere(t *testing.T) {
	w := start(t, disk.NewMem())
	defer w.stop()
	w.api("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"O","external":{"api":"$JS.far.API"}},"mirror_direct":true}`, nil)
	if answer := w.call("$JS.API.DIRECT.GET.O", `{"seq":1}`); !strings.Contains(answer, "404") {
		t.Error(answer)
	}
	w.until("an error", func() bool {
		e := w.info("M").Mirror.Error
		return e != nil && strings.Contains(e.Description, "$JS.far.API")
	})
}

// TestRecreatedSource deletes a stream and creates another one with the same name.
func TestRecreatedSource(t *testing.T) {
	w := start(t, disk.NewMem())
	defer w.stop()
	w.api("STREAM.CREATE.O", `{"name":"O","subjects":["o"]}`, nil)
	w.api("STREAM.CREATE.S", `{"name":"S","sources":[{"name":"O"}]}`, nil)
	w.call("o", "a")
	w.call("o", "b")
	w.holds("S", 2)
	w.api("STREAM.DELETE.O", "", nil)
	w.api("STREAM.CREATE.O", `{"name":"O","subjects":["o"]}`, nil)
	w.call("o", "c")
	w.wants("S", "1 o a Nats-Stream-Source: O 1 > > o", "2 o b Nats-Stream-Source: O 2 > > o", "3 o c Nats-Stream-Source: O 1 > > o")
}

// TestFullCopy: a stream that was full copies the rest once there is space.
func TestFullCopy(t *testing.T) {
	w := start(t, disk.NewMem())
	defer w.stop()
	w.api("STREAM.CREATE.O", `{"name":"O","subjects":["o"],"retention":"workqueue"}`, nil)
	w.api("STREAM.CREATE.S", `{"name":"S","sources":[{"name":"O"}],"max_msgs":2,"discard":"new"}`, nil)
	for i := range 4 {
		w.call("o", fmt.Sprint(i))
	}
	w.until("an error", func() bool { s := w.info("S").Sources[0]; return s.Error != nil && s.Seq == 2 })
	w.api("STREAM.PURGE.S", "", nil)
	w.wants("S", "3 o 2 Nats-Stream-Source: O 3 > > o", "4 o 3 Nats-Stream-Source: O 4 > > o")
	w.holds("O", 0)
}

// TestFinishedJobsDoNotComeAgain cuts the power while a work queue copies jobs from another one, and workers complete
// them.
func TestFinishedJobsDoNotComeAgain(t *testing.T) {
	for seed := range short.Count(uint64(4)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 0))
			fs := disk.NewMem()
			w := start(t, fs)
			w.api("STREAM.CREATE.O", fmt.Sprintf(`{"name":"O","subjects":["o"],"retention":%q}`, []string{"limits", "workqueue"}[seed%2]), nil)
			w.api("STREAM.CREATE.Q", `{"name":"Q","retention":"workqueue","sources":[{"name":"O"}]}`, nil)
			w.api("CONSUMER.CREATE.Q.c", `{"stream_name":"Q","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":1000000000}}`, nil)
			jobs, confirmed := 0, map[string]bool{}
			done := map[string]bool{} // false if only published
			for range 3 {
				fs.CrashAt(fs.Changes() + 1 + r.IntN(60))
				for w.publishJob(&jobs, done) && w.doJob(done, confirmed, time.Second) {
				}
				w.stop()
				fs = fs.Restart(r.Uint64())
				w = start(t, fs)
			}
			for job := range done {
				for !done[job] {
					if !w.doJob(done, confirmed, patience) {
						t.Fatalf("job %s is not done, and none is left: %v", job, done)
					}
				}
			}
			w.stop()
		})
	}
}

// publishJob returns false if the disk has failed.
func (w *world) publishJob(jobs *int, done map[string]bool) bool {
	*jobs++
	job := fmt.Sprint(*jobs)
	var ack jsapi.PubAckResponse
	if err := json.Unmarshal([]byte(w.call("o", job)), &ack); err != nil || ack.Error != nil {
		return false
	}
	done[job] = false
	return true
}

// doJob gets a job and waits for a confirmation of its completion. Confirmed jobs must not be redelivered. It returns
// false if nothing arrives, because after a crash nobody responds.
func (w *world) doJob(done, confirmed map[string]bool, wait time.Duration) bool {
	w.t.Helper()
	var reply, job string
	select {
	case got := <-w.ask("$JS.API.CONSUMER.MSG.NEXT.Q.c", `{"expires":5000000000}`):
		reply, job, _ = strings.Cut(got, "\n")
	case <-time.After(wait):
	}
	if !strings.HasPrefix(reply, "$JS.ACK.") {
		return false
	}
	_, job, _ = strings.Cut(job, "\r\n\r\n")
	if confirmed[job] {
		w.t.Errorf("job %s comes again", job)
	}
	done[job] = true // uncertain: the crash may come before the confirmation
	select {
	case <-w.ask(reply, "+ACK"):
		confirmed[job] = true
		return true
	case <-time.After(wait):
		return false
	}
}

// work makes a consumer acknowledge the next n messages.
func (w *world) work(stream, consumer string, n int) {
	w.t.Helper()
	answers := w.ask("$JS.API.CONSUMER.MSG.NEXT."+stream+"."+consumer, fmt.Sprintf(`{"batch":%d}`, n))
	for range n {
		to, _, _ := strings.Cut(<-answers, "\n")
		w.call(to, "+ACK")
	}
}

// TestCopiesOfWorkQueue: mirrors and sources do not take any work away, whether they or the workers come first.
// Completed work stays until it is copied, or nobody copies it any more.
func TestCopiesOfWorkQueue(t *testing.T) {
	w := start(t, disk.NewMem())
	defer w.stop()
	w.api("STREAM.CREATE.Q", `{"name":"Q","subjects":["q.*"],"retention":"workqueue"}`, nil)
	w.api("CONSUMER.CREATE.Q.a", `{"stream_name":"Q","config":{"durable_name":"a","name":"a","filter_subject":"q.a","ack_policy":"explicit"}}`, nil)
	w.call("q.a", "1")
	w.api("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"Q"}}`, nil)
	w.api("STREAM.CREATE.S", `{"name":"S","sources":[{"name":"Q"}]}`, nil)
	w.holds("M", 1)
	w.holds("S", 1)
	w.api("CONSUMER.CREATE.Q.b", `{"stream_name":"Q","config":{"durable_name":"b","name":"b","filter_subject":"q.b","ack_policy":"explicit"}}`, nil)
	w.call("q.b", "2")
	w.holds("M", 2)
	w.holds("S", 2)
	w.holds("Q", 2)
	w.work("Q", "a", 1)
	w.work("Q", "b", 1)
	w.holds("Q", 0)

	w.api("CONSUMER.CREATE.Q.slow", `{"stream_name":"Q","config":{"durable_name":"slow","name":"slow","sourcing":true,"ack_policy":"explicit"}}`, nil)
	w.call("q.a", "3")
	w.call("q.b", "4")
	w.work("Q", "a", 1)
	w.holds("Q", 2)
	w.api("CONSUMER.DELETE.Q.slow", "", nil)
	w.wants("Q", "4 q.b 4")
}

// TestMirrorDropsExpectations: conditions that a publisher has set for the original stream are not mirrored.
func TestMirrorDropsExpectations(t *testing.T) {
	w := start(t, disk.NewMem())
	defer w.stop()
	w.api("STREAM.CREATE.O", `{"name":"O","subjects":["o"]}`, nil)
	w.api("STREAM.CREATE.M", `{"name":"M","mirror":{"name":"O"}}`, nil)
	w.publish("o", "Nats-Expected-Stream: O", "one")
	w.publish("o", "Nats-Expected-Stream: O\r\nNote: Nats-Expected-Stream", "two")
	w.wants("M", "1 o one", "2 o two Note: Nats-Expected-Stream")
}
