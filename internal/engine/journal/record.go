package journal

import (
	"encoding/binary"
	"hash/crc32"

	"dunlin/internal/base/raftid"
)

// ID identifies a group: 64 random bits that are never reused.
type ID = raftid.Group

// Kind is the kind of an entry. The journal only uses it to decide whether the entry may use the reserve, and whether
// to sync; owners may have their own kinds up to kindUserMax.
type Kind uint8

const (
	// Publish is a command that adds messages: refused when space runs out.
	Publish Kind = 1
	// Control is a command that has to be accepted on a full disk, such as a deletion or an acknowledgement.
	Control Kind = 2
	// Passing is Control that may get lost in a crash: it is committed once written.
	Passing Kind = 3

	kindUserMax Kind = 199
	kindErase   Kind = 254 // the body says which bytes of a record are being wiped
	kindMark    Kind = 255
)

// A batch is what one write puts into a file: a mark, the records of entries, and
// zeros up to a multiple of 4096. A record, little endian:
//
//	0  length of the body                              uint32
//	4  CRC-32C of the body                             uint32
//	8  group                                           uint64, 0 in a mark
//	16 index; in a mark, where the batch ends          uint64
//	24 term                                            uint64, 0 in a mark
//	32 kind: 1 to 199 entry, 254 erasure, 255 mark     uint8
//	33 flags: 1 the entry continues in another record  uint8
//	34 part: how many records of the entry precede     uint16
//	36 CRC-32C of bytes 0 to 35                        uint32
//	40 body
//
// The last checksum begins with the CRC-32C of the file's number and salt, XOR the
// record's offset in the file. So a record is valid only where it was written, and
// neither an earlier use of the file nor a message that contains a journal passes
// for one.
//
// The body of a mark:
//
//	0  this file is synced up to this offset           uint32
//	4  number of the oldest file that is needed        uint32
//	8  the last batch with entries before this one:
//	   number of its file                              uint32
//	12 its offset                                      uint32
//	16 for each group in it: group, last index         2 × uint64
//
// For the body of an erasure see wipe.
const (
	blockSize  = 4096
	recordHead = 40
)

// flagMore: the entry continues in another record, because it is too large for one batch. The field part numbers the
// records.
const flagMore = 1

// record is the head of one record; the body follows it.
type record struct {
	size  uint32 // of the body
	sum   uint32 // of the body
	group ID
	index uint64
	term  uint64
	kind  Kind
	flags uint8
	part  uint16
}

var noHead [recordHead]byte

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(body []byte) uint32 { return crc32.Checksum(body, castagnoli) }

// put writes the head for a position in a file with that seed.
func (r *record) put(to []byte, seed, at uint32) {
	_ = to[recordHead-1]
	binary.LittleEndian.PutUint32(to, r.size)
	binary.LittleEndian.PutUint32(to[4:], r.sum)
	binary.LittleEndian.PutUint64(to[8:], uint64(r.group))
	binary.LittleEndian.PutUint64(to[16:], r.index)
	binary.LittleEndian.PutUint64(to[24:], r.term)
	to[32], to[33] = byte(r.kind), r.flags
	binary.LittleEndian.PutUint16(to[34:], r.part)
	binary.LittleEndian.PutUint32(to[36:], headSum(to, seed, at))
}

// headSum includes the file's seed and the position, which are not stored.
func headSum(head []byte, seed, at uint32) uint32 {
	return crc32.Update(seed^at, castagnoli, head[:recordHead-4])
}

// parseRecord parses a head. It is only valid at the position where it was written.
func parseRecord(from []byte, seed, at uint32) (r record, ok bool) {
	if len(from) < recordHead {
		return r, false
	}
	r = record{
		size:  binary.LittleEndian.Uint32(from),
		sum:   binary.LittleEndian.Uint32(from[4:]),
		group: ID(binary.LittleEndian.Uint64(from[8:])),
		index: binary.LittleEndian.Uint64(from[16:]),
		term:  binary.LittleEndian.Uint64(from[24:]),
		kind:  Kind(from[32]),
		flags: from[33],
		part:  binary.LittleEndian.Uint16(from[34:]),
	}
	return r, r.kind != 0 && binary.LittleEndian.Uint32(from[36:]) == headSum(from, seed, at)
}

// mark is the first record of a batch.
type mark struct {
	synced uint32 // how much of this file had been synced
	head   uint32 // number of the oldest file that was needed
	batch         // the last batch with entries before this one
}

// batch describes a batch after it was written.
type batch struct {
	file, at uint32
	last     []last // its contents
}

// last is the last index of a group in a batch.
type last struct {
	group ID
	index uint64
}

const (
	markHead = 16
	lastSize = 16
)

func markSize(groups int) int { return recordHead + markHead + groups*lastSize }

func (m *mark) append(to []byte, seed, at uint32) []byte {
	start := len(to)
	to = append(to, noHead[:]...)
	to = binary.LittleEndian.AppendUint32(to, m.synced)
	to = binary.LittleEndian.AppendUint32(to, m.head)
	to = binary.LittleEndian.AppendUint32(to, m.file)
	to = binary.LittleEndian.AppendUint32(to, m.at)
	for _, l := range m.last {
		to = binary.LittleEndian.AppendUint64(to, uint64(l.group))
		to = binary.LittleEndian.AppendUint64(to, l.index)
	}
	body := to[start+recordHead:]
	r := record{size: uint32(len(body)), sum: checksum(body), kind: kindMark}
	r.put(to[start:], seed, at)
	return to
}

// endMark stores the end of a batch, as the index of its mark.
func endMark(mark []byte, end, seed, at uint32) {
	binary.LittleEndian.PutUint64(mark[16:], uint64(end))
	binary.LittleEndian.PutUint32(mark[36:], headSum(mark, seed, at))
}

// parseMark reads the body of a mark.
func parseMark(body []byte) (m mark, ok bool) {
	if len(body) < markHead || (len(body)-markHead)%lastSize != 0 {
		return m, false
	}
	m.synced = binary.LittleEndian.Uint32(body)
	m.head = binary.LittleEndian.Uint32(body[4:])
	m.file = binary.LittleEndian.Uint32(body[8:])
	m.at = binary.LittleEndian.Uint32(body[12:])
	for b := body[markHead:]; len(b) > 0; b = b[lastSize:] {
		m.last = append(m.last, last{ID(binary.LittleEndian.Uint64(b)), binary.LittleEndian.Uint64(b[8:])})
	}
	return m, true
}

func blocks[N int | int64 | uint32](n N) N { return (n + blockSize - 1) / blockSize * blockSize }
