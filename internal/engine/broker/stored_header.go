package broker

import (
	"bytes"

	"dunlin/internal/proto/wire"
)

// StoredHeader returns the part of a header that a stream stores. It drops the information about a client of another account,
// the marks of denied destinations, and any status, which readers would misinterpret.
//
// A header with Nats- fields gets its final empty line if it lacks one. Otherwise, a field that the state machine adds
// after its checks would become part of the last value.
func StoredHeader(header []byte) []byte {
	const version, end = "NATS/1.0", "\r\n"
	if len(header) == 0 {
		return nil
	}
	if _, _, _, ok := nextMark(header); ok {
		header = refuseMarked(header)
	}
	rest, versioned := bytes.CutPrefix(header, []byte(version))
	status := versioned && !bytes.HasPrefix(rest, []byte(end))
	unterminated := !bytes.HasSuffix(header, []byte(end+end)) && bytes.Contains(header, []byte("Nats-"))
	if !status && !unterminated && wire.Field(header, RequestInfo) == nil {
		return header
	}
	header = wire.DropField(nil, header, RequestInfo)
	header = append(header[:len(version)], header[bytes.Index(header, []byte(end)):]...)
	if len(header) == len(version+end+end) {
		return nil
	}
	return header
}
