package traces_test

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// trace is a decoded sysapi.Trace.
type trace struct {
	Server  sysapi.ServerInfo
	Request sysapi.TraceRequest
	Hops    int
	Events  []sysapi.TraceEgress
}

func dialTo(t *testing.T, s *testkit.Server) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(s.ClientURL(), nats.IgnoreDiscoveredServers())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// TestTraceEncodings: a trace has an encoding that the message's sender accepts.
func TestTraceEncodings(t *testing.T) {
	nc := dialTo(t, testkit.Start(t, nil))
	sub, err := nc.SubscribeSync("way")
	if err != nil {
		t.Fatal(err)
	}
	plain := func(r io.Reader) (io.Reader, error) { return r, nil }
	for accepts, want := range map[string]struct {
		encoding string
		read     func(r io.Reader) (io.Reader, error)
	}{
		"":                  {"", plain},
		"br":                {"identity", plain},
		"gzip":              {"gzip", func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) }},
		"Snappy, gzip;q=.5": {"snappy", func(r io.Reader) (io.Reader, error) { return s2.NewReader(r), nil }},
	} {
		m := nats.NewMsg("nobody")
		m.Header = nats.Header{"Nats-Trace-Dest": {"way"}}
		if accepts != "" {
			m.Header.Set("Accept-Encoding", accepts)
		}
		if err := nc.PublishMsg(m); err != nil {
			t.Fatal(err)
		}
		got, err := sub.NextMsg(testkit.Patience)
		if err != nil {
			t.Fatal(err)
		}
		r, err := want.read(strings.NewReader(string(got.Data)))
		if err != nil {
			t.Fatalf("%q: %v", accepts, err)
		}
		e := new(trace)
		if err := json.NewDecoder(r).Decode(e); err != nil || len(e.Events) != 1 || got.Header.Get("Content-Encoding") != want.encoding {
			t.Errorf("%q: %v, events %v, header %v", accepts, err, e.Events, got.Header)
		}
	}
}

// TestTraceAcrossClusters: a message goes to a server of the other cluster, and on to others there.
func TestTraceAcrossClusters(t *testing.T) {
	u := topo.StartSupercluster(t, 2, 2, nil)
	u.WaitForGateways(t)
	var all []*nats.Conn
	for _, n := range u {
		for _, s := range n {
			nc := dialTo(t, s)
			if _, err := nc.Subscribe("a", func(*nats.Msg) { t.Error("what is only to be traced is delivered") }); err != nil {
				t.Fatal(err)
			}
			if err := nc.Flush(); err != nil {
				t.Fatal(err)
			}
			all = append(all, nc)
		}
	}
	sub, err := all[0].SubscribeSync("way")
	if err != nil {
		t.Fatal(err)
	}
	after := testkit.Must[*nats.Subscription](t)(all[0].SubscribeSync("after.*")) // once this is known, the way is too
	for i, nc := range all[1:] {
		subj := fmt.Sprint("after.", i)
		testkit.Eventually(t, "each server knows where traces go", func() bool {
			if err := nc.Publish(subj, nil); err != nil {
				t.Fatal(err)
			}
			m, err := after.NextMsg(100 * time.Millisecond)
			return err == nil && m.Subject == subj
		})
	}
	hops := map[string]string{}
	testkit.Eventually(t, "all four servers tell of one message", func() bool {
		clear(hops)
		m := nats.NewMsg("a")
		m.Header = nats.Header{"Nats-Trace-Dest": {"way"}, "Nats-Trace-Only": {"1"}}
		if err := all[0].PublishMsg(m); err != nil {
			t.Fatal(err)
		}
		for expected := 1; expected > 0; expected-- {
			got, err := sub.NextMsg(testkit.Patience)
			if err != nil {
				t.Fatalf("of the servers only %v told: %v", hops, err)
			}
			var e trace
			if err := json.Unmarshal(got.Data, &e); err != nil {
				t.Fatal(err)
			}
			hops[e.Server.Name] = strings.Join(e.Request.Header["Nats-Trace-Hop"], "")
			expected += e.Hops
		}
		return len(hops) == 4
	})
	if hops["A0"] != "" || hops["A1"] != "1" || min(hops["B0"], hops["B1"]) != "2" || max(hops["B0"], hops["B1"]) != "2.1" {
		t.Errorf("the servers got copies %v", hops)
	}
}

// TestTraceIntoAStream: a trace names the stream that would receive the message. If the message is only traced, it is
// not stored.
func TestTraceIntoAStream(t *testing.T) {
	_, js := testkit.StartStreams(t, t.TempDir())
	stream := testkit.Must[jetstream.Stream](t)(js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: "S", Subjects: []string{"s.>"}, SubjectTransform: &jetstream.SubjectTransformConfig{Source: "s.*", Destination: "t.{{wildcard(1)}}"},
	}))
	nc := js.Conn()
	sub := testkit.Must[*nats.Subscription](t)(nc.SubscribeSync("way"))
	for _, only := range []string{"false", "true"} {
		if err := nc.PublishMsg(&nats.Msg{Subject: "s.1", Header: nats.Header{"Nats-Trace-Dest": {"way"}, "Nats-Trace-Only": {only}}}); err != nil {
			t.Fatal(err)
		}
		text := string(testkit.Must[*nats.Msg](t)(sub.NextMsg(testkit.Patience)).Data)
		if !strings.Contains(text, `"type":"js"`) || !strings.Contains(text, `"stream":"S","subject":"t.1"`) {
			t.Errorf("the trace is %s", text)
		}
	}
	if info := testkit.Must[*jetstream.StreamInfo](t)(stream.Info(t.Context())); info.State.Msgs != 1 {
		t.Errorf("the stream has %d messages", info.State.Msgs)
	}
}

// TestTraceTowardsOldServer: a server without support for tracing does not get messages that are only traced. It is
// reported as such at once, because it will not send a report.
func TestTraceTowardsOldServer(t *testing.T) {
	n := topo.StartCluster(t, 1, func(_ int, o *server.Options) { o.Cluster.PoolSize, o.NoSystemAccount = -1, true })
	old := testkit.Dial(t, n[0].ClusterAddr().String())
	old.Send("CONNECT {\"cluster\":\"C\",\"name\":\"NOLD\"}\r\nINFO {\"cluster\":\"C\",\"server_id\":\"NOLD\",\"server_name\":\"old\",\"version\":\"2.10.0\",\"proto\":1,\"headers\":true}\r\nRS+ $G a\r\nPING\r\n")
	old.Want("PONG")
	nc := dialTo(t, n[0])
	way := testkit.Must[*nats.Subscription](t)(nc.SubscribeSync("way"))
	for _, c := range []struct{ only, why string }{{"true", sysapi.TraceOnlyUnknown}, {"false", sysapi.TraceUnknown}} {
		if err := nc.PublishMsg(&nats.Msg{Subject: "a", Header: nats.Header{"Nats-Trace-Dest": {"way"}, "Nats-Trace-Only": {c.only}}, Data: []byte("only: " + c.only)}); err != nil {
			t.Fatal(err)
		}
		var got trace
		if err := json.Unmarshal(testkit.Must[*nats.Msg](t)(way.NextMsg(testkit.Patience)).Data, &got); err != nil {
			t.Fatal(err)
		}
		if last := got.Events[len(got.Events)-1]; last.Name != "old" || last.Error != c.why || got.Hops != 0 {
			t.Errorf("only %s: %+v, %d hops", c.only, last, got.Hops)
		}
	}
	for line := ""; !strings.HasPrefix(line, "only: "); { // subscriptions arrive before it
		if line = old.Line(); line == "only: true" {
			t.Error("a message that is only to be traced was delivered")
		}
	}
}
