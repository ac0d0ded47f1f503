package server_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// sharers are accounts that share subjects: A has a stream and services, and B uses them.
func sharers(o *server.Options) {
	o.Accounts = []*server.Account{
		{Name: "A", Exports: []*server.Export{
			{Subject: "ev.>"}, {Subject: "svc.one", Service: true}, {Subject: "svc.many", Service: true, Response: server.ResponseStream},
			{Subject: "find.*.*", Service: true}, {Subject: "only.c", Accounts: []string{"C"}},
		}},
		{Name: "B", Imports: []*server.Import{
			{Account: "A", Subject: "ev.>", Prefix: "from.a"},
			{Account: "A", Subject: "svc.one", Service: true, To: "my.one"},
			{Account: "A", Subject: "svc.many", Service: true},
			{Account: "A", Subject: "find.*.*", Service: true, To: "seek.$2.$1"},
		}},
		{Name: "C"},
	}
	o.Auth.Users = []*server.User{
		{Name: "a", Password: "a", Account: "A"}, {Name: "b", Password: "b", Account: "B"}, {Name: "c", Password: "c", Account: "C"},
	}
}

var sharer = testkit.JoinAs

func TestSharing(t *testing.T) {
	one := &server.Options{}
	sharers(one)
	alone := testkit.Start(t, one)
	pair := form(t, 2, func(_ int, o *server.Options) { sharers(o) })
	for name, at := range map[string][2]*testkit.Server{"one server": {alone, alone}, "two servers": {pair[0], pair[1]}} {
		t.Run(name, func(t *testing.T) { shares(t, sharer(t, at[0], "a"), sharer(t, at[1], "b")) })
	}
}

func shares(t *testing.T, a, b *testkit.Client) {
	b.Send("SUB from.a.> 1\r\nSUB from.a.x q 2\r\nSUB from.*.y 3\r\nSUB in.* 4\r\n")
	b.Sync()
	a.Send("SUB svc.* 1\r\nSUB find.> 2\r\n")
	a.Sync()
	settled(t, a, b)
	a.Send("PUB ev.z re.ply 2\r\nhi\r\n")
	b.Want("MSG from.a.ev.z 1 re.ply 2", "hi")

	b.Send("PUB my.one in.1 3\r\nask\r\n")
	request := a.Line()
	if !regexp.MustCompile(`^HMSG svc\.one 1 _R_\.\w{6}\.\w+ \d+ \d+$`).MatchString(request) {
		t.Fatalf("the service got %q", request)
	}
	a.Want("NATS/1.0")
	if info := a.Line(); !strings.HasPrefix(info, `Nats-Request-Info: {"acc":"B"`) {
		t.Errorf("the service gets %q", info)
	}
	a.Want("", "ask")
	reply := strings.Fields(request)[3]
	a.Send("PUB %s 6\r\nanswer\r\nPUB %s 5\r\nagain\r\n", reply, reply)
	b.Want("MSG in.1 4 6", "answer")

	b.Send("PUB svc.many in.2 0\r\n\r\n")
	reply = strings.Fields(a.Line())[3]
	for range 4 {
		a.Line() // header and payload
	}
	a.Send("PUB %[1]s 1\r\n1\r\nPUB %[1]s 1\r\n2\r\nPUB %[1]s 0\r\n\r\nPUB %[1]s 1\r\n3\r\n", reply)
	b.Want("MSG in.2 4 1", "1", "MSG in.2 4 1", "2", "MSG in.2 4 0", "")

	b.Send("PUB seek.x.y 0\r\n\r\n")
	if got := a.Line(); !strings.HasPrefix(got, "HMSG find.y.x 2 ") {
		t.Errorf("a request with its wildcards in another order came as %q", got)
	}
	for range 4 {
		a.Line()
	}
	a.Send("UNSUB 1\r\n")
	a.Sync()
	settled(t, a, b)
	b.Send("PUB my.one in.3 0\r\n\r\n")
	b.Want("HMSG in.3 4 38 38", "NATS/1.0 503", "Nats-Subject: my.one", "", "")
	if rest := b.Sync(); len(rest) > 0 {
		t.Errorf("also came %q", rest)
	}
}

// settled waits until the subscriptions of a and b are known on both servers.
func settled(t *testing.T, a, b *testkit.Client) {
	t.Helper()
	a.Send("SUB settled.a 90\r\n")
	b.Send("SUB from.a.ev.settled 90\r\n")
	a.Sync()
	b.Sync()
	a.Reached(b, "ev.settled")
	b.Send("UNSUB 90\r\n")
	b.Sync()
	a.Send("UNSUB 90\r\n")
	a.Sync()
}

// TestServiceLatency: the responder's account gets the latency of requests, and a report about those without a
// response.
func TestServiceLatency(t *testing.T) {
	t.Parallel()
	o := &server.Options{}
	sharers(o)
	o.Accounts[0].Exports = append(o.Accounts[0].Exports,
		&server.Export{Subject: "slow", Service: true, Latency: &server.Latency{Subject: "times", Sampling: 100}, Threshold: time.Millisecond},
		&server.Export{Subject: "some", Service: true, Latency: &server.Latency{Subject: "times"}})
	o.Accounts[1].Imports = append(o.Accounts[1].Imports,
		&server.Import{Account: "A", Subject: "slow", Service: true, Share: true}, &server.Import{Account: "A", Subject: "some", Service: true})
	s := testkit.Start(t, o)
	a, b := sharer(t, s, "a"), sharer(t, s, "b")
	b.Send("SUB in.* 1\r\n")
	b.Sync()
	a.Send("SUB times 9\r\n")
	a.Sync()
	measured := func(status string, more ...string) {
		t.Helper()
		if line := a.Line(); !strings.HasPrefix(line, "MSG times 9 ") {
			t.Fatalf("no measurement but %q", line)
		}
		text := a.Line()
		for _, want := range append(more, `"type":"io.nats.server.metric.v1.service_latency"`, `"status":`+status) {
			if !strings.Contains(text, want) {
				t.Errorf("%s is not in the measurement %s", want, text)
			}
		}
	}
	b.Send("PUB slow in.1 0\r\n\r\n")
	measured("503", `"requestor":{"start":`)
	a.Send("SUB slow 1\r\nSUB some 2\r\n")
	a.Sync()
	b.Send("PUB slow in.1 0\r\n\r\n")
	for range 5 {
		a.Line() // the request
	}
	measured("504")
	b.Send("PUB some in.1 0\r\n\r\nHPUB some in.1 29 29\r\nNATS/1.0\r\nX-B3-Sampled: 1\r\n\r\n\r\n")
	for range 5 {
		a.Line() // not measured
	}
	reply := strings.Fields(a.Line())[3]
	for range 5 {
		a.Line()
	}
	a.Send("PUB %s 0\r\n\r\n", reply)
	measured("200", `"header":{"X-B3-Sampled":["1"]}`, `"responder":{"start":`, `"requestor":{"acc":"B"`)
}

// TestServiceLatencyOverServers: the latency is measured correctly even if the requester and the service are on
// different servers, and the event names both servers.
func TestServiceLatencyOverServers(t *testing.T) {
	measured := func(o *server.Options) {
		sharers(o)
		o.Accounts[0].Exports[1].Latency = &server.Latency{Subject: "times", Sampling: 100}
	}
	n := form(t, 2, func(_ int, o *server.Options) { measured(o) })
	u := topo.StartSupercluster(t, 2, 1, func(_, _ int, o *server.Options) { measured(o) })
	u.WaitForGateways(t)
	for name, at := range map[string][2]*testkit.Server{"a cluster": {n[0], n[1]}, "two clusters": {u[0][0], u[1][0]}} {
		t.Run(name, func(t *testing.T) {
			asks, answers := testkit.ConnectAs(t, at[0], "b"), testkit.ConnectAs(t, at[1], "a")
			times, err := answers.SubscribeSync("times")
			if err != nil {
				t.Fatal(err)
			}
			if err := answers.Flush(); err != nil { // announcements have no order: now this is known wherever the service is
				t.Fatal(err)
			}
			if _, err := answers.Subscribe("svc.one", func(m *nats.Msg) { _ = m.Respond([]byte("x")) }); err != nil {
				t.Fatal(err)
			}
			var e sysapi.ServiceLatency
			testkit.Eventually(t, "the server of the service tells of it", func() bool {
				if _, err := asks.Request("my.one", nil, testkit.Patience); err != nil {
					return false // the service is not known there yet
				}
				m, err := times.NextMsg(testkit.Patience)
				e = sysapi.ServiceLatency{}
				return err == nil && json.Unmarshal(m.Data, &e) == nil && e.Responder != nil
			})
			if e.Status != 200 || e.Responder.User != "a" || e.Responder.Server != at[1].Name() || e.Requestor.Account != "B" || e.Service > e.Total || e.System > e.Total || e.Total <= 0 {
				t.Errorf("measured %+v, by %+v", e, e.Responder)
			}
		})
	}
}

// TestImportRenamedUnderLoad: while reloads change the names in an import, each message arrives exactly once, with one
// of the names.
func TestImportRenamedUnderLoad(t *testing.T) {
	o := &server.Options{}
	sharers(o)
	s := testkit.Start(t, o)
	from, to := testkit.ConnectAs(t, s, "a"), testkit.ConnectAs(t, s, "b")
	got, err := to.SubscribeSync("*.*.ev.>")
	if err != nil {
		t.Fatal(err)
	}
	if err := to.Flush(); err != nil {
		t.Fatal(err)
	}
	names, sent := map[string]int{}, 0
	read := func() {
		t.Helper()
		for i := range sent {
			m, err := got.NextMsg(testkit.Patience)
			if err != nil || string(m.Data) != strconv.Itoa(i) {
				t.Fatalf("message %d: %v, %v", i, m, err)
			}
			names[strings.TrimSuffix(m.Subject, ".ev.x")]++
		}
		sent = 0
	}
	for round := range 20 {
		done := make(chan struct{})
		go func() {
			defer close(done)
			reload(t, s, o, func(o *server.Options) { o.Accounts[1].Imports[0].Prefix = fmt.Sprint("from.a", round) })
		}()
		for reloading := true; reloading; sent++ {
			if sent == 10_000 {
				read() // before the client's queue is full
			}
			if err := from.Publish("ev.x", []byte(strconv.Itoa(sent))); err != nil {
				t.Fatal(err)
			}
			select {
			case <-done:
				reloading = false
			default:
			}
		}
		if err := from.Publish("ev.x", []byte(strconv.Itoa(sent))); err != nil { // certainly with the new name
			t.Fatal(err)
		}
		sent++
		read()
	}
	if len(names) < 20 {
		t.Errorf("the messages came as %v", names)
	}
	if n, _, err := got.Pending(); err != nil || n > 0 {
		t.Errorf("%d messages more, %v", n, err)
	}
}

// TestSubszOfImports: /subsz lists subscriptions caused by imports, like nats-server: a service in the importing
// account, and subscriptions to a stream also in the exporting account.
func TestSubszOfImports(t *testing.T) {
	o := &server.Options{HTTPHost: "127.0.0.1", HTTPPort: -1}
	sharers(o)
	s := testkit.Start(t, o)
	b := sharer(t, s, "b")
	b.Send("SUB from.a.ev.x 7\r\nSUB from.a.ev.q g 8\r\nSUB own 9\r\n")
	b.Sync()
	for query, want := range map[string]string{
		"acc=B&test=my.one":             "B my.one   0",
		"test=my.one":                   "B my.one   0",
		"acc=B&test=seek.1.2":           "B seek.*.*   0",
		"acc=A&test=svc.one":            "",
		"acc=A&test=ev.x":               "B ev.x  7 1",
		"acc=A&test=ev.q":               "B ev.q g 8 1",
		"acc=B&test=from.a.ev.x":        "B from.a.ev.x  7 1",
		"acc=B&test=$SYS.REQ.USER.INFO": "B $SYS.REQ.USER.INFO   0",
	} {
		var page struct {
			sysapi.Subsz
			List []sysapi.SubDetail `json:"subscriptions_list"`
		}
		s.Page(t, "/subsz?subs=1&"+query, &page)
		var got []string
		for _, l := range page.List {
			got = append(got, fmt.Sprintf("%s %s %s %s %d", l.Account, l.Subject, l.Queue, l.Sid, min(l.Cid, 1)))
		}
		if text := strings.Join(got, ", "); text != want || page.Total != len(got) {
			t.Errorf("%s: %q, total %d, want %q", query, text, page.Total, want)
		}
	}
}

// TestServiceBetween: C sends a request to A, whose import leads on to B. Only C decides what B learns about its
// client. If A's import has share set, that adds where the client is connected. The values are those of nats-server
// 2.15.2.
func TestServiceBetween(t *testing.T) {
	for _, c := range []struct {
		first, second bool
		want          string // the fields
	}{
		{false, false, "acc rtt svc"},
		{false, true, "acc rtt server svc"},
		{true, false, "acc client_type host id kind name rtt server start svc user"},
		{true, true, "acc client_type host id kind name rtt server start svc user"},
	} {
		o := &server.Options{Accounts: []*server.Account{
			{Name: "B", Exports: []*server.Export{{Subject: "x", Service: true}}},
			{Name: "A", Exports: []*server.Export{{Subject: "y", Service: true}}, Imports: []*server.Import{{Account: "B", Subject: "x", Service: true, To: "y", Share: c.second}}},
			{Name: "C", Imports: []*server.Import{{Account: "A", Subject: "y", Service: true, To: "z", Share: c.first}}},
		}}
		o.Auth.Users = []*server.User{{Name: "b", Password: "b", Account: "B"}, {Name: "c", Password: "c", Account: "C"}}
		s := testkit.Start(t, o)
		b, asks := sharer(t, s, "b"), testkit.Join(t, s.Address(), `"verbose":false,"headers":true,"user":"c","pass":"c","name":"asks"`)
		b.Send("SUB x 1\r\n")
		b.Sync()
		asks.Send("PUB z in 0\r\n\r\n")
		var text string
		for !strings.HasPrefix(text, "Nats-Request-Info: ") {
			text = b.Line()
		}
		var info map[string]any
		if err := json.Unmarshal([]byte(strings.TrimPrefix(text, "Nats-Request-Info: ")), &info); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(slices.Sorted(maps.Keys(info)), " "); got != c.want || info["acc"] != "C" || info["svc"] != "A" {
			t.Errorf("shared by C: %v, by A: %v: the service gets %s; want %s", c.first, c.second, text, c.want)
		}
	}
}

// TestRequestsAreForServices: accounts that import streams from the responder's account do not see requests from
// others.
func TestRequestsAreForServices(t *testing.T) {
	o := &server.Options{Accounts: []*server.Account{
		{Name: "A", Exports: []*server.Export{{Subject: "x.>", Service: true}, {Subject: "x.>"}}},
		{Name: "B", Imports: []*server.Import{{Account: "A", Subject: "x.>", Service: true}}},
		{Name: "C", Imports: []*server.Import{{Account: "A", Subject: "x.>"}}},
	}}
	o.Auth.Users = []*server.User{{Name: "a", Password: "a", Account: "A"}, {Name: "b", Password: "b", Account: "B"}, {Name: "c", Password: "c", Account: "C"}}
	s := testkit.Start(t, o)
	a, b, c := sharer(t, s, "a"), sharer(t, s, "b"), sharer(t, s, "c")
	a.Send("SUB x.* 1\r\n")
	a.Sync()
	c.Send("SUB x.* 1\r\nSUB x.* q 2\r\n")
	c.Sync()
	b.Send("PUB x.asked 0\r\n\r\n")
	b.Sync()
	if got := a.Sync(); len(got) == 0 {
		t.Error("the service did not get the request")
	}
	if got := c.Sync(); len(got) > 0 {
		t.Errorf("a request of another account came as a stream: %q", got)
	}
	a.Send("PUB x.own 0\r\n\r\n")
	a.Sync()
	if got := strings.Count(strings.Join(c.Sync(), "\n"), "MSG x.own "); got != 2 {
		t.Errorf("a stream came %d times to two subscriptions", got)
	}
}

// TestAccountThatAsksItself: if an account imports its own service, it gets a message one additional time, not
// endlessly.
func TestAccountThatAsksItself(t *testing.T) {
	o := &server.Options{Accounts: []*server.Account{{
		Name: "A", Exports: []*server.Export{{Subject: "x", Service: true}}, Imports: []*server.Import{{Account: "A", Subject: "x", Service: true}},
	}}}
	o.Auth.Users = []*server.User{{Name: "a", Password: "a", Account: "A"}}
	a := sharer(t, testkit.Start(t, o), "a")
	a.Send("SUB x 1\r\nPUB x 0\r\n\r\n")
	if got := strings.Count(strings.Join(a.Sync(), "\n"), "MSG x 1 "); got != 2 {
		t.Errorf("it came %d times, want 2", got)
	}
}
