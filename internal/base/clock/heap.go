package clock

// Timed is an item of a Heap.
type Timed interface{ Deadline() *Deadline }

// Deadline holds an item's due time and its position in a Heap. The zero value is in no heap.
type Deadline struct {
	at    int64
	index int
}

// Heap orders items by their deadlines, earliest first.
type Heap[T Timed] struct{ items []T }

// Set adds an item, moves it or, with 0, removes it.
func (h *Heap[T]) Set(item T, at int64) {
	d := item.Deadline()
	switch before := d.at; {
	case at == before:
		return
	case at == 0:
		h.remove(d.index)
	case before == 0:
		d.at, d.index = at, len(h.items)
		h.items = append(h.items, item)
		h.up(d.index)
	default:
		d.at = at
		h.up(d.index)
		h.down(d.index)
	}
}

// Next is when the earliest item is due, 0 for never.
func (h *Heap[T]) Next() int64 {
	if len(h.items) == 0 {
		return 0
	}
	return h.items[0].Deadline().at
}

// PopDue removes and returns the earliest item if it is due.
func (h *Heap[T]) PopDue(now int64) (item T, ok bool) {
	if len(h.items) == 0 || h.Next() > now {
		return item, false
	}
	item = h.items[0]
	h.remove(0)
	return item, true
}

func (h *Heap[T]) remove(i int) {
	last := len(h.items) - 1
	h.items[i].Deadline().at = 0
	if i != last {
		h.put(h.items[last], i)
	}
	var none T
	h.items[last] = none
	if h.items = h.items[:last]; i < last {
		h.up(i)
		h.down(i)
	}
}

func (h *Heap[T]) put(item T, i int) {
	h.items[i] = item
	item.Deadline().index = i
}

func (h *Heap[T]) up(i int) {
	item := h.items[i]
	for i > 0 && item.Deadline().at < h.items[(i-1)/2].Deadline().at {
		h.put(h.items[(i-1)/2], i)
		i = (i - 1) / 2
	}
	h.put(item, i)
}

func (h *Heap[T]) down(i int) {
	item := h.items[i]
	for {
		next := 2*i + 1
		if next >= len(h.items) {
			break
		}
		if next+1 < len(h.items) && h.items[next+1].Deadline().at < h.items[next].Deadline().at {
			next++
		}
		if item.Deadline().at <= h.items[next].Deadline().at {
			break
		}
		h.put(h.items[next], i)
		i = next
	}
	h.put(item, i)
}
