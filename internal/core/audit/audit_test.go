package audit

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
)

var now = time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)

// healthy returns a cluster of three without any problems: n1 is the leader of the stream ORDERS, which has the
// consumer "bills".
func healthy() *Facts {
	f := &Facts{Now: now}
	names := []string{"n1", "n2", "n3"}
	for _, name := range names {
		s := Server{Name: name, ID: "ID-" + name, Varz: sysapi.Varz{
			Dunlin: "1.0.0", Version: "2.15.2", Host: "127.0.0.1", Port: 4222, HTTPHost: "127.0.0.1", HTTPPort: 8222,
			Start: now.Add(-2 * time.Hour), MaxPayload: 1 << 20, MaxPending: 64 << 20, MaxConnections: 1000, Connections: 100,
			MaxProcs: 2, CPU: 20, Mem: 100e6, MemLimit: 1e9, TLSCertNotAfter: now.AddDate(1, 0, 0),
			Cluster: sysapi.ClusterVarz{Name: "east"},
			Gateway: sysapi.GatewayVarz{Name: "east", Gateways: []sysapi.RemoteGatewayVarz{{Name: "east"}, {Name: "west"}}},
		}}
		s.Jsz.DiskFree, s.Jsz.DiskSize, s.Jsz.Storage = 50e9, 100e9, 1e9
		s.Jsz.Config = sysapi.JetStreamConfig{MaxStorage: 10e9, MaxMemory: 1e9}
		s.Jsz.Meta = &sysapi.MetaCluster{Leader: "n1", ClusterSize: 3}
		s.Gateways.Outbound = map[string]*sysapi.GatewayInfo{"west": {Connection: &sysapi.ConnInfo{}}}
		for _, other := range names {
			if other != name {
				s.Routes = append(s.Routes, sysapi.RouteInfo{RemoteID: "ID-" + other, RemoteName: other})
			}
		}
		f.Servers = append(f.Servers, s)
	}
	delivered := now.Add(-time.Minute)
	f.Servers[0].Jsz.AccountDetails = []*sysapi.JszAccount{{Name: sysapi.GlobalAccount, Streams: []*sysapi.JszStream{{
		Name:    "ORDERS",
		Config:  &jsapi.StreamConfig{Name: "ORDERS", Replicas: 3, MaxAge: time.Hour, MaxMsgs: 1000, Discard: jsapi.DiscardNew},
		State:   jsapi.StreamState{Msgs: 500, Bytes: 5e6},
		Cluster: &jsapi.ClusterInfo{Leader: "n1", Replicas: []*jsapi.PeerInfo{{Name: "n2", Current: true}, {Name: "n3", Current: true}}},
		Consumers: []*jsapi.ConsumerInfo{{
			Stream: "ORDERS", Name: "bills", Created: now.Add(-2 * time.Hour), Config: &jsapi.ConsumerConfig{MaxAckPending: 100},
			Delivered: jsapi.SequenceInfo{Last: &delivered}, NumPending: 5, NumAckPending: 3,
		}},
	}}}}
	return f
}

func (f *Facts) orders() *sysapi.JszStream  { return f.Servers[0].Jsz.AccountDetails[0].Streams[0] }
func (f *Facts) bills() *jsapi.ConsumerInfo { return f.orders().Consumers[0] }

// Each case changes the healthy cluster in one way, and gives the expected finding.
var cases = []struct {
	check, place string // the first place
	change       func(f *Facts)
}{
	{"server-silent", "n4", func(f *Facts) { f.Silent = []string{"n4"} }},
	{"server-unhealthy", "n1: the server is still starting", func(f *Facts) { f.Servers[0].Unwell = "the server is still starting" }},
	{"server-drained", "n2: 0 connections left", func(f *Facts) { // neither its connections nor its leaders are uneven
		f.Servers[1].Unwell, f.Servers[1].Varz.Connections = sysapi.HealthLameDuck, 0
		a := f.Servers[0].Jsz.AccountDetails[0]
		for range 11 {
			a.Streams = append(a.Streams, f.orders())
		}
		f.Servers[2].Jsz.AccountDetails = []*sysapi.JszAccount{a}
	}},
	{"versions-differ", "n1: Dunlin 0.9.0", func(f *Facts) { f.Servers[0].Varz.Dunlin = "0.9.0" }},
	{"versions-differ", "n1: nats-server 2.14.0", func(f *Facts) {
		f.Servers[0].Varz.Dunlin, f.Servers[1].Varz.Dunlin, f.Servers[0].Varz.Version = "", "", "2.14.0"
	}},
	{"clocks-differ", "n2: 3s behind", func(f *Facts) { f.Servers[1].Skew = -3 * time.Second }},
	{"clocks-differ", "n2: 1.5s ahead", func(f *Facts) { f.Servers[1].Skew = 1500 * time.Millisecond }},
	{"name-used-twice", "n2: server id ID-n2", func(f *Facts) { f.Servers[2].Name = "n2" }},
	{"payload-limits-differ", "n1: 1.0 MB", func(f *Facts) { f.Servers[2].Varz.MaxPayload = 8e6 }},
	{"memory-nearly-full", "n3: 950 MB of 1.0 GB", func(f *Facts) { f.Servers[2].Varz.Mem = 950e6 }},
	{"cpu-busy", "n1: 95 % of 2 cores", func(f *Facts) { f.Servers[0].Varz.CPU = 190 }},
	{"connections-nearly-full", "n1: 100 of 110 connections", func(f *Facts) { f.Servers[0].Varz.MaxConnections = 110 }},
	{"connections-uneven", "n1: 10 connections", func(f *Facts) { f.Servers[0].Varz.Connections = 10 }},
	{"no-authentication", "n1: port 4222 on all addresses", func(f *Facts) { f.Servers[0].Varz.Host = "0.0.0.0" }},
	{"no-tls", "n1: port 4222 on 10.0.0.1", func(f *Facts) { f.Servers[0].Varz.Host, f.Servers[0].Varz.AuthRequired = "10.0.0.1", true }},
	{"monitoring-open", "n1: port 8222 on all addresses", func(f *Facts) { f.Servers[0].Varz.HTTPHost = "::" }},
	{"certificate-expires-soon", "n1: the one for clients, valid until 2026-05-05", func(f *Facts) { f.Servers[0].Varz.TLSCertNotAfter = now.AddDate(0, 0, 4) }},
	{"certificate-expires-soon", "n1: the one for routes, valid until 2026-04-30", func(f *Facts) { f.Servers[0].Varz.Cluster.TLSCertNotAfter = now.AddDate(0, 0, -1) }},
	{"certificate-expires", "n1: the one for gateways, valid until 2026-05-21", func(f *Facts) { f.Servers[0].Varz.Gateway.TLSCertNotAfter = now.AddDate(0, 0, 20) }},
	{"route-missing", "n1 and n2 in cluster east", func(f *Facts) {
		f.Servers[0].Routes, f.Servers[1].Routes = f.Servers[0].Routes[1:], f.Servers[1].Routes[1:]
	}},
	{"gateway-missing", "n1: no connection to west", func(f *Facts) { f.Servers[0].Gateways.Outbound = nil }},
	{"route-slow", "n1: 20.0 MB wait for n2", func(f *Facts) { f.Servers[0].Routes[0].PendingBytes = 20e6 }},
	{"route-slow", "n1: 20.0 MB wait for cluster west", func(f *Facts) { f.Servers[0].Gateways.Outbound["west"].Connection.PendingBytes = 20e6 }},
	{"client-behind", "n1: 40.0 MB wait for client 7 printer", func(f *Facts) {
		f.Servers[0].Slowest = []sysapi.ConnInfo{{Cid: 7, Name: "printer", PendingBytes: 40e6}, {Cid: 8, PendingBytes: 10e6}}
	}},
	{"slow-consumers", "n1: 3 in the last 2h0m0s", func(f *Facts) { f.Servers[0].Varz.SlowConsumers = 3 }},
	{"stalled-publishers", "n1: 3 times in the last 2h0m0s", func(f *Facts) { f.Servers[0].Varz.StalledClients = 3 }},
	{"streams-refuse", "n1: the disk is full", func(f *Facts) { f.Servers[0].Jsz.Refusing = "the disk is full" }},
	{"streams-stopped", "n1: 1 stream", func(f *Facts) { f.Servers[0].Jsz.Stopped = 1 }},
	{"streams-leaderless", "n1: 2 streams", func(f *Facts) { f.Servers[0].Jsz.Leaderless = 2 }},
	{"stream-server-offline", "n4: last heard of 1m0s ago", func(f *Facts) {
		f.Servers[0].Jsz.Meta.Replicas = []*jsapi.PeerInfo{{Name: "n2", Current: true}, {Name: "n4", Offline: true, Active: time.Minute}}
	}},
	{"two-stream-servers", "cluster east", func(f *Facts) { f.Servers[0].Jsz.Meta.ClusterSize = 2 }},
	{"disk-nearly-full", "n1: 5.0 GB of 100 GB are free", func(f *Facts) { f.Servers[0].Jsz.DiskFree = 5e9 }},
	{"storage-nearly-full", "n1: 9.5 GB of 10.0 GB", func(f *Facts) { f.Servers[0].Jsz.Storage = 95e8 }},
	{"memory-storage-nearly-full", "n1: 950 MB of 1.0 GB", func(f *Facts) { f.Servers[0].Jsz.Memory = 950e6 }},
	{"leaders-uneven", "n1: leads 12 streams", func(f *Facts) {
		for range 11 {
			a := f.Servers[0].Jsz.AccountDetails[0]
			a.Streams = append(a.Streams, f.orders())
		}
	}},
	{"stream-lost-messages", "ORDERS: 2 messages", func(f *Facts) { f.orders().State.Lost = &jsapi.LostData{Msgs: []uint64{4, 5}} }},
	{"replica-offline", "ORDERS: n2", func(f *Facts) { *f.orders().Cluster.Replicas[0] = jsapi.PeerInfo{Name: "n2", Offline: true} }},
	{"replica-behind", "ORDERS: n2 (7 changes behind)", func(f *Facts) { *f.orders().Cluster.Replicas[0] = jsapi.PeerInfo{Name: "n2", Lag: 7} }},
	{"stream-unlimited", "ORDERS: 5.0 MB in 500 messages", func(f *Facts) { f.orders().Config.MaxAge, f.orders().Config.MaxMsgs = 0, -1 }},
	{"stream-nearly-full", "ORDERS: 950 of 1000 messages", func(f *Facts) { f.orders().State.Msgs = 950 }},
	{"stream-nearly-full", "ORDERS: 5.0 MB of 5.2 MB", func(f *Facts) { f.orders().Config.MaxBytes = 5_200_000 }},
	{"stream-single-replica", "ORDERS (account SHOP): only on n1", func(f *Facts) {
		f.Servers[0].Jsz.AccountDetails[0].Name, f.orders().Config.Replicas = "SHOP", 1
	}},
	{"stream-two-replicas", "ORDERS: led by n1", func(f *Facts) { f.orders().Config.Replicas = 2 }},
	{"destination-reserved", `ORDERS: republish is "$SYS.x.>"`, func(f *Facts) { f.orders().Config.Republish = &jsapi.Republish{Destination: "$SYS.x.>"} }},
	{"destination-reserved", `ORDERS > bills: deliver_subject is "$JS.API.INFO"`, func(f *Facts) { f.bills().Config.DeliverSubject = "$JS.API.INFO" }},
	{"destination-in-stream", `ORDERS > bills: deliver_subject is "ledger.in", which LEDGER stores`, func(f *Facts) {
		ledger := &sysapi.JszStream{Name: "LEDGER", Config: &jsapi.StreamConfig{Subjects: []string{"ledger.>"}, Replicas: 3, MaxAge: time.Hour}}
		f.Servers[1].Jsz.AccountDetails = []*sysapi.JszAccount{{Name: sysapi.GlobalAccount, Streams: []*sysapi.JszStream{ledger}}}
		f.bills().Config.DeliverSubject = "ledger.in"
	}},
	{"source-silent", "ORDERS: OLD has never answered", func(f *Facts) { f.orders().Mirror = &jsapi.SourceInfo{Name: "OLD", Active: -1} }},
	{"source-silent", "ORDERS: nothing from OLD for 2m0s", func(f *Facts) {
		f.orders().Sources = []*jsapi.SourceInfo{{Name: "NEW"}, {Name: "OLD", Active: 2 * time.Minute}}
	}},
	{"consumer-offline", "ORDERS > bills: unsupported", func(f *Facts) { f.bills().OfflineReason = "unsupported" }},
	{"consumer-unacknowledged", "ORDERS > bills: 100 messages are not acknowledged", func(f *Facts) { f.bills().NumAckPending = 100 }},
	{"consumer-unused", "ORDERS > bills: 5 messages wait, no delivery for 2h0m0s", func(f *Facts) { f.bills().Delivered.Last = nil }},
	{"consumer-behind", "ORDERS > bills: 20000 messages wait", func(f *Facts) { f.bills().NumPending = 20_000 }},
	{"consumer-redelivers", "ORDERS > bills: 20 of 30 unacknowledged messages", func(f *Facts) { f.bills().NumAckPending, f.bills().NumRedelivered = 30, 20 }},
}

// TestChecks: each change is found by the right check and no other.
func TestChecks(t *testing.T) {
	if found := Run(healthy()); len(found) > 0 {
		t.Errorf("the healthy cluster has findings: %+v", found)
	}
	tested := map[string]bool{}
	for _, c := range cases {
		tested[c.check] = true
		t.Run(c.check, func(t *testing.T) {
			f := healthy()
			c.change(f)
			found := Run(f)
			if len(found) != 1 || found[0].Check != c.check || found[0].Places[0] != c.place {
				t.Errorf("got %+v, want %s at %q", found, c.check, c.place)
			}
		})
	}
	ids := map[string]bool{}
	for _, c := range all() {
		if !tested[c.id] {
			t.Errorf("no case for %s", c.id)
		}
		if ids[c.id] || !slices.Contains(severities, c.severity) || c.finding == "" || !strings.HasSuffix(c.reason, ".") || !strings.HasSuffix(c.remedy, ".") {
			t.Errorf("check %s is incomplete, or there twice", c.id)
		}
		ids[c.id] = true
	}
}

// TestNothing: there are no findings for a single server without streams, or without any servers.
func TestNothing(t *testing.T) {
	for n := range 2 {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			if found := Run(&Facts{Now: now, Servers: make([]Server, n)}); n == 0 && len(found) > 0 {
				t.Errorf("got %+v", found)
			} else if n == 1 && (len(found) != 1 || found[0].Check != "no-authentication") {
				t.Errorf("got %+v, want an open port alone", found)
			}
		})
	}
}

// TestOrder: the most serious finding comes first.
func TestOrder(t *testing.T) {
	f := healthy()
	f.Servers[0].Varz.StalledClients, f.Servers[0].Varz.SlowConsumers, f.Servers[0].Jsz.Stopped = 1, 1, 1
	var got []Severity
	for _, one := range Run(f) {
		got = append(got, one.Severity)
	}
	if !slices.Equal(got, []Severity{Critical, Warning, Note}) {
		t.Errorf("got %v", got)
	}
}
