package streamtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/task"
	"dunlin/internal/core/account"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
	"dunlin/internal/testkit"
)

// Server is an engine on a disk that can crash, with a client of its account.
type Server struct {
	T       testing.TB
	Fs      *disk.Mem
	Tasks   *task.Group
	Engine  *jetstream.Engine
	Account *account.Account
	Client  *local.Client

	LastID atomic.Int64
}

var Unlimited = jsapi.AccountLimits{
	MaxMemory: -1, MaxStorage: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1, MemoryMaxStreamBytes: -1, StorageMaxStreamBytes: -1,
}

func Start(t testing.TB, fs *disk.Mem, change ...func(*jetstream.Options)) *Server {
	t.Helper()
	w := &Server{T: t, Fs: fs, Tasks: task.NewGroup("test"), Account: account.New("A")}
	o := jetstream.Options{
		FS: fs, Dir: "js", Tasks: w.Tasks, Log: slog.New(slog.DiscardHandler), Server: "S", Strict: true,
		BufferedBytes: 1 << 20, BufferedMsgs: 1000, SegmentBytes: 64 << 10, RemoveMsgs: 2, Journal: journal.Options{FileSize: 1 << 20, Total: 8 << 20, Long: 4 << 20, Batch: 64 << 10, Part: 16 << 10},
	}
	for _, f := range change {
		f(&o)
	}
	var err error
	w.Engine, err = jetstream.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	limits := Unlimited
	if err := w.Engine.Enable(w.Account, &limits); err != nil {
		t.Fatal(err)
	}
	if err := w.Engine.Settle(); err != nil {
		t.Fatal(err)
	}
	w.Client = local.New(w.Account, w.Tasks, "", 1)
	return w
}

const Patience = 10 * time.Second

// Member publishes message n of an atomic batch. The last one commits it. The response is sent to the channel.
func (w *Server) Member(subject, id string, n int, last bool, body string) <-chan string {
	c := make(chan string, 10)
	reply := fmt.Sprint("_INBOX.", w.LastID.Add(1))
	w.Client.Subscribe(reply, "", func(m *local.Msg) { c <- string(m.Payload) })
	header := fmt.Sprintf("NATS/1.0\r\nNats-Batch-Id: %s\r\nNats-Batch-Sequence: %d\r\n", id, n)
	if last {
		header += "Nats-Batch-Commit: 1\r\n"
	}
	if !w.Client.Request(subject, reply, []byte(header+"\r\n"), []byte(body)) {
		w.T.Fatal("the client takes no more")
	}
	return c
}

// Together publishes a batch of n messages, and returns the last response.
func (w *Server) Together(subject, id string, n int) string {
	for i := range n - 1 {
		w.Member(subject, id, i+1, false, fmt.Sprintf("%s %d/%d", id, i+1, n))
	}
	return <-w.Member(subject, id, n, true, fmt.Sprintf("%s %d/%d", id, n, n))
}

// Confirms acknowledges a message, and waits for the confirmation or the failure of the disk.
func (w *Server) Confirms(reply string) bool {
	done := w.Ask(reply, "+ACK")
	for {
		select {
		case <-done:
			return true
		case answer := <-w.Ask("$JS.API.STREAM.PURGE.S", `{"seq":1}`): // removes nothing, but needs the disk
			if strings.Contains(answer, `"error"`) {
				return false
			}
		}
	}
}

func (w *Server) Crash(r *rand.Rand) *Server {
	if r.IntN(2) == 0 {
		return w.Kill()
	}
	fs := w.Fs.Restart(r.Uint64())
	w.Stop()
	return Start(w.T, fs)
}

// Something makes a random call, which may be refused.
func (w *Server) Something(r *rand.Rand, settings func() string) {
	subject := []string{"a", "b", "c"}[r.IntN(3)]
	switch n := r.IntN(20); {
	case n < 10:
		header := ""
		if r.IntN(3) == 0 {
			header = fmt.Sprintf("Nats-Msg-Id: %d", r.IntN(5))
		} else if r.IntN(8) == 0 {
			header = "Nats-Rollup: sub"
		}
		w.Publish("s."+subject, header, fmt.Sprint(r.IntN(100)))
	case n < 13:
		w.Call("$JS.API.CONSUMER.CREATE.S."+subject, fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,"filter_subject":"s.%s","ack_policy":"explicit"}}`, subject, subject))
	case n == 13:
		w.Call("$JS.API.CONSUMER.CREATE.S.passing", fmt.Sprintf(`{"stream_name":"S","config":{"name":"passing","filter_subject":"s.%s","ack_policy":"none","mem_storage":true}}`, subject))
	case n == 14:
		w.Call("$JS.API.CONSUMER.DELETE.S."+subject, "")
	case n == 15:
		w.Call("$JS.API.STREAM.UPDATE.S", settings())
	case n == 16:
		w.Call("$JS.API.STREAM.PURGE.S", fmt.Sprintf(`{"filter":"s.%s","keep":%d}`, subject, r.IntN(2)))
	default:
		if !strings.Contains(w.Call("$JS.API.CONSUMER.INFO.S."+subject, ""), "error") {
			if reply, _, _ := strings.Cut(<-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S."+subject, `{"no_wait":true}`), "\n"); reply != "" {
				w.Call(reply, "+ACK")
			}
		}
	}
}

// Snapshot returns what clients see of the messages and the consumers.
func (w *Server) Snapshot() (messages, consumers string) {
	w.T.Helper()
	var info jsapi.StreamInfoResponse
	w.Api("STREAM.INFO.S", "", &info)
	s := info.State
	messages = fmt.Sprintf("%d messages, %d bytes, %d to %d\n", s.Msgs, s.Bytes, s.FirstSeq, s.LastSeq)
	for seq := s.FirstSeq; seq <= s.LastSeq; seq++ {
		messages += w.Call("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq)) + "\n"
	}
	var list jsapi.ConsumerListResponse
	w.Api("CONSUMER.LIST.S", "", &list)
	for _, c := range list.Consumers {
		consumers += fmt.Sprintf("%s %+v %d %d\n", c.Name, c.AckFloor, c.NumAckPending, c.NumPending)
	}
	return messages, consumers
}

// Header returns the header of a stored message.
func (w *Server) Header(stream string, seq int) string {
	w.T.Helper()
	var got jsapi.MsgGetResponse
	w.Api("STREAM.MSG.GET."+stream, fmt.Sprintf(`{"seq":%d}`, seq), &got)
	return string(got.Message.Header)
}

// Fast publishes message n of a fast batch whose client does not accept gaps.
func (w *Server) Fast(id string, n, op int, header, body string) {
	if header != "" {
		header = "NATS/1.0\r\n" + header + "\r\n\r\n"
	}
	if !w.Client.Publish("s", fmt.Sprintf("fast.%s.50.fail.%d.%d.$FI", id, n, op), []byte(header), []byte(body)) {
		w.T.Fatal("the client takes no more")
	}
}

// Directly sends a direct get to one server, and returns the responses that arrive within the given time.
func (w *Server) Directly(subject, body string, within time.Duration) (answers []string) {
	c := w.Ask("$JS.API.DIRECT.GET."+subject, body)
	for late := time.After(within); ; {
		select {
		case answer := <-c:
			_, text, _ := strings.Cut(answer, "\n")
			if answers = append(answers, text); !strings.Contains(text, "Nats-Num-Pending") || strings.Contains(text, "204 EOB") {
				return answers
			}
		case <-late:
			return answers
		}
	}
}

// CountWith increments a counter with header, and then through a source.
func (w *Server) CountWith(header []byte) {
	w.Api("STREAM.CREATE.A", `{"name":"A","subjects":["a"],"allow_msg_counter":true}`, nil)
	w.Api("STREAM.CREATE.SUM", `{"name":"SUM","subjects":["sum"],"allow_msg_counter":true,
		"sources":[{"name":"A","subject_transforms":[{"src":"a","dest":"sum"}]}]}`, nil)
	w.Client.Publish("sum", "", header, nil)
	w.Client.Publish("a", "", header, nil)
	synctest.Wait()
	w.Publish("a", "Nats-Incr: 1", "")
}

// StoreWith publishes a message with header, and reads it in every way.
func (w *Server) StoreWith(header []byte) {
	w.Api("STREAM.CREATE.S", `{"name":"S","subjects":["s.*"],"allow_direct":true,"allow_msg_ttl":true,"allow_atomic":true,
		"allow_msg_schedules":true,"allow_rollup_hdrs":true,"republish":{"src":"s.>","dest":"again.>"}}`, nil)
	w.Api("STREAM.CREATE.COPY", `{"name":"COPY","sources":[{"name":"S"}],"allow_direct":true}`, nil)
	w.Api("STREAM.CREATE.MIRROR", `{"name":"MIRROR","mirror":{"name":"S"},"allow_direct":true}`, nil)
	w.Api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","headers_only":true,
		"priority_groups":["g"],"priority_policy":"pinned_client","metadata":{"dunlin.dead_letter":"dead"}}}`, nil)
	republished, dead := w.firstHeader("again.k"), w.firstHeader("dead")
	w.Client.Publish("s.k", "", header, nil)
	synctest.Wait()
	if got := w.Call("$JS.API.DIRECT.GET.S.s.k", ""); got != "NATS/1.0 404 Message Not Found\r\n\r\n" {
		w.wantFields("direct get", got, jsapi.HdrSeq)
		w.wantFields("direct get of a batch", w.Call("$JS.API.DIRECT.GET.S", `{"batch":1,"seq":1}`), jsapi.HdrNumPending)
		w.wantFields("republish", <-republished, jsapi.HdrSeq)
		w.wantFields("source", w.Call("$JS.API.DIRECT.GET.COPY.s.k", ""), jsapi.HdrStreamSource)
		w.wantFields("mirror", w.Call("$JS.API.DIRECT.GET.MIRROR.s.k", ""), jsapi.HdrSeq)
		ack, got, _ := strings.Cut(<-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"group":"g"}`), "\n")
		w.wantFields("consumer", got, jsapi.HdrMsgSize, jsapi.HdrPinID)
		w.Call(ack, "+TERM")
		letter := <-dead
		w.wantFields("dead letter", letter, jsapi.HdrDeadReason)
		if strings.Count(letter, "\nNats-") != 1 { // its id
			w.T.Errorf("the dead letter %q has fields that were meant for the first stream", letter)
		}
	} else if !strings.Contains(string(header), "Nats-") {
		w.T.Errorf("the message with the header %q was not stored", header)
	}
	time.Sleep(3 * time.Second) // for schedules and lifetimes
	w.Api("STREAM.INFO.S", "", nil)
}

// firstHeader returns a channel for the header of the first message on a subject.
func (w *Server) firstHeader(subject string) <-chan string {
	c := make(chan string, 1)
	w.Client.Subscribe(subject, "", func(m *local.Msg) {
		select {
		case c <- string(m.Header):
		default:
		}
	})
	return c
}

// wantFields checks that header is well-formed, is not a status, and has the named fields.
func (w *Server) wantFields(what, header string, names ...string) {
	w.T.Helper()
	what = fmt.Sprintf("%s: the header %q", what, header)
	if !strings.HasPrefix(header, "NATS/1.0\r\n") || strings.Index(header, "\r\n\r\n") != len(header)-4 {
		w.T.Errorf("%s is malformed", what)
	}
	for _, name := range names {
		if wire.Field([]byte(header), name) == nil {
			w.T.Errorf("%s lacks %s", what, name)
		}
	}
}

// Kill ends the server like kill -9, and starts the next one.
func (w *Server) Kill() *Server {
	fs := w.Fs.Kill()
	w.Stop()
	return Start(w.T, fs)
}

// Fill publishes messages to s.a and s.b in turn. In tests, each command removes only two messages, so a purge needs
// many commands.
func (w *Server) Fill(n int) {
	w.T.Helper()
	for i := range n {
		if answer := w.Publish([]string{"s.a", "s.b"}[i%2], "", fmt.Sprint(i)); !strings.Contains(answer, `"seq"`) {
			w.T.Fatal(answer)
		}
	}
}

func (w *Server) State() jsapi.StreamState {
	w.T.Helper()
	var info jsapi.StreamInfoResponse
	w.Api("STREAM.INFO.S", `{"subjects_filter":">"}`, &info)
	return info.State
}

// Publish stores a message, and returns the response.
func (w *Server) Publish(subject, header, body string) string {
	w.T.Helper()
	answers, reply := make(chan string, 1), "_INBOX.publish"
	sub := w.Client.Subscribe(reply, "", func(m *local.Msg) { answers <- string(m.Payload) })
	defer sub.Unsubscribe()
	w.Client.Request(subject, reply, []byte("NATS/1.0\r\n"+header+"\r\n\r\n"), []byte(body))
	return <-answers
}

// Take pulls messages, and returns the reply subject of each.
func (w *Server) Take(n int) map[string]string {
	w.T.Helper()
	replies := map[string]string{}
	for range n {
		reply, text, _ := strings.Cut(<-w.Ask("$JS.API.CONSUMER.MSG.NEXT.S.c", `{"no_wait":true}`), "\n")
		if reply == "" {
			w.T.Fatalf("no message comes, but %q", text)
		}
		replies[text[strings.LastIndex(text, "\n")+1:]] = reply
	}
	return replies
}

// Restore sends an archive in chunks, and returns the response to the last one.
func (w *Server) Restore(config, archive string) string {
	w.T.Helper()
	var q jsapi.RestoreResponse
	w.Api("STREAM.RESTORE.S", `{"config":`+config+`,"state":{}}`, &q)
	for len(archive) > 0 {
		n := min(len(archive), 500)
		if answer := w.Call(q.DeliverSubject, archive[:n]); answer != "" {
			w.T.Fatalf("a chunk is answered with %q", answer)
		}
		archive = archive[n:]
	}
	return w.Call(q.DeliverSubject, "")
}

// IsAsRecorded compares the stream with the original of the backups: 1, 3 and 17 were deleted, and the consumer has
// received 2 to 8, of which 2, 4 and 6 are acknowledged.
func (w *Server) IsAsRecorded() {
	w.T.Helper()
	var info jsapi.StreamInfoResponse
	w.Api("STREAM.INFO.S", `{"deleted_details":true}`, &info)
	if s := info.State; s.Msgs != 14 || s.FirstSeq != 2 || s.LastSeq != 17 || fmt.Sprint(s.Deleted) != "[3 17]" || s.Consumers != 1 || s.NumSubjects != 3 {
		w.T.Errorf("%+v", s)
	}
	var got jsapi.MsgGetResponse
	w.Api("STREAM.MSG.GET.S", `{"seq":10}`, &got)
	if m := got.Message; m.Subject != "s.a" || string(m.Header) != "NATS/1.0\r\nK: v\r\n\r\n" || string(m.Data) != "a10" || m.Time.Year() != 2026 {
		w.T.Errorf("%+v", m)
	}
	var c jsapi.ConsumerResponse
	w.Api("CONSUMER.INFO.S.work", "", &c)
	if c.Delivered.Consumer != 7 || c.Delivered.Stream != 8 || c.AckFloor.Consumer != 2 || c.AckFloor.Stream != 4 || c.NumAckPending != 3 || c.NumRedelivered != 1 || c.NumPending != 8 {
		w.T.Errorf("%+v", c.ConsumerInfo)
	}
}

// Nothing checks that a failed restore has left nothing behind.
func (w *Server) Nothing() {
	w.T.Helper()
	synctest.Wait()
	if names := w.Call("$JS.API.STREAM.NAMES", ""); !strings.Contains(names, `"streams":null`) {
		w.T.Error(names)
	}
	if left, err := w.Fs.List("js/messages"); err != nil && !errors.Is(err, fs.ErrNotExist) || len(left) > 0 {
		w.T.Errorf("folders of streams are left: %v %v", left, err)
	}
}

// Listen collects the messages published to a subject.
func (w *Server) Listen(subj string) <-chan string {
	c := make(chan string, 100)
	w.Client.Subscribe(subj, "", func(m *local.Msg) { c <- string(m.Payload) })
	return c
}

// Operator subscribes to a subject in the system account.
func (w *Server) Operator(subject string) <-chan string {
	w.T.Helper()
	acc := account.New("$SYS")
	acc.IsSystem = true
	if err := w.Engine.Enable(acc, nil); err != nil {
		w.T.Fatal(err)
	}
	client, heard := local.New(acc, w.Tasks, "", 2), make(chan string, 100)
	w.T.Cleanup(client.Close)
	client.Subscribe(subject, "", func(m *local.Msg) { heard <- string(m.Payload) })
	return heard
}

// TakeBackup subscribes to the chunks, and confirms the given number of them.
func (w *Server) TakeBackup(subj string, confirms int) *backup {
	b := &backup{Ended: make(chan string, 1)}
	w.Client.Subscribe(subj, "", func(m *local.Msg) {
		if len(m.Payload) == 0 {
			b.Ended <- string(m.Header)
			return
		}
		b.Archive.Write(m.Payload)
		if b.Chunks++; b.Chunks <= confirms {
			m.Respond(nil, nil)
		}
	})
	return b
}

// Tell describes the stream S with its messages and consumers, as seen by clients.
func (w *Server) Tell() string {
	var info jsapi.StreamInfoResponse
	w.Api("STREAM.INFO.S", `{"deleted_details":true}`, &info)
	var all strings.Builder
	fmt.Fprintf(&all, "%+v\n%+v\n", info.Config, info.State)
	for seq := info.State.FirstSeq; seq <= info.State.LastSeq; seq++ {
		all.WriteString(w.Call("$JS.API.STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, seq)) + "\n")
	}
	var c jsapi.ConsumerResponse
	w.Api("CONSUMER.INFO.S.c", "", &c)
	fmt.Fprintf(&all, "%+v %d %d %d %d %d %d %d", c.Config, c.Delivered.Consumer, c.Delivered.Stream, c.AckFloor.Consumer, c.AckFloor.Stream, c.NumAckPending, c.NumRedelivered, c.NumPending)
	return all.String()
}

// Until repeats check until it returns true.
func (w *Server) Until(what string, check func() bool) {
	w.T.Helper()
	if !testkit.Within(Patience, check) {
		w.T.Fatalf("%s: not after %v", what, Patience)
	}
}

func (w *Server) Info(name string) *jsapi.StreamInfoResponse {
	w.T.Helper()
	var info jsapi.StreamInfoResponse
	if err := json.Unmarshal([]byte(w.Call("$JS.API.STREAM.INFO."+name, "")), &info); err != nil || info.Error != nil {
		w.T.Fatalf("info of %s: %v, %v", name, err, info.Error)
	}
	return &info
}

// Holds waits until a stream has this many messages, and lists them.
func (w *Server) Holds(name string, n uint64) (list []string) {
	w.T.Helper()
	var info *jsapi.StreamInfoResponse
	w.Until(fmt.Sprintf("%s has %d messages", name, n), func() bool { info = w.Info(name); return info.State.Msgs == n })
	for seq := info.State.FirstSeq; seq <= info.State.LastSeq && seq > 0; seq++ {
		var m jsapi.MsgGetResponse
		if answer := w.Call("$JS.API.STREAM.MSG.GET."+name, fmt.Sprintf(`{"seq":%d}`, seq)); json.Unmarshal([]byte(answer), &m) != nil || m.Error != nil {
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

func (w *Server) Wants(name string, list ...string) {
	w.T.Helper()
	if got := w.Holds(name, uint64(len(list))); strings.Join(got, "\n") != strings.Join(list, "\n") {
		w.T.Errorf("%s has\n%s\nnot\n%s", name, strings.Join(got, "\n"), strings.Join(list, "\n"))
	}
}

// PublishJob returns false if the disk has failed.
func (w *Server) PublishJob(jobs *int, done map[string]bool) bool {
	*jobs++
	job := fmt.Sprint(*jobs)
	var ack jsapi.PubAckResponse
	if err := json.Unmarshal([]byte(w.Call("o", job)), &ack); err != nil || ack.Error != nil {
		return false
	}
	done[job] = false
	return true
}

// DoJob gets a job and waits for a confirmation of its completion. Confirmed jobs must not be redelivered. It returns
// false if nothing arrives, because after a crash nobody responds.
func (w *Server) DoJob(done, confirmed map[string]bool, wait time.Duration) bool {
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

// Work makes a consumer acknowledge the next n messages.
func (w *Server) Work(stream, consumer string, n int) {
	w.T.Helper()
	answers := w.Ask("$JS.API.CONSUMER.MSG.NEXT."+stream+"."+consumer, fmt.Sprintf(`{"batch":%d}`, n))
	for range n {
		to, _, _ := strings.Cut(<-answers, "\n")
		w.Call(to, "+ACK")
	}
}

// Stop stops the engine, which may have lost its disk in a crash.
func (w *Server) Stop() {
	_ = w.Engine.Close() // after a crash, closing fails
	w.Client.Close()
	w.Tasks.Close()
}

// Ask publishes a request. The responses are sent to the channel.
func (w *Server) Ask(subject, body string) <-chan string {
	c := make(chan string, 1000)
	reply := fmt.Sprint("_INBOX.", w.LastID.Add(1))
	w.Client.Subscribe(reply, "", func(m *local.Msg) { c <- m.Reply + "\n" + string(m.Header) + string(m.Payload) })
	if !w.Client.Request(subject, reply, nil, []byte(body)) {
		w.T.Fatal("the client takes no more")
	}
	return c
}

// Call is ask for a single response, without its reply subject.
func (w *Server) Call(subject, body string) string {
	w.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	select {
	case answer := <-w.Ask(subject, body):
		_, answer, _ = strings.Cut(answer, "\n")
		return answer
	case <-ctx.Done():
		w.T.Fatalf("no answer to %s %s", subject, body)
		return ""
	}
}

// Api calls the API and decodes the response, which must not be an error.
func (w *Server) Api(subject, body string, into any) {
	w.T.Helper()
	answer := w.Call("$JS.API."+subject, body)
	if strings.Contains(answer, `"error"`) {
		w.T.Fatalf("%s: %s", subject, answer)
	}
	if into != nil {
		if err := json.Unmarshal([]byte(answer), into); err != nil {
			w.T.Fatal(err)
		}
	}
}
