package mqttsession

// Shared tracks a client's unfinished messages from shared subscriptions. Each comes from its group's consumer, which
// redelivers it to another member unless it is acknowledged. A QoS 2 message must not reach a second member, so a
// persistent session takes ownership of it: the record lists it, and only then is the consumer acknowledged.
type Shared struct {
	Deliveries map[uint16]*Delivery // by packet ID
	Acks       []string             // subjects to acknowledge once the record is stored
	last       uint16               // the latest packet ID, relative to its range
}

// Delivery is an unfinished message from a group.
type Delivery struct {
	Ack      string // the consumer's acknowledgement subject; empty once no other member may get the message
	Seq      uint64
	QoS      byte
	Received bool // the client has sent PUBREC
	Refetch  bool // the message is being read from the log, to be sent again
	age      ackAge
}

// OwnedFlight is the stored form of a QoS 2 delivery that only this session can finish.
type OwnedFlight struct {
	ID       uint16 `json:"id"`
	Seq      uint64 `json:"s"`
	Received bool   `json:"received,omitempty"`
}

// NextID returns an unused packet ID. There must be fewer than SharedIDs deliveries.
func (s *Shared) NextID() uint16 {
	for {
		s.last = s.last%SharedIDs + 1
		if id := LogIDs + RetainedIDs + s.last; s.Deliveries[id] == nil {
			return id
		}
	}
}

// Add records a delivery.
func (s *Shared) Add(id uint16, d *Delivery) *Delivery {
	if s.Deliveries == nil {
		s.Deliveries = make(map[uint16]*Delivery)
	}
	s.Deliveries[id] = d
	return d
}

// Restore adds a delivery that an earlier connection left unfinished.
func (s *Shared) Restore(f OwnedFlight) *Delivery {
	return s.Add(f.ID, &Delivery{Seq: f.Seq, QoS: 2, Received: f.Received, Refetch: !f.Received})
}

// Acknowledge is like Cursor.Acknowledge. If ack is not empty, the caller acknowledges the consumer there now, and with
// confirm repeats that until the consumer confirms it.
func (s *Shared) Acknowledge(id uint16, to State, persistent bool) (ack string, confirm, known bool) {
	d := s.Deliveries[id]
	if d == nil {
		return "", false, false
	}
	d.Received, d.age = to == Received, 0
	if !d.Received {
		delete(s.Deliveries, id)
	} else if persistent {
		return "", false, true // the record comes first; see TakeOwnership
	}
	ack = d.Ack
	if d.QoS == 2 {
		d.Ack = ""
	}
	return ack, d.QoS == 2, true
}

// TakeOwnership returns the deliveries for the next record, and moves their acknowledgements to Acks.
func (s *Shared) TakeOwnership() (owned []OwnedFlight) {
	for id, d := range s.Deliveries {
		if d.Received || d.Ack == "" {
			owned = append(owned, s.ownDelivery(id, d))
		}
	}
	return owned
}

// Disconnect ends all deliveries. A persistent session takes ownership of those with QoS 2. The caller sends a negative
// acknowledgement to the subjects in naks, so that other members get the rest.
func (s *Shared) Disconnect(persistent bool) (owned []OwnedFlight, naks []string) {
	for id, d := range s.Deliveries {
		if d.QoS == 2 && persistent {
			owned = append(owned, s.ownDelivery(id, d))
		} else if d.Ack != "" {
			naks = append(naks, d.Ack)
		}
	}
	s.Deliveries = nil
	return owned, naks
}

func (s *Shared) ownDelivery(id uint16, d *Delivery) OwnedFlight {
	if d.Ack != "" {
		s.Acks, d.Ack = append(s.Acks, d.Ack), ""
	}
	return OwnedFlight{ID: id, Seq: d.Seq, Received: d.Received}
}

// FirstNeeded returns the first sequence that the log must keep although no consumer needs it, or 0.
func (s *Shared) FirstNeeded() (first uint64) {
	for _, d := range s.Deliveries {
		if d.Ack == "" && !d.Received {
			first = Earliest(first, d.Seq)
		}
	}
	return first
}

// FirstOwned is FirstNeeded for stored deliveries.
func FirstOwned(owned []OwnedFlight) (first uint64) {
	for _, f := range owned {
		if !f.Received {
			first = Earliest(first, f.Seq)
		}
	}
	return first
}
