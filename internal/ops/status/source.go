package status

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/base/version"
	"dunlin/internal/core/account"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/callout"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/engine/ocsp"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/monitor"
	"dunlin/internal/ops/operator"
	"dunlin/internal/ops/rebalancer"
	"dunlin/internal/peer/client"
	"dunlin/internal/peer/cluster"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/gateway"
	"dunlin/internal/peer/leafnode"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/sysapi"
)

// Server contains the parts of a server that a Source describes.
type Server struct {
	ID           string
	Start        time.Time
	Options      func() *config.Options
	ClientConfig func() *client.Config
	Clients      func() []*client.Client
	Client       func(id uint64) *client.Client
	ClientIDs    func(dst []uint64) []uint64
	Accounts     func() []*account.Account
	Account      func(name string) *account.Account
	Callouts     *callout.Asker
	OCSP         *ocsp.Service
	Streams      func() *jetstream.Engine // returns nil without JetStream
	Health       func() error
	StreamsOff   func() error
	Panics       func() map[string]int64
	Report       func(*config.Options, *sysapi.Varz) // lets each subsystem add its part to /varz

	// Each of these parts is nil unless it is configured.
	Cluster  *cluster.Cluster
	Gateways *gateway.Gateways
	Leaves   *leafnode.Nodes
	Operator *operator.Mode
}

// Totals counts events, and the traffic of clients that have left.
type Totals struct {
	link.Totals
	Connections           atomic.Uint64
	Stalled, AuthFailures atomic.Int64
}

// Source implements monitor.Source and metrics.Source, which document its methods.
type Source struct {
	Totals Totals
	srv    Server
	closed *monitor.Ring
}

// New returns the Source of srv. It remembers up to closedMax closed connections.
func New(srv Server, closedMax int) *Source {
	return &Source{srv: srv, closed: monitor.NewRing(closedMax)}
}

func (s *Source) Health() error     { return s.srv.Health() }
func (s *Source) StreamsOff() error { return s.srv.StreamsOff() }

func (s *Source) ID() string { return s.srv.ID }

func (s *Source) Jsz(q *sysapi.JszQuery, into *sysapi.Jsz) bool {
	e := s.srv.Streams()
	if e != nil {
		e.Jsz(q, into)
	}
	return e != nil
}

func (s *Source) StreamHealth(account, stream, consumer string) *sysapi.HealthFault {
	if e := s.srv.Streams(); e != nil {
		return e.Health(account, stream, consumer)
	}
	return nil
}

func (s *Source) ClusterHealth(metaOnly bool) *sysapi.HealthFault {
	if err := s.StreamsOff(); errors.Is(err, jetstream.ErrReopening) {
		return &sysapi.HealthFault{Type: sysapi.HealthJetStream, Error: err.Error()}
	}
	if e := s.srv.Streams(); e != nil {
		return e.ClusterHealth(metaOnly)
	}
	return nil
}

func (s *Source) Raftz(account, group string) sysapi.Raftz {
	if e := s.srv.Streams(); e != nil {
		return e.Raftz(account, group)
	}
	return nil
}

func (s *Source) Varz(v *sysapi.Varz) {
	o := s.srv.Options()
	info := s.srv.ClientConfig().Info
	v.ID, v.Name, v.Version, v.Dunlin, v.Proto = s.srv.ID, o.ServerName, version.NATS, version.Dunlin, 1
	v.GitCommit = version.Commit()
	v.Host, v.Port = info.Host, info.Port
	v.AuthRequired, v.TLSRequired, v.TLSVerify = info.AuthRequired, info.TLSRequired, info.TLSVerify
	v.MaxConnections, v.MaxSubs = o.MaxConn, o.MaxSubs
	v.PingIntervalNanos, v.MaxPingsOut = int64(o.PingInterval), o.MaxPingsOut
	v.AuthTimeoutSeconds = o.Auth.Timeout.Seconds()
	v.MaxControlLine, v.MaxPayload, v.MaxPending = o.MaxControlLine, int(o.MaxPayload), o.MaxPending
	v.TLSTimeoutSeconds = 2
	if o.TLS != nil {
		v.TLSTimeoutSeconds = o.TLS.Timeout.Seconds()
		v.TLSCertNotAfter = EarliestExpiry(s.srv.ClientConfig().TLS)
	}
	v.WriteDeadlineNanos = int64(o.WriteDeadline)
	if o.WriteTimeout != "default" {
		v.WriteTimeout = o.WriteTimeout
	}
	v.ClientConnectURLs, v.WSConnectURLs = info.ConnectURLs, info.WSConnectURLs
	v.Cluster.Name = o.Cluster.Name // shown even without a port for routes
	for _, u := range o.Cluster.Routes {
		v.Cluster.URLs = append(v.Cluster.URLs, u.Host)
	}
	v.Start = s.srv.Start
	v.ConfigDigest = o.ConfigDigest
	v.Tags, v.Metadata, v.FeatureFlags = o.Tags, o.Metadata, featureFlags(o.FeatureFlags)
	v.SystemAccount = s.SystemAccount()
	if len(o.Auth.TrustedProxies) > 0 {
		v.Proxies = new(sysapi.Proxies)
		for _, key := range o.Auth.TrustedProxies {
			v.Proxies.Trusted = append(v.Proxies.Trusted, sysapi.TrustedProxy{Key: key})
		}
	}
	s.srv.Report(o, v)
}

// ReportStreams adds JetStream to /varz.
func (s *Source) ReportStreams(_ *config.Options, v *sysapi.Varz) {
	if e := s.srv.Streams(); e != nil {
		v.JetStream = e.Varz()
	}
}

// EarliestExpiry returns when the first of the server's certificates expires.
func EarliestExpiry(cfg *tls.Config) (end time.Time) {
	if cfg == nil {
		return end
	}
	for _, c := range cfg.Certificates {
		if c.Leaf != nil && (end.IsZero() || c.Leaf.NotAfter.Before(end)) {
			end = c.Leaf.NotAfter
		}
	}
	return end
}

// featureFlags returns nats-server's flags with their defaults, or as configured.
func featureFlags(set map[string]bool) sysapi.Flags {
	f := sysapi.Flags{
		"js_ack_fc_v2": false, "js_api_reply_v2": false, "js_raft_delete_range": true, "js_snapshot_sources": false,
	}
	maps.Copy(f, set)
	return f
}

// ReportClients sums over the clients. Totals without "client" in their names cover all connections; other
// subsystems add theirs.
func (s *Source) ReportClients(o *config.Options, v *sysapi.Varz) {
	t, before := &s.Totals, *v
	v.SlowConsumerStats.Clients, v.StaleStats.Clients = addTotals(v, &t.Totals)
	list := s.srv.Clients()
	for _, c := range list {
		in, out := ClientEvent{c}.Counts()
		addTraffic(v, conn.Counters(in), conn.Counters(out))
	}
	v.InClientMsgs, v.InClientBytes = v.InMsgs-before.InMsgs, v.InBytes-before.InBytes
	v.OutClientMsgs, v.OutClientBytes = v.OutMsgs-before.OutMsgs, v.OutBytes-before.OutBytes
	for _, a := range s.srv.Accounts() {
		v.Subscriptions += uint32(a.Subs.Count())
	}
	v.Connections, v.TotalConnections = len(list), t.Connections.Load()
	v.StalledClients, v.RefusedLogins = t.Stalled.Load(), t.AuthFailures.Load()
	v.Panics = s.srv.Panics()
	v.AuthCallouts, v.AuthCalloutWait = s.srv.Callouts.Totals()
	v.NearlyFull = rebalancer.NearlyFull(len(list), max(o.MaxConn, 0))
}

// addTraffic adds to the traffic of all connections.
func addTraffic(v *sysapi.Varz, in, out conn.Counters) {
	v.InMsgs, v.InBytes = v.InMsgs+in.Msgs, v.InBytes+in.Bytes
	v.OutMsgs, v.OutBytes = v.OutMsgs+out.Msgs, v.OutBytes+out.Bytes
}

// addTotals adds the totals of one kind of connection to those of all kinds. It returns how many of that kind were slow
// or stale.
func addTotals(v *sysapi.Varz, t *link.Totals) (slow, stale uint64) {
	addTraffic(v, conn.Counters{Msgs: t.InMsgs.Load(), Bytes: t.InBytes.Load()}, conn.Counters{Msgs: t.OutMsgs.Load(), Bytes: t.OutBytes.Load()})
	slow, stale = uint64(t.Slow.Load()), uint64(t.Stale.Load())
	v.SlowConsumers += int64(slow)
	v.StaleConnections += int64(stale)
	return slow, stale
}

func (s *Source) ConnIDs(dst []uint64) []uint64 { return s.srv.ClientIDs(dst) }

func (s *Source) Conn(id uint64, into *monitor.Conn) bool {
	c := s.srv.Client(id)
	if c == nil {
		return false
	}
	fillConn(c, into)
	return true
}

// fillConn takes a snapshot of c.
func fillConn(c *client.Client, into *monitor.Conn) {
	*into = monitor.Conn{ID: c.ID(), Kind: sysapi.KindClient, Type: c.Type().Protocol()}
	d := c.Describe()
	into.IP, into.Port, into.Start, into.LastActivity, into.RTT = d.IP, d.Port, d.Start, d.LastActivity, d.RTT
	into.InMsgs, into.InBytes = c.In()
	out, pending := c.Out()
	into.OutMsgs, into.OutBytes, into.PendingBytes = out.Msgs, out.Bytes, pending
	into.NumSubs, into.Stalls = uint32(d.Subs), d.Stalls
	into.Name, into.Lang, into.Version = d.Name, d.Lang, d.Version
	if d.MQTTClient != "" {
		into.Type, into.MQTTClient = sysapi.TypeMQTT, d.MQTTClient
	}
	into.User, into.Account = d.User, d.Account
	if d.ByNkey {
		into.IssuerKey = d.Account // the account stands for the keys in its configuration
	}
	if id := c.Identity(); id != nil && id.Signed != nil {
		u := id.Signed.User
		into.IssuerKey, into.Tags = u.Issuer, u.Tags
		if !id.Signed.Grant.Bearer { // it would be a secret
			into.JWT = id.Signed.Text
		}
	}
	if a := c.Account(); a != nil {
		into.NameTag = a.Title()
	}
	if d.TLS != nil {
		into.TLSVersion, into.TLSCipher = d.TLS.Version, d.TLS.CipherSuite
		into.TLSPeerCerts = peerCerts(d.TLS.PeerCertificates)
		into.TLSFirst = d.TLSFirst
	}
}

func peerCerts(certs []*x509.Certificate) []sysapi.TLSPeerCert {
	var out []sysapi.TLSPeerCert
	for _, c := range certs {
		spki, whole := sha256.Sum256(c.RawSubjectPublicKeyInfo), sha256.Sum256(c.Raw)
		out = append(out, sysapi.TLSPeerCert{
			Subject: c.Subject.String(), SubjectPKISha256: hex.EncodeToString(spki[:]), CertSha256: hex.EncodeToString(whole[:]),
		})
	}
	return out
}

func (s *Source) ConnSubs(id uint64) iter.Seq[[]monitor.Sub] {
	return func(yield func([]monitor.Sub) bool) {
		if c := s.srv.Client(id); c != nil {
			batches(yield, func(each func(monitor.Sub) bool) {
				c.Subs(func(sub *sublist.Sub) bool { return each(snapshotSub("", sub)) })
			})
		}
	}
}

// subBatches are reused buffers for batches. A new one for each of 10,000 connections would make 70 MB of
// garbage per answer, and messages would wait for the collector.
var subBatches = sync.Pool{New: func() any { return new([monitor.BatchMax]monitor.Sub) }}

// batches passes the subscriptions of walk to yield in batches.
func batches(yield func([]monitor.Sub) bool, walk iter.Seq[monitor.Sub]) bool {
	all := subBatches.Get().(*[monitor.BatchMax]monitor.Sub)
	defer func() {
		clear(all[:]) // so that the pool keeps no strings alive
		subBatches.Put(all)
	}()
	n, going := 0, true
	walk(func(sub monitor.Sub) bool {
		all[n] = sub
		if n++; n == len(all) {
			going = yield(all[:n])
			n = 0
		}
		return going
	})
	if going && n > 0 {
		going = yield(all[:n])
	}
	return going
}

func snapshotSub(acc string, sub *sublist.Sub) monitor.Sub {
	out := monitor.Sub{Account: acc, Subject: sub.Subject(), Queue: sub.Queue(), Sid: sub.Sid()}
	real := account.Wanting(sub)
	if c, ok := real.Sink.(*client.Client); ok {
		out.ConnID, out.Sid = c.ID(), real.Sid()
		out.Msgs, out.Max = c.SubCounts(real)
		if real != sub {
			out.Account = c.Account().Name
		}
	}
	return out
}

func (s *Source) Closed() *monitor.Ring { return s.closed }

func (s *Source) ClosedByReason() map[string]uint64 { return s.closed.ByReason() }

func (s *Source) Subscriptions(name string) iter.Seq[[]monitor.Sub] {
	return func(yield func([]monitor.Sub) bool) {
		for _, a := range s.pickAccounts(name) {
			listed := func(each func(monitor.Sub) bool) {
				a.Subs.All(func(sub *sublist.Sub) bool {
					switch account.Wanting(sub).Sink.(type) {
					case *client.Client, *account.Service, broker.Keeper:
						return each(snapshotSub(a.Name, sub))
					}
					return true // it belongs to the server, or to another server: /routez lists those
				})
			}
			if !batches(yield, listed) {
				return
			}
		}
	}
}

// pickAccounts returns one account, or all for "", sorted by name.
func (s *Source) pickAccounts(name string) []*account.Account {
	var list []*account.Account
	for _, a := range s.srv.Accounts() {
		if name == "" || a.Name == name {
			list = append(list, a)
		}
	}
	slices.SortFunc(list, func(a, b *account.Account) int { return strings.Compare(a.Name, b.Name) })
	return list
}

func (s *Source) Sublist(name string) (st sysapi.SublistStats) {
	for _, a := range s.pickAccounts(name) {
		inserts, removes := a.Subs.Changes()
		st.NumSubs += uint32(a.Subs.Count())
		st.NumInserts += inserts
		st.NumRemoves += removes
	}
	return st
}

// AddClosed adds the traffic of a client that has left to the totals, and reports whether the client is now in the list
// of closed connections.
func (s *Source) AddClosed(c *client.Client) (listed bool) {
	var snap monitor.Conn
	fillConn(c, &snap)
	s.Totals.InMsgs.Add(snap.InMsgs)
	s.Totals.InBytes.Add(snap.InBytes)
	s.Totals.OutMsgs.Add(snap.OutMsgs)
	s.Totals.OutBytes.Add(snap.OutBytes)
	snap.Stop = time.Now()
	snap.Reason = c.ClosedFor()
	if c.PassedBy() {
		s.closed.Count(snap.Reason) // frequent health checks would displace the real clients
		return false
	}
	last, count := c.LastSubs()
	snap.NumSubs = uint32(count)
	subs := make([]monitor.Sub, 0, len(last))
	for _, sub := range last[:monitor.SubsKept(len(last))] {
		subs = append(subs, snapshotSub(snap.Account, sub))
	}
	s.closed.Add(snap, subs)
	return true
}

// ClientEvent describes a client in events.
type ClientEvent struct{ *client.Client }

// About implements system.Client.
func (t ClientEvent) About() sysapi.ClientInfo {
	info := t.Info(broker.Full)
	info.Server, info.Cluster, info.Alternates = "", "", nil // the event already contains its server
	return info
}

// Counts implements system.Client.
func (t ClientEvent) Counts() (sent, received sysapi.MsgBytes) {
	sent.Msgs, sent.Bytes = t.In()
	out, _ := t.Out()
	return sent, sysapi.MsgBytes{Msgs: out.Msgs, Bytes: out.Bytes}
}

// ServerInfo describes the server in events and responses.
func (s *Source) ServerInfo() sysapi.ServerInfo {
	o, info := s.srv.Options(), &s.srv.ClientConfig().Info
	out := sysapi.ServerInfo{
		Name: o.ServerName, Host: info.Host, ID: s.srv.ID, Cluster: info.Cluster, Domain: o.Streams.Domain, Version: version.NATS,
		Tags: o.Tags, Metadata: o.Metadata, FeatureFlags: featureFlags(o.FeatureFlags), JetStream: info.JetStream,
	}
	if info.JetStream {
		out.Flags = sysapi.CanStreams
	}
	return out
}

// ChecksRevocation reports whether the certificates of clients are checked at a listener.
func ChecksRevocation(t *tlsconf.Options) bool {
	return t != nil && t.AskRevoked && (t.Verify || t.VerifyAndMap)
}

// ReportOCSP adds the revocation check and its cache to /varz.
func (s *Source) ReportOCSP(opts *config.Options, v *sysapi.Varz) {
	v.TLSOCSPPeerVerify = ChecksRevocation(opts.TLS)
	if opts.OCSPCache.Off {
		return
	}
	if c := s.srv.OCSP.CacheStats(); c != (ocsp.Stats{}) {
		v.OCSPCache = &sysapi.OCSPCache{Type: "local", Hits: c.Hits, Misses: c.Misses, Responses: c.Responses, Revoked: c.Revoked, Good: c.Good, Unknown: c.Unknown}
	}
}
