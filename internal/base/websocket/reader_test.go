package websocket

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"dunlin/internal/base/bufpool"
)

// pieces returns its content in pieces of at most size bytes.
type pieces struct {
	left []byte
	size int
}

func (p *pieces) Read(b []byte) (int, error) {
	if len(p.left) == 0 {
		return 0, io.EOF
	}
	n := copy(b, p.left[:min(p.size, len(p.left))])
	p.left = p.left[n:]
	return n, nil
}

// readAll reads everything, room bytes at a time, and collects the PINGs.
func readAll(r *Reader, room int) (all []byte, pings []string, err error) {
	p := make([]byte, room)
	for {
		n, err := r.Read(p)
		all = append(all, p[:n]...)
		if payload, yes := r.Pinged(); yes {
			pings = append(pings, string(payload))
		}
		if err != nil {
			r.Close()
			return all, pings, err
		}
	}
}

func newReader(data []byte, size int) *Reader {
	return &Reader{Source: &pieces{data, size}, Masked: true, Deflate: true, MessageMax: 1 << 20, PackedMax: 1 << 20}
}

// frames returns the output of a Writer for p, written in chunks.
func frames(w *Writer, p []byte, chunk int) (out []byte) {
	var chunks [][]byte
	for rest := p; len(rest) > 0; {
		n := min(chunk, len(rest))
		chunks = append(chunks, append(bufpool.Get(n), rest[:n]...))
		rest = rest[n:]
	}
	for _, b := range w.Frame(nil, chunks) {
		out = append(out, b...)
		bufpool.Put(b)
	}
	return out
}

// TestWriterToReader: a Reader restores what a Writer has written, wherever the stream is split.
func TestWriterToReader(t *testing.T) {
	text := []byte(strings.Repeat("PUB a.subject 11\r\nhello world\r\n", 20_000))
	noise := make([]byte, 300_000)
	r := rand.New(rand.NewPCG(1, 0))
	for i := range noise {
		noise[i] = byte(r.Uint32())
	}
	for _, w := range []Writer{{Mask: true}, {Mask: true, Deflate: true}, {Deflate: true}} {
		for _, data := range [][]byte{text[:10], text[:200], text, noise} {
			for _, chunk := range []int{50, 4000, 100_000, 1 << 20} {
				stream := frames(&w, data, max(chunk, len(data)/100))
				for _, size := range []int{1, 7, 5000, 1 << 20} {
					if len(data)/size > 300_000 {
						continue
					}
					r := newReader(bytes.Clone(stream), size)
					r.Masked = w.Mask
					got, _, err := readAll(r, 1+size/2)
					if err != io.EOF || !bytes.Equal(got, data) {
						t.Fatalf("%+v: %d bytes in chunks of %d, read %d at a time: %d bytes, %v", w, len(data), chunk, size, len(got), err)
					}
				}
			}
		}
	}
}

// single returns a frame from a client.
func single(first byte, payload string) []byte {
	const key = 0x78563412
	b := appendHeader(nil, first, len(payload), key)
	b = append(b, payload...)
	mask(b[len(b)-len(payload):], b[len(b)-len(payload):], key)
	return b
}

// TestFrames checks how a server handles frames, however they are split.
func TestFrames(t *testing.T) {
	unmasked := append([]byte{0x82, 4}, "PING"...)
	huge := append(binary.BigEndian.AppendUint64([]byte{0x82, 0xff}, 1<<62), "mask"...)
	bomb := frames(&Writer{Mask: true, Deflate: true}, make([]byte, 1<<21), 1<<21)
	for _, c := range []struct {
		name   string
		stream []byte
		want   string
		pings  string
		err    *Error // nil: the stream ends
	}{
		{"binary and text", append(single(0x82, "a"), single(0x81, "b")...), "ab", "", nil},
		{"fragments with a PING between them", slicesOf(single(0x02, "a"), single(0x89, "?"), single(0x00, "b"), single(0x80, "c")), "abc", "?", nil},
		{"an empty frame", slicesOf(single(0x82, ""), single(0x82, "a")), "a", "", nil},
		{"a PONG that nobody asked for", slicesOf(single(0x8a, "x"), single(0x82, "a")), "a", "", nil},
		{"close", slicesOf(single(0x82, "a"), single(0x88, "\x03\xe8bye"), single(0x82, "b")), "a", "", &Error{1000, "bye", true}},
		{"close without a reason", single(0x88, ""), "", "", &Error{0, "", true}},
		{"close with half a code", single(0x88, "\x03"), "", "", &Error{Code: ProtocolError}},
		{"close with a code that nobody may send", single(0x88, "\x03\xed"), "", "", &Error{Code: ProtocolError}},
		{"close with broken text", single(0x88, "\x03\xe8\xff"), "", "", &Error{Code: InvalidData}},
		{"not masked", unmasked, "", "", &Error{Code: ProtocolError}},
		{"unknown opcode", single(0x83, "x"), "", "", &Error{Code: ProtocolError}},
		{"unknown control frame", single(0x8b, "x"), "", "", &Error{Code: ProtocolError}},
		{"reserved bit", single(0xa2, "x"), "", "", &Error{Code: ProtocolError}},
		{"long control frame", single(0x89, strings.Repeat("p", 126)), "", "", &Error{Code: ProtocolError}},
		{"control frame in fragments", single(0x09, "p"), "", "", &Error{Code: ProtocolError}},
		{"continues nothing", single(0x80, "p"), "", "", &Error{Code: ProtocolError}},
		{"a message within another", slicesOf(single(0x02, "a"), single(0x82, "b")), "a", "", &Error{Code: ProtocolError}},
		{"announces too much", huge, "", "", &Error{Code: TooBig}},
		{"inflates to too much", bomb, strings.Repeat("\x00", 1<<20), "", &Error{Code: TooBig}},
		{"damaged", single(0xc2, "\xff\xff\xff\xff"), "", "", &Error{Code: InvalidData}},
	} {
		for _, size := range []int{1, 3, 1 << 20} {
			got, pings, err := readAll(newReader(bytes.Clone(c.stream), size), 1<<19)
			var is *Error
			errors.As(err, &is)
			switch {
			case c.err == nil && err != io.EOF, c.err != nil && is == nil:
				t.Errorf("%s, %d at a time: the error is %v", c.name, size, err)
			case is != nil && (is.Code != c.err.Code || is.ByPeer != c.err.ByPeer || is.ByPeer && is.Text != c.err.Text):
				t.Errorf("%s, %d at a time: the error is %+v", c.name, size, is)
			}
			if string(got) != c.want || strings.Join(pings, " ") != c.pings {
				t.Errorf("%s, %d at a time: %d bytes and the PINGs %q, want %d bytes", c.name, size, len(got), pings, len(c.want))
			}
		}
	}
}

func slicesOf(frames ...[]byte) []byte { return bytes.Join(frames, nil) }

// TestEndlessFragments: a message without an end is refused. If it is compressed, the memory is released.
func TestEndlessFragments(t *testing.T) {
	part := strings.Repeat("x", 10_000)
	for first, want := range map[byte]int64{0x02: 1 << 20, 0x42: 30_000} {
		r := newReader(nil, 0)
		r.PackedMax = 30_000
		src := &pieces{single(first, part), 1 << 20}
		r.Source = src
		total, err := int64(0), error(nil)
		for p := make([]byte, 1<<16); err == nil; {
			if _, err = r.Read(p); err == io.EOF {
				src.left, err = single(0x00, part), nil
				total += int64(len(part))
			}
		}
		var is *Error
		if !errors.As(err, &is) || is.Code != TooBig || total > want {
			t.Errorf("after %d bytes: %v", total, err)
		}
		if r.held != nil || r.raw != nil {
			t.Error("the reader holds something after the end")
		}
	}
}

// TestAnIdleReaderHoldsNothing: it needs no buffer between messages.
func TestAnIdleReaderHoldsNothing(t *testing.T) {
	for _, w := range []Writer{{Mask: true}, {Mask: true, Deflate: true}} {
		r := newReader(frames(&w, bytes.Repeat([]byte("x"), 5000), 5000), 1<<20)
		if got, _, err := readAll(r, 1000); len(got) != 5000 || err != io.EOF {
			t.Fatalf("%d bytes, %v", len(got), err)
		}
		if r.raw != nil || r.held != nil || r.inflate != nil {
			t.Errorf("%+v: the reader holds something between messages", w)
		}
	}
}

// FuzzReader: a client's bytes never cause a panic, the result does not depend on how they are split, and the reader
// stores no more than has arrived.
func FuzzReader(f *testing.F) {
	f.Add(slicesOf(single(0x02, "a"), single(0x89, "?"), single(0x80, "b"), single(0x88, "\x03\xe8bye")), uint8(3))
	f.Add(frames(&Writer{Mask: true, Deflate: true}, bytes.Repeat([]byte("PUB a 1\r\nx\r\n"), 50), 100), uint8(1))
	f.Add([]byte{0x82, 0xff, 0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, uint8(200))
	f.Fuzz(func(t *testing.T, data []byte, size uint8) {
		result := func(size, room int) string {
			r := newReader(bytes.Clone(data), size)
			got, _, err := readAll(r, room)
			if r.raw != nil || r.held != nil || r.inflate != nil {
				t.Error("the reader holds something after the end")
			}
			return fmt.Sprintf("%d %x %v", len(got), got[:min(len(got), 1000)], err)
		}
		if a, b := result(1<<20, 1<<16), result(int(size)+1, 100); a != b {
			t.Errorf("read at once: %.200s\nin pieces of %d: %.200s", a, int(size)+1, b)
		}
	})
}
