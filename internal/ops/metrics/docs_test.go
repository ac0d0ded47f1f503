package metrics

import (
	"os"
	"regexp"
	"testing"
	"time"

	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
)

// everything returns a server that uses every feature with metrics.
func everything() *fake {
	f := &fake{}
	f.varz.TLSCertNotAfter = time.Unix(1, 0)
	f.varz.LeafNode.Remotes = []sysapi.RemoteLeafVarz{{LocalAccount: "A", Error: "refused", Since: time.Unix(1, 0), RTT: 1}}
	f.varz.MQTT.Port, f.varz.MQTT.InMsgs, f.varz.MQTT.OutMsgs = 1883, make([]uint64, 3), make([]uint64, 3)
	f.varz.Panics = map[string]int64{"stream": 1}
	f.jsz.NumAccounts = 1
	f.jsz.AccountDetails = []*sysapi.JszAccount{{Streams: []*sysapi.JszStream{{
		Cluster: &jsapi.ClusterInfo{}, Consumers: []*jsapi.ConsumerInfo{{Config: &jsapi.ConsumerConfig{Durable: "c"}}},
	}}}}
	f.stats = map[string]sysapi.AccountStat{"A": {Throttled: &sysapi.Throttled{Pauses: 1}}}
	f.by = map[string]uint64{"Client Closed": 1}
	f.routes = []sysapi.RouteInfo{{RemoteName: "b", RTT: 1}}
	f.gateways = f.routes
	return f
}

// All metrics named in documentation, alerts and dashboards must exist.
func TestNamesInTheDocumentation(t *testing.T) {
	var page []byte
	for _, name := range []string{"docs/operations.md", "deploy/prometheus/alerts.yml", "deploy/grafana/dunlin.json"} {
		text, err := os.ReadFile("../../../" + name)
		if err != nil {
			t.Fatal(err)
		}
		page = append(page, text...)
	}
	there := map[string]bool{}
	for series := range scrape(t, Config{Source: everything()}) {
		there[regexp.MustCompile(`^[a-z_]+`).FindString(series)] = true
	}
	names := regexp.MustCompile(`\bdunlin_[a-z_]+`).FindAllString(string(page), -1)
	if len(names) < 10 {
		t.Errorf("only %d names", len(names))
	}
	for _, name := range names {
		if !there[name] {
			t.Errorf("/metrics has no %s", name)
		}
	}
}
