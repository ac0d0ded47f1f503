package system_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats.go"

	"dunlin/internal/testkit"
	"dunlin/internal/testkit/topo"
	"dunlin/server"
)

// withSystem has a user in each of the accounts A, B and SYS, which is the system account.
func withSystem(o *server.Options) {
	o.ServerName, o.SystemAccount, o.Tags = "n-"+o.ServerName, "SYS", []string{"az:a", "x"}
	o.Accounts = []*server.Account{{Name: "A"}, {Name: "B"}, {Name: "SYS"}}
	o.Auth.Users = []*server.User{
		{Name: "a", Password: "a", Account: "A", Permissions: &server.Permissions{Subscribe: &server.Subjects{Deny: []string{"secret"}}}},
		{Name: "b", Password: "b", Account: "B"}, {Name: "s", Password: "s", Account: "SYS"},
	}
}

// asker returns a client that sends requests, and subscribes to its inbox.
func asker(t *testing.T, s *testkit.Server, user string) *testkit.Client {
	t.Helper()
	c := testkit.JoinAs(t, s, user)
	c.Send("SUB in 1\r\n")
	c.Sync()
	return c
}

// message returns the subject and payload of the next message, without headers.
func message(t *testing.T, c *testkit.Client) (subj, payload string) {
	t.Helper()
	line := c.Line()
	fields := strings.Fields(line)
	if len(fields) < 4 || fields[0] != "MSG" && fields[0] != "HMSG" {
		t.Fatalf("got %q instead of a message", line)
	}
	if fields[0] == "HMSG" {
		for c.Line() != "" {
		}
	}
	return fields[1], c.Line()
}

// ask returns the response of one server.
func ask(t *testing.T, c *testkit.Client, subj, body string) string {
	t.Helper()
	c.Send("PUB %s in %d\r\n%s\r\n", subj, len(body), body)
	_, answer := message(t, c)
	return answer
}

// shape lists the keys of a JSON object in order. Those of nested objects are in braces.
func shape(t *testing.T, text string) string {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(text))
	var out strings.Builder
	var value func()
	value = func() {
		token, err := d.Token()
		if err != nil {
			t.Fatalf("%v in %s", err, text)
		}
		switch token {
		case json.Delim('{'):
			out.WriteString("{")
			for d.More() {
				key, err := d.Token()
				if err != nil {
					t.Fatalf("%v in %s", err, text)
				}
				fmt.Fprintf(&out, " %v", key)
				value()
			}
			out.WriteString(" }")
			_, _ = d.Token()
		case json.Delim('['):
			for i := 0; d.More(); i++ {
				value()
			}
			_, _ = d.Token()
		}
	}
	value()
	return out.String()
}

const (
	serverShape = "{ name host id ver tags feature_flags{ js_ack_fc_v2 js_api_reply_v2 js_raft_delete_range js_snapshot_sources } jetstream flags seq time }"
	clientShape = "{ start host id acc user name lang ver name_tag kind client_type }"
	statShape   = " acc name conns leafnodes total_conns num_subscriptions sent{ msgs bytes gateways{ msgs bytes } routes{ msgs bytes } leafs{ msgs bytes } }" +
		" received{ msgs bytes gateways{ msgs bytes } routes{ msgs bytes } leafs{ msgs bytes } } slow_consumers }"
	goneShape = "{ type id timestamp server" + serverShape + " client{ start host id acc user name lang ver rtt stop name_tag kind client_type } sent{ msgs bytes } received{ msgs bytes } reason }"
)

func TestSystemEvents(t *testing.T) {
	o := &server.Options{}
	withSystem(o)
	s := testkit.Start(t, o)
	y := testkit.JoinAs(t, s, "s")
	y.Send("SUB $SYS.ACCOUNT.> 1\r\nSUB $SYS.SERVER.*.CLIENT.> 2\r\nSUB $SYS.SERVER.ACCOUNT.*.CONNS 3\r\n")
	y.Sync()
	wants := func(want map[string]string) {
		t.Helper()
		for len(want) > 0 {
			subj, text := message(t, y)
			if subj = strings.ReplaceAll(subj, s.ID(), "ID"); strings.Contains(subj, "SYS.") && strings.Contains(text, `"acc":"SYS"`) {
				continue // about the client that reads the events
			}
			part, expected := want[subj]
			if got := shape(t, text); !expected || !strings.HasPrefix(got, part) {
				t.Fatalf("unexpected event %s %s\nshape %s\nwant  %s", subj, text, got, part)
			}
			delete(want, subj)
		}
	}
	conns := "{ type id timestamp server" + serverShape + statShape
	a := testkit.Join(t, s.Address(), `"verbose":false,"user":"a","pass":"a","name":"A","lang":"raw","version":"0.1.0"`)
	wants(map[string]string{
		"$SYS.ACCOUNT.A.CONNECT":      "{ type id timestamp server" + serverShape + " client" + clientShape + " }",
		"$SYS.ACCOUNT.A.SERVER.CONNS": conns, "$SYS.SERVER.ACCOUNT.A.CONNS": conns,
	})
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	wants(map[string]string{"$SYS.ACCOUNT.A.DISCONNECT": goneShape, "$SYS.ACCOUNT.A.SERVER.CONNS": conns, "$SYS.SERVER.ACCOUNT.A.CONNS": conns})
	w := testkit.Dial(t, s.Address())
	w.Send("CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"bad\",\"name\":\"W\",\"lang\":\"raw\",\"version\":\"1\"}\r\nPING\r\n")
	wants(map[string]string{"$SYS.SERVER.ID.CLIENT.AUTH.ERR": goneShape, "$SYS.ACCOUNT.$G.DISCONNECT": goneShape})
}

func TestSystemEnd(t *testing.T) {
	t.Parallel()
	n := topo.StartCluster(t, 2, func(_ int, o *server.Options) { withSystem(o) })
	y := testkit.JoinAs(t, n[0], "s")
	y.Send("SUB $SYS.SERVER.*.SHUTDOWN 1\r\nSUB $SYS.SERVER.*.LAMEDUCK 2\r\nSUB $SYS.SERVER.*.STATSZ 3\r\n")
	y.Sync()
	n.WaitForRoutes(t, topo.DefaultRoutes)
	for subj := ""; subj != "$SYS.SERVER."+n[1].ID()+".STATSZ"; { // after that, it knows the subscribers
		subj, _ = message(t, y)
	}
	y.Send("UNSUB 3\r\n")
	y.Sync()
	n[1].LameDuckShutdown()
	for _, what := range []string{"LAMEDUCK", "SHUTDOWN"} {
		subj, text := message(t, y)
		if subj != "$SYS.SERVER."+n[1].ID()+"."+what || !strings.HasPrefix(text, `{"name":"n-n1",`) {
			t.Errorf("got %s %s, want %s", subj, text, what)
		}
	}
}

func TestSystemRequests(t *testing.T) {
	o := &server.Options{}
	withSystem(o)
	var reloads atomic.Int32
	srv, err := server.New(testkit.Local(o), server.WithReload(func() error { reloads.Add(1); return nil }))
	if err != nil {
		t.Fatal(err)
	}
	if err := srv.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(srv.Shutdown)
	s := &testkit.Server{Server: srv}
	y, a := asker(t, s, "s"), testkit.JoinAs(t, s, "a")
	a.Send("SUB foo.* 1\r\nSUB foo.x q 2\r\n")
	a.Sync()
	cid := fmt.Sprintf(`{"cid":%v}`, a.Field("client_id"))
	own := "$SYS.REQ.SERVER." + s.ID() + "."
	for _, c := range []struct{ subj, body, want string }{
		{own + "IDZ", "", `{"name":"n-","host":"127.0.0.1","id":"`},
		{"$SYS.REQ.SERVER.PING.IDZ", "", `"id":"`},
		{"$SYS.REQ.SERVER.PING", "", `"statsz":{"start":"`},
		{own + "STATSZ", `{"server_name":"n-"}`, `"connections":2,`},
		{own + "VARZ", "", `"data":{"server_id":"`},
		{own + "HEALTHZ", "", `"data":{"status":"ok","status_code":200}}`},
		{own + "HEALTHZ", `{"stream":"S"}`, `"data":{"status":"error","status_code":400,"error":"\"account\" must`},
		{own + "CONNZ", `{"acc":"A","subscriptions":true,"state":0}`, `"subscriptions":2,"subscriptions_list":["foo.`},
		{own + "CONNZ", `{"acc":"A","filter_subject":"foo.x"}`, `"num_connections":1,"total":1,`},
		{own + "CONNZ", `{"acc":"A","filter_subject":"bar"}`, `"num_connections":0,"total":0,`},
		{own + "CONNZ", `{"cid":9999}`, `"num_connections":0,"total":0,"offset":0,"limit":1,"connections":[]}}`},
		{own + "CONNZ", `{bad`, `,"error":{"code":400,"description":"invalid character 'b' looking for beginning of object key string"}}`},
		{own + "CONNZ", `{"sort":"bogus"}`, `,"data":null,"error":{"code":500,"description":"invalid sorting option: bogus"}}`},
		{own + "SUBSZ", `{"subscriptions":true,"account":"A","limit":1}`, `"total":6,"offset":0,"limit":1,"subscriptions_list":[{"account":"A"`},
		{own + "ROUTEZ", "", `"num_routes":0,"routes":[]}}`},
		{own + "GATEWAYZ", "", `"outbound_gateways":{},"inbound_gateways":{}}}`},
		{own + "LEAFZ", "", `"leafnodes":0,"leafs":[]}}`},
		{own + "JSZ", "", `"disabled":true`},
		{own + "RAFTZ", "", `,"data":{}}`},
		{own + "IPQUEUESZ", "", `,"data":{}}`},
		{own + "EXPVARZ", "", `"memstats":{`},
		{own + "ACCOUNTZ", "", `"system_account":"SYS","accounts":["$G","A","B","SYS"]}}`},
		{own + "ACCOUNTZ", `{"account":"NOPE"}`, `"data":null,"error":{"code":500,"description":"Account NOPE does not exist"}}`},
		{own + "PROFILEZ", "", `"data":{"profile":null,"error":"Profile name not specified"}}`},
		{own + "PROFILEZ", `{"name":"heap","debug":0}`, `"data":{"profile":"H4s`},
		{own + "PROFILEZ", `{"name":"cpu","duration":1000000}`, `"data":{"profile":"H4s`},
		{"$SYS.REQ.ACCOUNT.A.INFO", "", `"data":{"account_name":"A"`},
		{"$SYS.REQ.ACCOUNT.A.CONNS", `{"acc":"A"}`, `"acc":"A","name":"A","conns":1,`},
		{"$SYS.REQ.ACCOUNT.A.CONNZ", `{"acc":"B"}`, `"num_connections":1,"total":1,`},
		{"$SYS.REQ.ACCOUNT.A.SUBSZ", "", `"subject":"foo.*"`},
		{"$SYS.REQ.ACCOUNT.A.LEAFZ", "", `"leafs":[]}}`},
		{"$SYS.REQ.ACCOUNT.A.JSZ", "", `"data":null,"error":{"code":500,"description":"jetstream not enabled"}}`},
		{"$SYS.REQ.ACCOUNT.A.STATZ", "", `"account_statz":[{"acc":"A",`},
		{"$SYS.REQ.ACCOUNT.PING.STATZ", `{"accounts":["A","B"],"include_unused":true}`, `{"acc":"B","name":"B","conns":0,`},
		{"$SYS.REQ.ACCOUNT.NSUBS", `{"acc":"A","subject":"foo.x"}`, "2"},
		{"$SYS.REQ.ACCOUNT.NSUBS", `{"acc":"A","subject":"foo.x","queue":"cQ=="}`, "1"},
		{"$SYS.DEBUG.SUBSCRIBERS", "foo.x", "0"},
		{"$SYS.REQ.USER.INFO", "", `"data":{"user":"s","account":"SYS","account_name":"SYS"}}`},
		{own + "RELOAD", "", `"}}`},
		{own + "LDM", `{"cid":9999}`, `,"error":{"code":500,"description":"no such client id"}}`},
		{own + "KICK", `{"cid":9999}`, `,"error":{"code":500,"description":"no such client or leafnode id"}}`},
		{own + "LDM", cid, `"}}`},
		{own + "KICK", cid, `"}}`},
	} {
		if got := ask(t, y, c.subj, c.body); !strings.Contains(got, c.want) {
			t.Errorf("%s %s: got %s\nwant %s", c.subj, c.body, got, c.want)
		}
	}
	if n := reloads.Load(); n != 1 {
		t.Errorf("%d reloads, want 1", n)
	}
	if a.Rest(); !strings.Contains(a.Info, `"ldm":true`) {
		t.Errorf("the client was not sent away: %s", a.Info)
	}
	y.Send("PUB %sNOPE in 0\r\n\r\n", own)
	if line := y.Line(); !strings.HasPrefix(line, "HMSG in 1 ") {
		t.Errorf("a request that there is none of: %s", line)
	}
}

// TestSystemOfOtherAccounts: every client may send requests about its own account.
func TestSystemOfOtherAccounts(t *testing.T) {
	n := topo.StartCluster(t, 2, func(_ int, o *server.Options) { withSystem(o) })
	n.WaitForRoutes(t, topo.DefaultRoutes)
	y := asker(t, n[0], "s")
	testkit.Eventually(t, "requests reach the other server", func() bool {
		y.Send("PUB $SYS.REQ.ACCOUNT.A.CONNZ in 0\r\n\r\n")
		return strings.Contains(strings.Join(y.Sync(), ""), n[1].ID())
	})
	a, b := asker(t, n[0], "a"), testkit.JoinAs(t, n[1], "b")
	for _, subj := range []string{"$SYS.REQ.ACCOUNT.PING.CONNZ", "$SYS.REQ.SERVER.PING.CONNZ"} {
		a.Send("PUB %s in 11\r\n{\"acc\":\"B\"}\r\n", subj)
		found := 0
		for range n {
			_, text := message(t, a)
			found += strings.Count(text, `"cid":`)
			if strings.Contains(text, n[1].ID()) && !strings.Contains(text, `"num_connections":0,`) {
				t.Errorf("%s tells A of B: %s", subj, text)
			}
		}
		if found != 1 {
			t.Errorf("%s tells of %d connections, want 1", subj, found)
		}
	}
	if got := ask(t, a, "$SYS.REQ.ACCOUNT.PING.STATZ", `{"accounts":["B"]}`); !strings.Contains(got, `"account_statz":[{"acc":"A",`) || strings.Contains(got, `"acc":"B"`) {
		t.Errorf("the figures of A are %s", got)
	}
	want := `"data":{"user":"a","account":"A","account_name":"A","permissions":{"publish":{},"subscribe":{"deny":["secret"]}}}}`
	if got := ask(t, a, "$SYS.REQ.USER.INFO", ""); !strings.HasSuffix(got, want) {
		t.Errorf("a is %s, want %s", got, want)
	}
	b.Send("SUB $SYS.> 1\r\n")
	b.Sync()
	for _, subj := range []string{"$SYS.REQ.SERVER.PING", "$SYS.REQ.ACCOUNT.A.INFO", "$SYS.REQ.ACCOUNT.B.CONNZ", "$SYS.REQ.SERVER." + n[0].ID() + ".RELOAD", "$SYS.DEBUG.SUBSCRIBERS"} {
		a.Send("PUB %s in 0\r\n\r\n", subj)
		a.Want(fmt.Sprintf("HMSG in 1 %[1]d %[1]d", 32+len(subj)), "NATS/1.0 503", "Nats-Subject: "+subj, "", "")
	}
	if rest := append(a.Sync(), b.Sync()...); len(rest) > 0 {
		t.Errorf("also came %q", rest)
	}
}

func TestSystemCountsSubscribers(t *testing.T) {
	t.Parallel()
	n := topo.StartCluster(t, 3, func(_ int, o *server.Options) { withSystem(o) })
	n.WaitForRoutes(t, topo.DefaultRoutes)
	y := asker(t, n[0], "s")
	for i, s := range n {
		c := testkit.JoinAs(t, s, "s")
		c.Send("SUB foo.* 1\r\nSUB foo.%d 2\r\nSUB foo.x q 3\r\n", i)
		c.Sync()
	}
	testkit.Eventually(t, "all servers are known", func() bool {
		return strings.Contains(ask(t, y, "$SYS.REQ.SERVER."+n[0].ID()+".STATSZ", ""), `"active_servers":3`)
	})
	for body, want := range map[string]string{"foo.1": "4", "foo.x": "6", "foo.x q": "3", "foo.>": "9"} {
		if got := ask(t, y, "$SYS.DEBUG.SUBSCRIBERS", body); got != want {
			t.Errorf("%s has %s subscribers, want %s", body, got, want)
		}
	}
}

// TestAccountConnectionsOfAllServers: max_connections of an account applies to all servers of the cluster together, and
// to other clusters.
func TestAccountConnectionsOfAllServers(t *testing.T) {
	t.Parallel()
	limited := func(o *server.Options) {
		withSystem(o)
		o.Accounts[0].MaxConnections = 2
	}
	t.Run("cluster", func(t *testing.T) {
		n := topo.StartCluster(t, 2, func(_ int, o *server.Options) { limited(o) })
		n.WaitForRoutes(t, topo.DefaultRoutes)
		sharesConnections(t, n)
	})
	t.Run("clusters", func(t *testing.T) {
		u := topo.StartSupercluster(t, 2, 1, func(_, _ int, o *server.Options) { limited(o) })
		u.WaitForGateways(t)
		sharesConnections(t, topo.Cluster{u[0][0], u[1][0]})
	})
}

func sharesConnections(t *testing.T, n topo.Cluster) {
	asks := testkit.ConnectAs(t, n[0], "s")
	answers, err := asks.SubscribeSync(nats.NewInbox())
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the system accounts are connected", func() bool { // otherwise the counts arrive with the next report, after half a minute
		if err := asks.PublishRequest("$SYS.REQ.SERVER.PING", answers.Subject, nil); err != nil {
			t.Fatal(err)
		}
		for range n {
			if _, err := answers.NextMsg(time.Second); err != nil {
				return false
			}
		}
		return true
	})
	first := testkit.JoinAs(t, n[0], "a")
	testkit.JoinAs(t, n[0], "a")
	refused := func() bool {
		c := testkit.Dial(t, n[1].Address())
		defer c.Close()
		c.Send("CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"a\"}\r\nPING\r\n")
		return c.Line() == "-ERR 'maximum account active connections exceeded'"
	}
	testkit.Eventually(t, "the other server has counted both", refused)
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "there is room for one again", func() bool { return !refused() })
	n[0].Shutdown()
	testkit.Eventually(t, "the connections of a server that has gone are not counted", func() bool { return !refused() })
}

func TestSystemAnswersCompressed(t *testing.T) {
	o := &server.Options{}
	withSystem(o)
	s := testkit.Start(t, o)
	nc := testkit.ConnectAs(t, s, "s")
	for accept, read := range map[string]func(io.Reader) (io.Reader, error){
		"gzip":   func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) },
		"snappy": func(r io.Reader) (io.Reader, error) { return s2.NewReader(r), nil },
		"other":  func(r io.Reader) (io.Reader, error) { return r, nil },
	} {
		m := nats.NewMsg("$SYS.REQ.SERVER.PING.VARZ")
		m.Header.Set("Accept-Encoding", accept)
		answer, err := nc.RequestMsg(m, testkit.Patience)
		if err != nil {
			t.Fatal(err)
		}
		plain, err := read(bytes.NewReader(answer.Data))
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(plain)
		if err != nil || !json.Valid(text) || answer.Header.Get("Content-Encoding") != map[string]string{"other": "identity"}[accept]+strings.TrimSuffix(accept, "other") {
			t.Errorf("%s: %v, encoded as %q: %.60s", accept, err, answer.Header.Get("Content-Encoding"), text)
		}
	}
}

// TestSystemFilters: a request to all servers may contain a filter.
func TestSystemFilters(t *testing.T) {
	o := &server.Options{}
	withSystem(o)
	o.ServerName, o.Cluster.Name = "east-1", "C"
	y := asker(t, testkit.Start(t, o), "s")
	for body, answered := range map[string]bool{
		`{"server_name":"east"}`: true, `{"server_name":"east","exact_match":true}`: false, `{"server_name":"east-1","exact_match":true}`: true,
		`{"server_name":"west"}`: false, `{"host":"127"}`: true, `{"cluster":"D"}`: false, `{"cluster":"C"}`: true, `{"tags":["x","AZ:A"]}`: true,
		`{"tags":["x","az:b"]}`: false, `{"domain":"hub"}`: false, " \r": true, `{"Server_Name":"east"}`: true,
	} {
		for _, what := range []string{"HEALTHZ", "STATSZ"} {
			y.Send("PUB $SYS.REQ.SERVER.PING.%s in %d\r\n%s\r\nPUB $SYS.REQ.SERVER.PING.IDZ in 0\r\n\r\n", what, len(body), body)
			_, text := message(t, y)
			if got := strings.HasPrefix(text, `{"server"`); got != answered {
				t.Errorf("%s %s: answered %v, want %v", what, body, got, answered)
			} else if got {
				message(t, y)
			}
		}
	}
}

// TestSystemTellsNobody: events without subscribers are not generated.
func TestSystemTellsNobody(t *testing.T) {
	o := &server.Options{}
	withSystem(o)
	s := testkit.Start(t, o)
	y := asker(t, s, "s")
	seq := func() (n int) {
		_, text, _ := strings.Cut(ask(t, y, "$SYS.REQ.SERVER.PING", ""), `"seq":`)
		if _, err := fmt.Sscan(strings.Split(text, ",")[0], &n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	before := seq()
	for range 20 {
		if err := testkit.JoinAs(t, s, "a").Close(); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, "the clients have gone", func() bool { return s.NumClients() == 1 })
	if after := seq(); after != before+1 {
		t.Errorf("%d events were made for nobody", after-before-1)
	}
}

func TestSystemTrace(t *testing.T) {
	o := &server.Options{Trace: true, TraceVerbose: true}
	withSystem(o)
	s := testkit.Start(t, o)
	ask(t, asker(t, s, "s"), "$SYS.REQ.SERVER.PING.IDZ", "")
	for _, want := range []string{"SYSTEM - <<- [SUB $SYS.REQ.SERVER.PING.IDZ ", "SYSTEM - <<- [PUB in ", `SYSTEM - <<- MSG_PAYLOAD: ["{\"name\":\"n-\"`} {
		if s.Log.Count(want) == 0 {
			t.Errorf("the log lacks %s", want)
		}
	}
}
