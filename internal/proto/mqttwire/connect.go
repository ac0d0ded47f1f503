package mqttwire

import "errors"

// Hello is a CONNECT.
type Hello struct {
	Version   byte // V311 also for MQTT 3.1, whose packets have the same form
	V31       bool
	Bridge    bool // mosquitto's extension of versions 3.1 and 3.1.1: all subscriptions have "no local" and "retain as published"
	Clean     bool
	KeepAlive uint16 // seconds, 0 = none
	ClientID  []byte
	User      []byte // nil if there is none
	Password  []byte // nil if there is none
	Props     Properties
	Will      *Will // nil if there is none
}

// Will is what the server publishes for a client that leaves without DISCONNECT.
type Will struct {
	Topic, Payload []byte
	QoS            byte
	Retain         bool
	Props          Properties
}

// ErrNotMQTT says that the first bytes are another protocol, so that no answer would be understood.
var ErrNotMQTT = errors.New("the connection does not begin with the CONNECT of MQTT")

var (
	errVersion      = &Error{CodeUnsupportedVersion, "the version is not supported; the server speaks MQTT 3.1, 3.1.1 and 5"}
	errReservedFlag = malformed("the reserved flag of CONNECT is set")
	errWillFlags    = malformed("CONNECT has the options of a will but no will, or a QoS above 2")
	errPasswordOnly = malformed("CONNECT has a password without a user name")
)

// The flags of CONNECT.
const (
	flagReserved = 1 << iota
	flagClean
	flagWill
	flagQoS1
	flagQoS2
	flagWillRetain
	flagPassword
	flagUser
)

// Parse reads the CONNECT in p. After an error Version is what the client speaks, 0 if that is not known.
func (h *Hello) Parse(p Packet) error {
	*h = Hello{}
	if p.Type != Connect || p.Flags != 0 {
		return ErrNotMQTT
	}
	name, b, err := readData(p.Body)
	if err != nil || string(name) != "MQTT" && string(name) != nameV31 || len(b) < 4 {
		return ErrNotMQTT
	}
	if err := h.readVersion(string(name), b[0]); err != nil {
		return err
	}
	flags := b[1]
	h.Clean = flags&flagClean != 0
	h.KeepAlive, b, err = readUint16(b[2:])
	switch {
	case err != nil:
		return err
	case flags&flagReserved != 0:
		return errReservedFlag
	case flags&flagPassword != 0 && flags&flagUser == 0 && h.Version == V311:
		return errPasswordOnly
	}
	if h.Version == V5 {
		if h.Props, b, err = readProperties(b, ofConnect); err != nil {
			return err
		}
	}
	if h.ClientID, b, err = readText(b); err != nil {
		return err
	}
	if b, err = h.readWill(flags, b); err != nil {
		return err
	}
	if flags&flagUser != 0 {
		if h.User, b, err = readText(b); err != nil {
			return err
		}
	}
	if flags&flagPassword != 0 {
		if h.Password, b, err = readData(b); err != nil {
			return err
		}
	}
	if len(b) > 0 {
		return errLong
	}
	return nil
}

// How MQTT 3.1 and mosquitto's bridges name their protocol.
const (
	nameV31   = "MQIsdp"
	levelV31  = 3
	bridgeBit = 0x80
)

func (h *Hello) readVersion(name string, level byte) error {
	h.Version, h.V31, h.Bridge = V311, name == nameV31, level&bridgeBit != 0
	switch {
	case h.V31 && level&^bridgeBit == levelV31, !h.V31 && level&^bridgeBit == V311:
	case !h.V31 && level == V5:
		h.Version = V5
	default:
		return errVersion // in the form of version 3.1.1
	}
	return nil
}

// ClearDup removes the duplicate flag, which MQTT 3.1 also sets when it repeats PUBREL, SUBSCRIBE and UNSUBSCRIBE.
func (p *Packet) ClearDup() {
	if p.Type == Pubrel || p.Type == Subscribe || p.Type == Unsubscribe {
		p.Flags &^= 8
	}
}

func (h *Hello) readWill(flags byte, b []byte) (rest []byte, err error) {
	qos := flags & (flagQoS1 | flagQoS2) / flagQoS1
	if flags&flagWill == 0 {
		if qos != 0 || flags&flagWillRetain != 0 {
			return nil, errWillFlags
		}
		return b, nil
	}
	if qos > 2 {
		return nil, errWillFlags
	}
	w := &Will{QoS: qos, Retain: flags&flagWillRetain != 0}
	if h.Version == V5 {
		if w.Props, b, err = readProperties(b, ofWill); err != nil {
			return nil, err
		}
	}
	if w.Topic, b, err = readText(b); err != nil {
		return nil, err
	}
	w.Payload, b, err = readData(b)
	h.Will = w
	return b, err
}
