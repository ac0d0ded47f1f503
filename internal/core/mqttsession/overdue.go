package mqttsession

import (
	"cmp"
	"maps"
	"slices"
)

const (
	// AckWaitSteps is how many calls of AppendOverdue make up the time that a client has for an acknowledgement.
	// Counting steps spares each message a look at the clock.
	AckWaitSteps = 4
	// overdueMax limits what is repeated in one step, so that large messages do not overflow the client's queue.
	overdueMax = 32
)

// Overdue is a message whose PUBLISH has to be repeated, or its PUBREL if the client has Received it.
type Overdue struct {
	ID       uint16
	Seq      uint64
	Received bool
}

// ackAge counts the steps since a packet was sent. The first one may come at once.
type ackAge uint8

// advance counts one step, and appends o if it is overdue and list has room.
func (a *ackAge) advance(list []Overdue, o Overdue) []Overdue {
	if *a < AckWaitSteps {
		*a++
	} else if len(list) < overdueMax {
		*a = 1
		return append(list, o)
	}
	return list
}

// AppendOverdue lets one step pass, and appends the messages that the client should have acknowledged by now.
func (c *Cursor) AppendOverdue(list []Overdue) []Overdue {
	for i := range c.Flights {
		if f := &c.Flights[i]; f.current && f.State != Done {
			list = f.age.advance(list, Overdue{c.PacketID(f.Seq), f.Seq, f.State == Received})
		}
	}
	return list
}

// AwaitsReceipt reports whether the message seq was sent with a packet ID, and still waits for PUBACK or PUBREC.
func (c *Cursor) AwaitsReceipt(id uint16, seq uint64) bool {
	f := c.findOpen(id)
	return f != nil && f.Seq == seq && f.State == Sent
}

// AppendOverdue is like Cursor.AppendOverdue.
func (s *Shared) AppendOverdue(list []Overdue) []Overdue {
	bySeq := func(a, b uint16) int { return cmp.Compare(s.Deliveries[a].Seq, s.Deliveries[b].Seq) }
	for _, id := range slices.SortedFunc(maps.Keys(s.Deliveries), bySeq) {
		if d := s.Deliveries[id]; !d.Refetch {
			list = d.age.advance(list, Overdue{id, d.Seq, d.Received})
		}
	}
	return list
}
