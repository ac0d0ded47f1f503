package stream

import (
	"bytes"
	"encoding/json"
	"math/big"
	"strings"

	"dunlin/internal/proto/jsapi"
)

const counterDigitsMax = 1000

// whole parses an integer of any reasonable size.
func whole(text []byte) (*big.Int, bool) {
	if len(text) > counterDigitsMax {
		return nil, false
	}
	return new(big.Int).SetString(string(text), 10)
}

// parts are the contributions of other counters to this one: the last value of each, by stream and subject.
type parts map[string]map[string]string

// count adds the increment of a message to the last value of its subject, and returns the header and body to store. A
// message copied from another counter contains the value there; only the part that is new is added.
func (m *Machine) count(f *fields, subject, header, body []byte) (_, sum []byte, value string, refused *jsapi.Error, err error) {
	if !f.is(increment) {
		return nil, nil, "", jsapi.ErrMessageIncrMissing, nil
	}
	step, ok := whole(f.value[increment])
	if !ok {
		return nil, nil, "", jsapi.ErrMessageIncrInvalid, nil
	}
	total, from, refused, err := m.counted(subject)
	if refused != nil || err != nil {
		return nil, nil, "", refused, err
	}
	if m.batch != nil {
		if value, before := m.batch.counters[string(subject)]; before {
			if total, ok = whole([]byte(value)); !ok {
				return nil, nil, "", jsapi.ErrMessageCounterBroken, nil
			}
		}
	}
	if f.is(streamSource) {
		now, ok := counterValue(body)
		if !ok {
			return nil, nil, "", jsapi.ErrMessageCounterBroken, nil
		}
		step = from.replace(string(f.value[streamSource]), string(subject), now)
		header = setField(nil, header, jsapi.HdrIncr, step.String())
	}
	if len(from) > 0 {
		text, err := json.Marshal(from)
		if err != nil {
			return nil, nil, "", nil, err
		}
		header = setField(nil, header, jsapi.HdrCounterSources, string(text))
	}
	value = total.Add(total, step).String()
	return header, []byte(`{"val":"` + value + `"}`), value, nil, nil
}

// counted is the last value of a subject, and the contributions of others to it.
func (m *Machine) counted(subject []byte) (*big.Int, parts, *jsapi.Error, error) {
	from := parts{}
	seq := m.store.LastOf(subject)
	if seq == 0 {
		return new(big.Int), from, nil, nil
	}
	last, _, err := m.store.Load(seq)
	if err != nil {
		return nil, nil, nil, err
	}
	total, ok := counterValue(last.Body)
	for line := range bytes.Lines(last.Header) {
		if name, text, _ := bytes.Cut(line, []byte{':'}); ok && string(name) == jsapi.HdrCounterSources {
			ok = json.Unmarshal(text, &from) == nil
		}
	}
	if !ok {
		return nil, nil, jsapi.ErrMessageCounterBroken, nil
	}
	if from == nil { // a client has set the header to null
		from = parts{}
	}
	return total, from, nil, nil
}

func counterValue(body []byte) (*big.Int, bool) {
	var counter struct{ Val string }
	if json.Unmarshal(body, &counter) != nil || counter.Val == "" {
		return nil, false
	}
	return whole([]byte(counter.Val))
}

// replace records the current value of a counter elsewhere, and returns by how much it has grown. source is the header
// that says where the message comes from.
func (p parts) replace(source, subject string, now *big.Int) *big.Int {
	words := strings.Split(source, " ")
	if len(words) >= 5 {
		subject = words[4]
	}
	of := p[words[0]]
	if of == nil {
		of = map[string]string{}
		p[words[0]] = of
	}
	before, ok := whole([]byte(of[subject]))
	if !ok {
		before = new(big.Int)
	}
	of[subject] = now.String()
	return new(big.Int).Sub(now, before)
}
