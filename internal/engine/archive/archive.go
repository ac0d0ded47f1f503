package archive

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"dunlin/internal/core/consumer"
	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"

	"github.com/klauspost/compress/s2"
)

// Consumer is a consumer of the stream, with its positions.
type Consumer struct {
	Name   string
	Config *jsapi.ConsumerConfig
	consumer.Positions
}

// Handler receives the contents of an archive. If it returns an error, reading ends.
type Handler interface {
	// State is the state of the stream. It is called once, before or after everything else, but not at all if an older
	// archive has no index.
	State(s *jsapi.StreamState) error
	Consumer(c *Consumer) error
	// Message is called in order of sequence. Its slices are valid until it returns.
	Message(m *stream.Message) error
	// Removed reports that a range of messages, both ends included, is no longer in the stream. Some of them may have
	// been passed to Message.
	Removed(first, last uint64) error
}

var (
	errCut    = errors.New("the archive ends too early")
	errFormat = errors.New("the archive is damaged")
)

const (
	bufferBytes = 256 << 10
	growBytes   = 1 << 20 // long items are read in steps of this size
	trailerMax  = 1 << 20 // padding after the end
)

// Read reads an archive in either format, to its end.
func Read(from io.Reader, h Handler, limits Limits) error {
	b := &budget{Limits: limits, from: from}
	return read(s2.NewReader(b), h, b)
}

// read reads the decompressed archive.
func read(from io.Reader, h Handler, b *budget) error {
	r := &reader{Reader: bufio.NewReaderSize(from, bufferBytes), budget: b}
	magic, err := r.Peek(len(entryMagic))
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if string(magic) == entryMagic {
		err = r.readEntries(h)
	} else {
		err = readFolder(r.Reader, h, b)
	}
	if err != nil {
		return err
	}
	rest, err := io.Copy(io.Discard, io.LimitReader(r, trailerMax)) // it has no meaning, but must be complete
	if rest == trailerMax {
		return damaged("it continues after its end")
	}
	return err
}

// reader reads numbers and byte strings.
type reader struct {
	*bufio.Reader
	buf      []byte
	budget   *budget
	sawState bool
}

// fill reads n bytes into buf, which only grows as data arrives.
func (r *reader) fill(n int) error {
	if n <= cap(r.buf) {
		r.buf = r.buf[:n]
		return cut(readFull(r, r.buf))
	}
	r.buf = r.buf[:0]
	for len(r.buf) < n {
		from := len(r.buf)
		r.buf = append(r.buf, make([]byte, min(n-from, max(growBytes, from)))...)
		if err := readFull(r, r.buf[from:]); err != nil {
			return cut(err)
		}
	}
	return nil
}

// consumerText reads n bytes of a consumer. cost estimates the memory that a piece of them will take.
func (r *reader) consumerText(n int64, cost func([]byte) int) ([]byte, error) {
	var pieces [][]byte // a growing buffer would leave several times its size behind
	for ; n > 0; n -= growBytes {
		piece := make([]byte, min(n, growBytes))
		if err := readFull(r, piece); err != nil {
			return nil, cut(err)
		}
		if err := r.budget.spend(cost(piece)); err != nil {
			return nil, err
		}
		pieces = append(pieces, piece)
	}
	return bytes.Join(pieces, nil), nil
}

func readFull(r io.Reader, b []byte) error {
	_, err := io.ReadFull(r, b)
	return err
}

// cut is the error for an archive that ends too early.
func cut(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errCut
	}
	return err
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{errFormat}, args...)...)
}
