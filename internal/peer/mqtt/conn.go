package mqtt

import (
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"dunlin/internal/base/bufpool"
	"dunlin/internal/base/task"
	"dunlin/internal/core/mqttsession"
	"dunlin/internal/core/sublist"
	"dunlin/internal/peer/client"
	peerconn "dunlin/internal/peer/conn"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/sysapi"
)

// conn is one connection.
type conn struct {
	client *client.Client
	host   Host
	// state is the version of the protocol, whether the CONNACK is out, and the reason code for what the client
	// is being sent away for, if the reason of the connection does not say that. 0: nobody is to be answered.
	state atomic.Uint32

	// The reader's.
	version    byte
	payloadMax int // that the client may publish
	id         string
	user       string
	will       *mqttwire.Message
	persistent bool // the session outlives the connection
	resuming   bool // its subscriptions are being restored
	expiry     uint32
	acct       *accountState // nil: the account has no streams, and there is only QoS 0
	key        string
	cid        string
	detached   chan struct{} // closed when the session can go on in another connection
	answers    *sublist.Sub  // to its requests with correlation data
	claimed    *sublist.Sub  // by which other servers take the session over
	takers     []string      // who has; under the hub's lock
	released   bool          // they are answered at once; as well
	window     int           // messages that the client takes unacknowledged
	aliases    map[uint16][]byte
	scratch    []byte         // messages of the batch
	subj       []byte         // of the last one, in scratch
	subjTopic  []byte         // its topic
	filters    map[string]int // indexes in subs, by filter
	received   [3]uint32      // messages of the batch, by QoS
	acked      bool           // the client has acknowledged one in this batch
	free       []int          // those without a subscription
	granted    []byte

	// Under the queue's lock.
	subs        []*subscription // nil where one has ended
	stored      int             // those with more than QoS 0
	packetMax   int
	aliasMax    int               // topics that the client takes a number for
	told        map[string]uint16 // those numbers
	correlation []byte            // of the answer that is being written
	props       []byte
	counts      Counts
	topic       []byte    // of the message that is being written
	passes      []*replay // retained messages for new subscriptions; the first one is under way
	passCount   uint64
	// flow is what the client still has to get of the log. Where it is behind, messages wait there; reading says that some have
	// been asked for, waits that one of them had to wait, and with it all after it, blocked that only an acknowledgement makes room.
	flow                     mqttsession.Cursor
	behind, reading, blocked bool
	waits                    bool
	meanwhile                uint64 // the newest message that came by itself while others were read
	saving, changed, lost    bool
	recorded                 bool   // the stream has a record of the session
	removed                  bool   // the session is to be ended
	savedNow, savedLater     []byte // for the client, when the session is stored
	owed                     []pendingAck
	answered, answeredThen   uint64 // acknowledgements so far, and when tick came last
	saves, savedThen         uint64 // the same of the stored session
	ticks                    int    // without one, while some were owed
	readAt                   uint64 // where the session was then
	half                     map[uint16]*heldMessage
	taken                    map[uint16]*delivery // messages of groups, by packet id
	sharedID                 uint16
	acks                     []string // for consumers of groups, when the session is stored
	heldBytes                int
}

// Parts of state.
const (
	connackSent  = 1 << 8
	refusalShift = 16
)

// setRefusal notes the reason code of the last words.
func (c *conn) setRefusal(code byte) { c.state.Or(uint32(code) << refusalShift) }

const (
	// connectMax bounds a CONNECT: nobody has logged in yet.
	connectMax = 128 << 10
	// publishOverheadMax is what a PUBLISH may have beside its payload.
	publishOverheadMax = 128 << 10
	// aliasMax is how many topic aliases a client may use.
	aliasMax = 64
)

// New makes a client of nc that speaks MQTT.
func New(nc net.Conn, id uint64, typ client.Type, host Host, group *task.Group, limits *atomic.Pointer[peerconn.Limits]) *client.Client {
	c := client.New(nc, id, typ, host, group, limits)
	c.Speak(&conn{client: c, host: host})
	return c
}

// Consume implements client.Protocol.
func (c *conn) Consume(buf []byte) (used, need int) {
	if c.version != 0 {
		c.payloadMax = c.client.MaxPayload()
	}
	for used < len(buf) && !c.client.Stopped() {
		rest := buf[used:]
		limit := connectMax
		if c.version != 0 {
			limit = c.payloadMax + publishOverheadMax
		} else if rest[0] != byte(mqttwire.Connect)<<4 {
			c.fail(mqttwire.ErrNotMQTT)
			break
		}
		p, size, err := mqttwire.Next(rest, limit)
		if err != nil {
			c.fail(err)
			break
		}
		if size == 0 || size > len(rest) {
			return used, size
		}
		if err := c.handlePacket(p); err != nil {
			c.fail(fmt.Errorf("%s refused: %w", p.Type, err))
			break
		}
		used += size
	}
	return used, 0
}

// handlePacket carries out one packet. An error ends the connection.
func (c *conn) handlePacket(p mqttwire.Packet) error {
	if c.client.Config().Trace {
		c.client.LogTrace(fmt.Sprintf("<<- [%s %d bytes]", p.Type, len(p.Body)))
	}
	if c.version == 0 {
		return c.connect(p)
	}
	switch p.Type {
	case mqttwire.Publish:
		return c.publish(p)
	case mqttwire.Subscribe:
		return c.subscribe(p)
	case mqttwire.Unsubscribe:
		return c.unsubscribe(p)
	case mqttwire.Pingreq:
		if p.Flags != 0 || len(p.Body) > 0 {
			return errUnexpected
		}
		c.client.Settle()
		c.client.Reply(mqttwire.Pong)
		return nil
	case mqttwire.Disconnect:
		return c.disconnect(p)
	case mqttwire.Puback, mqttwire.Pubrec, mqttwire.Pubrel, mqttwire.Pubcomp:
		return c.handleAck(p)
	}
	return errUnexpected
}

var (
	errUnexpected = &mqttwire.Error{Code: mqttwire.CodeProtocolError, Text: "a client may not send this packet now"}
	errExpiry     = &mqttwire.Error{Code: mqttwire.CodeProtocolError, Text: "a session that ends with the connection cannot be kept any more"}
)

// fail ends the connection for a mistake of the client.
func (c *conn) fail(err error) {
	reason := sysapi.ProtocolViolation
	var e *mqttwire.Error
	switch {
	case errors.As(err, &e):
		c.setRefusal(e.Code)
		switch e.Code {
		case mqttwire.CodePacketTooLarge:
			reason = sysapi.MaxPayloadExceeded
		case mqttwire.CodeMalformed:
			reason = sysapi.ParseError
		case mqttwire.CodeUnsupportedVersion:
			reason = sysapi.BadClientProtocolVersion
		}
	case errors.Is(err, mqttwire.ErrNotMQTT):
		reason = sysapi.WrongPort
	}
	c.client.Fail(reason, fmt.Sprintf("MQTT client %q: %v", c.id, err))
}

// disconnect ends the connection because the client says so.
func (c *conn) disconnect(p mqttwire.Packet) error {
	code, expiry, err := mqttwire.ParseDisconnect(p, c.version)
	if err != nil {
		return err
	}
	if expiry != nil {
		if !c.persistent && *expiry > 0 {
			return errExpiry
		}
		q := c.client.Queue()
		q.Lock()
		c.expiry, c.persistent = *expiry, *expiry > 0
		q.Unlock()
	}
	if code != mqttwire.CodeDisconnectWithWill {
		c.will = nil
	}
	c.client.Leave() // first: what comes now must stay for the session, and not count as something that this client cannot get
	c.state.Store(0)
	return nil
}

// EndBatch implements client.Protocol.
func (c *conn) EndBatch() {
	c.countReceived()
	c.goOnReading()
	c.Rest()
}

// Rest implements client.Protocol.
func (c *conn) Rest() {
	bufpool.Put(c.scratch)
	c.scratch, c.subj = nil, nil
	if cap(c.subjTopic) > topicBufferMax {
		c.subjTopic = nil
	}
}

// scratchMin is room for as many small messages as are delivered together.
const scratchMin = 16 << 10

// makeRoom makes room in scratch for a message. Those before it are delivered if they have to go.
func (c *conn) makeRoom(n int) {
	if cap(c.scratch)-len(c.scratch) >= n {
		return
	}
	c.client.Settle()
	c.subj = nil
	if c.scratch = c.scratch[:0]; cap(c.scratch) < n {
		c.Rest()
		c.scratch = bufpool.Get(max(n, scratchMin))
	}
}

// Left implements client.Protocol: it publishes the will.
func (c *conn) Left(sysapi.CloseReason) {
	if w := c.will; w != nil {
		c.will = nil
		if err := c.publishWill(w); err != nil {
			c.client.LogError(fmt.Sprintf("MQTT client %q: its will was not published: %v", c.id, err))
		}
	}
	c.end()
}

// keepAlive closes the connection when the client has been silent for one and a half of its interval.
func (c *conn) keepAlive(seconds uint16) {
	if seconds == 0 {
		c.client.Queue().StopTimer()
		return
	}
	c.client.Watch(time.Duration(seconds)*time.Second*3/2, func() {
		c.client.Stale()
		c.client.Close(sysapi.StaleConnection)
	})
}
