package top

import (
	"strings"
	"testing"
	"time"

	"dunlin/internal/ops/output"
	"dunlin/internal/proto/sysapi"
)

// TestTopDrained: a server that an operator has drained is not a fault.
func TestTopDrained(t *testing.T) {
	v := &View{Servers: []serverRow{{Name: "n1"}, {Name: "n2", Fault: sysapi.HealthLameDuck}}}
	if text := v.formatText(&Options{}, output.Ink{}); !strings.HasPrefix(text, "2 servers, 1 drained, at ") || !strings.Contains(text, "\n  n2 is drained: stop or restart it\n") {
		t.Errorf("got\n%s", text)
	}
}

// TestTopRates: the growth between two samples is shown per second, and counters start at 0 after a restart.
func TestTopRates(t *testing.T) {
	sample := func(at time.Duration, msgs, restarted int64) *sample {
		s := &sample{at: time.Unix(100, 0).Add(at), connections: map[connectionID]clientSample{}}
		for id, in := range map[string]int64{"a": msgs, "b": restarted} {
			c := serverSample{ID: id, Name: id}
			c.Varz.Now, c.Varz.InClientMsgs, c.Healthz.Status = s.at, in, "ok"
			s.servers = append(s.servers, c)
			s.connections[connectionID{id, 1}] = clientSample{Cid: 1, server: id, InBytes: in}
		}
		return s
	}
	before := sample(0, 1000, 5000)
	v := sample(2*time.Second, 4000, 10).viewSince(before)
	if v.Servers[0].MsgsIn != 1500 || v.Servers[1].MsgsIn != 0 {
		t.Errorf("rates %v and %v, want 1500 and 0", v.Servers[0].MsgsIn, v.Servers[1].MsgsIn)
	}
	if v.selectConnections(&Options{Sort: "bytes", Limit: 1}); len(v.Connections) != 1 || v.Connections[0].Server != "a" || v.Connections[0].BytesIn != 1500 {
		t.Errorf("the busiest connection is %+v", v.Connections)
	}
	if v = before.viewSince(nil); v.Servers[0].MsgsIn != 0 {
		t.Errorf("a rate of %v after one sample", v.Servers[0].MsgsIn)
	}
}
