package leafnode

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nkeys"

	"dunlin/internal/core/mapping"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// This file implements the side that has dialed.

// confirmTimeout limits the time from CONNECT until the hub accepts it.
const confirmTimeout = 5 * time.Second

// first reads the first INFO of a hub.
type first struct{ *Conn }

// Consume implements conn.Consumer.
func (f first) Consume(buf []byte) (used, need int, ok bool) {
	c := f.Conn
	if c.cfg.Trace {
		c.Trace("<<-", buf)
	}
	op, n, err := c.parser.Next(buf)
	switch {
	case err != nil:
		c.Broken(err, buf)
	case op == routewire.OpErr:
		c.refused(string(c.parser.Arg))
	case op == routewire.OpInfo:
		if c.info, err = routewire.ParseLeafInfo(c.parser.Arg); err != nil {
			c.Violation(err.Error())
		}
	default:
		return n, c.parser.Need, true
	}
	return n, 0, false
}

// greetHub does everything up to CONNECT, or up to the compressed INFO that the hub sends before it. It returns false
// if the connection has ended.
func (c *Conn) greetHub() bool {
	r := c.remote
	c.parser.MaxControlLine = link.LineInfo
	if r.TLSFirst && !c.web && !c.secure() {
		return false
	}
	c.SetTimer(r.FirstInfo, func() {
		c.Say(slog.LevelError, fmt.Sprintf("The hub has sent no INFO within %v; first_info_timeout says how long it may take", r.FirstInfo))
		c.Close(sysapi.ReadError)
	})
	c.Serve(first{c})
	c.StopTimer()
	if c.info == nil || c.ClosedFor() != sysapi.NotClosed {
		return false
	}
	if !c.info.ForLeaves() {
		c.Say(slog.LevelError, "attempted to connect to wrong port")
		c.denied.Store(true)
		c.Close(sysapi.WrongPort)
		return false
	}
	if c.TLSState() == nil && !c.web && (r.TLS != nil || c.info.TLSRequired || c.at.Scheme == "tls") && !c.secure() {
		return false
	}
	c.SetTimer(confirmTimeout, func() {
		c.Say(slog.LevelError, fmt.Sprintf("The hub has not accepted the connection within %v", confirmTimeout))
		c.Close(sysapi.ReadError)
	})
	if !c.agree(c.info.Compression) {
		return c.present()
	}
	c.Send(routewire.AppendLeafInfo(nil, &routewire.LeafInfo{ClientID: c.info.ClientID, Compression: c.agreed()}))
	if !c.compress() {
		return false
	}
	c.Decompress()
	return true
}

// present sends CONNECT. It returns false if the connection has ended.
func (c *Conn) present() bool {
	m, err := c.credentials(c.at)
	if err != nil {
		c.Say(slog.LevelError, err.Error())
		c.denied.Store(true)
		c.Close(sysapi.AuthenticationViolation)
		return false
	}
	r, own := c.remote, &c.cfg.Info
	m.Version, m.ServerID, m.Name, m.Cluster, m.Headers, m.Proto = own.Version, own.ServerID, own.ServerName, c.nodes.server.Cluster(), own.Headers, own.Proto
	m.JetStream, m.Domain, m.Hub, m.DenyPub, m.RemoteAccount, m.Dunlin = own.JetStream, own.Domain, r.Hub, r.DenyImports, c.account.Name, own.Dunlin
	m.Isolate = r.RequestIsolation
	m.Compression = c.ModeOf(c.agreed())
	c.presented = true
	c.Send(routewire.AppendLeafConnect(nil, m))
	return true
}

// secure upgrades the connection to TLS.
func (c *Conn) secure() bool {
	r := c.remote
	cfg := r.TLS
	if cfg == nil {
		cfg = systemTLS
	}
	err := c.SecureDialed(cfg, r.TLSTimeout, c.at.Host, r.URLs)
	if err == nil {
		return true
	}
	c.Say(slog.LevelError, "TLS leafnode handshake error: "+err.Error())
	c.Close(sysapi.TLSHandshakeError)
	return false
}

// credentials are those to present to the hub, according to the URL and the remote.
func (c *Conn) credentials(at *url.URL) (*routewire.LeafConnect, error) {
	m := new(routewire.LeafConnect)
	if u := at.User; u != nil {
		m.User = u.Username()
		if pass, ok := u.Password(); ok {
			m.Pass = pass
		} else {
			m.User, m.Token = "", u.Username()
		}
	}
	var key nkeys.KeyPair
	var err error
	switch r := c.remote; {
	case r.Credentials != "":
		var text []byte
		if text, err = os.ReadFile(r.Credentials); err != nil {
			return nil, fmt.Errorf("credentials of the remote: %w", err)
		}
		if m.JWT, err = nkeys.ParseDecoratedJWT(text); err != nil {
			return nil, fmt.Errorf("credentials of the remote: %s: %w", r.Credentials, err)
		}
		if key, err = nkeys.ParseDecoratedUserNKey(text); err != nil {
			return nil, fmt.Errorf("credentials of the remote: %s: %w", r.Credentials, err)
		}
	case r.Seed != "":
		if key, err = nkeys.FromSeed([]byte(r.Seed)); err != nil {
			return nil, fmt.Errorf("nkey of the remote: %w", err)
		}
		if m.Nkey, err = key.PublicKey(); err != nil {
			return nil, fmt.Errorf("nkey of the remote: %w", err)
		}
	default:
		return m, nil
	}
	defer key.Wipe()
	if c.info.Nonce == "" {
		return nil, errors.New("the hub has sent no nonce to sign")
	}
	sig, err := key.Sign([]byte(c.info.Nonce))
	if err != nil {
		return nil, fmt.Errorf("sign the hub's nonce: %w", err)
	}
	m.Sig = base64.RawURLEncoding.EncodeToString(sig)
	return m, nil
}

// heard handles later INFOs of the hub.
func (c *Conn) heard(arg []byte) {
	info, err := routewire.ParseLeafInfo(arg)
	if err != nil {
		c.Violation(err.Error())
		return
	}
	if !c.presented { // the first one repeated, compressed
		c.info = info
		c.Stopped = !c.present()
		return
	}
	urls := info.LeafNodeURLs
	if c.web {
		urls = info.WSConnectURLs
	}
	if !c.remote.IgnoreAnnounced && len(urls) > 0 {
		c.targets.announced(urls, c.at, c.remote.InOrder)
	}
	if c.known || !info.ConnectInfo {
		return
	}
	c.StopTimer()
	accounts := mapping.Accounts{Own: c.account.Name, LeafRemote: info.RemoteAccount}
	imports, exports := resolveDenied(c, accounts, c.remote.DenyImports), resolveDenied(c, accounts, c.remote.DenyExports)
	r, err := ofHub(c.cfg.home(c.account.Name), info, imports, exports)
	if err != nil {
		c.Violation("The hub's permissions are not valid: " + err.Error())
		return
	}
	p := &peer{
		id: info.ServerID, name: info.ServerName, cluster: cmp.Or(info.Cluster, info.ServerID), account: info.RemoteAccount, headers: info.Headers && c.cfg.Info.Headers, traces: info.Traces(),
		streams: c.info.JetStream || c.info.Cluster != "", domain: c.info.Domain, version: info.Version, payloadMax: int(info.MaxPayload),
	}
	if c.remote.Hub && !isName(p.cluster) {
		c.Violation("The leaf node has no valid cluster name")
		return
	}
	if other := c.nodes.circle(c, p); other != nil {
		c.circular(p, other)
		return
	}
	c.accepted(p, &r)
	if c.Stopped = c.ClosedFor() != sysapi.NotClosed; !c.Stopped {
		c.begin()
	}
}

// refused handles -ERR.
func (c *Conn) refused(text string) {
	c.Say(slog.LevelError, "Leafnode Error '"+text+"'")
	if strings.HasPrefix(text, "Permissions Violation") || text == "Invalid Subscription" || text == wire.TextMaxSubs {
		return // it is about a single subject
	}
	c.reason.Store(&text)
	if strings.Contains(text, textSameCluster) || strings.Contains(text, "Loop detected") {
		c.barred.Store(true)
	}
	c.denied.Store(true)
	c.Fail(sysapi.ClientClosed, "")
}
