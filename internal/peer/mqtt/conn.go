package mqtt

import (
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"dunlin/internal/base/task"
	"dunlin/internal/core/mqttsession"
	"dunlin/internal/core/sublist"
	"dunlin/internal/peer/client"
	peerconn "dunlin/internal/peer/conn"
	"dunlin/internal/proto/mqttwire"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Host is what an MQTT client needs from its server.
type Host interface {
	client.Host
	Service() *Service
	// Elsewhere returns another server's address in lame duck mode, and "" otherwise. Any goroutine may call it.
	Elsewhere() string
}

// conn is one MQTT connection. It passes packets, responses from streams and ticks on to its parts.
type conn struct {
	client *client.Client
	queue  *peerconn.Conn
	host   Host
	// state tells any goroutine what may be written: the protocol version, connackSent, and a reason code that
	// overrides the close reason. It is 0 if nothing may be written.
	state atomic.Uint32
	acked bool // the client has acknowledged a message in this batch; only the reader uses it

	// Set by CONNECT.
	version     byte
	v31, bridge bool   // see mqttwire.Hello
	id, user    string // as the client gives them; session.owner is who it has proved to be
	will        *mqttwire.Message
	receiveMax  int           // as the client gives it
	window      int           // how many unacknowledged messages the client gets
	acct        *accountState // nil if the account has no streams, which leaves only QoS 0
	cid         string        // the connection's number

	session session
	// Messages from the client.
	publisher publisher
	acker     acker
	qos2      qos2Receiver
	// Messages to the client.
	subs     subscriptions
	log      logReader
	retained retainedReader
	groups   sharedGroups
	writer   writer
	resender resender
}

// Parts of conn.state. The lowest byte is the version.
const (
	connackSent  = 1 << 8
	refusalShift = 16
)

const (
	connectMax         = 128 << 10 // bytes of a CONNECT, which arrives before the login
	publishOverheadMax = 128 << 10 // bytes of a PUBLISH apart from its payload
)

var (
	errUnexpected = &mqttwire.Error{Code: mqttwire.CodeProtocolError, Text: "a client may not send this packet now"}
	errExpiry     = &mqttwire.Error{Code: mqttwire.CodeProtocolError, Text: "a session that ends with the connection cannot be kept any more"}
)

// New returns a client that speaks MQTT on nc.
func New(nc net.Conn, id uint64, typ client.Type, host Host, group *task.Group, limits *atomic.Pointer[peerconn.Limits]) *client.Client {
	cl := client.New(nc, id, typ, host, group, limits)
	cl.Speak(newConn(cl, host))
	return cl
}

func newConn(cl *client.Client, host Host) *conn {
	c := &conn{client: cl, queue: cl.Queue(), host: host}
	c.session.conn, c.publisher.conn, c.acker.conn, c.qos2.conn, c.resender.conn = c, c, c, c, c
	c.subs.conn, c.log.conn, c.retained.conn, c.groups.conn, c.writer.conn = c, c, c, c, c
	return c
}

// IndexHash is the hash of IndexKey.
func (c *conn) IndexHash() uint32 { return uint32(sublist.Hash([]byte(c.cid))) }

// IndexKey returns the connection's number, by which accountState finds it.
func (c *conn) IndexKey() string { return c.cid }

// Consume implements client.Protocol.
func (c *conn) Consume(buf []byte) (used, need int) {
	if c.version != 0 {
		c.publisher.payloadMax = c.client.MaxPayload()
	}
	for used < len(buf) && !c.client.Stopped() {
		rest := buf[used:]
		limit := connectMax
		if c.version != 0 {
			limit = c.publisher.payloadMax + publishOverheadMax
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

// handlePacket handles one packet. An error closes the connection.
func (c *conn) handlePacket(p mqttwire.Packet) error {
	if c.client.Config().Trace {
		c.client.LogTrace(fmt.Sprintf("<<- [%s %d bytes]", p.Type, len(p.Body)))
	}
	if c.version == 0 {
		return c.handleConnect(p)
	}
	if c.v31 {
		p.ClearDup()
	}
	switch p.Type {
	case mqttwire.Publish:
		return c.publisher.handlePublish(p)
	case mqttwire.Subscribe:
		return c.subs.handleSubscribe(p)
	case mqttwire.Unsubscribe:
		return c.subs.handleUnsubscribe(p)
	case mqttwire.Pingreq:
		if p.Flags != 0 || len(p.Body) > 0 {
			return errUnexpected
		}
		c.client.Settle()
		c.client.Reply(mqttwire.Pong)
		return nil
	case mqttwire.Disconnect:
		return c.handleDisconnect(p)
	case mqttwire.Puback, mqttwire.Pubrec, mqttwire.Pubrel, mqttwire.Pubcomp:
		return c.handleAck(p)
	}
	return errUnexpected
}

// handleAck handles PUBREL, and the client's acknowledgements of messages that it has received.
func (c *conn) handleAck(p mqttwire.Packet) error {
	id, code, err := mqttwire.ParseAck(p, c.version)
	if err != nil {
		return err
	}
	if p.Type == mqttwire.Pubrel {
		return c.qos2.handlePubrel(id)
	}
	to, known := mqttsession.Done, false
	if p.Type == mqttwire.Pubrec && code < mqttwire.CodeUnspecified {
		to = mqttsession.Received
	}
	task.Locked(c.queue, func() {
		switch {
		case id <= mqttsession.LogIDs:
			known = c.log.Acknowledge(id, to)
		case mqttsession.IsRetainedID(id):
			known = c.retained.handleAck(id, to)
		default:
			known = c.groups.handleAck(id, to)
		}
		c.session.Changed, c.log.Blocked, c.acked = true, false, true
	})
	if to == mqttsession.Received && known { // store first, or a crash would send the message again
		c.session.saveThenSend(mqttwire.AppendAck(nil, mqttwire.Pubrel, id, mqttwire.CodeSuccess, c.version))
	} else if to == mqttsession.Received {
		c.client.Reply(mqttwire.AppendAck(nil, mqttwire.Pubrel, id, mqttwire.CodeIDNotFound, c.version))
	}
	return nil
}

func (c *conn) handleDisconnect(p mqttwire.Packet) error {
	code, expiry, err := mqttwire.ParseDisconnect(p, c.version)
	if err != nil {
		return err
	}
	if expiry != nil {
		if !c.session.persistent && *expiry > 0 {
			return errExpiry
		}
		task.Locked(c.queue, func() { c.session.expiry, c.session.persistent = *expiry, *expiry > 0 })
	}
	if code != mqttwire.CodeDisconnectWithWill {
		c.will = nil
	}
	// Leave first, so that a message that arrives now stays in the session instead of counting as undeliverable.
	c.client.Leave()
	c.state.Store(0)
	return nil
}

// handleResponse handles a stream's response. kind and n come from the reply subject of the request.
func (c *conn) handleResponse(kind byte, n uint64, m *wire.Msg, b *sublist.Batch) {
	c.queue.Lock()
	if c.queue.Closing() && kind != kindSessionSaved {
		c.queue.Unlock()
		return
	}
	over := false
	switch kind {
	case kindQoS1Stored, kindQoS2Held, kindQoS2Stored, kindRetainedStored:
		over = c.acker.handleStored(kind, uint16(n), m.Body[m.Header:])
	case kindLog:
		over = c.log.handleRead(n, m)
	case kindScan:
		over = c.retained.handleScanRead(n, m)
	case kindReplay:
		over = c.retained.handleReplayRead(n, m)
	case kindSessionSaved:
		over = c.session.handleSaved(m.Body[m.Header:])
	case kindResend:
		over = c.resender.handleRead(uint16(n), m)
	case kindRefetch:
		over = c.groups.handleRefetch(uint16(n), m)
	}
	c.flushAfter(b)
	lost := c.acker.lost
	c.unlock(over)
	if lost {
		c.forceRepublish("a message could not be stored")
	}
}

// tick repeats requests whose response was lost, stores a changed session, extends the groups' ack wait, and closes the
// connection if the client is stuck waiting for an acknowledgement. newLeader means that the log's leader has changed.
func (c *conn) tick(newLeader bool) {
	c.queue.Lock()
	if c.queue.Closing() { // session.end stores the final record
		c.queue.Unlock()
		return
	}
	stuck := !c.publisher.waiting.Load() && c.acker.Tick(newLeader)
	if c.session.Tick() {
		c.session.beginSave()
	}
	c.log.tick(newLeader)
	c.retained.tick(newLeader)
	if c.session.persistent && c.session.Changed && !c.session.Saving {
		c.session.beginSave()
	}
	c.groups.tick()
	c.queue.Unlock()
	if stuck {
		c.forceRepublish("the streams do not answer")
	}
}

// EndBatch implements client.Protocol.
func (c *conn) EndBatch() {
	c.publisher.flushCounts()
	if c.acked { // fill the room that the acknowledgements have made
		c.acked = false
		task.Locked(c.queue, func() {
			if !c.queue.Closing() {
				c.fillWindow()
			}
		})
	}
	c.Rest()
}

// Rest implements client.Protocol.
func (c *conn) Rest() { c.publisher.releaseBuffers() }

// Left implements client.Protocol.
func (c *conn) Left(sysapi.CloseReason) {
	if w := c.will; w != nil {
		c.will = nil
		if err := c.publishWill(w); err != nil {
			c.logError("MQTT client %q: its will was not published: %v", err)
		}
	}
	c.resender.stop()
	c.session.end()
}

// fillWindow requests messages for the room that the client has. The caller holds the lock.
func (c *conn) fillWindow() {
	c.log.readBatch()
	c.retained.readReplay()
	c.groups.pullAll()
}

// freeWindow returns what is left of the window after all unacknowledged messages. The caller holds the lock.
func (c *conn) freeWindow() int {
	free := c.window - c.log.Open() - len(c.groups.Deliveries)
	if p := c.retained.Current(); p != nil {
		free -= p.Open()
	}
	return free
}

// room returns how many messages may be requested for the client now. The caller holds the lock.
func (c *conn) room() int {
	return max(min(c.freeWindow(), mqttsession.SharedIDs-len(c.groups.Deliveries)), 0)
}

// firstNeeded returns the first sequence that the log must keep for the client, or 0 if it needs none.
func (c *conn) firstNeeded() uint64 {
	c.queue.Lock()
	defer c.queue.Unlock()
	return mqttsession.Earliest(c.groups.FirstNeeded(), c.log.firstNeeded())
}

// requestRead sends a direct get to a stream. The responses go to handleResponse.
func (c *conn) requestRead(stream string, kind byte, n uint64, body []byte) {
	c.acct.store.StartRead(stream, c.acct.appendReply(nil, c.client.ID(), kind, n), body)
}

// flushAfter has the queue flushed when another connection's batch ends. The caller holds the lock.
func (c *conn) flushAfter(b *sublist.Batch) {
	if c.queue.Promise(b.Now) {
		b.Touched = append(b.Touched, c.queue)
	}
}

// unlock releases the lock, and then deals with a queue that is over its limit.
func (c *conn) unlock(over bool) {
	c.queue.Unlock()
	if over {
		c.queue.Overflow()
	}
}

// logError logs an error. The first verb of format is for the client ID.
func (c *conn) logError(format string, args ...any) {
	c.client.LogError(fmt.Sprintf(format, append([]any{c.id}, args...)...))
}

// forceRepublish closes the connection, which makes the client publish its unacknowledged messages again.
func (c *conn) forceRepublish(why string) {
	c.logError("MQTT client %q is disconnected, so that it publishes again: %s", why)
	c.client.Close(sysapi.InternalClient)
}

// fail closes the connection because of a mistake of the client.
func (c *conn) fail(err error) {
	reason := sysapi.ProtocolViolation
	var e *mqttwire.Error
	switch {
	case errors.As(err, &e):
		c.state.Or(uint32(e.Code) << refusalShift)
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
