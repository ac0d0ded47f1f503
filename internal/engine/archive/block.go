package archive

import (
	"encoding/binary"

	"dunlin/internal/core/stream"
)

// A block of the older format consists of records, little endian:
//
//	0  length of the record, including this field; the top bit: it has a header  uint32
//	4  sequence; the top bits: it is erased, it marks the removal of another one  uint64
//	12 time, ns since 1970                                                       int64
//	20 length of the subject                                                     uint16
//	22 subject
//	   length of the header                                                      uint32
//	   header
//	   body
//	   checksum                                                                  8 bytes
//
// The length of the header is omitted if there is no header.
const (
	recordHead = 22
	recordTail = 8
	recordMin  = recordHead + recordTail

	withHeader = 1 << 31
	isErased   = 1 << 63
	isRemoval  = 1 << 62
)

func (f *folder) readBlock(left int64) error {
	for left > 0 {
		head, err := f.in.Peek(recordHead)
		if err != nil {
			return err
		}
		length := binary.LittleEndian.Uint32(head)
		header := length&withHeader != 0
		if length &^= withHeader; length < recordMin || int64(length) > left {
			return damaged("a message has %d bytes", length)
		}
		seq := binary.LittleEndian.Uint64(head[4:]) &^ (isErased | isRemoval)
		size := max(0, int64(length)-recordMin-int64(binary.LittleEndian.Uint16(head[20:])))
		if err := f.in.budget.checkMessage(seq, uint64(size)); err != nil {
			return err
		}
		if binary.LittleEndian.Uint64(head[4:]) == seq { // it is neither erased nor a removal
			f.in.budget.messages += int64(length)
		}
		if err := f.in.fill(int(length)); err != nil {
			return err
		}
		if err := f.readRecord(f.in.buf, header); err != nil {
			return err
		}
		left -= int64(length)
	}
	return nil
}

func (f *folder) readRecord(b []byte, header bool) error {
	seq := binary.LittleEndian.Uint64(b[4:])
	m := stream.Message{Seq: seq &^ (isErased | isRemoval), Time: int64(binary.LittleEndian.Uint64(b[12:]))}
	switch {
	case seq&isRemoval != 0:
		return f.to.Removed(m.Seq, m.Seq)
	case seq&isErased != 0:
		return nil
	case m.Seq <= f.last:
		return damaged("message %d follows message %d", m.Seq, f.last)
	}
	f.last = m.Seq
	rest := b[recordHead : len(b)-recordTail]
	take := func(n int) (part []byte, ok bool) {
		if n > len(rest) {
			return nil, false
		}
		part, rest = rest[:n:n], rest[n:]
		return part, true
	}
	subject, ok := take(int(binary.LittleEndian.Uint16(b[20:])))
	if m.Subject = subject; ok && header {
		var length []byte
		if length, ok = take(4); ok {
			m.Header, ok = take(int(binary.LittleEndian.Uint32(length)))
		}
	}
	if !ok {
		return damaged("message %d is longer than its record", m.Seq)
	}
	m.Body = rest
	return f.to.Message(&m)
}
