package partition_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dunlin/internal/core/account"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit/streamtest"
)

// eventLog contains the events that two accounts have received, each in its own order.
type eventLog struct {
	t     *testing.T
	came  chan *local.Msg
	early []*local.Msg // events that the test has not waited for yet
}

// next waits for an event that both the stream's account and the system account receive.
func (h *eventLog) next(subject string) (own, system string) {
	h.t.Helper()
	take := func(m *local.Msg) bool {
		if m.Subject != "$JS.EVENT.ADVISORY."+subject {
			return false
		}
		to := &own
		if strings.Contains(string(m.Payload), `"account":"A"`) {
			to = &system
		}
		if *to != "" {
			return false
		}
		*to = string(m.Payload)
		return true
	}
	h.early = slices.DeleteFunc(h.early, take)
	for late := time.After(10 * time.Second); own == "" || system == ""; {
		select {
		case m := <-h.came:
			if !take(m) {
				h.early = append(h.early, m)
			}
		case <-late:
			h.t.Fatalf("no %s: %q %q", subject, own, system)
		}
	}
	return own, system
}

// TestLeadersAreAnnounced: the stream's account and the system account are told which server leads a stream, and that
// none can.
func TestLeadersAreAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := streamtest.NewCluster(t)
		events, stepDown := make(chan *local.Msg, 1000), map[*streamtest.Server]func(){}
		for _, w := range f.All() {
			system := account.New("SYS")
			system.IsSystem = true
			if err := w.Engine.Enable(system, nil); err != nil {
				t.Fatal(err)
			}
			for _, acc := range []*account.Account{system, w.Account} {
				client := local.New(acc, w.Tasks, "", 1)
				defer client.Close()
				client.Subscribe("$JS.EVENT.ADVISORY.>", "", func(m *local.Msg) { events <- m })
				if acc.IsSystem {
					stepDown[w] = func() { client.Request("$JS.API.META.LEADER.STEPDOWN", "", nil, nil) }
				}
			}
		}
		next := (&eventLog{t: t, came: events}).next
		for time.Sleep(10050 * time.Millisecond); len(events) > 0; { // past the first election, and between two ticks
			<-events
		}
		for w, ask := range stepDown { // a request to every server could also reach the next leader
			if w.Engine.Raftz("SYS", "")["SYS"]["_meta_"].State == sysapi.RaftLeader {
				ask()
				break
			}
		}
		var domain jsapi.DomainLeader
		m := <-events
		if m.Subject == jsapi.SubjectAPIAudit { // the advisory of the request to step down
			m = <-events
		}
		if json.Unmarshal(m.Payload, &domain) != nil || m.Subject != "$JS.EVENT.ADVISORY.DOMAIN.LEADER_ELECTED" || len(domain.Replicas) != 3 {
			t.Errorf("%s %s", m.Subject, m.Payload)
		}
		f.Create(`{"name":"S","subjects":["s"],"num_replicas":3}`)
		own, _ := next("STREAM.LEADER_ELECTED.S")
		var elected jsapi.GroupLeader
		if err := json.Unmarshal([]byte(own), &elected); err != nil || elected.Stream != "S" || elected.Leader != f.ClusterInfo("S").Leader || len(elected.Replicas) != 3 {
			t.Errorf("%s %v", own, err)
		}
		f.Request("$JS.API.CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"name":"c","durable_name":"c","ack_policy":"explicit"}}`)
		for range 2 { // for the new consumer, and for the next leader of the stream
			own, _ = next("CONSUMER.LEADER_ELECTED.S.c")
			if err := json.Unmarshal([]byte(own), &elected); err != nil || elected.Consumer != "c" || elected.Leader != f.ClusterInfo("S").Leader || len(elected.Replicas) != 3 {
				t.Errorf("%s %v", own, err)
			}
			time.Sleep(time.Second)
			f.Subset(consensus.Node(elected.Leader[1]-'0')).ExpectError("STREAM.LEADER.STEPDOWN.S", "", `"success":true`)
		}
		next("STREAM.LEADER_ELECTED.S")

		leader := f.ClusterInfo("S").Leader
		for self := range f.All() {
			if fmt.Sprint("S", self) != leader {
				f.Kill(self)
			}
		}
		own, _ = next("STREAM.QUORUM_LOST.S")
		var lost jsapi.QuorumLost
		if err := json.Unmarshal([]byte(own), &lost); err != nil || len(lost.Replicas) != 3 {
			t.Errorf("%s %v", own, err)
		}
		if own, _ = next("CONSUMER.QUORUM_LOST.S.c"); !strings.Contains(own, `"consumer":"c"`) {
			t.Error(own)
		}
		for _, p := range lost.Replicas {
			if p.Offline != (p.Name != leader) {
				t.Errorf("%s was left: %+v", leader, p)
			}
		}
	})
}
