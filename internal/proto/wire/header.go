package wire

import "bytes"

const version = "NATS/1.0"

// OpenHeader appends header to dst without the empty line that ends it, so that the caller can add fields and then that
// line. It leaves out the fields for which drop returns true; drop may be nil.
//
// Clients may send any bytes as a header, and streams store them. The result is well-formed all the same: it begins
// with the version, each line ends with CRLF, and no line is empty. Every reader therefore finds the fields that the
// caller adds, and none finds a field that was dropped.
func OpenHeader(dst, header []byte, drop func(line []byte) bool) []byte {
	if len(header) == 0 {
		return append(dst, version+crlf...)
	}
	first, rest := cutLine(header)
	if !hasVersion(first) {
		if bytes.IndexByte(first, ':') >= 0 { // the header begins with a field
			rest = header
		}
		first = []byte(version)
	}
	dst = append(append(dst, first...), crlf...)
	for len(rest) > 0 {
		var line []byte
		line, rest = cutLine(rest)
		if len(line) > 0 && (drop == nil || !drop(line)) {
			dst = append(append(dst, line...), crlf...)
		}
	}
	return dst
}

// cutLine returns the first line of text without its end, and the rest. A line feed alone also ends a line, as it does
// for streams and for most clients.
func cutLine(text []byte) (line, rest []byte) {
	line = text
	if end := bytes.IndexByte(text, '\n'); end >= 0 {
		line, rest = text[:end], text[end+1:]
	}
	if n := len(line); n > 0 && line[n-1] == '\r' {
		line = line[:n-1]
	}
	return line, rest
}

func hasVersion(header []byte) bool {
	return len(header) >= len(version) && string(header[:len(version)]) == version
}

// openWithout is OpenHeader without the lines of the field name.
func openWithout(dst, header []byte, name string) []byte {
	return OpenHeader(dst, header, func(line []byte) bool {
		return len(line) > len(name) && line[len(name)] == ':' && string(line[:len(name)]) == name
	})
}

// SetField appends header with the field name set to value. The field becomes the last one. The result is well-formed,
// even if header is empty or malformed.
func SetField(dst, header []byte, name string, value []byte) []byte {
	dst = append(append(openWithout(dst, header, name), name...), ": "...)
	return append(append(dst, value...), crlf+crlf...)
}

// DropField appends header to dst without the lines of a field. The result is well-formed.
func DropField(dst, header []byte, name string) []byte {
	return append(openWithout(dst, header, name), crlf...)
}

// Status returns the code and text of a header block that begins with a status, such as "NATS/1.0 404 No Messages". It
// returns nil for other blocks.
func Status(header []byte) []byte {
	if len(header) <= len(version) || header[len(version)] != ' ' || !hasVersion(header) {
		return nil
	}
	status, _, _ := bytes.Cut(header[len(version)+1:], []byte(crlf))
	return status
}

// Field returns the value of the first field with this name in header, or nil if there is none.
func Field(header []byte, name string) []byte {
	var room [64]byte
	return value(header, string(append(append(append(room[:0], crlf...), name...), ':')))
}

// value returns the value of the first occurrence of field, which includes the preceding line end and the colon, or nil
// if there is none.
func value(header []byte, field string) []byte {
	i := bytes.Index(header, []byte(field))
	if i < 0 {
		return nil
	}
	v := header[i+len(field):]
	if end := bytes.Index(v, []byte(crlf)); end >= 0 {
		v = v[:end]
	}
	return bytes.Trim(v, " \t")
}
