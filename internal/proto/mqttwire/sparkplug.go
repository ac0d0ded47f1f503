package mqttwire

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// Sparkplug B has the topics spBv1.0/GROUP/TYPE/NODE and spBv1.0/GROUP/TYPE/NODE/DEVICE. A server that is aware of it
// retains each birth message as a certificate, and gives a death message the time of its delivery, since a will was
// written when its client connected.
const (
	// CertificatePrefix precedes the subject of a birth message in that of its certificate.
	CertificatePrefix = "$sparkplug.certificates."
	sparkplugPrefix   = "spBv1//0."
)

// SparkplugKind is what a subject means in Sparkplug B.
type SparkplugKind uint8

// The kinds.
const (
	NotSparkplug SparkplugKind = iota // or a message that needs nothing from the server
	Birth
	Death
	Certificate
)

// SparkplugKindOf returns the kind of a subject.
func SparkplugKindOf(subj []byte) SparkplugKind {
	if len(subj) <= len(sparkplugPrefix) || subj[0] != 's' && subj[0] != '$' {
		return NotSparkplug
	}
	return parseSparkplug(subj)
}

func parseSparkplug(subj []byte) SparkplugKind {
	subj, certified := bytes.CutPrefix(subj, []byte(CertificatePrefix))
	subj, ok := bytes.CutPrefix(subj, []byte(sparkplugPrefix))
	if !ok {
		return NotSparkplug
	}
	_, subj, _ = bytes.Cut(subj, []byte("."))
	kind, ids, ok := bytes.Cut(subj, []byte("."))
	if !ok || bytes.Count(ids, []byte(".")) > 1 {
		return NotSparkplug
	}
	switch birth := string(kind) == "NBIRTH" || string(kind) == "DBIRTH"; {
	case birth && certified:
		return Certificate
	case birth:
		return Birth
	case !certified && (string(kind) == "NDEATH" || string(kind) == "DDEATH"):
		return Death
	}
	return NotSparkplug
}

// The wire types of Protocol Buffers, and the tag of a payload's timestamp: field 1, a varint.
const (
	protoVarint, protoFixed64, protoBytes, protoFixed32 = 0, 1, 2, 5
	timestampTag                                        = 1<<3 | protoVarint
)

// WithTimestamp returns a copy of a Sparkplug payload with another timestamp. An invalid payload is returned as it is.
func WithTimestamp(payload []byte, unixMilli int64) []byte {
	field := binary.AppendUvarint([]byte{timestampTag}, uint64(unixMilli))
	for at := 0; at < len(payload); {
		tag, size := protoField(payload[at:])
		if size == 0 {
			return payload
		}
		if tag == timestampTag {
			return slices.Concat(payload[:at], field, payload[at+size:])
		}
		at += size
	}
	return slices.Concat(payload, field)
}

// protoField returns the tag and the size of the first field in b. The size is 0 if the field is invalid.
func protoField(b []byte) (tag uint64, size int) {
	tag, size = binary.Uvarint(b)
	if size <= 0 || tag>>3 == 0 {
		return 0, 0
	}
	var rest uint64
	switch tag & 7 {
	case protoFixed64:
		rest = 8
	case protoFixed32:
		rest = 4
	case protoVarint, protoBytes:
		value, n := binary.Uvarint(b[size:])
		if n <= 0 {
			return 0, 0
		}
		if size += n; tag&7 == protoBytes {
			rest = value
		}
	default:
		return 0, 0
	}
	if rest > uint64(len(b)-size) {
		return 0, 0
	}
	return tag, size + int(rest)
}
