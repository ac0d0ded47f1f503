package leafnode

import (
	"time"

	"dunlin/internal/peer/link"
	"dunlin/internal/proto/routewire"
)

// The hub names its mode in the first INFO. A leaf node that also wants compression answers with an INFO that names the
// resulting mode, and everything that it sends after that is an S2 stream. The hub's stream begins by repeating the
// first INFO.

// switchTimeout limits how long writing the data before the compressed stream may take.
const switchTimeout = 5 * time.Second

// agree records the mode that results from those of both sides, and reports whether it means compression.
func (c *Conn) agree(other string) bool {
	own, _ := c.compression()
	mode := link.Agree(own, other)
	c.asked.Store(&own)
	c.mode.Store(&mode)
	return compresses(mode)
}

// agreed is the mode that both sides have negotiated, "" before that.
func (c *Conn) agreed() string {
	if mode := c.mode.Load(); mode != nil {
		return *mode
	}
	return ""
}

func compresses(mode string) bool { return mode != link.ModeOff && mode != link.ModeNotSupported }

// compress compresses everything that is sent from now on. It returns false if the connection has ended.
func (c *Conn) compress() bool {
	if err := c.Compress(link.LevelOf(c.agreed()), switchTimeout); err != nil {
		c.Violation(err.Error())
		return false
	}
	return true
}

// negotiated handles the INFO with which a leaf node begins to compress.
func (c *Conn) negotiated(arg []byte) {
	info, err := routewire.ParseLeafInfo(arg)
	if err != nil {
		c.Violation(err.Error())
		return
	}
	if c.agree(info.Compression) && c.compress() {
		c.Decompress()
		c.switched = true
		c.Send(routewire.AppendLeafInfo(nil, c.introduction(false)))
	}
}

// compression returns the configured mode for this connection, with the thresholds of s2_auto.
func (c *Conn) compression() (mode string, thresholds []time.Duration) {
	if c.web {
		return link.ModeOff, nil
	}
	if c.remote != nil {
		r := c.dialer.remote.Load()
		return r.Compression, r.Thresholds
	}
	cfg := c.nodes.cfg.Load()
	return cfg.Compression, cfg.Thresholds
}

// pong measures the round trip, on which the level of compression may depend.
func (c *Conn) pong() {
	rtt, expected := c.Ponged(c.Now())
	if _, thresholds := c.compression(); expected && c.agreed() == link.ModeAuto {
		c.SetLevel(link.AutoLevel(rtt, thresholds))
	}
}
