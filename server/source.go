package server

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dunlin/internal/base/version"
	"dunlin/internal/core/account"
	"dunlin/internal/core/perm"
	"dunlin/internal/core/sublist"
	"dunlin/internal/ops/monitor"
	"dunlin/internal/ops/rebalancer"
	"dunlin/internal/peer/client"
	"dunlin/internal/proto/sysapi"
)

// source is the server as monitoring uses it: it only takes snapshots, and never holds a lock that messages need for
// longer than it takes to copy something.
type source Server

func (s *source) ID() string { return s.id }

func (s *source) Health() error {
	s.life.Lock()
	defer s.life.Unlock()
	switch {
	case s.phase == lame:
		return errors.New(sysapi.HealthLameDuck)
	case s.phase != running:
		return errors.New("the server is not running")
	case !s.ready:
		return errors.New("the server is still starting")
	}
	return nil
}

func (s *source) StreamsOff() error {
	if why := s.streams.off.Load(); why != nil {
		return errors.New(*why)
	}
	return nil
}

func (s *source) Jsz(q *sysapi.JszQuery, into *sysapi.Jsz) bool {
	e := s.streams.engine.Load()
	if e != nil {
		e.Jsz(q, into)
	}
	return e != nil
}

func (s *source) StreamHealth(account, stream, consumer string) *sysapi.HealthFault {
	if e := s.streams.engine.Load(); e != nil {
		return e.Health(account, stream, consumer)
	}
	return nil
}

func (s *source) ClusterHealth(metaOnly bool) *sysapi.HealthFault {
	if e := s.streams.engine.Load(); e != nil {
		return e.ClusterHealth(metaOnly)
	}
	return nil
}

func (s *source) Raftz(account, group string) sysapi.Raftz {
	if e := s.streams.engine.Load(); e != nil {
		return e.Raftz(account, group)
	}
	return nil
}

func (s *source) Varz(v *sysapi.Varz) {
	o := s.opts.Load()
	info := s.cfg.Load().Info
	v.ID, v.Name, v.Version, v.Dunlin, v.Proto = s.id, o.ServerName, version.NATS, version.Dunlin, 1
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
		v.TLSCertNotAfter = earliestExpiry(s.cfg.Load().TLS)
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
	v.Start = s.start
	v.ConfigDigest = o.ConfigDigest
	v.Tags, v.Metadata, v.FeatureFlags = o.Tags, o.Metadata, featureFlags(o.FeatureFlags)
	v.SystemAccount = s.SystemAccount()
	if len(o.Auth.TrustedProxies) > 0 {
		v.Proxies = new(sysapi.Proxies)
		for _, key := range o.Auth.TrustedProxies {
			v.Proxies.Trusted = append(v.Proxies.Trusted, sysapi.TrustedProxy{Key: key})
		}
	}
	s.life.Lock()
	v.ConfigLoadTime = s.loaded
	s.life.Unlock()
	for _, p := range (*Server)(s).subsystems() {
		if p.report != nil {
			p.report(o, v)
		}
	}
}

func reportMonitoring(o *Options, v *sysapi.Varz) {
	v.HTTPHost, v.HTTPPort, v.HTTPSPort, v.HTTPBasePath = o.HTTPHost, o.HTTPPort, o.HTTPSPort, o.HTTPBasePath
}

func (s *source) reportStreams(_ *Options, v *sysapi.Varz) {
	if e := s.streams.engine.Load(); e != nil {
		v.JetStream = e.Varz()
	}
}

// earliestExpiry is when the first of the server's certificates expires.
func earliestExpiry(cfg *tls.Config) (end time.Time) {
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

// featureFlags are nats-server's flags with their defaults, or as configured.
func featureFlags(set map[string]bool) sysapi.Flags {
	f := sysapi.Flags{
		"js_ack_fc_v2": false, "js_api_reply_v2": false, "js_raft_delete_range": true, "js_snapshot_sources": false,
	}
	for name, on := range set {
		f[name] = on
	}
	return f
}

// reportClients sums over the clients. Totals without "client" in their names cover all connections; other
// subsystems add theirs.
func (s *source) reportClients(o *Options, v *sysapi.Varz) {
	t := &s.totals
	in := sysapi.MsgBytes{Msgs: t.inMsgs.Load(), Bytes: t.inBytes.Load()}
	out := sysapi.MsgBytes{Msgs: t.outMsgs.Load(), Bytes: t.outBytes.Load()}
	list := s.clients.all()
	for _, c := range list {
		msgs, bytes := c.In()
		in.Msgs += msgs
		in.Bytes += bytes
		sent, _ := c.Out()
		out.Msgs += sent.Msgs
		out.Bytes += sent.Bytes
	}
	for _, a := range s.tenants.all() {
		v.Subscriptions += uint32(a.Subs.Count())
	}
	v.Connections, v.TotalConnections = len(list), t.connections.Load()
	v.InClientMsgs, v.InClientBytes, v.OutClientMsgs, v.OutClientBytes = in.Msgs, in.Bytes, out.Msgs, out.Bytes
	v.StalledClients, v.RefusedLogins = t.stalled.Load(), t.authFailures.Load()
	v.NearlyFull = rebalancer.NearlyFull(len(list), maxConns(o.MaxConn))
	v.AuthCallouts, v.AuthCalloutWait = s.asker.Totals()
	v.SlowConsumerStats.Clients, v.StaleStats.Clients = addTotals(v, in, out, &t.slow, &t.stale)
}

// addTotals adds the counts of one kind of connection to the totals of all.
func addTotals(v *sysapi.Varz, in, out sysapi.MsgBytes, slow, stale *atomic.Int64) (slowOnes, staleOnes uint64) {
	v.InMsgs, v.InBytes = v.InMsgs+in.Msgs, v.InBytes+in.Bytes
	v.OutMsgs, v.OutBytes = v.OutMsgs+out.Msgs, v.OutBytes+out.Bytes
	a, b := slow.Load(), stale.Load()
	v.SlowConsumers += a
	v.StaleConnections += b
	return uint64(a), uint64(b)
}

func (s *source) ConnIDs(dst []uint64) []uint64 {
	s.clients.mu.RLock()
	defer s.clients.mu.RUnlock()
	for id := range s.clients.byID {
		dst = append(dst, id)
	}
	return dst
}

func (s *source) Conn(id uint64, into *monitor.Conn) bool {
	c := s.clients.get(id)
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

func (s *source) ConnSubs(id uint64) iter.Seq[[]monitor.Sub] {
	return func(yield func([]monitor.Sub) bool) {
		if c := s.clients.get(id); c != nil {
			batches("", c.Subs, yield)
		}
	}
}

// subBatches are reused buffers for batches. A new one for each of 10,000 connections would make 70 MB of
// garbage per answer, and messages would wait for the collector.
var subBatches = sync.Pool{New: func() any { return new([monitor.BatchMax]monitor.Sub) }}

// batches passes the subscriptions of walk to yield in batches.
func batches(acc string, walk func(func(*sublist.Sub) bool), yield func([]monitor.Sub) bool) bool {
	all := subBatches.Get().(*[monitor.BatchMax]monitor.Sub)
	defer func() {
		clear(all[:]) // so that the pool keeps no strings alive
		subBatches.Put(all)
	}()
	n, going := 0, true
	walk(func(sub *sublist.Sub) bool {
		all[n] = snapshotSub(acc, sub)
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

func (s *source) Closed() *monitor.Ring { return s.closed }

func (s *source) ClosedByReason() map[string]uint64 { return s.closed.ByReason() }

func (s *source) Subscriptions(name string) iter.Seq[[]monitor.Sub] {
	return func(yield func([]monitor.Sub) bool) {
		for _, a := range s.pickAccounts(name) {
			listed := func(each func(*sublist.Sub) bool) {
				a.Subs.All(func(sub *sublist.Sub) bool {
					switch account.Wanting(sub).Sink.(type) {
					case *client.Client, *account.Service:
						return each(sub)
					}
					return true // it belongs to the server, or to another server: /routez lists those
				})
			}
			if !batches(a.Name, listed, yield) {
				return
			}
		}
	}
}

// pickAccounts returns one account, or all for "", sorted by name.
func (s *source) pickAccounts(name string) []*account.Account {
	var list []*account.Account
	for _, a := range s.tenants.all() {
		if name == "" || a.Name == name {
			list = append(list, a)
		}
	}
	slices.SortFunc(list, func(a, b *account.Account) int { return strings.Compare(a.Name, b.Name) })
	return list
}

func (s *source) Sublist(name string) (st sysapi.SublistStats) {
	for _, a := range s.pickAccounts(name) {
		inserts, removes := a.Subs.Changes()
		st.NumSubs += uint32(a.Subs.Count())
		st.NumInserts += inserts
		st.NumRemoves += removes
	}
	return st
}

func (s *source) RoutePermissions() (imports, exports *sysapi.SubjectPermission) {
	shown := func(p *perm.Subjects) *sysapi.SubjectPermission {
		if p == nil {
			return nil
		}
		return &sysapi.SubjectPermission{Allow: p.Allow, Deny: p.Deny}
	}
	c := &s.opts.Load().Cluster
	if !c.Enabled() || c.Permissions == nil {
		return nil, nil
	}
	return shown(c.Permissions.Import), shown(c.Permissions.Export)
}

var _ monitor.Source = (*source)(nil)
var _ client.Host = (*host)(nil)
