package mqttsession

import (
	"cmp"
	"slices"
)

// State of a message that was sent.
type State uint8

// A message goes through these.
const (
	Sent     State = iota // the client has not acknowledged it
	Received              // the client has it with QoS 2, and is to forget its packet id
	Done                  // the client has finished with it, but not with one before it
)

// Flight is a message behind the session's place.
type Flight struct {
	Seq     uint64 `json:"s"`
	State   State  `json:"t,omitempty"`
	QoS     byte   `json:"-"` // of this connection
	current bool   // it was sent in this connection
}

// Cursor is the place of one client in the log, or in the stream of retained messages.
type Cursor struct {
	Floor   uint64   // the client has finished with everything up to here
	Flights []Flight // behind it, by sequence
	window  int
	open    int // flights that are not Done and were sent in this connection
	earlier int // flights of an earlier connection that have not been offered again
	// retained messages have packet ids of their own.
	retained bool
	// next is the lowest sequence that this connection has not looked at.
	next uint64
}

// IDs is how many packet ids messages of the log have. The next RetainedIDs are for retained messages.
const (
	IDs         = 48 << 10
	RetainedIDs = 8 << 10
)

// ID is the packet id of a message of the log.
func ID(seq uint64) uint16 { return uint16(seq%IDs) + 1 }

// PacketID is the packet id of a message.
func (s *Cursor) PacketID(seq uint64) uint16 {
	if s.retained {
		return uint16(IDs + seq%RetainedIDs + 1)
	}
	return ID(seq)
}

func (s *Cursor) idCount() uint64 {
	if s.retained {
		return RetainedIDs
	}
	return IDs
}

// Connect begins a connection whose client takes window unacknowledged messages at a time.
func (s *Cursor) Connect(window int) {
	s.window, s.open, s.earlier, s.next = window, 0, 0, s.Floor+1
	for i := range s.Flights {
		f := &s.Flights[i]
		f.current = f.State == Received // its PUBREL goes out at once
		if f.current {
			s.open++
		} else if f.State == Sent {
			s.earlier++
		}
	}
}

// ConnectRetained is Connect for the stream of retained messages.
func (s *Cursor) ConnectRetained(window int) {
	s.retained = true
	s.Connect(window)
}

// Released calls fn with the packet id of each message that waits for PUBCOMP.
func (s *Cursor) Released(fn func(id uint16)) {
	for i := range s.Flights {
		if s.Flights[i].State == Received {
			fn(s.PacketID(s.Flights[i].Seq))
		}
	}
}

// Next is where reading the log goes on.
func (s *Cursor) Next() uint64 { return s.next }

// Open is how many messages the client has to acknowledge.
func (s *Cursor) Open() int { return s.open }

// Full reports whether the client takes no more messages before it acknowledges one.
func (s *Cursor) Full() bool { return s.open >= s.window }

// Limit changes how many unacknowledged messages the client takes.
func (s *Cursor) Limit(window int) { s.window = window }

// Room is how many messages the client takes now.
func (s *Cursor) Room() int { return max(s.window-s.open, 0) }

// Verdict is what to do with a message of the log.
type Verdict uint8

// The answers.
const (
	Ignore Verdict = iota // the client has it, or is getting it
	Send                  // it goes out now
	Resend                // the same, marked as a duplicate
	Wait                  // the client takes no more; it is offered again later
)

// Offer decides about the message seq. Messages are offered in their order; after one that has to wait, it comes next.
func (s *Cursor) Offer(seq uint64, qos byte) Verdict {
	s.DropMissing(seq)
	if seq < s.next {
		return Ignore
	}
	at, known := len(s.Flights), false
	if at > 0 && seq <= s.Flights[at-1].Seq {
		at, known = s.search(seq)
	}
	if known && (s.Flights[at].State == Done || s.Flights[at].current) {
		s.next = seq + 1
		return Ignore
	}
	if s.Full() || s.idInUse(seq) {
		return Wait
	}
	s.next = seq + 1
	s.open++
	if known {
		s.Flights[at].QoS, s.Flights[at].current = qos, true
		s.earlier--
		return Resend
	}
	s.Flights = slices.Insert(s.Flights, at, Flight{Seq: seq, QoS: qos, current: true})
	return Send
}

// search is where the flight seq is, or would be.
func (s *Cursor) search(seq uint64) (at int, known bool) {
	return slices.BinarySearchFunc(s.Flights, seq, func(f Flight, seq uint64) int { return cmp.Compare(f.Seq, seq) })
}

// idInUse reports whether an earlier message still has the packet id of seq.
func (s *Cursor) idInUse(seq uint64) bool {
	if len(s.Flights) == 0 || seq-s.Flights[0].Seq < s.idCount() {
		return false
	}
	f := s.find(s.PacketID(seq))
	return f != nil && f.Seq != seq
}

// DropMissing notes that the log has no more messages before seq than were offered: those that an earlier connection has sent are gone.
func (s *Cursor) DropMissing(seq uint64) {
	if s.earlier == 0 {
		return
	}
	for i := range s.Flights {
		if f := &s.Flights[i]; f.Seq < seq && f.State == Sent && !f.current {
			f.State = Done
			s.earlier--
		}
	}
	s.advanceFloor()
}

// Skip notes that there is nothing for the client up to seq.
func (s *Cursor) Skip(seq uint64) {
	s.next = max(s.next, seq+1)
	s.advanceFloor()
}

// find returns the open message with a packet id, nil if there is none.
func (s *Cursor) find(id uint16) *Flight {
	for i := range s.Flights {
		if f := &s.Flights[i]; f.current && f.State != Done && s.PacketID(f.Seq) == id {
			return f
		}
	}
	return nil
}

// Acknowledge notes the PUBACK for a message with QoS 1, or the PUBCOMP for one with QoS 2; false if none is open with that packet id.
func (s *Cursor) Acknowledge(id uint16) bool {
	f := s.find(id)
	if f == nil {
		return false
	}
	f.State = Done
	s.open--
	s.advanceFloor()
	return true
}

// Receive notes the PUBREC for a message with QoS 2; false if none is open with that packet id.
func (s *Cursor) Receive(id uint16) bool {
	f := s.find(id)
	if f == nil {
		return false
	}
	f.State = Received
	return true
}

// advanceFloor moves the floor over what is finished.
func (s *Cursor) advanceFloor() {
	n := 0
	for n < len(s.Flights) && s.Flights[n].State == Done {
		s.Floor = s.Flights[n].Seq
		n++
	}
	s.Flights = s.Flights[n:]
	s.next = max(s.next, s.Floor+1)
	end := s.next
	if len(s.Flights) > 0 {
		end = min(end, s.Flights[0].Seq)
	}
	s.Floor = max(s.Floor, end-1)
}
