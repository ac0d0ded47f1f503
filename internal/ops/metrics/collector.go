package metrics

import (
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"dunlin/internal/proto/sysapi"
)

// figure is one series for the whole server, from one of its monitoring pages.
type figure[T any] struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	of   func(page *T) float64
}

// seconds converts nanoseconds into seconds, as Prometheus expects.
func seconds(nanos int64) float64 { return time.Duration(nanos).Seconds() }

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("dunlin_"+name, help, labels, nil)
}

func gauge[T any](name, help string, of func(page *T) float64) figure[T] {
	return figure[T]{desc(name, help), prometheus.GaugeValue, of}
}

func counter[T any](name, help string, of func(page *T) float64) figure[T] {
	return figure[T]{desc(name+"_total", help), prometheus.CounterValue, of}
}

func figures() []figure[sysapi.Varz] {
	return []figure[sysapi.Varz]{
		gauge("start_time_seconds", "When the server started, in seconds since 1970.",
			func(v *sysapi.Varz) float64 { return float64(v.Start.UnixMilli()) / 1000 }),
		gauge("config_load_time_seconds", "When the configuration was last loaded, in seconds since 1970.",
			func(v *sysapi.Varz) float64 { return float64(v.ConfigLoadTime.UnixMilli()) / 1000 }),
		gauge("max_connections", "Most client connections allowed at once (max_connections).",
			func(v *sysapi.Varz) float64 { return float64(v.MaxConnections) }),
		gauge("max_payload_bytes", "Largest message allowed (max_payload).",
			func(v *sysapi.Varz) float64 { return float64(v.MaxPayload) }),
		gauge("max_pending_bytes", "Most bytes that may wait for one client; at this limit it is disconnected (max_pending).",
			func(v *sysapi.Varz) float64 { return float64(v.MaxPending) }),
		gauge("write_deadline_seconds", "Longest time one write to a client may take (write_deadline).",
			func(v *sysapi.Varz) float64 { return seconds(v.WriteDeadlineNanos) }),

		gauge("connections", "Open client connections.",
			func(v *sysapi.Varz) float64 { return float64(v.Connections) }),
		gauge("websocket_connections", "Open client connections over WebSocket.",
			func(v *sysapi.Varz) float64 { return float64(v.Websocket.Connections) }),
		counter("accepted_connections", "Client connections accepted.",
			func(v *sysapi.Varz) float64 { return float64(v.TotalConnections) }),
		gauge("leafnodes", "Open leaf node connections.",
			func(v *sysapi.Varz) float64 { return float64(v.Leafs) }),
		gauge("routes", "Open route connections.",
			func(v *sysapi.Varz) float64 { return float64(v.Routes) }),
		gauge("remotes", "Other servers of the cluster that are connected.",
			func(v *sysapi.Varz) float64 { return float64(v.Remotes) }),
		gauge("subscriptions", "Subscriptions in all accounts.",
			func(v *sysapi.Varz) float64 { return float64(v.Subscriptions) }),

		counter("in_messages", "Messages received from clients and servers.",
			func(v *sysapi.Varz) float64 { return float64(v.InMsgs) }),
		counter("in_bytes", "Message bytes received from clients and servers.",
			func(v *sysapi.Varz) float64 { return float64(v.InBytes) }),
		counter("out_messages", "Messages sent to clients and servers.",
			func(v *sysapi.Varz) float64 { return float64(v.OutMsgs) }),
		counter("out_bytes", "Message bytes sent to clients and servers.",
			func(v *sysapi.Varz) float64 { return float64(v.OutBytes) }),
		counter("client_in_messages", "Messages received from clients.",
			func(v *sysapi.Varz) float64 { return float64(v.InClientMsgs) }),
		counter("client_in_bytes", "Message bytes received from clients.",
			func(v *sysapi.Varz) float64 { return float64(v.InClientBytes) }),
		counter("client_out_messages", "Messages sent to clients.",
			func(v *sysapi.Varz) float64 { return float64(v.OutClientMsgs) }),
		counter("client_out_bytes", "Message bytes sent to clients.",
			func(v *sysapi.Varz) float64 { return float64(v.OutClientBytes) }),
		counter("stalled_clients", "Times a publisher had to wait because subscribers read too slowly.",
			func(v *sysapi.Varz) float64 { return float64(v.StalledClients) }),
		counter("moved_clients", "Clients moved to servers that had fewer.",
			func(v *sysapi.Varz) float64 { return float64(v.MovedClients) }),
		counter("refused_logins", "Logins refused.",
			func(v *sysapi.Varz) float64 { return float64(v.RefusedLogins) }),
		counter("auth_callouts", "Requests to auth callout services.",
			func(v *sysapi.Varz) float64 { return float64(v.AuthCallouts) }),
		counter("auth_callout_seconds", "Total time that clients have waited for auth callout services.",
			func(v *sysapi.Varz) float64 { return v.AuthCalloutWait.Seconds() }),
	}
}

// collector reads the source once per scrape.
type collector struct {
	source  Source
	figures []figure[sysapi.Varz]
	streams []figure[sysapi.Jsz]
	each    *eachStream

	info, slow, stale, closed, certificate, panics *prometheus.Desc
	accounts, accConns, accLeafs, accSubs, accSlow *prometheus.Desc
	accMsgs, accBytes, accPauses, accRefused       *prometheus.Desc
	mqttClients, mqttAway, mqttMsgs                *prometheus.Desc
	hubUp, hubSince, hubRTT, hubAttempts, hubError *prometheus.Desc

	mu       sync.Mutex // one scrape at a time
	chosen   chooser
	routes   remotes
	gateways remotes
}

func newCollector(source Source, accountsMax int) *collector {
	return &collector{
		source:  source,
		figures: figures(),
		streams: streamFigures(),
		each:    newEachStream(),
		info: desc("info", "Always 1; the labels identify the server and its version.",
			"version", "nats_version", "server_name", "server_id"),
		slow:        desc("slow_consumers_total", "Connections closed because the other side read too slowly.", "kind"),
		stale:       desc("stale_connections_total", "Connections closed because the other side did not answer pings.", "kind"),
		closed:      desc("closed_connections_total", "Client connections closed, by reason.", "reason"),
		panics:      desc("panics_total", "Bugs in the server that cost one connection, request or replica of a stream; the log has the details.", "scope"),
		certificate: desc("tls_certificate_not_after_seconds", "When the certificate for clients expires, in seconds since 1970."),
		accounts:    desc("accounts", "Accounts on this server."),
		accConns:    desc("account_connections", "Open client connections.", "account"),
		accLeafs:    desc("account_leafnodes", "Open leaf node connections.", "account"),
		accSubs:     desc("account_subscriptions", "Subscriptions of the account.", "account"),
		accSlow:     desc("account_slow_consumers_total", "Connections closed because the other side read too slowly.", "account"),
		accPauses:   desc("account_throttled_total", "Times a publisher had to wait because of the account's rate limits.", "account"),
		accRefused:  desc("account_refused_logins_total", "Logins refused because of the account's rate limits.", "account"),
		accMsgs:     desc("account_messages_total", "Messages of the account.", "account", "direction"),
		accBytes:    desc("account_bytes_total", "Message bytes of the account.", "account", "direction"),
		hubUp:       desc("leafnode_hub_up", "1 while this server is connected to the hub, otherwise 0.", "hub", "account"),
		hubSince:    desc("leafnode_hub_since_seconds", "When leafnode_hub_up last changed, in seconds since 1970.", "hub", "account"),
		hubRTT:      desc("leafnode_hub_rtt_seconds", "Round trip time to the hub.", "hub", "account"),
		hubAttempts: desc("leafnode_hub_attempts", "Failed attempts to connect to the hub since the last connection.", "hub", "account"),
		hubError:    desc("leafnode_hub_error", "Present, with value 1, while there is no connection to the hub; the error label has the reason.", "hub", "account", "error"),
		chosen:      newChooser(accountsMax),
		routes:      newRemotes("route", "another server of the cluster"),
		mqttClients: desc("mqtt_clients", "Connected MQTT clients."),
		mqttAway:    desc("mqtt_away_sessions", "Persistent MQTT sessions whose client is not connected."),
		mqttMsgs:    desc("mqtt_messages_total", "Messages from and to MQTT clients.", "direction", "qos"),
		gateways:    newRemotes("gateway", "another cluster"),
	}
}

// Describe sends nothing, which tells the registry that the metrics are only known during Collect: the accounts differ
// from one scrape to the next.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

// Collect reads the source and sends everything.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	c.mu.Lock()
	defer c.mu.Unlock()
	send := func(d *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, kind, value, labels...)
	}
	var v sysapi.Varz
	c.source.Varz(&v)
	for i := range c.figures {
		f := &c.figures[i]
		send(f.desc, f.kind, f.of(&v))
	}
	send(c.info, prometheus.GaugeValue, 1, label(v.Dunlin), label(v.Version), label(v.Name), label(v.ID))
	if !v.TLSCertNotAfter.IsZero() {
		send(c.certificate, prometheus.GaugeValue, float64(v.TLSCertNotAfter.Unix()))
	}
	for _, by := range []struct {
		desc *prometheus.Desc
		n    *sysapi.KindStats
	}{{c.slow, &v.SlowConsumerStats}, {c.stale, &v.StaleStats}} {
		send(by.desc, prometheus.CounterValue, float64(by.n.Clients), "client")
		send(by.desc, prometheus.CounterValue, float64(by.n.Routes), "route")
		send(by.desc, prometheus.CounterValue, float64(by.n.Gateways), "gateway")
		send(by.desc, prometheus.CounterValue, float64(by.n.Leafs), "leafnode")
	}
	if v.MQTT.Port != 0 {
		send(c.mqttClients, prometheus.GaugeValue, float64(v.MQTT.Clients))
		send(c.mqttAway, prometheus.GaugeValue, float64(v.MQTT.AwaySessions))
		for qos := range v.MQTT.InMsgs {
			send(c.mqttMsgs, prometheus.CounterValue, float64(v.MQTT.InMsgs[qos]), "in", strconv.Itoa(qos))
			send(c.mqttMsgs, prometheus.CounterValue, float64(v.MQTT.OutMsgs[qos]), "out", strconv.Itoa(qos))
		}
	}
	for scope, n := range v.Panics {
		send(c.panics, prometheus.CounterValue, float64(n), scope)
	}
	for reason, n := range c.source.ClosedByReason() {
		send(c.closed, prometheus.CounterValue, float64(n), label(reason))
	}
	var j sysapi.Jsz
	if c.source.Jsz(&sysapi.JszQuery{}, &j) {
		for i := range c.streams {
			f := &c.streams[i]
			send(f.desc, f.kind, f.of(&j))
		}
		c.each.send(send, c.source)
	}
	c.routes.send(send, c.source.Routes())
	c.gateways.send(send, c.source.GatewayLinks())
	c.sendHubs(send, v.LeafNode.Remotes)
	rows, accounts := c.chosen.scrape(c.source)
	send(c.accounts, prometheus.GaugeValue, float64(accounts))
	for _, r := range rows {
		send(c.accConns, prometheus.GaugeValue, float64(r.conns), r.name)
		send(c.accLeafs, prometheus.GaugeValue, float64(r.leafs), r.name)
		send(c.accSubs, prometheus.GaugeValue, float64(r.subs), r.name)
		send(c.accSlow, prometheus.CounterValue, float64(r.slow), r.name)
		if r.pauses+r.refused > 0 { // few accounts have limits
			send(c.accPauses, prometheus.CounterValue, float64(r.pauses), r.name)
			send(c.accRefused, prometheus.CounterValue, float64(r.refused), r.name)
		}
		send(c.accMsgs, prometheus.CounterValue, float64(r.inMsgs), r.name, "in")
		send(c.accMsgs, prometheus.CounterValue, float64(r.outMsgs), r.name, "out")
		send(c.accBytes, prometheus.CounterValue, float64(r.inBytes), r.name, "in")
		send(c.accBytes, prometheus.CounterValue, float64(r.outBytes), r.name, "out")
	}
}

// sendHubs sends metrics about the hubs that the server connects to as a leaf node.
func (c *collector) sendHubs(send func(*prometheus.Desc, prometheus.ValueType, float64, ...string), hubs []sysapi.RemoteLeafVarz) {
	seen := make(map[[2]string]bool)
	for _, h := range hubs {
		at := [2]string{"", label(h.LocalAccount)}
		if len(h.URLs) > 0 {
			at[0] = label(h.URLs[0])
		}
		if h.Disabled || seen[at] {
			continue
		}
		seen[at] = true
		up := 0.0
		if h.Connected {
			up = 1
		} else if h.Error != "" {
			send(c.hubError, prometheus.GaugeValue, 1, at[0], at[1], label(h.Error))
		}
		send(c.hubUp, prometheus.GaugeValue, up, at[0], at[1])
		send(c.hubAttempts, prometheus.GaugeValue, float64(h.Attempts), at[0], at[1])
		if !h.Since.IsZero() {
			send(c.hubSince, prometheus.GaugeValue, float64(h.Since.Unix()), at[0], at[1])
		}
		if h.RTT > 0 {
			send(c.hubRTT, prometheus.GaugeValue, h.RTT.Seconds(), at[0], at[1])
		}
	}
}

// labelMax limits the length of a label's value.
const labelMax = 256

// label turns a text into a valid label value: valid UTF-8, and not too long.
func label(s string) string {
	if len(s) > labelMax {
		s = s[:labelMax]
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}
