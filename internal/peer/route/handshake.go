package route

import (
	"crypto/rand"
	"log/slog"
	"reflect"
	"time"

	"dunlin/internal/core/mesh"
	"dunlin/internal/peer/conn"
	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// stage is the progress of the handshake.
type stage uint8

const (
	begun     stage = iota
	switching       // waits for the compressed INFO of the other side
	known           // the other server has sent INFO
)

// switchTimeout limits how long writing the data before the compressed stream may take.
const switchTimeout = 5 * time.Second

// dialedTimeout limits the handshake on a connection that was dialed, even if the mesh has given it up.
const dialedTimeout = 10 * time.Second

// nonceSize is the length of the nonce in INFO, which routes do not use.
const nonceSize = 15

// greet does everything before the first operation. It returns false if the connection has ended.
func (c *Conn) greet() bool {
	c.nonce = rand.Text()[:nonceSize]
	c.parser = routewire.Parser{MaxControlLine: link.LineFirst, MaxPayload: 0} // no messages before CONNECT
	if c.dial != nil {
		c.parser.MaxControlLine = link.LineInfo // the other side sends no CONNECT
	}
	c.Say(slog.LevelInfo, "Route connection created")
	err := c.secure()
	if err != nil {
		level := slog.LevelError
		if c.dial == nil && conn.PeerLeft(err) {
			level = slog.LevelDebug // usually a health check
		}
		c.Say(level, "TLS route handshake error: "+err.Error())
		c.Close(sysapi.TLSHandshakeError)
	} else {
		wait := c.cfg.AuthTimeout
		if c.dial != nil {
			wait = dialedTimeout
		}
		c.SetTimer(wait, c.expire)
	}
	c.host.Opened(c, err)
	return err == nil
}

func (c *Conn) secure() error {
	if c.dial == nil {
		return c.SecureAccepted(&c.cfg.Config)
	}
	return c.SecureDialed(c.cfg.ClientTLS, c.cfg.TLSTimeout, c.dial.Addr, c.cfg.URLs)
}

// expire is the timer of the handshake.
func (c *Conn) expire() {
	if c.welcome.Load() || c.reg.Load() != nil {
		return // after CONNECT the mesh limits the time
	}
	c.Say(slog.LevelDebug, "Authentication timeout")
	c.End(sysapi.AuthenticationTimeout, wire.TextAuthTimeout)
}

// Hello sends CONNECT, INFO and PING, as far as the mesh asks for them.
func (c *Conn) Hello(m *mesh.Send) {
	var out []byte
	if m.Connect != nil && !c.toldHello.Swap(true) {
		out = routewire.AppendConnect(out, c.connectLine(m.Connect))
	}
	if m.Info != nil {
		line := c.infoLine(m.Info, c.modeSaid(m.Info))
		if m.Info.AccAddReqID != "" { // a request has no other fields
			line = &routewire.Info{PoolSize: line.PoolSize, Account: line.Account, AccAddReqID: line.AccAddReqID}
		}
		out = routewire.AppendInfo(out, line)
	}
	if m.Ping {
		c.Pinged(time.Now())
		out = append(out, "PING\r\n"...)
	}
	c.Send(out)
}

func (c *Conn) connectLine(own *mesh.Connect) *routewire.Connect {
	cfg := c.config.Load()
	m := &routewire.Connect{
		Echo: true, Headers: true, LNOC: true, LN: true, Name: own.ID, Cluster: own.Cluster, ClusterDynamic: own.Dynamic,
		TLSRequired: cfg.TLS != nil, User: cfg.User, Pass: cfg.Password,
	}
	if c.url != nil && c.url.User != nil {
		m.User = c.url.User.Username()
		m.Pass, _ = c.url.User.Password()
	}
	return m
}

// infoLine is INFO on this connection.
func (c *Conn) infoLine(own *mesh.Info, compression string) *routewire.Info {
	info := c.config.Load().Info
	info.Nonce = c.nonce
	info.Compression = compression
	fill(&info, own)
	if own.LameDuck { // the announcement has no other fields
		info.Nonce, info.Compression = "", ""
	}
	return &info
}

// fill copies what the mesh decides into info.
func fill(info *routewire.Info, own *mesh.Info) {
	info.ServerID, info.ServerName = own.ID, own.Name
	info.Cluster, info.ClusterDynamic = own.Cluster, own.Dynamic
	info.IP = own.IP
	info.ConnectURLs, info.WSConnectURLs, info.LeafNodeURLs = own.ConnectURLs, own.WSConnectURLs, own.LeafURLs
	info.MQTTURLs = own.MQTTURLs
	info.PoolSize, info.PoolIdx, info.Account = own.PoolSize, own.PoolIdx, own.Account
	info.AccAddReqID, info.GossipMode, info.LameDuckMode = own.AccAddReqID, byte(own.GossipMode), own.LameDuck
	info.Dunlin, info.Replicates, info.CoreOnly = own.Dunlin, own.Replicates, own.CoreOnly
}

// modeSaid is the compression mode in INFO: first the configured one, after the negotiation its result.
func (c *Conn) modeSaid(own *mesh.Info) string {
	if m := c.mode.Load(); m != nil && (*m != link.ModeNotSupported || own.PoolSize > 0 && own.Account == "") {
		return *m
	}
	return c.config.Load().Compression
}

// connected handles CONNECT.
func (c *Conn) connected(arg []byte) {
	m, err := routewire.ParseConnect(arg)
	if err != nil {
		c.Violation(err.Error())
		return
	}
	if c.dial != nil || c.sawConnect {
		return // has no meaning here
	}
	if m.Lang == "" {
		// It is stored before it is checked, so either the check or Reauthorize applies the rules of a reload.
		c.shown.Store(m)
		if !c.trusted() {
			c.Stopped = true
			return
		}
	}
	c.sawConnect = true
	c.parser.MaxControlLine = max(c.parser.MaxControlLine, link.LineInfo)
	c.welcome.Store(true)
	c.host.Connect(c, m)
	c.Stopped = c.Stopped || c.ClosedFor() != sysapi.NotClosed
}

// Reauthorize applies changed rules to the other side. The connection is closed if its certificate is no
// longer pinned or its credentials are no longer valid.
func (c *Conn) Reauthorize() {
	if c.StillPinned() {
		c.trusted()
	}
}

// trusted reports whether the credentials of the other side let it connect, and ends the connection if they do
// not. A server that was dialed sends none.
func (c *Conn) trusted() bool {
	m := c.shown.Load()
	return m == nil || c.Trusted(m.User, m.Pass)
}

// info handles INFO.
func (c *Conn) info(arg []byte) {
	info, err := routewire.ParseInfo(arg)
	if err != nil {
		c.Violation(err.Error())
		return
	}
	switch c.stage {
	case begun:
		mode := link.Agree(c.cfg.Compression, info.Compression)
		c.mode.Store(&mode)
		if mode != link.ModeOff && mode != link.ModeNotSupported {
			c.compress(mode, info)
			break
		}
		c.introduced(info)
	case switching:
		c.introduced(info)
	case known:
		before := c.remote.Load()
		if info.ServerID == before.ServerID {
			c.remote.Store(info)
			if !reflect.DeepEqual(info.Import, before.Import) {
				c.heed(info)
			}
		}
		c.host.Info(c, info)
		if info.ServerID == before.ServerID && !reflect.DeepEqual(info.Export, before.Export) {
			c.teller.Again(nil) // it may accept more now
		}
	}
	c.introduceNow()
	c.Stopped = c.Stopped || c.ClosedFor() != sysapi.NotClosed
}

// compress turns both directions into S2 streams. The side that has dialed announces it first, the other one
// afterwards.
func (c *Conn) compress(mode string, info *routewire.Info) {
	c.host.Check(c, info)
	if c.ClosedFor() != sysapi.NotClosed {
		return
	}
	hello, own := c.host.Own(c)
	line := c.infoLine(&own, mode)
	if c.dial != nil {
		line.PoolIdx, line.Account = 0, ""
		var out []byte
		if !c.toldHello.Swap(true) {
			out = routewire.AppendConnect(out, c.connectLine(&hello))
		}
		c.Send(routewire.AppendInfo(out, line))
	}
	if err := c.Compress(link.LevelOf(mode), switchTimeout); err != nil {
		c.Violation(err.Error())
		return
	}
	c.Decompress()
	c.stage = switching
	if c.dial == nil {
		c.Send(routewire.AppendInfo(nil, line))
	}
}

// introduced handles the first INFO that counts.
func (c *Conn) introduced(info *routewire.Info) {
	c.stage, c.traffic = known, new(traffic)
	c.ReadWide(true)
	c.peerHeaders = info.Headers
	c.peerLeaves = info.LNOC || info.LN
	if c.parser.LeafOrigin = info.LNOCU || info.LN; !c.parser.LeafOrigin {
		c.heardOrigins, c.toldWeights = make(heardOrigins), make(toldWeights)
	}
	c.parser.MaxControlLine, c.parser.MaxPayload = c.cfg.MaxLine, c.cfg.MaxPayload
	c.remote.Store(info)
	c.heed(info)
	c.peer = c.host.Peers().acquire(info.ServerID)
	if c.dial == nil {
		c.belongsTo(info.Account)
		c.host.Info(c, info) // may register the connection
		return
	}
	// The reason for dialing may no longer exist. With this INFO, the mesh can decide, and it registers the connection
	// once the other side has confirmed it.
	c.host.Info(c, info)
	_, own := c.host.Own(c)
	c.belongsTo(own.Account)
}

// belongsTo dedicates the connection to one account or to replication, or with "" adds it to the pool.
func (c *Conn) belongsTo(account string) {
	c.parser.Own = account != ""
	switch account {
	case "":
		c.peer.remember(c)
	case mesh.Replication:
		c.replicates = true
		c.Untraced()
	default:
		c.own = true
		c.Only(account)
	}
}
