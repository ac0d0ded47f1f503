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
func (a *Heap[T]) Set(item T, at int64) {
	d := item.Deadline()
	switch before := d.at; {
	case at == before:
		return
	case at == 0:
		a.remove(d.index)
	case before == 0:
		d.at, d.index = at, len(a.items)
		a.items = append(a.items, item)
		a.up(d.index)
	default:
		d.at = at
		a.up(d.index)
		a.down(d.index)
	}
}

// Next is when the earliest item is due, 0 for never.
func (a *Heap[T]) Next() int64 {
	if len(a.items) == 0 {
		return 0
	}
	return a.items[0].Deadline().at
}

// PopDue removes and returns the earliest item if it is due.
func (a *Heap[T]) PopDue(now int64) (item T, ok bool) {
	if len(a.items) == 0 || a.Next() > now {
		return item, false
	}
	item = a.items[0]
	a.remove(0)
	return item, true
}

func (a *Heap[T]) remove(i int) {
	last := len(a.items) - 1
	a.items[i].Deadline().at = 0
	if i != last {
		a.put(a.items[last], i)
	}
	var none T
	a.items[last] = none
	if a.items = a.items[:last]; i < last {
		a.up(i)
		a.down(i)
	}
}

func (a *Heap[T]) put(item T, i int) {
	a.items[i] = item
	item.Deadline().index = i
}

func (a *Heap[T]) up(i int) {
	item := a.items[i]
	for i > 0 && item.Deadline().at < a.items[(i-1)/2].Deadline().at {
		a.put(a.items[(i-1)/2], i)
		i = (i - 1) / 2
	}
	a.put(item, i)
}

func (a *Heap[T]) down(i int) {
	item := a.items[i]
	for {
		next := 2*i + 1
		if next >= len(a.items) {
			break
		}
		if next+1 < len(a.items) && a.items[next+1].Deadline().at < a.items[next].Deadline().at {
			next++
		}
		if item.Deadline().at <= a.items[next].Deadline().at {
			break
		}
		a.put(a.items[next], i)
		i = next
	}
	a.put(item, i)
}
