package netlab

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// register is the value of a key in a bucket. No value is written twice.
type register struct {
	value    int // 0: none yet
	revision uint64
}

// call is a read of a key, or a write that replaces a given revision.
type call struct {
	key     string
	write   int // the value; 0: this is a read
	replace uint64
}

// outcome is the result of a call. Calls that were refused for any reason other than the revision changed nothing, and
// are not recorded. Neither are reads without a response.
type outcome struct {
	register      // the value read, or the revision of the write
	stale    bool // refused, because the key has another revision
	unknown  bool // no response: the write may take effect at any later time, or never
}

// Both represent revisions of values whose revision no client knows.
const unseen = math.MaxUint64 / 2

// history records the calls of several clients for some keys.
type history struct {
	mu    sync.Mutex
	start time.Time
	calls []porcupine.Operation
}

func (h *history) add(client int, c call, o outcome, began, ended time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	op := porcupine.Operation{ClientId: client, Input: c, Call: int64(began.Sub(h.start)), Output: o, Return: int64(ended.Sub(h.start))}
	if o.unknown {
		op.Return = math.MaxInt64
	}
	h.calls = append(h.calls, op)
}

// judge returns why a history is impossible for registers, or "". For some wrong histories, this takes a long time.
func (h *history) judge(most time.Duration) (why string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	revisions := map[int]uint64{}
	for _, op := range h.calls {
		c, o := op.Input.(call), op.Output.(outcome)
		v := cmp.Or(c.write, o.value)
		if o.stale || o.unknown || v == 0 {
			continue
		}
		if was, known := revisions[v]; known && was != o.revision {
			return fmt.Sprintf("value %d of key %s has revision %d, and %d", v, c.key, was, o.revision)
		}
		revisions[v] = o.revision
	}
	for _, calls := range byKey(h.calls) {
		switch result, info := porcupine.CheckOperationsVerbose(model(revisions), calls, most); result {
		case porcupine.Illegal:
			return "the calls have no order that registers allow: " + stuck(calls, info)
		case porcupine.Unknown:
			return fmt.Sprintf("no order of %d calls was found in %v", len(calls), most)
		}
	}
	return ""
}

// stuck describes the end of the longest valid order, and the first calls that cannot follow it.
func stuck(calls []porcupine.Operation, info porcupine.LinearizationInfo) (text string) {
	const shown = 4
	var longest []porcupine.Operation
	for _, order := range info.PartialLinearizationsOperations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	in := map[int64]bool{} // by their start: no two have the same nanosecond
	for _, op := range longest {
		in[op.Call] = true
	}
	left := slices.DeleteFunc(slices.Clone(calls), func(op porcupine.Operation) bool { return in[op.Call] })
	slices.SortFunc(left, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
	for _, op := range longest[max(0, len(longest)-shown):] {
		text += "\n" + timed(op)
	}
	text += "\nand then none of"
	for _, op := range left[:min(len(left), shown)] {
		text += "\n" + timed(op)
	}
	return text
}

func timed(op porcupine.Operation) string {
	end := "…"
	if op.Return != math.MaxInt64 {
		end = fmt.Sprintf("%.4f", time.Duration(op.Return).Seconds())
	}
	return fmt.Sprintf("  %.4f to %s s: %s", time.Duration(op.Call).Seconds(), end, describe(op.Input, op.Output))
}

func describe(input, output any) string {
	c, o := input.(call), output.(outcome)
	switch {
	case c.write == 0:
		return fmt.Sprintf("%s: read %d, revision %d", c.key, o.value, o.revision)
	case o.stale:
		return fmt.Sprintf("%s: %d refused to replace revision %d", c.key, c.write, c.replace)
	case o.unknown:
		return fmt.Sprintf("%s: %d to replace revision %d, no answer", c.key, c.write, c.replace)
	}
	return fmt.Sprintf("%s: %d replaced revision %d, revision %d", c.key, c.write, c.replace, o.revision)
}

// model describes one register. revisions are the known revisions of values.
func model(revisions map[int]uint64) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return register{} },
		Step: func(state, input, output any) (bool, any) {
			now, c, o := state.(register), input.(call), output.(outcome)
			switch {
			case c.write == 0:
				return now == o.register, now
			case o.stale:
				return now.revision != c.replace, now
			case !o.unknown:
				return now.revision == c.replace && o.revision > now.revision, register{c.write, o.revision}
			case now.revision != c.replace:
				return true, now // it came too late, or never
			}
			revision, told := revisions[c.write]
			if !told {
				revision = unseen + uint64(c.write)
			}
			return true, register{c.write, revision}
		},
	}
}

func byKey(all []porcupine.Operation) (parts [][]porcupine.Operation) {
	all = slices.Clone(all)
	key := func(op porcupine.Operation) string { return op.Input.(call).key }
	slices.SortStableFunc(all, func(a, b porcupine.Operation) int { return cmp.Compare(key(a), key(b)) })
	for i, op := range all {
		if i == 0 || key(op) != key(all[i-1]) {
			parts = append(parts, nil)
		}
		parts[len(parts)-1] = append(parts[len(parts)-1], op)
	}
	return parts
}
