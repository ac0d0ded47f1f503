package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"dunlin/internal/base/proxyproto"
	"dunlin/internal/base/task"
	"dunlin/internal/base/tlsconf"
	"dunlin/internal/engine/authn"
	"dunlin/internal/peer/conn"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// recordHandshake is the first byte of a TLS connection.
const recordHandshake = 0x16

// proxyWait is how long a client may take to send a complete PROXY header.
const proxyWait = 5 * time.Second

// greet handles everything before the protocol: INFO, the PROXY header, TLS. It returns bytes that it has read but not
// used.
func (c *Client) greet() (first []byte, ok bool) {
	defer func() {
		if c.group.Recovered(recover(), task.Connection, c.Label) {
			ok = false
			c.conn.Close(sysapi.InternalError)
		}
	}()
	if c.speaks != nil {
		return nil, c.greetOther()
	}
	cfg := c.cfg
	if cfg.Auth.NeedsNonce() {
		c.nonce = authn.NewNonce()
	}
	c.connected = !cfg.Auth.Required()
	if cfg.TLS == nil || c.typ == InProcess {
		if c.connected && !cfg.ProxyProtocol {
			c.unasked.Store(true) // startAuthTimer decides; but a reload has to know about clients that have already read INFO
		}
		c.sendInfo(false)
		if cfg.ProxyProtocol {
			if first, ok = c.proxyHeader(nil); !ok {
				return nil, false
			}
		}
		c.startAuthTimer()
		return first, true
	}
	first, how := c.beforeTLS(cfg)
	switch how {
	case refused:
		return nil, false
	case inClear:
		return first, true
	}
	if !c.upgrade(cfg, first) {
		return nil, false
	}
	if how == infoAfter {
		c.sendInfo(false)
	}
	c.startAuthTimer()
	return nil, true
}

// opening is how a connection continues if the server has TLS.
type opening uint8

const (
	refused    opening = iota
	inClear            // without TLS
	infoBefore         // with the handshake; INFO has been sent
	infoAfter          // with the handshake, and then INFO
)

// beforeTLS handles what comes before the handshake. It returns bytes that it has read but not used.
func (c *Client) beforeTLS(cfg *Config) (first []byte, how opening) {
	ok := true
	if cfg.TLSFirst {
		if cfg.ProxyProtocol {
			if first, ok = c.proxyHeader(nil); !ok {
				return nil, refused
			}
		}
		if first, how = c.tlsFirst(cfg, first); how != inClear {
			return first, how
		}
	}
	if !c.allowedByRate(cfg) {
		return nil, refused
	}
	told := len(first) == 0 // INFO has been sent
	if told {
		c.sendInfo(false)
	}
	if cfg.ProxyProtocol && !cfg.TLSFirst {
		if first, ok = c.proxyHeader(first); !ok {
			return nil, refused
		}
	}
	if cfg.AllowNonTLS {
		c.startAuthTimer()
		if len(first) == 0 {
			if first, ok = c.firstBytes(0); !ok {
				return nil, refused
			}
		}
		if first[0] != recordHandshake {
			if !told {
				c.sendInfo(false)
			}
			return first, inClear
		}
	}
	return first, infoBefore
}

// tlsFirst waits for the client's handshake before sending anything; first has already been read. A client that sends
// nothing for too long gets INFO in clear.
func (c *Client) tlsFirst(cfg *Config, first []byte) ([]byte, opening) {
	wait := cfg.TLSFallback
	if wait == 0 {
		wait = cfg.TLSTimeout
	}
	var err error
	if len(first) == 0 {
		var b [1]byte
		var n int
		n, err = c.conn.First(b[:], wait)
		first = b[:n]
	}
	switch {
	case len(first) > 0 && (first[0] == recordHandshake || cfg.TLSFallback == 0):
		if !c.allowedByRate(cfg) {
			return nil, refused
		}
		return first, infoAfter
	case len(first) > 0:
		return first, inClear
	case cfg.TLSFallback > 0 && isTimeout(err):
		return nil, inClear
	}
	if isTimeout(err) {
		err = fmt.Errorf("no handshake within %v: %w", wait, err)
	}
	c.tlsFailed(err)
	return nil, refused
}

func isTimeout(err error) bool {
	var ne net.Error
	return errors.As(err, &ne) && ne.Timeout()
}

func (c *Client) allowedByRate(cfg *Config) bool {
	if cfg.TLSRate == nil || cfg.TLSRate.Allow(time.Now()) {
		return true
	}
	c.conn.CloseWith(sysapi.MaxConnectionsExceeded, wire.AppendErr(c.infoLine(false), wire.TextThrottled))
	return false
}

func (c *Client) upgrade(cfg *Config, prefix []byte) bool {
	c.conn.StopTimer() // nothing may be sent in clear meanwhile; the handshake has its own time limit
	c.debug("Starting TLS client connection handshake")
	if err := c.conn.StartTLS(tls.Server, cfg.TLS, cfg.TLSTimeout, prefix); err != nil {
		c.tlsFailed(err)
		return false
	}
	if len(cfg.PinnedCerts) > 0 {
		if err := tlsconf.CheckPinned(c.conn.TLSState(), cfg.PinnedCerts); err != nil {
			c.tlsFailed(err)
			return false
		}
	}
	st := c.conn.TLSState()
	c.debug("TLS handshake complete")
	c.debug(fmt.Sprintf("TLS version %s, cipher suite %s", strings.TrimPrefix(tls.VersionName(st.Version), "TLS "), tls.CipherSuiteName(st.CipherSuite)))
	return true
}

// tlsFailed ends a client without TLS. It is not an error if something that does not speak TLS connects, such as a port
// scanner or a health check, or if it leaves without a word.
func (c *Client) tlsFailed(err error) {
	level := slog.LevelError
	var header tls.RecordHeaderError
	c.left = conn.PeerLeft(err)
	if c.left || errors.As(err, &header) || isTimeout(err) || errors.Is(err, net.ErrClosed) {
		level = slog.LevelDebug
	}
	c.log(level, "TLS handshake error: "+err.Error())
	c.conn.Close(sysapi.TLSHandshakeError)
}

// firstBytes reads the first bytes that arrive.
func (c *Client) firstBytes(timeout time.Duration) ([]byte, bool) {
	buf := make([]byte, 512)
	n, err := c.conn.First(buf, timeout)
	if err != nil {
		c.conn.Close(sysapi.ClientClosed)
		return nil, false
	}
	return buf[:n], true
}

// proxyHeader removes a load balancer's header from the front of the first bytes. A client without one is served all
// the same.
func (c *Client) proxyHeader(buf []byte) ([]byte, bool) {
	end := time.Now().Add(proxyWait) // for the whole header, so that sending it byte by byte does not keep a connection open
	for {
		if len(buf) > 0 && proxyproto.Sniff(buf) == proxyproto.NotHeader {
			if buf[0] == '\r' { // no client begins like this: it is a broken header of version 2
				c.conn.Close(sysapi.ProtocolViolation)
				return nil, false
			}
			return buf, true
		}
		if len(buf) > 0 {
			hdr, n, err := proxyproto.Parse(buf)
			if err == nil {
				if hdr.Source.IsValid() {
					addr := hdr.Source.String()
					c.addr.Store(&addr)
				}
				return buf[n:], true
			}
			if !errors.Is(err, proxyproto.ErrNeedMore) {
				c.log(slog.LevelWarn, fmt.Sprintf("Error reading PROXY protocol header from %s: %v", *c.addr.Load(), err))
				c.conn.Close(sysapi.ProtocolViolation)
				return nil, false
			}
		}
		more, ok := c.firstBytes(max(time.Until(end), 1))
		if !ok {
			return nil, false
		}
		buf = append(buf, more...)
	}
}

// infoLine renders INFO for this client. bound: it is the one after CONNECT.
func (c *Client) infoLine(bound bool) []byte {
	info := c.info(bound)
	return c.line(&info)
}

func (c *Client) info(bound bool) wire.Info {
	cfg := c.host.Config()
	info := cfg.Info
	info.ClientID = c.id
	info.WSConnectURLs = nil // WebSocket clients get these addresses as their ConnectURLs
	info.Nonce = c.nonce
	if !cfg.ProxyProtocol || bound {
		info.ClientIP = c.IP()
	}
	if !bound && cfg.Auth.NoAuthUser() != "" {
		info.AuthRequired = false
	}
	if !bound && cfg.TLSFirst && c.conn.TLSState() != nil {
		info.TLSRequired = true // the client has already used TLS, so it is required
	}
	if c.typ == InProcess {
		info.TLSRequired, info.TLSVerify, info.TLSAvailable = false, false, false
	}
	if acc := c.account.Load(); acc != nil {
		info.MaxPayload = c.maxPayload(cfg, acc)
		info.Nonce = ""
		if bound {
			info.ConnectInfo = true
			info.RemoteAccount = acc.Name
			info.IsSystem = acc.IsSystem
		}
	}
	return info
}

func (c *Client) line(info *wire.Info) []byte {
	line, err := wire.AppendInfo(nil, info)
	if err != nil {
		c.logError("INFO", err)
		return nil
	}
	return line
}

// IP is the client's address without the port.
func (c *Client) IP() string {
	host, _, err := net.SplitHostPort(*c.addr.Load())
	if err != nil {
		return ""
	}
	return host
}

func (c *Client) sendInfo(bound bool) { c.conn.Send(c.infoLine(bound)) }

// SendAway tells only this client that the server is in lame duck mode, so that it moves to another server. It returns
// false if the client does not understand that, or is not ready for it yet.
func (c *Client) SendAway() bool {
	o := c.opts.Load()
	if o == nil || !c.ready.Load() || o.Protocol < 1 {
		return false
	}
	info := c.info(false)
	info.LameDuckMode = true
	c.conn.Send(c.line(&info))
	return true
}

// PushInfo sends a new INFO to a client that is ready for it, after something in it has changed.
func (c *Client) PushInfo() {
	if o := c.opts.Load(); c.ready.Load() && o != nil && o.Protocol >= 1 {
		c.sendInfo(false)
	}
}
