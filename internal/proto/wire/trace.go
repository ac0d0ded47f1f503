package wire

import (
	"bytes"
	"iter"
	"strconv"
	"strings"
)

// Headers that request message tracing.
const (
	TraceDest          = "Nats-Trace-Dest"
	TraceOnly          = "Nats-Trace-Only"
	TraceHop           = "Nats-Trace-Hop"
	TraceOriginAccount = "Nats-Trace-Origin-Account"
	TraceParent        = "traceparent" // from the W3C, in any case
	// TraceDisabled is the value of TraceDest in a message that should not be traced.
	TraceDisabled = "trace disabled"

	// traceLeast is the length of the shortest header block that can request a trace.
	traceLeast = len(version + crlf + TraceDest + ":x" + crlf + crlf)
)

// Traced reports whether the header block of a message may contain tracing fields. The code that reads all fields
// decides whether a trace is really requested.
//
// This is called for every message with a header. It only searches for the rarest letter in the field names: searching
// for the whole names would take several times as long.
func Traced(header []byte) bool {
	const before, letter, after = "Nats-", 'T', "race-"
	if len(header) < traceLeast {
		return false
	}
	for at := len(version); ; at++ {
		i := bytes.IndexByte(header[at:], letter)
		if i < 0 {
			return false
		}
		if at += i; string(header[at-len(before):at]) == before && bytes.HasPrefix(header[at+1:], []byte(after)) {
			return true
		}
	}
}

// HasTraceParent reports whether header has this field. It is only called for messages of accounts that trace by it.
func HasTraceParent(header []byte) bool {
	for {
		i := bytes.IndexByte(header, '\n')
		if i < 0 {
			return false
		}
		header = header[i+1:]
		if n := len(TraceParent); len(header) > n && header[n] == ':' && bytes.EqualFold(header[:n], []byte(TraceParent)) {
			return true
		}
	}
}

// Fields returns the fields of header that have a name and a value. It returns none if header is a status message.
func Fields(header []byte) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		rest, ok := bytes.CutPrefix(header, []byte(version+crlf))
		for ok && bytes.IndexByte(rest, '\n') >= 0 { // a last line without an end may have been cut off
			var line []byte
			line, rest = cutLine(rest)
			name, value, _ := strings.Cut(string(line), ":")
			if value = strings.Trim(value, " \t"); name != "" && value != "" && !yield(name, value) {
				return
			}
		}
	}
}

// Sampled reports whether a TraceParent, {version}-{trace}-{parent}-{flags}, requests tracing.
func Sampled(parent string) bool {
	parts := strings.Split(parent, "-")
	if len(parts) != 4 || len(parts[3]) != 2 {
		return false
	}
	flags, err := strconv.ParseUint(parts[3], 16, 8)
	return err == nil && flags&1 == 1
}
