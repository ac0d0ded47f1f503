package mqttsession

import (
	"cmp"
	"slices"
)

// State is the progress of a message that was sent to the client.
type State uint8

// The states, in order.
const (
	Sent     State = iota // waiting for PUBACK or PUBREC
	Received              // waiting for PUBCOMP
	Done                  // finished, but an earlier message is not
)

// Flight is a message that was sent and is above the cursor's floor.
type Flight struct {
	Seq     uint64 `json:"s"`
	State   State  `json:"t,omitempty"`
	QoS     byte   `json:"q,omitempty"` // with which it was sent; older servers do not store it
	current bool   // sent on this connection
	age     ackAge
}

// Cursor is a client's position in the log or in the stream of retained messages.
type Cursor struct {
	Floor    uint64   `json:"floor,omitempty"`   // every message up to here is finished
	Flights  []Flight `json:"flights,omitempty"` // sorted by sequence
	window   int      // limit on open flights
	open     int      // flights that were sent on this connection and are not Done
	earlier  int      // flights of an earlier connection that have not been offered again
	retained bool     // use the packet IDs of retained messages
	next     uint64   // the lowest sequence that this connection has not considered
}

// Packet IDs are divided into three ranges, in this order.
const (
	LogIDs      = 48 << 10
	RetainedIDs = 8 << 10
	SharedIDs   = 0xffff - LogIDs - RetainedIDs
)

// IsRetainedID reports whether a packet ID is in the range of retained messages.
func IsRetainedID(id uint16) bool { return id > LogIDs && id <= LogIDs+RetainedIDs }

// PacketID returns the packet ID of a message.
func (c *Cursor) PacketID(seq uint64) uint16 {
	if c.retained {
		return uint16(LogIDs + seq%RetainedIDs + 1)
	}
	return uint16(seq%LogIDs) + 1
}

// Connect starts a connection whose client accepts window unacknowledged messages. It calls release for each message
// whose PUBREL has to be sent again.
func (c *Cursor) Connect(window int, release func(id uint16)) {
	c.window, c.open, c.earlier, c.next = window, 0, 0, c.Floor+1
	for i := range c.Flights {
		f := &c.Flights[i]
		f.current = f.State == Received
		if f.current {
			c.open++
			release(c.PacketID(f.Seq))
		} else if f.State == Sent {
			c.earlier++
		}
	}
}

// Next returns the sequence at which reading continues.
func (c *Cursor) Next() uint64 { return c.next }

// Open returns the number of messages that the client has yet to acknowledge.
func (c *Cursor) Open() int { return c.open }

// Verdict says what to do with a message.
type Verdict uint8

// The verdicts.
const (
	Ignore Verdict = iota // the message has been sent already
	Send                  // send it now
	Resend                // send it now, marked as a duplicate
	Wait                  // the client has no room; offer it again later
)

// Offer decides whether to send a message. Messages must be offered in order, and after Wait the same one comes next.
func (c *Cursor) Offer(seq uint64) Verdict {
	c.dropMissing(seq)
	if seq < c.next {
		return Ignore
	}
	at, known := c.search(seq)
	if known && (c.Flights[at].State == Done || c.Flights[at].current) {
		c.next = seq + 1
		return Ignore
	}
	if c.open >= c.window || c.idInUse(seq) {
		return Wait
	}
	c.next = seq + 1
	c.open++
	if known {
		c.Flights[at].current = true
		c.earlier--
		return Resend
	}
	c.Flights = slices.Insert(c.Flights, at, Flight{Seq: seq, current: true})
	return Send
}

// search returns the index at which the flight of a message is, or belongs.
func (c *Cursor) search(seq uint64) (at int, known bool) {
	switch last := len(c.Flights) - 1; {
	case last < 0 || seq > c.Flights[last].Seq:
		return last + 1, false
	case seq == c.Flights[last].Seq:
		return last, true
	}
	return slices.BinarySearchFunc(c.Flights, seq, func(f Flight, seq uint64) int { return cmp.Compare(f.Seq, seq) })
}

// KeepQoS returns the QoS with which a message was first sent, so that a changed subscription does not change it. If
// that is unknown, it records and returns qos.
func (c *Cursor) KeepQoS(seq uint64, qos byte) byte {
	at, known := c.search(seq)
	if !known {
		return qos
	}
	c.Flights[at].QoS = cmp.Or(c.Flights[at].QoS, qos)
	return c.Flights[at].QoS
}

// Resuming reports whether an earlier connection has sent messages that have to be sent again.
func (c *Cursor) Resuming() bool { return c.earlier > 0 }

// Unreceived reports whether any message waits for PUBACK or PUBREC.
func (c *Cursor) Unreceived() bool {
	return slices.ContainsFunc(c.Flights, func(f Flight) bool { return f.State == Sent })
}

// idInUse reports whether an earlier message still has the packet ID that seq needs.
func (c *Cursor) idInUse(seq uint64) bool {
	ids := uint64(LogIDs)
	if c.retained {
		ids = RetainedIDs
	}
	if len(c.Flights) == 0 || seq-c.Flights[0].Seq < ids {
		return false
	}
	f := c.findOpen(c.PacketID(seq))
	return f != nil && f.Seq != seq
}

// dropMissing finishes an earlier connection's flights before seq that were not offered again: the stream has lost them.
func (c *Cursor) dropMissing(seq uint64) {
	if c.earlier == 0 {
		return
	}
	for i := range c.Flights {
		if f := &c.Flights[i]; f.Seq < seq && f.State == Sent && !f.current {
			f.State = Done
			c.earlier--
		}
	}
	c.advanceFloor()
}

// Skip records that nothing more up to seq is for this client.
func (c *Cursor) Skip(seq uint64) {
	c.next = max(c.next, seq+1)
	c.advanceFloor()
}

// findOpen returns the open flight with a packet ID, or nil.
func (c *Cursor) findOpen(id uint16) *Flight {
	for i := range c.Flights {
		if f := &c.Flights[i]; f.current && f.State != Done && c.PacketID(f.Seq) == id {
			return f
		}
	}
	return nil
}

// Acknowledge moves a message to Received after a PUBREC, or to Done. It returns false if id is not open.
func (c *Cursor) Acknowledge(id uint16, to State) bool {
	f := c.findOpen(id)
	if f == nil {
		return false
	}
	f.State, f.age = to, 0
	if to == Done {
		c.open--
		c.advanceFloor()
	}
	return true
}

// advanceFloor moves the floor past finished and skipped messages.
func (c *Cursor) advanceFloor() {
	for len(c.Flights) > 0 && c.Flights[0].State == Done {
		c.Floor, c.Flights = c.Flights[0].Seq, c.Flights[1:]
	}
	c.next = max(c.next, c.Floor+1)
	end := c.next
	if len(c.Flights) > 0 {
		end = min(end, c.Flights[0].Seq)
	}
	c.Floor = max(c.Floor, end-1)
}
