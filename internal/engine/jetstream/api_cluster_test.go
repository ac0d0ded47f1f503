package jetstream_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
)

// cluster returns the ClusterInfo from a stream's leader. Until all servers know a new leader, others may respond for
// it.
func (f *flock) cluster(stream string) *jsapi.ClusterInfo {
	f.t.Helper()
	for range 10 {
		var info jsapi.StreamInfoResponse
		if by := f.api("STREAM.INFO."+stream, "", &info); info.Cluster.Leader == fmt.Sprint("S", by) {
			return info.Cluster
		}
		time.Sleep(100 * time.Millisecond)
	}
	f.t.Fatalf("the leader of %s does not answer for it", stream)
	return nil
}

// refuses expects a request to fail with an error.
func (f *flock) refuses(subject, body, want string) {
	f.t.Helper()
	if answer, _ := f.request("$JS.API."+subject, body); !strings.Contains(answer, want) {
		f.t.Errorf("%s %s: %s, want %s", subject, body, answer, want)
	}
}

func (f *flock) create(config string) {
	f.t.Helper()
	name, _, _ := strings.Cut(strings.TrimPrefix(config, `{"name":"`), `"`)
	f.api("STREAM.CREATE."+name, config, new(jsapi.StreamCreateResponse))
}

// TestClusterInfo: the leader lists the other servers and their progress.
func TestClusterInfo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := three(t)
		f.create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.create(`{"name":"ONE","subjects":["one"]}`)
		f.request("s", "message")
		time.Sleep(time.Second) // until the followers have the message
		c := f.cluster("S")
		if len(c.Replicas) != 2 || !strings.HasPrefix(c.RaftGroup, "S-R3F-") || c.LeaderSince == nil || time.Since(*c.LeaderSince) < time.Second {
			t.Fatalf("%+v", c)
		}
		for _, p := range c.Replicas {
			if p.Name == c.Leader || !p.Current || p.Offline || p.Lag != 0 || p.Active > time.Second || len(p.Peer) != 8 {
				t.Errorf("%s leads: %+v", c.Leader, p)
			}
		}
		if one := f.cluster("ONE"); one.RaftGroup != "" || one.Replicas != nil || one.LeaderSince != nil {
			t.Errorf("a single replica: %+v", one)
		}

		gone := consensus.Node(c.Replicas[0].Name[1] - '0')
		fs := f.kill(gone)
		f.request("s", "message")
		time.Sleep(3 * time.Second)
		for _, p := range f.cluster("S").Replicas {
			if off := p.Name == fmt.Sprint("S", gone); p.Offline != off || p.Current == off || off && (p.Lag == 0 || p.Active < 3*time.Second) {
				t.Errorf("server %d is down: %+v", gone, p)
			}
		}
		f.start(gone, fs)
	})
}

// TestStepDown: another server becomes the leader, preferably the one that the client has named.
func TestStepDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := three(t)
		f.create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		f.create(`{"name":"ONE","subjects":["one"]}`)
		f.api("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","name":"c","ack_policy":"explicit"}}`, new(jsapi.ConsumerResponse))
		time.Sleep(time.Second) // until all have opened it
		for range 3 {
			c := f.cluster("S")
			f.refuses("STREAM.LEADER.STEPDOWN.S", `{"placement":{"preferred":"`+c.Leader+`"}}`, `"err_code":10005,"description":"preferred server \"`+c.Leader+`\" is already leader"`)
			time.Sleep(time.Second) // until the other servers have read that too
			next := c.Replicas[1].Name
			f.refuses("STREAM.LEADER.STEPDOWN.S", `{"placement":{"preferred":"`+next+`"}}`, `"type":"io.nats.jetstream.api.v1.stream_leader_stepdown_response","success":true`)
			time.Sleep(time.Second)
			if now := f.cluster("S").Leader; now != next {
				t.Errorf("%s leads after %s, and %s was preferred", now, c.Leader, next)
			}
		}
		f.refuses("STREAM.LEADER.STEPDOWN.S", `{"placement":{"preferred":"NOPE"}}`, `"err_code":10005,"description":"preferred server \"NOPE\" not known"`)
		f.refuses("STREAM.LEADER.STEPDOWN.S", `{"placement":{"tags":["az:x"]}}`, `"err_code":10005,"description":"no replacement peer connected"`)
		f.refuses("STREAM.LEADER.STEPDOWN.ONE", ``, `"success":true`)
		f.refuses("STREAM.LEADER.STEPDOWN.NOPE", ``, `"err_code":10059`)
		f.refuses("CONSUMER.LEADER.STEPDOWN.S.nope", ``, `"err_code":10014`)

		time.Sleep(20 * time.Second)
		f.refuses("STREAM.LEADER.STEPDOWN.S", ``, `"success":true`)
		time.Sleep(time.Second)
		was := f.cluster("S").Leader
		f.refuses("CONSUMER.LEADER.STEPDOWN.S.c", ``, `"err_code":10005`) // otherwise tools would send it in circles
		time.Sleep(10 * time.Second)
		f.refuses("CONSUMER.LEADER.STEPDOWN.S.c", ``, `"success":true`)
		time.Sleep(time.Second)
		if now := f.cluster("S").Leader; now == was {
			t.Errorf("%s still leads", now)
		}
	})
}

// system sends a request to all servers from the system account, until one responds.
func (f *flock) system(subject, body string) (answer string) {
	f.t.Helper()
	return f.systemAwait(subject, body, func(string) bool { return true })
}

// systemAwait is system for a request that several servers answer. It returns the first answer that is wanted.
func (f *flock) systemAwait(subject, body string, wanted func(answer string) bool) (answer string) {
	f.t.Helper()
	answers := make(chan string, 100)
	for _, w := range f.all() {
		acc := account.New("SYS")
		acc.IsSystem = true
		if err := w.engine.Enable(acc, nil); err != nil {
			f.t.Fatal(err)
		}
		client := local.New(acc, w.tasks, "", 1)
		defer client.Close()
		defer func() { _ = w.engine.Enable(account.New("SYS"), &everything) }()
		client.Subscribe("reply", "", func(m *local.Msg) { answers <- string(m.Payload) })
		client.Request("$JS.API."+subject, "reply", nil, []byte(body))
	}
	for late := time.After(10 * time.Second); ; {
		select {
		case answer = <-answers:
			if wanted(answer) {
				return answer
			}
		case <-late:
			f.t.Fatalf("no server answers %s as expected; last answer: %q", subject, answer)
		}
	}
}

// becomes waits until a stream is on the wanted servers, and checks that it has its messages.
func (f *flock) becomes(stream string, msgs uint64, want ...string) {
	f.t.Helper()
	var names []string
	for range 100 {
		var info jsapi.StreamInfoResponse
		f.api("STREAM.INFO."+stream, "", &info)
		names = []string{info.Cluster.Leader}
		for _, p := range info.Cluster.Replicas {
			names = append(names, p.Name)
		}
		slices.Sort(names)
		if info.State.Msgs != msgs {
			f.t.Fatalf("%s has %d messages of %d", stream, info.State.Msgs, msgs)
		}
		if slices.Equal(names, want) && info.Cluster.Desired == nil {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	f.t.Fatalf("%s is on %v, not on %v", stream, names, want)
}

// TestMoves moves replicas off servers. No message is lost.
func TestMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := three(t)
		f.create(`{"name":"S","subjects":["s"],"num_replicas":2}`)
		f.request("s", "message")
		c := f.cluster("S")
		leader, other := c.Leader, c.Replicas[0].Name
		third := fmt.Sprint("S", 6-int(leader[1]-'0')-int(other[1]-'0'))
		sorted := func(names ...string) []string { slices.Sort(names); return names }

		f.refuses("STREAM.PEER.REMOVE.S", `{"peer":"`+third+`"}`, `"code":400,"err_code":10040,"description":"peer not a member"`)
		f.refuses("STREAM.PEER.REMOVE.S", ``, `"err_code":10003`)
		f.refuses("STREAM.PEER.REMOVE.NOPE", `{"peer":"S1"}`, `"err_code":10059`)
		f.refuses("STREAM.PEER.REMOVE.S", `{"peer":"`+other+`"}`, `"type":"io.nats.jetstream.api.v1.stream_remove_peer_response","success":true`)
		f.becomes("S", 1, sorted(leader, third)...)

		if answer := f.system("ACCOUNT.STREAM.MOVE.A.S", `{"server":"`+leader+`"}`); !strings.Contains(answer, `"type":"io.nats.jetstream.api.v1.stream_update_response","config"`) {
			t.Error(answer)
		}
		f.becomes("S", 1, sorted(other, third)...)
		for call, want := range map[string]string{
			`ACCOUNT.STREAM.MOVE.A.S {"server":"` + leader + `"}`: `10040`,
			`ACCOUNT.STREAM.MOVE.A.S {"cluster":"NOPE"}`:          `10005`,
			`ACCOUNT.STREAM.MOVE.A.NOPE {}`:                       `10059`,
			`ACCOUNT.STREAM.MOVE.NOPE.S {}`:                       `10035`,
			`ACCOUNT.STREAM.CANCEL_MOVE.A.S `:                     `10129`,
			`SERVER.EVACUATE {"peer":"NOPE"}`:                     `10044`,
			`SERVER.REMOVE `:                                      `10003`,
			`META.LEADER.STEPDOWN {"placement":{"tags":["x"]}}`:   `no replacement peer connected`,
			`META.RESCUE {"quorum_needed":1}`:                     `10224`,
		} {
			subject, body, _ := strings.Cut(call, " ")
			if answer := f.system(subject, body); !strings.Contains(answer, want) {
				t.Errorf("%s: %s, want %s", call, answer, want)
			}
		}
		if answer := f.system("SERVER.EVACUATE", `{"peer":"`+third+`"}`); !strings.Contains(answer, `"success":true`) {
			t.Error(answer)
		}
		f.becomes("S", 1, sorted(other, leader)...)
		if answer := f.system("META.LEADER.STEPDOWN", ``); !strings.Contains(answer, `"success":true`) {
			t.Error(answer)
		}
		time.Sleep(time.Second) // otherwise the request would be sent twice
		f.refuses("STREAM.PEER.REMOVE.S", `{"peer":"`+leader+`"}`, `"success":true`)
	})
}

// TestNameIsUsedAgain deletes a stream and creates another one with the same name. After restarts, all servers have the
// second one.
func TestNameIsUsedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := three(t)
		for round := range 5 {
			f.create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
			if answer, _ := f.requestWith([]byte("NATS/1.0\r\nNats-Msg-Id: 1\r\n\r\n"), "s", "message"); !strings.Contains(answer, `"seq":1`) {
				t.Fatalf("round %d: %s", round, answer)
			}
			for n := range 40 { // a restarted server replays all that, and may apply the first part at once
				f.api("STREAM.UPDATE.S", fmt.Sprintf(`{"name":"S","subjects":["s"],"num_replicas":3,"description":"%d"}`, n), new(jsapi.StreamResponse))
			}
			if round < 4 {
				f.refuses("STREAM.DELETE.S", "", `"success":true`)
			}
		}
		for self := range consensus.Node(3) {
			f.start(self+1, f.kill(self+1))
			time.Sleep(5 * time.Second)
		}
		groups := map[string]bool{}
		for self, w := range f.all() {
			for name, g := range w.engine.Raftz("A", "")["A"] {
				if groups[name] = true; g.Leader == "" || len(g.Peers) != 2 {
					t.Errorf("server %d: %+v", self, g)
				}
			}
			if fault := w.engine.ClusterHealth(false); fault != nil {
				t.Errorf("server %d: %s", self, fault.Error)
			}
		}
		if len(groups) != 1 {
			t.Errorf("servers have different streams: %v", groups)
		}
	})
}

// TestReplicatedMax: a server gets no more replicated streams than the limit. Other streams are not limited.
func TestReplicatedMax(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := three(t)
		f.create(`{"name":"BEFORE","subjects":["before"],"num_replicas":3}`)
		for _, w := range f.all() {
			w.engine.SetLimits(jetstream.Limits{Replicated: 2})
		}
		f.create(`{"name":"S","subjects":["s"],"num_replicas":2}`)
		f.refuses("STREAM.CREATE.MORE", `{"name":"MORE","num_replicas":3}`, `"err_code":10005,"description":"no suitable peers for placement, miscellaneous issue"`)
		for n := range 3 {
			f.create(fmt.Sprintf(`{"name":"ONE%d","subjects":["one%d"]}`, n, n))
		}
		f.refuses("STREAM.UPDATE.BEFORE", `{"name":"BEFORE","subjects":["before"],"num_replicas":3,"description":"new"}`, `"description":"new"`)
		crowded := map[string]bool{}
		c := f.cluster("S")
		for _, name := range []string{c.Leader, c.Replicas[0].Name} {
			crowded[name] = true
		}
		for n := range 3 {
			name := fmt.Sprint("ONE", n)
			want := `"err_code":10005`
			if crowded[f.cluster(name).Leader] {
				want = `"err_code":10023`
			}
			f.refuses("STREAM.UPDATE."+name, fmt.Sprintf(`{"name":%q,"subjects":["one%d"],"num_replicas":3}`, name, n), want)
		}
		f.refuses("STREAM.DELETE.S", "", `"success":true`)
		time.Sleep(time.Second)
		f.create(`{"name":"MORE","subjects":["more"],"num_replicas":3}`)
	})
}
