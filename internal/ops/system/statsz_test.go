package system

import (
	"slices"
	"testing"

	"dunlin/internal/ops/monitor"
	"dunlin/internal/proto/sysapi"
)

// TestPoolCountsAsOneGateway: tools count the entries to show how many clusters a server is connected to.
func TestPoolCountsAsOneGateway(t *testing.T) {
	var all []monitor.Gateway
	for i := range uint64(3) {
		all = append(all,
			monitor.Gateway{Cluster: "west", Outbound: true, Conn: sysapi.ConnInfo{Cid: 7 + i, Name: "w1", OutMsgs: 1, OutBytes: 10}},
			monitor.Gateway{Cluster: "west", Conn: sysapi.ConnInfo{Name: "w1", InMsgs: 1, InBytes: 5}},
			monitor.Gateway{Cluster: "west", Conn: sysapi.ConnInfo{Name: "w2", InMsgs: 1, InBytes: 5}},
			monitor.Gateway{Cluster: "north", Conn: sysapi.ConnInfo{Name: "n1", InMsgs: 1}})
	}
	want := []sysapi.GatewayStat{{
		ID: 7, Name: "west", Inbound: 2, Sent: sysapi.MsgBytes{Msgs: 3, Bytes: 30}, Received: sysapi.MsgBytes{Msgs: 6, Bytes: 30},
	}}
	if got := gatewayStats(all); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
