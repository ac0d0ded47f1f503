package lookup

import (
	"slices"

	"dunlin/internal/core/stream"
	"dunlin/internal/engine/store"
	"dunlin/internal/proto/jsapi"
)

// subjectsMax limits the subjects whose last messages one request may get.
const subjectsMax = 1024

// Lasts finds, for each subject that matches a filter, the last message up to a sequence; ok is false if there are
// too many.
func Lasts(st *store.Store, filters []string, upTo uint64) (lasts []uint64, ok bool) {
	var older []string
	for _, f := range filters {
		st.Subjects(f, func(name []byte, first, last, _ uint64) bool {
			switch {
			case last <= upTo:
				lasts = append(lasts, last)
			case first <= upTo:
				older = append(older, string(name))
			}
			return len(lasts)+len(older) <= 2*subjectsMax
		})
	}
	for _, name := range older {
		if last := st.LastUpTo([]byte(name), upTo); last > 0 {
			lasts = append(lasts, last)
		}
	}
	slices.Sort(lasts)
	lasts = slices.Compact(lasts) // two filters may match the same subject
	return lasts, len(lasts) <= subjectsMax
}

// deletedMax limits how many sequences a response lists.
const deletedMax = 1 << 20

// Deleted lists the sequences without a message, from the first message on.
func Deleted(st *store.Store) (list []uint64, err error) {
	err = st.Gaps(func(from, to uint64) bool {
		for ; from <= to && len(list) < deletedMax; from++ {
			list = append(list, from)
		}
		return len(list) < deletedMax
	})
	return list, err
}

// Subjects returns one page of the subjects that match filter, with their number of messages.
func Subjects(st *store.Store, filter string, offset int) (map[string]uint64, jsapi.Page) {
	page := jsapi.Page{Offset: max(0, offset), Limit: jsapi.SubjectsPageMax}
	list := map[string]uint64{}
	st.Subjects(filter, func(name []byte, _, _, count uint64) bool {
		if page.Total >= page.Offset && len(list) < page.Limit {
			list[string(name)] = count
		}
		page.Total++
		return true
	})
	if page.Total == 0 {
		return nil, jsapi.Page{}
	}
	return list, page
}

// Find returns the single message that a request asks for.
func Find(st *store.Store, q *jsapi.MsgGetRequest) (stream.Message, bool, error) {
	seq := q.Seq
	switch {
	case q.LastFor != "":
		seq = st.LastOf([]byte(q.LastFor))
	case q.NextFor != "" || q.StartTime != nil:
		if q.StartTime != nil {
			seq = SequenceAt(st, jsapi.Nanos(*q.StartTime))
		}
		var filters []string
		if q.NextFor != "" {
			filters = []string{q.NextFor}
		}
		m, ok := st.Next(filters, seq)
		if !ok {
			return stream.Message{}, false, st.Err()
		}
		seq = m.Seq
	}
	return st.Load(seq)
}

// SequenceAt is the first sequence at or after a time.
func SequenceAt(st *store.Store, time int64) uint64 {
	low, high := st.First(), st.Last()+1
	for low < high {
		middle := low + (high-low)/2
		if m, ok := st.Next(nil, middle); !ok || m.Time >= time {
			high = middle
		} else {
			low = m.Seq + 1
		}
	}
	return low
}
