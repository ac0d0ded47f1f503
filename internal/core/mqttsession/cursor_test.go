package mqttsession

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"
)

// model is a client with its server, which crashes: what the server knows then is the last record that was stored.
type model struct {
	rnd     *rand.Rand
	log     []byte // QoS of each message, 0 for what the client does not want
	session *Cursor
	stored  []byte
	window  int

	wire  []packet            // on their way to the client
	acks  []packet            // on their way to the server
	open  map[uint16]bool     // packet ids that the client has received with QoS 2 and not released
	got   map[uint64]int      // how often the client has taken each message
	kinds map[string]struct{} // what has happened
}

type packet struct {
	kind string
	id   uint16
	seq  uint64
	qos  byte
}

func (m *model) save() {
	body, err := json.Marshal(m.session)
	if err != nil {
		panic(err)
	}
	m.stored = body
}

func (m *model) connect(crash bool) error {
	m.wire, m.acks = nil, nil
	if !crash {
		m.save()
	}
	m.session = new(Cursor)
	if err := json.Unmarshal(m.stored, m.session); err != nil {
		return err
	}
	m.session.Connect(m.window, func(id uint16) { m.wire = append(m.wire, packet{kind: "PUBREL", id: id}) })
	return nil
}

// offer reads the log from where the session is.
func (m *model) offer() error {
	for seq := m.session.Next(); seq <= uint64(len(m.log)); seq++ {
		qos := m.log[seq-1]
		if qos == 0 {
			m.session.Skip(seq)
			continue
		}
		switch o := m.session.Offer(seq); o {
		case Wait:
			if m.session.Open() < m.window {
				return fmt.Errorf("message %d waits although there is room", seq)
			}
			return nil
		case Send, Resend:
			m.kinds[fmt.Sprint("offer ", o)] = struct{}{}
			m.wire = append(m.wire, packet{"PUBLISH", m.session.PacketID(seq), seq, qos})
		case Ignore:
		}
	}
	return nil
}

// client takes one packet.
func (m *model) client(p packet) {
	switch {
	case p.kind == "PUBREL":
		delete(m.open, p.id)
		m.acks = append(m.acks, packet{kind: "PUBCOMP", id: p.id})
	case p.qos == 1:
		m.got[p.seq]++
		m.acks = append(m.acks, packet{kind: "PUBACK", id: p.id})
	default:
		if !m.open[p.id] {
			m.got[p.seq]++
		}
		m.open[p.id] = true
		m.acks = append(m.acks, packet{kind: "PUBREC", id: p.id})
	}
}

// server takes one acknowledgement.
func (m *model) server(p packet) {
	if p.kind != "PUBREC" {
		m.session.Acknowledge(p.id, Done)
		return
	}
	if m.session.Acknowledge(p.id, Received) {
		m.save() // before PUBREL
	}
	m.wire = append(m.wire, packet{kind: "PUBREL", id: p.id})
}

// TestModel holds that a client gets every message, with QoS 2 exactly once, whatever is lost and whenever the server crashes.
func TestModel(t *testing.T) {
	kinds := map[string]struct{}{}
	for seed := range uint64(2000) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		m := &model{
			rnd: rnd, session: new(Cursor), window: 1 + rnd.IntN(6), open: map[uint16]bool{}, got: map[uint64]int{},
			kinds: kinds,
		}
		m.session.Connect(m.window, nil)
		m.save()
		if err := m.play(200); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for i, qos := range m.log {
			if n := m.got[uint64(i+1)]; qos == 1 && n == 0 || qos == 2 && n != 1 || qos == 0 && n > 0 {
				t.Fatalf("seed %d: the client has got message %d with QoS %d %d times", seed, i+1, qos, n)
			}
		}
		if s := m.session; len(s.Flights) > 0 || s.Floor != uint64(len(m.log)) {
			t.Fatalf("seed %d: at the end the session is at %d of %d with %v", seed, s.Floor, len(m.log), s.Flights)
		}
	}
	if len(kinds) != 2 {
		t.Errorf("the model has only seen %v", kinds)
	}
}

func (m *model) play(steps int) error {
	for ; steps > 0 || len(m.wire)+len(m.acks) > 0 || m.session.Next() <= uint64(len(m.log)); steps-- {
		var err error
		switch what := m.rnd.IntN(20); {
		case what < 4 && steps > 0:
			m.log = append(m.log, byte(m.rnd.IntN(3)))
		case what == 4 && steps > 0:
			err = m.connect(m.rnd.IntN(2) == 0)
		case what < 10 && len(m.wire) > 0:
			m.client(m.wire[0])
			m.wire = m.wire[1:]
		case what < 16 && len(m.acks) > 0:
			m.server(m.acks[0])
			m.acks = m.acks[1:]
		default:
			err = m.offer()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func TestPacketIDs(t *testing.T) {
	s := new(Cursor)
	s.Connect(10, func(uint16) {})
	if s.Offer(5) != Send || s.Offer(5+LogIDs) != Wait {
		t.Error("two open messages have the same packet id")
	}
	if s.Acknowledge(7, Done) || !s.Acknowledge(s.PacketID(5), Done) || s.Offer(5+LogIDs) != Send {
		t.Error("a packet id is not free after its acknowledgement")
	}
}

// TestMissing: the log may have lost a message that an earlier connection has sent.
func TestMissing(t *testing.T) {
	s := &Cursor{Floor: 2, Flights: []Flight{{Seq: 3}, {Seq: 5}, {Seq: 7, State: Received}, {Seq: 8}}}
	s.Connect(10, func(uint16) {})
	if got := s.Offer(5); got != Resend {
		t.Errorf("message 5 is offered with %d", got)
	}
	if s.dropMissing(100); s.Floor != 4 || len(s.Flights) != 3 {
		t.Errorf("the session is at %d with %v", s.Floor, s.Flights)
	}
	r := &Cursor{Flights: []Flight{{Seq: 1}, {Seq: 2, State: Done}, {Seq: 3}}}
	r.retained = true
	r.Connect(10, nil)
	if r.Offer(2) != Ignore || r.Offer(3) != Resend {
		t.Error("a message is sent again that was acknowledged behind a missing one")
	}
	if !s.Acknowledge(s.PacketID(5), Done) || !s.Acknowledge(s.PacketID(7), Done) || len(s.Flights) != 0 || s.Open() != 0 {
		t.Errorf("at the end the session is at %d with %v", s.Floor, s.Flights)
	}
}
