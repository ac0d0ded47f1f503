package journal

import (
	"errors"
	"io"
)

// window reads a file from beginning to end in large pieces.
type window struct {
	file *file
	buf  []byte
	from int64 // where buf begins
	err  error // of the last failed read
}

const windowSize = 4 << 20

// at returns n bytes, or fewer at the end of the file or before an unreadable part. They are valid until the next call.
func (w *window) at(off int64, n int) []byte {
	if off < w.from || off+int64(n) > w.from+int64(len(w.buf)) {
		size := max(n, int(min(windowSize, w.file.size)))
		if cap(w.buf) < size {
			w.buf = make([]byte, size)
		}
		got, err := w.file.f.ReadAt(w.buf[:size], off)
		if err != nil && !errors.Is(err, io.EOF) {
			w.err = err
		}
		w.buf, w.from = w.buf[:got], off
	}
	rest := w.buf[off-w.from:]
	return rest[:min(n, len(rest))]
}

// record reads the record at off. If only its body is damaged, whole is false, and the head is correct.
func (w *window) record(off int64, sizeMax int) (r record, body []byte, ok, whole bool) {
	r, ok = parseRecord(w.at(off, recordHead), w.file.seed, uint32(off))
	if !ok || int64(r.size) > int64(sizeMax) {
		return r, nil, false, false
	}
	raw := w.at(off, recordHead+int(r.size))
	if len(raw) < recordHead+int(r.size) {
		return r, nil, true, false
	}
	body = raw[recordHead:]
	return r, body, true, checksum(body) == r.sum
}

// visitor receives the contents of a file.
type visitor struct {
	whole  bool // the file should contain batches up to the end
	record func(r record, at int64, body []byte) error
	// hurt is called for bytes that should be a record; known is false if not even its head is readable.
	hurt func(from, to int64, r record, known bool)
}

// scan reads the records between two positions, and skips damaged parts up to the next batch. It returns the end of the
// last batch.
func (w *window) scan(from, to int64, v visitor) (end int64, err error) {
	at := from
	for at+recordHead <= to {
		r, body, ok, whole := w.record(at, int(to-at))
		next := at + recordHead + int64(r.size)
		switch {
		case whole:
			if err := v.record(r, at, body); err != nil {
				return at, err
			}
			at = next
		case ok:
			v.hurt(at, min(next, to), r, true)
			at = next
		case at%blockSize != 0 && w.empty(at):
			at = blocks(at) // the zeros after a batch
		default:
			next := w.nextMark(at, to)
			if next == 0 && at%blockSize == 0 && !v.whole {
				return at, nil
			}
			if next == 0 {
				next = to
			}
			v.hurt(at, next, r, false)
			at = next
		}
	}
	return min(blocks(at), to), nil
}

// empty reports whether the rest of a block contains only zeros.
func (w *window) empty(at int64) bool {
	rest := w.at(at, int(blocks(at)-at))
	if len(rest) == 0 && w.err != nil {
		return false
	}
	for _, b := range rest {
		if b != 0 {
			return false
		}
	}
	return true
}

// nextMark finds the next batch, 0 if there is none.
func (w *window) nextMark(at, to int64) int64 {
	for at = blocks(at + 1); at < to; at += blockSize {
		if r, _, ok, whole := w.record(at, int(to-at)); ok && whole && r.kind == kindMark {
			return at
		}
	}
	return 0
}
