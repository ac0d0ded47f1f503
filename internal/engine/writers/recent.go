package writers

import "dunlin/internal/core/sublist"

// Recent remembers the most recent publishers of a stream. The zero value is ready to use.
type Recent struct {
	Batch  uint64 // the number of the current batch
	last   []writer
	others uint64 // the last batch with a message of any other publisher
}

type writer struct {
	who   sublist.Sink
	batch uint64 // the last batch with a message of this publisher
}

// Note records that a publisher has added to the current batch.
func (w *Recent) Note(who sublist.Sink) {
	if w.last == nil {
		w.last = make([]writer, 8)
	}
	oldest := 0
	for i := range w.last {
		if w.last[i].who == who {
			w.last[i].batch = w.Batch
			return
		}
		if w.last[i].batch < w.last[oldest].batch {
			oldest = i
		}
	}
	w.others = max(w.others, w.last[oldest].batch)
	w.last[oldest].who, w.last[oldest].batch = who, w.Batch
}

// Of is the last batch that may contain a message of a publisher.
func (w *Recent) Of(who sublist.Sink) uint64 {
	for i := range w.last {
		if w.last[i].who == who {
			return w.last[i].batch
		}
	}
	return w.others
}
