package stream

import (
	"encoding/binary"
	"encoding/json"
	"maps"
	"slices"

	"dunlin/internal/base/packed"
)

// Save appends the machine's state for a checkpoint: all of it, or what has changed since the last call. There may be
// many ids and timers, so only new ones count as changes.
func (m *Machine) Save(dst []byte, whole bool) []byte {
	config, err := json.Marshal(m.settings())
	if err != nil {
		panic(err) // it was read from JSON
	}
	dst = packed.AppendBytes(dst, config)
	dst = binary.AppendVarint(dst, m.now)
	dst = packed.AppendBytes(dst, m.lastMsgID)
	dst = binary.AppendUvarint(dst, m.aged)

	timers := m.timers.added
	if whole {
		m.timers.tidy(m.store)
		timers = m.timers.heap
	}
	dst = binary.AppendUvarint(dst, uint64(len(timers)))
	for _, t := range timers {
		dst = binary.AppendVarint(dst, t.at)
		dst = binary.AppendUvarint(dst, t.seq)
	}
	m.timers.added = m.timers.added[:0]
	dst = binary.AppendUvarint(dst, uint64(len(m.copied)))
	for _, source := range slices.Sorted(maps.Keys(m.copied)) {
		at := m.copied[source]
		dst = packed.AppendBytes(binary.AppendUvarint(packed.AppendBytes(dst, source), at.Seq), at.Ident)
	}

	m.forget()
	return m.ids.appendTo(dst, whole)
}

// Load reads what Save has written. The first call needs the whole state, later ones the changes in their order.
func (m *Machine) Load(saved []byte) error {
	r := packed.NewReader(saved)
	config := r.Bytes()
	m.now = r.Int()
	m.lastMsgID = append(m.lastMsgID[:0], r.Bytes()...)
	m.aged = r.Uint()
	for range r.Count(2) {
		m.timers.add(r.Int(), r.Uint(), 0)
	}
	m.timers.added = m.timers.added[:0]
	if at, ok := m.timers.first(); ok && at <= m.now {
		m.timers.drop(m.now, m.store)
	}
	for range r.Count(3) {
		m.setCopied(string(r.Bytes()), Position{r.Uint(), string(r.Bytes())})
	}
	if r.Err() != nil {
		return r.Err()
	}
	if err := m.ids.load(r.Take(r.Len())); err != nil {
		return err
	}
	s, err := readSettings(config)
	if err != nil {
		return err
	}
	m.setSettings(s)
	m.forget()
	return m.derive()
}
