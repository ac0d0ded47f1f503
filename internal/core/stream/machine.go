package stream

import (
	"encoding/binary"
	"hash/maphash"
	"math"

	"dunlin/internal/base/packed"
	"dunlin/internal/core/mapping"
	"dunlin/internal/proto/jsapi"
)

// Consumers are the stream's consumers, as far as the machine needs them.
type Consumers interface {
	// Apply runs a command that is for consumers.
	Apply(now int64, command []byte) error
	// Wants reports whether some consumer receives messages of a subject.
	Wants(subject []byte) bool
	// Release removes the messages that no consumer needs any longer.
	Release() error
	// Expiring is called before a message is removed because of its age. It changes nothing.
	Expiring(seq uint64)
}

// Result is the outcome for a message, or for another command.
type Result struct {
	Seq       uint64
	Duplicate bool         // Seq is the message with the same Nats-Msg-Id
	Purged    uint64       // number of messages removed by a KindPurge
	Value     string       // of a counter, including the message
	Err       *jsapi.Error // why it was refused
}

// Outcome is the outcome of a command. It is valid until the next Apply.
type Outcome struct {
	Results []Result // one for each message or batch, otherwise one
	Expired bool     // time limits or schedules were due first, and may have removed messages

	republishing republishing
}

// Machine executes a stream's commands on its store.
type Machine struct {
	store     Store
	consumers Consumers
	config    jsapi.StreamConfig
	rules     int    // see Rules
	revision  uint64 // of config
	transform *mapping.Transform
	republish *mapping.Transform

	now       int64               // the time of the last command; it never goes back
	time      int64               // of the message being stored; it differs from now only in a mirror
	copied    map[string]Position // how far each source was copied
	ids       duplicates
	lastMsgID []byte
	timers    timers
	aged      uint64 // remaining messages below it do not age
	most      uint64 // bytes that the stream may have while one command runs

	ahead    uint64   // messages before the next one that are not stored yet
	batch    *checked // the messages being checked and stored together
	passed   checked  // the memory of batch
	fields   fields
	renaming renaming
	out      Outcome
}

// New returns the machine of a new stream, whose first command has to be a KindSettings.
func New(store Store, consumers Consumers) *Machine {
	return &Machine{store: store, consumers: consumers, ids: duplicates{seed: maphash.MakeSeed()}, most: math.MaxUint64}
}

func (m *Machine) Config() *jsapi.StreamConfig { return &m.config }

// Apply executes a committed command. An error means that the stream has to stop: its store has failed, or this version
// does not know the command.
func (m *Machine) Apply(command []byte) (*Outcome, error) {
	if len(command) < commandHead {
		return nil, errCommand
	}
	kind := Kind(command[1])
	known := command[0] == commandVersion || command[0] == rulesVersion && kind == KindSettings
	if !known || kind < KindAppend || kind > KindTogether {
		return nil, &UnknownError{command[0], command[1]}
	}
	m.now = max(m.now, int64(binary.LittleEndian.Uint64(command[2:])))
	m.time = m.now
	m.out.Results, m.out.Expired = m.out.Results[:0], false
	m.out.republishing.reset()
	if err := m.expire(); err != nil {
		return nil, err
	}
	if err := m.run(kind, command[commandHead:]); err != nil {
		return nil, err
	}
	return &m.out, m.store.Err()
}

func (m *Machine) run(kind Kind, body []byte) error {
	r := reader{packed.NewReader(body)}
	var result Result
	var err error
	switch kind {
	case KindAppend:
		for r.Len() > 0 {
			subject, header, body := r.next()
			if r.Err() != nil {
				return errCommand
			}
			result, err := m.publish(subject, header, body)
			if err != nil {
				return err
			}
			m.out.Results = append(m.out.Results, result)
		}
		return nil
	case KindTogether:
		return m.appendTogether(&r)
	case KindRemove:
		if seq, erase := r.Uint(), r.Byte() == 1; r.Err() == nil {
			result, err = m.remove(seq, erase)
		}
	case KindPurge:
		if filter, before, keep := r.Bytes(), r.Uint(), r.Uint(); r.Err() == nil {
			result, err = m.purge(string(filter), before, keep)
		}
	case KindSettings:
		var s settings
		if s, err = readSettings(body); err != nil {
			return err
		}
		result, err = m.configure(s)
	case KindSeal:
		s := m.settings()
		s.Sealed, s.DenyDelete, s.DenyPurge, s.AllowRollup = true, true, true, false
		s.MaxAge, s.Discard = 0, jsapi.DiscardNew
		result, err = m.configure(s)
	case KindConsumer:
		err = m.consumers.Apply(m.now, body)
	case KindCopy:
		return m.copy(&r)
	case KindWithin:
		most, of := r.Uint(), Kind(r.Byte())
		if r.Err() != nil || of != KindAppend && of != KindCopy && of != KindTogether {
			return errCommand
		}
		m.most = most
		defer func() { m.most = math.MaxUint64 }()
		return m.run(of, r.Take(r.Len()))
	}
	if r.Err() != nil {
		return errCommand
	}
	m.out.Results = append(m.out.Results, result)
	return err
}
