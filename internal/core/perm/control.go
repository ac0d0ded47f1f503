package perm

import "bytes"

// IsControl reports whether a message to subj makes a server do something other than deliver or store it: an API call
// in any domain, an acknowledgement, a reply to flow control or a system request. Subjects that servers use among
// themselves count too, because they can wrap any other subject.
func IsControl(subj []byte) bool {
	if len(subj) < 4 {
		return false
	}
	switch string(subj[:4]) { // one comparison of integers for each case: this runs for every delivery
	case "$JS.":
		return isJetStreamControl(subj[4:])
	case "$GR.":
		return true
	case "_GR_", "$NRG":
		return hasPrefix(subj[4:], ".")
	case "$SYS":
		return hasPrefix(subj, "$SYS.REQ.")
	case "$MQT":
		return hasPrefix(subj, "$MQTT.API.")
	}
	return false
}

// isJetStreamControl is IsControl for the rest of a subject after "$JS.".
func isJetStreamControl(rest []byte) bool {
	if hasPrefix(rest, "ACK.") || hasPrefix(rest, "API.") || hasPrefix(rest, "FC.") {
		return true
	}
	rest = rest[bytes.IndexByte(rest, '.')+1:] // after the domain
	// The buckets of another domain are written through its API prefix.
	return hasPrefix(rest, "API.") && !hasPrefix(rest, "API.$KV.") && !hasPrefix(rest, "API.$OBJ.")
}

// IsCall is IsControl without the subjects that servers use as reply subjects: those for acknowledgements, for flow
// control, and for the way back through a gateway.
func IsCall(subj []byte) bool {
	return hasPrefix(subj, "$") && IsControl(subj) && !hasPrefix(subj, "$JS.ACK.") && !IsFlowControl(subj) && !hasPrefix(subj, "$GR.")
}

// IsFlowControl reports whether subj is the reply subject of a consumer's flow control request.
func IsFlowControl(subj []byte) bool { return hasPrefix(subj, "$JS.FC.") }

func hasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}
